/* clientlib/client/handlers.c: callbacks that may take long and say much: those of tasks, calls, events, results and answers. In the flow:
 * link.in -> session -> HANDLERS -> the program -> hlk_submit, hlk_yield ... is full -> HANDLERS -> a step inside the step.
 *
 * 1. A handler runs where the library is in the middle of nothing, so the client can take a whole step under it: read confirms, upload,
 *    dial again. That is how a handler gets room to say more.
 * 2. Such a step starts no handler and gives no signal. What is for them waits here, in order. */
#include <poll.h>

#include "client.h"

void handler_enter(struct hlk *c)
{
	c->handlers.running = true;
	c->handlers.refused = false;
	beat_release(c);
}

void handler_leave(struct hlk *c)
{
	beat_hold(c);
	c->handlers.running = false;
}

static bool is_for_handlers(uint16_t kind)
{
	return kind == FRAME_RESULTS || kind == FRAME_UPDATES || kind == FRAME_EVENTS || kind == FRAME_ANSWER || kind == FRAME_SIGNALS;
}

void handlers_frame(struct hlk *c, const struct frame *frame, struct span bytes)
{
	struct handlers *h = &c->handlers;
	if (c->link.state != LINK_READY || !is_for_handlers(frame->kind))
		session_frame(c, frame);
	else if (h->under)
		buf_append(&h->later, bytes.data, bytes.len);
	else
		session_handled(c, frame);
	handlers_run(c);
}

static void frames_run(struct hlk *c)
{
	while (c->handlers.later.len > 0) {
		struct buf later = c->handlers.later;
		struct frame frame;
		char text[128];
		c->handlers.later = (struct buf){ NULL, 0, 0 };
		for (size_t at = 0, used, need; at < later.len; at += used) {
			enum err e = frame_decode(span_of(later.data + at, later.len - at), LIMIT_FRAME_BYTES, &frame, &used, &need, text);
			ENSURE(e == ERR_OK);
			session_handled(c, &frame);
		}
		buf_free(&later);
	}
}

void handlers_run(struct hlk *c)
{
	struct handlers *h = &c->handlers;
	if (h->under)
		return;
	frames_run(c);
	if (h->tasks.first)
		worker_run_handlers(c);
	if (h->calls.first)
		holder_run_handlers(c);
	frames_run(c);
	buf_free(&h->read);
	c->due = c->due || h->tasks.first || h->calls.first;
}

static void step_under(struct hlk *c, bool wait)
{
	struct handlers *h = &c->handlers;
	struct link *l = &c->link;
	beat_hold(c);
	if (!h->read.data) { /* the handler may be reading from it */
		h->read = l->in;
		l->in = (struct buf){ NULL, 0, 0 };
		if (l->in_from < h->read.len)
			buf_append(&l->in, h->read.data + l->in_from, h->read.len - l->in_from);
		l->in_from = 0;
	}
	if (wait && !c->due)
		(void)poll(&(struct pollfd){ l->fd, l->want_write ? POLLIN | POLLOUT : POLLIN, 0 }, 1, 10);
	h->under = true;
	client_step(c);
	h->under = false;
	beat_release(c);
}

bool handler_wait(struct hlk *c, struct handler_wait *w)
{
	struct handlers *h = &c->handlers;
	bool blocks = w->must || c->worker.running;
	if (!h->running || h->under || c->flushing)
		return false;
	if (!blocks && (!h->refused || w->steps > 0)) { /* an event loop may want to come back to it later */
		h->refused = true;
		return false;
	}
	if (w->until_ms == 0 && (atomic_load(&c->worker.stop) || c->worker.draining || c->session.refused_code))
		w->until_ms = client_deadline(c, c->timeout_ms);
	if (w->until_ms != 0 && w->until_ms < client_now(c))
		return false;
	step_under(c, w->steps++ > 0);
	return true;
}
