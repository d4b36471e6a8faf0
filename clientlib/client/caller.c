/* clientlib/client/caller.c: live requests to whoever is responsible. In the flow: hlk_call -> CALL -> broker ... ANSWER -> callback.
 *
 * 1. Calls that are made one after the other with equal options travel in one CALL.
 * 2. Each call gets exactly one last answer: the broker's, or ours: TIMEOUT, NETWORK where the connection broke with the call under way,
 *    CLOSED. Nothing is asked twice, except a call with `wait` that the broker has returned before a move.
 * 3. A call that could not be sent yet waits for the connection until its deadline; after that it is never sent.
 * 4. Numbers only grow, also over reconnects. A call whose payload goes up first is known to the program by a number of another kind
 *    (SPILLED) and gets its number when it is sent; other calls do not wait for it. */
#include "blob_impl.h"
#include "move.h"

enum { LATE_MS = 100 }; /* the broker tells of the deadline, and knows why; we do where it does not */
enum { NOTICE_LATE_MS = 1000 }; /* after a notice, the broker may extend the deadline, and its next notice has to reach us */
enum { DEFAULT_DEADLINE_MS = 10000 };
#define SPILLED (1ull << 63)

struct pending_call {
	hlk_answer_fn *fn;
	void *ctx;
	int64_t deadline_ms;
	struct transit_timer timer;      /* moves deadline_ms, unless the program has given that */
	struct alarm alarm;
	bool addressed;
	bool has_notice;                 /* the broker has said that it may extend the deadline */
	bool direct;                     /* a handler waits for it: see waits.h */
	uint64_t number, told;           /* told: the program's number for it */
	uint32_t correlation;
	struct pending_call *free;
	struct spilled_call *spilled;    /* its payload goes up */
	struct call_batch *again;        /* a copy of a call with `wait` */
};
struct spilled_call { struct pending_call *call; uint32_t transfer; struct call_batch batch; struct buf payload; };

/* A CALL that waits to be sent. */
struct call_frame { uint64_t first; size_t bytes; uint32_t count; };

static bool same(const char *a, const char *b)
{
	return a == b || strcmp(a ? a : "", b ? b : "") == 0;
}

static char *copy(const char *text)
{
	char *out = text ? strdup(text) : NULL;
	ENSURE(!text || out);
	return out;
}

static void batch_drop(struct call_batch *b)
{
	free(b->service);
	free(b->where);
	free(b->type);
	free(b->address);
	free(b->trace);
	free(b->correlation);
	buf_free(&b->head);
	buf_free(&b->sizes);
	buf_free(&b->payload);
	*b = (struct call_batch){ 0 };
}

/* ---- sending ---- */

static struct pending_call *pending_find(struct caller *w, uint64_t number);

static void keep_copies(struct caller *w, const struct call_batch *b)
{
	const uint32_t *sizes = (const uint32_t *)(const void *)b->sizes.data;
	size_t at = 0;
	for (uint32_t i = 0; i < b->count; at += sizes[i++]) {
		struct pending_call *p = pending_find(w, b->first + i);
		if (!p)
			continue;
		ENSURE((p->again = malloc(sizeof *p->again)) != NULL);
		*p->again = (struct call_batch){ .service = copy(b->service), .where = copy(b->where), .stream = b->stream, .wait = true,
						 .default_deadline = b->default_deadline };
		buf_append(&p->again->head, b->head.data, b->head.len);
		buf_append(&p->again->sizes, &sizes[i], sizeof sizes[i]);
		buf_append(&p->again->payload, span_sub(buf_span(&b->payload), at, sizes[i]).data, sizes[i]);
	}
}

static void copy_free(struct call_batch *b)
{
	if (b)
		batch_drop(b);
	free(b);
}

static void frame_close(struct hlk *c, struct call_batch *b)
{
	struct caller *w = &c->caller;
	if (b->count == 0)
		return;
	const struct msg_call m = {
		.first = b->first, .session = b->to.session, .entry = b->to.entry, .binding = b->binding, .deadline_ms = b->deadline_ms,
		.all = b->all, .stream = b->stream, .wait = b->wait, .service = span_str(b->service), .where = span_str(b->where),
		.head = buf_span(&b->head), .sizes = { (const uint32_t *)(const void *)b->sizes.data, b->count },
		.default_deadline = b->default_deadline,
	};
	const struct span payload = buf_span(&b->payload);
	size_t begin = w->unsent.len;
	msg_encode_call(&w->unsent, &m, &payload, 1);
	frame_set_correlation(&w->unsent, begin, b->number);
	const struct call_frame frame = { b->first, w->unsent.len - begin, b->count };
	buf_append(&w->waiting, &frame, sizeof frame);
	if (b->wait)
		keep_copies(w, b);
	b->count = 0;
	b->sizes.len = b->payload.len = 0;
}

static void batch_close(struct hlk *c)
{
	frame_close(c, &c->caller.batch);
}

static void cancels_close(struct hlk *c)
{
	struct caller *w = &c->caller;
	struct msg room __attribute__((uninitialized)), *msg = &room;
	const uint64_t *numbers = (const uint64_t *)(const void *)w->cancels.data;
	for (size_t at = 0, count = w->cancels.len / sizeof *numbers; at < count; at += LIMIT_FRAME_ITEMS) {
		msg->kind = FRAME_CALL_CANCEL;
		msg->call_cancel.calls = (struct u64s){ numbers + at, (uint32_t)MIN_OF(count - at, (size_t)LIMIT_FRAME_ITEMS) };
		msg_encode(&w->unsent, msg, 0, NULL, 0);
	}
	w->cancels.len = 0;
}

/* Takes out the frames whose calls are all over. Those of one frame time out together; one that was cancelled has its cancel behind it. */
static void drop_over(struct hlk *c)
{
	struct caller *w = &c->caller;
	const struct call_frame *frames = (const struct call_frame *)(const void *)w->waiting.data;
	size_t from = 0, to = 0, kept = 0;
	for (size_t i = 0; i < w->waiting.len / sizeof *frames; i++) {
		const struct call_frame f = frames[i];
		bool wanted = false;
		for (uint64_t n = f.first; n < f.first + f.count && !wanted; n++)
			wanted = pending_find(w, n) != NULL;
		if (wanted) {
			memmove(w->unsent.data + to, w->unsent.data + from, f.bytes);
			memcpy(w->waiting.data + kept * sizeof f, &f, sizeof f);
			to += f.bytes;
			kept++;
		}
		from += f.bytes;
	}
	w->unsent.len = to;
	w->waiting.len = kept * sizeof *frames;
	w->stale = false;
}

void caller_flush(struct hlk *c)
{
	struct caller *w = &c->caller;
	batch_close(c);
	if (w->stale)
		drop_over(c);
	if (w->unsent.len + w->cancels.len == 0 || !move_allows_calls(c) || !probe_passed(c))
		return;
	cancels_close(c); /* only now: drop_over expects nothing but CALL frames */
	net_queue(c, buf_span(&w->unsent));
	w->unsent.len = w->waiting.len = 0;
	w->sent_below = w->next;
}

static int options_check(struct hlk *c, const struct hlk_call_options *o, size_t size, struct address *to)
{
	bool service = o->service && *o->service, address = o->address && *o->address;
	*to = (struct address){ 0 };
	if ((int)service + (int)address + (o->binding != 0) != 1)
		return error_set(c, HLK_INVALID_INPUT, "a call needs exactly one of a service, an address and a reservation (binding)");
	if (o->wait && (!service || o->all))
		return error_set(c, HLK_INVALID_INPUT, "only a call to one worker of a service can wait for a worker");
	if (address && !address_parse(span_str(o->address), to))
		return error_set(c, HLK_INVALID_INPUT, "invalid address \"%.80s\": expected NODE/SESSION/ENTRY", o->address);
	if (address && c->session.node && !span_eq(to->node, span_str(c->session.node)))
		return error_set(c, HLK_NOT_DELIVERED, "the address belongs to node %.*s, but the client is connected to %s",
				 (int)MIN_OF(to->node.len, 40u),
				 (const char *)to->node.data, c->session.node);
	if (size > c->session.payload_max)
		return error_payload_max(c, "payload", size);
	if ((service && strlen(o->service) > LIMIT_NAME_BYTES) || (o->type && strlen(o->type) > LIMIT_NAME_BYTES))
		return error_set(c, HLK_TOO_BIG, "a name in the call is longer than %d bytes", LIMIT_NAME_BYTES);
	if (o->where && strlen(o->where) > LIMIT_PREDICATE_BYTES)
		return error_set(c, HLK_TOO_BIG, "the predicate is longer than %d bytes", LIMIT_PREDICATE_BYTES);
	if (o->header_count > LIMIT_HEADERS)
		return error_set(c, HLK_TOO_BIG, "a call can have at most %d headers", LIMIT_HEADERS);
	if (o->deadline_ms > LIMIT_CALL_MS)
		return error_set(c, HLK_INVALID_INPUT, "the deadline of a call can be at most %d ms", LIMIT_CALL_MS);
	return HLK_OK;
}

static bool has_default_deadline(const struct hlk *c, const struct hlk_call_options *o)
{
	return o->deadline_ms == 0 || c->caller.passes_default;
}

static bool fits_batch(const struct call_batch *b, const struct hlk_call_options *o, uint32_t deadline_ms, int64_t over_ms, size_t size)
{
	if (b->head.len == 0 || o->header_count > 0 || b->headers || b->count >= BATCH_TASKS ||
	    (b->count > 0 && (b->payload.len + size > BATCH_BYTES || b->over_ms != over_ms)))
		return false;
	return same(b->service, o->service) && same(b->where, o->where) && same(b->type, o->type) && same(b->address, o->address) &&
	       same(b->trace, o->trace) && same(b->correlation, o->correlation) && b->fingerprint == o->fingerprint &&
	       b->binding == o->binding && b->all == o->all && b->stream == o->stream && b->wait == o->wait && b->deadline_ms == deadline_ms;
}

static int batch_open(struct hlk *c, const struct hlk_call_options *o, uint32_t deadline_ms, const struct address *to)
{
	struct call_batch *b = &c->caller.batch;
	batch_close(c);
	batch_drop(b);
	*b = (struct call_batch){ .service = copy(o->service), .where = copy(o->where), .type = copy(o->type), .address = copy(o->address),
				  .trace = copy(o->trace), .correlation = copy(o->correlation), .to = *to, .all = o->all,
				  .stream = o->stream, .wait = o->wait, .headers = o->header_count > 0, .binding = o->binding,
				  .deadline_ms = deadline_ms, .fingerprint = o->fingerprint, .default_deadline = has_default_deadline(c, o) };
	b->to.node = (struct span){ NULL, 0 };
	const char *type = o->type && *o->type ? o->type : o->service && *o->service ? o->service : "call";
	struct event_head *head = calloc(1, sizeof *head);
	ENSURE(head != NULL);
	head->type = span_str(type);
	head->trace = span_str(o->trace);
	head->correlation = span_str(o->correlation);
	head->fingerprint = o->fingerprint;
	for (size_t i = 0; i < o->header_count; i++)
		head->headers[head->header_count++] = (struct task_header){ span_str(o->headers[i].name), span_str(o->headers[i].value) };
	event_head_encode(&b->head, head);
	char text[128];
	enum err e = event_head_decode(buf_span(&b->head), head, text);
	free(head);
	if (e == ERR_OK)
		return HLK_OK;
	batch_drop(b);
	return error_set(c, (int)e, "%s", text);
}

static uint32_t deadline_of(const struct hlk_call_options *o)
{
	return o->deadline_ms ? o->deadline_ms : DEFAULT_DEADLINE_MS;
}

static struct pending_call *pending_new(struct hlk *c, uint64_t number, hlk_answer_fn *fn, void *ctx, const struct hlk_call_options *o)
{
	struct caller *w = &c->caller;
	struct pending_call *p = w->free;
	if (p)
		w->free = p->free;
	else
		ENSURE((p = malloc(sizeof *p)) != NULL);
	*p = (struct pending_call){ .fn = fn, .ctx = ctx, .deadline_ms = c->now_ms + deadline_of(o), .number = number, .told = number };
	p->timer = (struct transit_timer){ .timeout_ms = deadline_of(o), .since_ms = c->now_ms, .is_deadline = !w->batch.default_deadline };
	map64_add(&w->pending, number, (uint64_t)(uintptr_t)p, &w->map_memory);
	p->addressed = w->batch.to.session != 0;
	alarm_set(&w->deadlines, &p->alarm, p->deadline_ms);
	return p;
}

static int call_spilled(struct hlk *c, const struct hlk_call_options *o, struct span payload, hlk_answer_fn *fn, void *ctx,
			uint64_t *number_out);

int hlk_call(struct hlk *c, const struct hlk_call_options *o, const void *payload, size_t size, hlk_answer_fn *fn, void *ctx,
	     uint64_t *number_out)
{
	struct caller *w = &c->caller;
	struct call_batch *b = &w->batch;
	uint32_t deadline_ms = deadline_of(o);
	if (c->closing)
		return error_set(c, HLK_CLOSED, "the client is closing");
	if (spill_needed(c, size, 0))
		return call_spilled(c, o, span_of(payload, size), fn, ctx, number_out);
	if (!fits_batch(b, o, deadline_ms, client_now(c) + deadline_ms, size) || size > c->session.payload_max ||
	    b->default_deadline != has_default_deadline(c, o)) {
		struct address to;
		int code = options_check(c, o, size, &to);
		if (code == HLK_OK)
			code = batch_open(c, o, deadline_ms, &to);
		if (code != HLK_OK)
			return code;
	}
	if (b->count == 0) {
		b->first = w->next;
		b->over_ms = c->now_ms + deadline_ms;
		b->number = client_correlation(c);
		client_touch(c);
	}
	pending_new(c, w->next, fn, ctx, o)->correlation = b->number;
	const uint32_t bytes = (uint32_t)size;
	buf_append(&b->sizes, &bytes, sizeof bytes);
	buf_append(&b->payload, payload, size);
	b->count++;
	if (number_out)
		*number_out = w->next;
	w->next++;
	return HLK_OK;
}

/* ---- ends ---- */

static struct pending_call *pending_find(struct caller *w, uint64_t number)
{
	const struct map64_slot *slot = map64_find(&w->pending, number);
	return slot ? (struct pending_call *)(uintptr_t)slot->value : NULL;
}

static void spilled_free(struct hlk *c, struct pending_call *p)
{
	struct spilled_call *s = p->spilled;
	if (!s)
		return;
	p->spilled = NULL;
	blob_forget(c, s->transfer);
	batch_drop(&s->batch);
	buf_free(&s->payload);
	free(s);
}

static void finish(struct hlk *c, struct pending_call *p, const struct hlk_answer *answer)
{
	struct caller *w = &c->caller;
	hlk_answer_fn *fn = p->fn;
	void *ctx = p->ctx;
	const bool direct = p->direct;
	if (!answer->more) {
		spilled_free(c, p);
		copy_free(p->again);
		alarm_set(&w->deadlines, &p->alarm, INT64_MAX);
		w->stale = w->stale || p->number >= w->sent_below; /* what would ask for it is not to leave any more */
		map64_remove(&w->pending, map64_find(&w->pending, p->number));
		p->free = w->free;
		w->free = p;
	}
	bool opened = !direct && callback_enter(c);
	if (fn)
		fn(c, answer, ctx);
	callback_leave(c, opened);
}

static bool was_sent(const struct hlk *c, const struct pending_call *p)
{
	return p->number < c->caller.sent_below;
}

bool caller_has_sent(const struct hlk *c)
{
	const struct map64 *pending = &c->caller.pending;
	for (uint32_t i = 0; i < pending->cap; i++)
		if (pending->slots[i].key && was_sent(c, (const struct pending_call *)(uintptr_t)pending->slots[i].value))
			return true;
	return false;
}

/* A cancelled call may still leave with the others of its frame. One that the broker refused with its frame has reached no worker. */
static void finish_with(struct hlk *c, struct pending_call *p, int code, const char *text)
{
	bool refused = p->correlation != 0 && p->correlation == c->caller.refused;
	bool unknown = !refused && !p->spilled && (was_sent(c, p) || code == HLK_CANCELLED);
	const struct hlk_answer answer = { .call = p->told, .code = code, .data = text, .size = strlen(text), .address = "",
					   .outcome_unknown = unknown, .reason = refused ? cause_held(c->caller.refused_cause)->reason : "",
					   .subject = refused ? cause_held(c->caller.refused_cause)->subject : "" };
	finish(c, p, &answer);
}

/* Ends those of which `due` says so. The callbacks may make new calls, so the numbers are taken first. */
static void finish_all(struct hlk *c, int code, const char *text, bool (*due)(const struct hlk *, const struct pending_call *))
{
	struct caller *w = &c->caller;
	uint32_t count = 0;
	uint64_t *numbers = calloc((size_t)w->pending.count + 1, sizeof *numbers);
	ENSURE(numbers != NULL);
	for (uint32_t i = 0; i < w->pending.cap; i++)
		if (w->pending.slots[i].key && due(c, (const struct pending_call *)(uintptr_t)w->pending.slots[i].value))
			numbers[count++] = w->pending.slots[i].key;
	for (uint32_t i = 0; i < count; i++) {
		struct pending_call *p = pending_find(w, numbers[i]);
		if (p && (p->direct || !c->handlers.early))
			finish_with(c, p, code, text);
	}
	free(numbers);
}

static bool is_addressed(const struct hlk *c, const struct pending_call *p)
{
	(void)c;
	return p->addressed;
}

static bool any(const struct hlk *c, const struct pending_call *p)
{
	(void)c;
	(void)p;
	return true;
}

static bool was_refused(const struct hlk *c, const struct pending_call *p)
{
	return p->correlation == c->caller.refused;
}

static bool was_cut(const struct hlk *c, const struct pending_call *p)
{
	return p->number < c->caller.cut_below;
}

static void cut(struct hlk *c, const void *sent_below, struct span unused)
{
	(void)unused;
	c->caller.cut_below = *(const uint64_t *)sent_below;
	finish_all(c, HLK_NETWORK, "the connection was lost during the call; the call may have run", was_cut);
}

/* Answers that arrived before the cut and still wait for their handler come first. */
void caller_down(struct hlk *c)
{
	if (c->handlers.waits > 0) {
		c->handlers.early = true;
		cut(c, &c->caller.sent_below, span_of(NULL, 0));
		c->handlers.early = false;
	}

	if (c->caller.pending.count > 0 && (callback_postponed(c) || arrivals_held(&c->arrivals)))
		notice_add(&c->handlers.later, cut, &c->caller.sent_below, sizeof c->caller.sent_below, span_of(NULL, 0));
	else if (c->caller.pending.count > 0)
		cut(c, &c->caller.sent_below, span_of(NULL, 0));
}

void caller_moved(struct hlk *c, const char *why)
{
	finish_all(c, HLK_NOT_DELIVERED, why, is_addressed);
}

static void time_out(struct hlk *c, struct pending_call *p)
{
	if (was_sent(c, p)) {
		buf_append(&c->caller.cancels, &p->number, sizeof p->number);
		client_touch(c);
	}
	finish_with(c, p, HLK_TIMEOUT, "no reply before the deadline");
}

/* When a call that was sent stops waiting for the broker's word. */
static int64_t given_up_ms(const struct pending_call *p)
{
	return p->deadline_ms + (p->has_notice ? NOTICE_LATE_MS : LATE_MS);
}

static void start_timeout_again(struct hlk *c, struct pending_call *p)
{
	if (p->timer.is_deadline)
		return;

	transit_restart(&p->timer, client_now(c));
	p->deadline_ms = c->now_ms + p->timer.timeout_ms;
}

/* For a call whose deadline has passed: the time until it is looked at again, or 0 if no slow transfer gives it more. */
static int64_t overtime_ms(struct hlk *c, struct pending_call *p)
{
	if (p->timer.is_deadline || !(p->spilled || was_sent(c, p)))
		return 0;

	if (p->spilled && p->spilled->transfer != 0)
		transit_follow_blob(c, &p->timer, p->spilled->transfer);
	const int64_t left_ms = transit_left_ms(c, &p->timer);
	p->deadline_ms = p->timer.since_ms + p->timer.timeout_ms;
	return left_ms;
}

void caller_timers(struct hlk *c, int64_t now_ms)
{
	struct caller *w = &c->caller;
	for (struct alarm *due; (due = alarms_take(&w->deadlines, now_ms));) {
		struct pending_call *p = CONTAINER_OF(due, struct pending_call, alarm);
		if (was_sent(c, p) && now_ms < given_up_ms(p) && p->timer.marker == 0) {
			alarm_set(&w->deadlines, due, given_up_ms(p));
			continue;
		}

		const int64_t left_ms = overtime_ms(c, p);
		if (left_ms > 0)
			alarm_set(&w->deadlines, due, client_now(c) + left_ms);
		else
			time_out(c, p);
	}
}

/* `b` has this one call, which gets the next number. */
static void send_renumbered(struct hlk *c, struct pending_call *p, struct call_batch *b)
{
	struct caller *w = &c->caller;
	batch_close(c); /* numbers grow */
	map64_remove(&w->pending, map64_find(&w->pending, p->number));
	b->first = p->number = w->next++;
	b->number = p->correlation = client_correlation(c);
	b->deadline_ms = (uint32_t)MAX_OF(p->deadline_ms - client_now(c), 1);
	b->count = 1;
	map64_add(&w->pending, p->number, (uint64_t)(uintptr_t)p, &w->map_memory);
	frame_close(c, b);
	client_touch(c);
}

/* Is an answer to `p`, which is NULL for a call that is over, to be handled now? */
static bool takes_answer(struct hlk *c, const struct pending_call *p)
{
	if (c->handlers.early) {
		c->handlers.left_for_later = c->handlers.left_for_later || !p || !p->direct;
		return p && p->direct;
	}

	if (!p && c->caller.taken_early > 0)
		c->caller.taken_early--;
	else if (!p)
		c->caller.late++;
	return p != NULL;
}

void caller_answers(struct hlk *c, const struct msg_answer *m, struct span payload)
{
	size_t at = 0;
	char address[HLK_ADDRESS_BYTES] = ""; /* of `named`: nearly always that of the answer before */
	struct address named = { .session = 0 };
	const uint32_t first = arrival_first(c);
	uint32_t taken_early = 0;
	for (uint32_t i = 0; i < m->count; i++) {
		const struct answer_item item = m->items[i];
		struct pending_call *p = pending_find(&c->caller, item.call);
		struct span bytes = span_sub(payload, at, item.size);
		at += item.size;
		if (item.more == ANSWER_IN_TRANSIT && p) {
			p->has_notice = true;
			start_timeout_again(c, p);
		}
		if (item.more == ANSWER_IN_TRANSIT || i < first || !takes_answer(c, p))
			continue;
		taken_early += c->handlers.early && !item.more;
		struct call_batch *again = item.code == ERR_UNAVAILABLE && !item.session ? p->again : NULL;
		if (again) {
			c->caller.renumbered_below = MAX_OF(c->caller.renumbered_below, p->number + 1);
			send_renumbered(c, p, again);
			copy_free(again);
			continue;
		}
		if (item.session && (item.session != named.session || item.entry != named.entry)) {
			named = (struct address){ span_str(c->session.node), item.session, item.entry };
			address_print(&named, address, sizeof address);
		}
		const struct cause cause = item.code == ERR_OK ? no_cause() : item_cause_find(&m->causes, i);
		const bool may_have_run = item.code == ERR_TIMEOUT || (item.code == ERR_NOT_DELIVERED && item.session);
		struct arrival arrival;
		if (!arrival_open(c, i, item.payload, bytes, &arrival))
			return;
		if (p->deadline_ms <= c->now_ms)
			arrival_time_out(c, &arrival);
		const struct hlk_answer answer = { .call = p->told, .code = arrival.code ? arrival.code : item.code, .app_code = item.app_code,
						  .more = item.more != 0, .kind = arrival.kind,
						   .data = arrival.data, .size = arrival.size, .address = item.session ? address : "",
						   .outcome_unknown = may_have_run,
						   .reason = decoded_text(cause.reason), .subject = decoded_text(cause.subject) };
		finish(c, p, &answer);
		arrival_close(c, &arrival);
	}
	if (c->handlers.left_for_later)
		c->caller.taken_early += taken_early;
}

bool caller_refused(struct hlk *c, uint32_t correlation, int code, struct cause cause, struct span text)
{
	struct caller *w = &c->caller;
	char copied[256];
	bool found = false;
	for (uint32_t i = 0; i < w->pending.cap && !found; i++)
		found = w->pending.slots[i].key && ((const struct pending_call *)(uintptr_t)w->pending.slots[i].value)->correlation == correlation;
	if (!found)
		return false;
	(void)snprintf(copied, sizeof copied, "%.*s", (int)MIN_OF(text.len, 250u), (const char *)text.data);
	w->refused = correlation;
	(void)cause_hold(&w->refused_cause, cause);
	finish_all(c, code, copied, was_refused);
	return true;
}

void caller_close(struct hlk *c, bool tell)
{
	struct caller *w = &c->caller;
	if (tell) {
		finish_all(c, HLK_CLOSED, "the client was closed", any);
		return;
	}
	for (uint32_t i = 0; i < w->pending.cap; i++)
		if (w->pending.slots[i].key) {
			struct pending_call *p = (struct pending_call *)(uintptr_t)w->pending.slots[i].value;
			spilled_free(c, p);
			copy_free(p->again);
			free(p);
		}
	while (w->free) {
		struct pending_call *p = w->free;
		w->free = p->free;
		free(p);
	}
	batch_drop(&w->batch);
	map64_free(&w->pending, &w->map_memory);
	free(w->deadlines.at);
	buf_free(&w->unsent);
	buf_free(&w->waiting);
	buf_free(&w->cancels);
}

/* By the program's number. */
static struct pending_call *told_find(struct caller *w, uint64_t told)
{
	struct pending_call *p = pending_find(w, told);
	for (uint32_t i = 0; !p && (told & SPILLED || told < w->renumbered_below) && i < w->pending.cap; i++) {
		struct pending_call *other = (struct pending_call *)(uintptr_t)w->pending.slots[i].value;
		if (w->pending.slots[i].key && other->told == told)
			p = other;
	}
	return p;
}

int hlk_call_cancel(struct hlk *c, uint64_t number)
{
	struct pending_call *p = told_find(&c->caller, number);
	if (!p)
		return error_set(c, HLK_NOT_FOUND, "call %llu is not in progress", (unsigned long long)number);
	if (!p->spilled)
		buf_append(&c->caller.cancels, &p->number, sizeof p->number);
	finish_with(c, p, HLK_CANCELLED, "cancelled by the caller");
	client_touch(c);
	return HLK_OK;
}

/* ---- payloads that are blobs or references ---- */

/* A CALL of this one: its payload is not inline. */
static void send_alone(struct hlk *c, struct pending_call *p, struct call_batch *b, uint8_t kind, struct span payload)
{
	const uint32_t size = (uint32_t)payload.len;
	struct buf head = { 0 };
	spill_event_head(buf_span(&b->head), kind, &head);
	buf_free(&b->head);
	b->head = head;
	buf_append(&b->sizes, &size, sizeof size);
	buf_append(&b->payload, payload.data, payload.len);
	send_renumbered(c, p, b);
}

struct failed_upload { uint64_t number; int code; struct kept_cause cause; };

static void upload_failed(struct hlk *c, const void *args, struct span text)
{
	const struct failed_upload *f = args;
	struct pending_call *p = pending_find(&c->caller, f->number);
	if (!p)
		return;

	const struct hlk_answer answer = { .call = p->told, .code = f->code, .data = text.data, .size = text.len, .address = "",
					   .reason = f->cause.reason, .subject = f->cause.subject };
	finish(c, p, &answer);
}

static void uploaded(struct hlk *c, const struct hlk_blob_done *done, void *ctx)
{
	struct spilled_call *s = ctx;
	struct blob_ref ref;
	s->transfer = 0;
	if (done->code != HLK_OK) {
		struct failed_upload f = { .number = s->call->number, .code = done->code };
		cause_keep(&f.cause, cause_named(done->reason, done->subject));
		if (callback_postponed(c) && !s->call->direct)
			notice_add(&c->handlers.later, upload_failed, &f, sizeof f, span_str(done->text));
		else
			upload_failed(c, &f, span_str(done->text));
		return;
	}
	start_timeout_again(c, s->call); /* the upload does not count */
	send_alone(c, s->call, &s->batch, PAYLOAD_BLOB, spill_ref(&done->blob, &ref));
	spilled_free(c, s->call);
}

/* Takes the options apart into a batch of one. */
static struct pending_call *begin_alone(struct hlk *c, const struct hlk_call_options *o, size_t size, hlk_answer_fn *fn, void *ctx,
					struct call_batch *out)
{
	struct caller *w = &c->caller;
	struct address to;
	int code = options_check(c, o, MIN_OF(size, (size_t)c->session.payload_max), &to);
	if (code == HLK_OK)
		code = batch_open(c, o, deadline_of(o), &to);
	if (code != HLK_OK)
		return NULL;
	struct pending_call *p = pending_new(c, SPILLED | ++w->last_spilled, fn, ctx, o);
	*out = w->batch;
	w->batch = (struct call_batch){ 0 };
	return p;
}

static int call_spilled(struct hlk *c, const struct hlk_call_options *o, struct span payload, hlk_answer_fn *fn, void *ctx,
			uint64_t *number_out)
{
	struct spilled_call *s = calloc(1, sizeof *s);
	ENSURE(s != NULL);
	(void)client_now(c);
	s->call = begin_alone(c, o, payload.len, fn, ctx, &s->batch);
	if (!s->call) {
		free(s);
		return c->error.code;
	}
	s->call->spilled = s;
	buf_append(&s->payload, payload.data, payload.len);
	s->transfer = put_memory(c, buf_span(&s->payload), false, uploaded, s);
	if (number_out)
		*number_out = s->call->told;
	return HLK_OK;
}

int hlk_call_payload(struct hlk *c, const struct hlk_call_options *o, const struct hlk_payload *payload, hlk_answer_fn *fn, void *ctx,
		     uint64_t *number_out)
{
	struct buf bytes = { 0 };
	struct call_batch batch = { 0 };
	if (payload->kind == HLK_INLINE)
		return hlk_call(c, o, payload->data, (size_t)payload->size, fn, ctx, number_out);
	if (c->closing)
		return error_set(c, HLK_CLOSED, "the client is closing");
	if (!spill_encode(c, payload, "call", &bytes)) {
		buf_free(&bytes);
		return c->error.code;
	}
	(void)client_now(c);
	struct pending_call *p = begin_alone(c, o, bytes.len, fn, ctx, &batch);
	if (p)
		send_alone(c, p, &batch, (uint8_t)payload->kind, buf_span(&bytes));
	if (p && number_out)
		*number_out = p->told;
	batch_drop(&batch);
	buf_free(&bytes);
	return p ? HLK_OK : c->error.code;
}

uint64_t hlk_late_answers(const struct hlk *c)
{
	return c->caller.late;
}

/* ---- blocking ---- */

struct waiting { struct hlk_answer *out; struct lent *lent; char address[HLK_ADDRESS_BYTES]; bool done; };

static void take_answer(struct hlk *c, const struct hlk_answer *answer, void *ctx)
{
	struct waiting *w = ctx;
	if (answer->more)
		return;
	*w->out = *answer;
	w->lent->bytes.len = 0;
	buf_append(&w->lent->bytes, answer->data, answer->size);
	arrival_lend(c, w->lent, answer->data);
	(void)snprintf(w->address, sizeof w->address, "%s", answer->address);
	const struct kept_cause *cause = cause_hold(&w->lent->cause, cause_named(answer->reason, answer->subject));
	w->out->reason = cause->reason;
	w->out->subject = cause->subject;
	w->done = true;
}

/* The answer is at the start of what is lent. Its zero byte and the address follow it. */
static void lend_answer(const struct waiting *w)
{
	struct buf *kept = &w->lent->bytes;
	buf_append(kept, "", 1);
	const size_t at = kept->len;
	buf_append(kept, w->address, strlen(w->address) + 1);
	w->out->data = kept->data;
	w->out->address = (const char *)kept->data + at;
}

/* Under a handler no timer ends a call. */
static int answer_wait_in_handler(struct hlk *c, struct waiting *w, uint64_t number)
{
	struct pending_call *p = told_find(&c->caller, number);
	int64_t deadline_ms = p->deadline_ms; /* a copy, because `p` is free once the call is over */
	int code = HLK_OK;
	p->direct = true;
	c->handlers.waits++;
	while (!w->done && code == HLK_OK) {
		const bool is_over = client_now(c) >= (was_sent(c, p) ? given_up_ms(p) : p->deadline_ms) && overtime_ms(c, p) == 0;
		deadline_ms = p->deadline_ms;
		if (is_over)
			time_out(c, p);
		else
			code = client_wait(c, INT64_MAX);
	}
	c->handlers.waits--;

	if (w->done && w->out->code == HLK_OK)
		w->out->code = arrival_download_wait(c, &w->out->kind, w->lent, &w->out->size, deadline_ms);
	return code;
}

static bool could_reach_own_handler(const struct hlk_call_options *o)
{
	return o->service && !(o->where && *o->where) && !same(o->type, "hillock.Ping");
}

int hlk_call_wait(struct hlk *c, const struct hlk_call_options *options, const void *payload, size_t size, struct hlk_answer *out)
{
	struct waiting w = { .out = out, .lent = lent_of(c, LENT_ANSWER) };
	const bool in_handler = loop_in_callback(c->loop);
	uint64_t number = 0;
	int code = client_may_wait(c);
	if (code == HLK_OK && in_handler && could_reach_own_handler(options))
		code = wait_check_service(c, options->service);
	if (code == HLK_OK)
		code = hlk_call(c, options, payload, size, take_answer, &w, &number);
	if (code != HLK_OK)
		return outcome_error(c, NULL);
	if (in_handler)
		code = answer_wait_in_handler(c, &w, number);
	while (!w.done && code == HLK_OK)
		code = client_wait(c, INT64_MAX); /* the call has the deadline */
	if (!w.done) {
		struct pending_call *p = told_find(&c->caller, number);
		const struct hlk_error why = c->error;
		ENSURE(p != NULL);
		if (code == HLK_INTERRUPTED && !p->spilled && was_sent(c, p)) { /* its deadline has not passed for the worker */
			buf_append(&c->caller.cancels, &p->number, sizeof p->number);
			client_touch(c);
		}
		finish_with(c, p, code, why.text);
	}
	lend_answer(&w);
	if (out->code == HLK_OK)
		return HLK_OK;

	/* The answer of a worker that does not understand a call is only its type. */
	const char *lead = out->code == HLK_DOES_NOT_UNDERSTAND ? "the worker does not understand this call: " : "";
	(void)error_set(c, out->code, "%s%.*s", lead, (int)MIN_OF(out->size, 400u), (const char *)out->data);
	code = error_because(c, cause_named(out->reason, out->subject));
	if (out->address[0] && !out->outcome_unknown)
		return code; /* the worker's own answer */
	return outcome_error(c, out->outcome_unknown ? OUTCOME_UNKNOWN_CALL : NULL);
}
