/* clientlib/client/worker/handlers.c: callbacks that may take long and say much: those of tasks, calls, events, results and answers. In the
 * flow: link.in -> session -> HANDLERS -> the program -> hlk_submit, hlk_yield ... is full -> HANDLERS -> a step inside the step.
 *
 * 1. A handler runs where the library is in the middle of nothing, so the client can take a whole step under it: read confirms, upload,
 *    dial again. That is how a handler gets room to say more, and how the keeper keeps the session alive.
 * 2. Such a step starts no handler and gives no signal. What is for them waits here, in order. */
#include <poll.h>

#include "clientlib/client/client.h"

enum { BACKLOG_BYTES = 64 << 20, WAIT_MS = INTERRUPT_CHECK_MS };

static bool is_for_handlers(uint16_t kind)
{
	return kind == FRAME_RESULTS || kind == FRAME_UPDATES || kind == FRAME_EVENTS || kind == FRAME_ANSWER || kind == FRAME_SIGNALS;
}

/* Does this frame lead straight to a callback of the program? The signals of tasks have a queue of their own. */
static bool calls_program(struct hlk *c, const struct frame *frame)
{
	if (is_for_handlers(frame->kind))
		return frame->kind != FRAME_SIGNALS;
	if (!c->loop->shared.on)
		return false;
	return frame->kind == FRAME_CHANGES || (frame->kind == FRAME_BLOB_DATA && blob_data_calls_program(c, frame)) ||
	       (frame->kind == FRAME_REPLY && token_ask_waits(c, frame->correlation));
}

static void frame_run(struct hlk *c, const struct frame *frame, struct span bytes)
{
	struct loop *l = c->loop;
	bool handler = is_for_handlers(frame->kind);
	if (handler)
		handler_enter(c);
	l->safe = handler || frame->kind == FRAME_CHANGES;
	session_handled(c, frame);
	handler_leave(c);
	if (c->arrivals.state == HELD_LOADING && c->arrivals.frame.len == 0)
		buf_append(&c->arrivals.frame, bytes.data, bytes.len);
}

static struct frame decode_again(struct span bytes)
{
	struct frame frame;
	size_t used, need;
	char text[128];
	enum err e = frame_decode(bytes, LIMIT_FRAME_BYTES, &frame, &used, &need, text);
	ENSURE(e == ERR_OK);
	return frame;
}

uint16_t handlers_frame_kind(struct span bytes)
{
	return decode_again(bytes).kind;
}

void handlers_frame_later(struct hlk *c, const void *args, struct span bytes)
{
	const struct frame frame = decode_again(bytes);
	(void)args;
	frame_run(c, &frame, bytes);
}

/* The blob for which it was held is here, or will not come. */
static void held_frame_run(struct hlk *c)
{
	struct arrivals *a = &c->arrivals;
	struct buf frame = spare_take(&a->frame);
	a->first_item = a->item;
	handlers_frame_later(c, NULL, buf_span(&frame));
	a->first_item = 0;
	buf_free(&frame);

	if (a->state == HELD_OVER) { /* nothing was waiting for the blob any more */
		a->state = HELD_NONE;
		buf_free(&a->content);
	}
}

void handlers_frame(struct hlk *c, const struct frame *frame, struct span bytes)
{
	struct handlers *h = &c->handlers;
	bool ready = c->link.state == LINK_READY, under = c->loop->under, calls = ready && calls_program(c, frame);
	if (h->waits > 0 && ready && waits_take(c, frame, bytes))
		return;

	if (calls && (under || h->later.len > 0 || h->notices.len > 0 || arrivals_held(&c->arrivals)))
		notice_add(&h->later, handlers_frame_later, NULL, 0, bytes);
	else if (calls || (ready && !under && frame->kind == FRAME_SIGNALS))
		frame_run(c, frame, bytes);
	else
		session_frame(c, frame);
	handlers_run(c);
}

bool handlers_waiting(const struct hlk *c)
{
	const struct handlers *h = &c->handlers;
	const bool has_frames = c->arrivals.state == HELD_NONE ? h->later.len > 0 : c->arrivals.state == HELD_OVER;
	return h->notices.len > 0 || has_frames || h->signalled.first || h->calls.first || (h->tasks.first && worker_can_hand_over(c));
}

static void queues_run(struct hlk *c)
{
	struct handlers *h = &c->handlers;
	if (h->notices.len > 0)
		notices_run(c, &h->notices);
	if (c->arrivals.state == HELD_OVER)
		held_frame_run(c);
	if (h->later.len > 0 && h->notices.len == 0 && !arrivals_held(&c->arrivals)) /* a confirm comes before its result */
		notices_run(c, &h->later);
}

/* Each queue gets one pass: steps under the handlers may fill it faster than it is emptied. */
void handlers_run(struct hlk *c)
{
	struct handlers *h = &c->handlers;
	if (c->loop->under)
		return;
	if (handlers_waiting(c)) {
		queues_run(c);
		if (h->tasks.first || h->signalled.first)
			worker_run_handlers(c);
		if (h->calls.first)
			holder_run_handlers(c);
		queues_run(c);
	}
	if (h->read.data)
		buf_free(&h->read);
}

void handlers_close(struct hlk *c)
{
	struct handlers *h = &c->handlers;
	while (h->notices.len > 0 || h->later.len > 0 || arrivals_held(&c->arrivals)) {
		arrivals_give_up(c, HLK_CLOSED, "the client was closed");
		queues_run(c);
	}
	buf_free(&h->read);
}

bool handlers_backlog(const struct hlk *c)
{
	const struct handlers *h = &c->handlers;
	return c->loop->under && h->later.len - h->later_from + h->notices.len > BACKLOG_BYTES && !shared_is_owner(&c->loop->shared);
}

void handlers_step_under(struct hlk *c)
{
	struct handlers *h = &c->handlers;
	struct loop *loop = c->loop;
	struct link *l = &c->link;
	bool in_step = c->in_step;
	if (c == loop->current && !h->read.data) { /* the handler may be reading from it */
		h->read = l->in;
		l->in = (struct buf){ NULL, 0, 0 };
		if (l->in_from < h->read.len)
			buf_append(&l->in, h->read.data + l->in_from, h->read.len - l->in_from);
		l->in_from = 0;
	}
	l->empty_ms = 0;
	c->in_step = loop->under = true;
	client_step(c);
	if (h->notices.len > 0 && shared_is_owner(&loop->shared))
		notices_run(c, &h->notices);
	loop->under = false;
	c->in_step = in_step;
	chain_append(&loop->postponed, &h->postponed);
	loop_plan(c);
}

/* A worker that is ending waits for the client's timeout at most, and not at all after a second hlk_stop. */
static bool waited_too_long(struct hlk *c, struct handler_wait *w)
{
	const struct worker *worker = c->loop->shared.on ? &c->loop->shared.client->worker : &c->worker;
	if (worker->draining && atomic_load(&worker->stop))
		return true;
	if (w->is_ending) {
		transit_follow_blob(c, &w->timer, 0);
		return transit_left_ms(c, &w->timer) == 0;
	}

	w->is_ending = atomic_load(&worker->stop) || worker->draining || c->session.refused_code;
	if (w->is_ending)
		w->timer = transit_timer_of_client(c);
	return false;
}

/* An event loop may want to come back to it later, so the first attempt of each handler is refused. */
static bool may_wait(struct hlk *c, const struct handler_wait *w)
{
	const struct loop *l = c->loop;
	if (l->under || c->flushing || client_inherited(c))
		return false;
	if (!shared_is_owner(&l->shared))
		return l->shared.depth == 1;
	if (!l->running || w->must || l->shared.on)
		return l->running;
	bool again = c->handlers.refused == l->handler_number;
	c->handlers.refused = l->handler_number;
	return again && w->steps == 0;
}

bool handler_may_block(struct hlk *c)
{
	return may_wait(c, &(struct handler_wait){ .must = true });
}

bool handler_wait(struct hlk *c, struct handler_wait *w)
{
	struct shared *s = &c->loop->shared;
	const struct link *l = &c->link;
	if (!may_wait(c, w))
		return false;
	w->interrupted = interrupt_notice(c);
	if (w->interrupted || waited_too_long(c, w))
		return false;
	bool first = w->steps++ == 0, block = !first && !c->due;
	if (!shared_is_owner(s)) {
		if (first)
			client_touch(c);
		shared_wait(s, &s->stepped, WAIT_MS);
	} else if (s->on) {
		loop_turn_under(c->loop, c, block ? WAIT_MS : 0);
	} else {
		if (block)
			(void)poll(&(struct pollfd){ l->fd, l->want_write ? POLLIN | POLLOUT : POLLIN, 0 }, 1, WAIT_MS);
		handlers_step_under(c);
	}
	return true;
}
