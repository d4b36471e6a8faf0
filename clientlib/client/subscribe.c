/* clientlib/client/subscribe.c: subscriptions to events. In the flow: hlk_subscribe -> SUBSCRIBE -> broker; EVENTS -> handler.
 *
 * 1. Subscriptions are said again in every connection, with the credit that is left: `window`. What was on its way is lost.
 * 2. A handler may do anything but close and block, also unsubscribe: a subscription is freed when nobody is inside.
 * 3. Events that this client published are handed over by publish.c; the broker leaves them out. Descendants of a type are known to the
 *    broker alone: subscriptions to them get everything from it. */
#include "client.h"

#include "warning.h"
#include "wire/base/pattern.h"

enum { CREDIT_DEFAULT = 4096 };

static const char *text_of(struct span s)
{
	return s.data ? (const char *)s.data : "";
}

static struct subscription *find(const struct hlk *c, uint32_t id)
{
	struct subscription *x = c->events.subscriptions;
	while (x && (x->id != id || x->gone))
		x = x->next;
	return x;
}

/* ---- saying it ---- */

static void say_subscribe(struct hlk *c, struct subscription *x)
{
	static const uint8_t overflows[] = { [HLK_DROP_OLDEST] = OVERFLOW_DROP_OLDEST, [HLK_DROP_NEWEST] = OVERFLOW_DROP_NEWEST,
					     [HLK_BLOCK] = OVERFLOW_BLOCK, [HLK_REJECT] = OVERFLOW_REJECT };
	const struct hlk_subscribe_options *o = &x->options;
	x->correlation = client_correlation(c);
	x->dirty = false;
	x->said = true;
	x->consumed = 0;
	const struct msg msg = { .kind = FRAME_SUBSCRIBE, .subscribe = {
		.subscription = x->id, .credit = x->window, .queue_max = o->queue_max, .queue_bytes = o->queue_bytes,
		.fingerprint = o->fingerprint, .pattern = span_str(x->pattern), .overflow = overflows[o->overflow],
		.descendants = o->descendants, .retained = o->retained } };
	session_send(c, &msg, x->correlation);
}

/* Again in every connection until it is answered: a session that is resumed still has it. */
static void say_unsubscribe(struct hlk *c, struct subscription *x)
{
	const struct msg msg = { .kind = FRAME_UNSUBSCRIBE, .unsubscribe = { x->id } };
	x->correlation = client_correlation(c);
	x->dirty = false;
	session_send(c, &msg, x->correlation);
}

static void send_credit(struct hlk *c)
{
	struct credit_item items[256];
	struct msg msg = { .kind = FRAME_EVENT_CREDIT, .event_credit = { .items = items, .count = 0 } };
	c->events.credit_dirty = false;
	for (struct subscription *x = c->events.subscriptions; x; x = x->next) {
		if (x->gone || x->consumed < MAX_OF(x->window / 2, 1u))
			continue;
		items[msg.event_credit.count++] = (struct credit_item){ x->id, x->consumed };
		x->consumed = 0;
		if (msg.event_credit.count == COUNT_OF(items)) {
			session_send(c, &msg, 0);
			msg.event_credit.count = 0;
		}
	}
	if (msg.event_credit.count > 0)
		session_send(c, &msg, 0);
}

void subscribe_flush(struct hlk *c)
{
	struct events *e = &c->events;
	if (!net_ready(c))
		return;
	if (e->subscribe_dirty) {
		e->subscribe_dirty = false;
		for (struct subscription *x = e->subscriptions; x; x = x->next)
			if (x->dirty)
				(x->gone ? say_unsubscribe : say_subscribe)(c, x);
	}
	if (e->credit_dirty)
		send_credit(c);
}

void subscribe_up(struct hlk *c)
{
	for (struct subscription *x = c->events.subscriptions; x; x = x->next)
		x->dirty = x->gone ? x->ending : x->code == HLK_OK;
	c->events.subscribe_dirty = true;
}

/* ---- what the broker says ---- */

static void free_gone(struct hlk *c)
{
	struct subscription **at = &c->events.subscriptions;
	if (c->events.depth > 0)
		return;
	while (*at) {
		struct subscription *x = *at;
		if (!x->gone || x->ending) {
			at = &x->next;
			continue;
		}
		*at = x->next;
		free(x);
	}
}

static void ended(struct hlk *c, uint32_t id)
{
	for (struct subscription *x = c->events.subscriptions; x; x = x->next)
		if (x->id == id)
			x->ending = false;
	free_gone(c);
}

struct state_change { uint32_t id; int code; struct hlk_subscription_counts counts; struct kept_cause cause; };

static void state_run(struct hlk *c, const void *args, struct span error)
{
	const struct state_change *change = args;
	const struct subscription *x = find(c, change->id);
	if (!x)
		return;
	const struct hlk_subscribe_options o = x->options;
	if (error.len > 0) {
		(void)error_set(c, change->code, "%s", (const char *)error.data);
		(void)error_because(c, cause_kept(&change->cause));
	}
	bool opened = callback_enter(c);
	o.state(c, change->id, change->code, &change->counts, o.ctx);
	callback_leave(c, opened);
}

static void tell_state(struct hlk *c, const struct subscription *x, int code)
{
	struct state_change change = { .id = x->id, .code = code, .counts = x->counts };
	cause_keep(&change.cause, code == HLK_OK ? no_cause() : error_cause(&c->error));
	if (x->options.state && c->loop->shared.on)
		notice_add(&c->handlers.notices, state_run, &change, sizeof change, span_str(code == HLK_OK ? "" : c->error.text));
	else if (x->options.state)
		state_run(c, &change, span_of(NULL, 0));
}

static void set_counts(struct subscription *x, uint64_t matched, uint64_t delivered, uint64_t dropped)
{
	x->counts.matched = matched;
	x->counts.delivered = delivered;
	x->counts.dropped = dropped;
}

void subscribe_subscribed(struct hlk *c, const struct msg_subscribed *m)
{
	struct subscription *x = find(c, m->subscription);
	if (m->ended)
		ended(c, m->subscription);
	if (!x || (m->ended && m->code == ERR_OK))
		return;
	if (m->code != ERR_OK)
		(void)error_set(c, m->code, "%.300s", text_of(m->text));
	x->code = m->code;
	x->stands = m->code == ERR_OK;
	set_counts(x, m->matched, m->delivered, m->dropped);
	tell_state(c, x, m->code);
}

bool subscribe_refused(struct hlk *c, uint32_t correlation, int code, struct cause cause, struct span text)
{
	struct subscription *x = c->events.subscriptions;
	while (x && (x->correlation != correlation || (x->gone && !x->ending)))
		x = x->next;
	if (!x || correlation == 0)
		return false;
	if (x->gone) { /* in a new session there is none to end */
		ended(c, x->id);
		return true;
	}
	x->code = code;
	x->stands = false;
	(void)error_set(c, code, "%.*s", (int)MIN_OF(text.len, 300u), text_of(text));
	(void)error_because(c, cause);
	tell_state(c, x, code);
	return true;
}

static void give(struct hlk *c, struct subscription *x, struct hlk_event *event)
{
	event->subscription = x->id;
	x->counts.received++;
	bool opened = callback_enter(c);
	x->options.event(c, event, x->options.ctx);
	callback_leave(c, opened);
}

/* False: the frame is held for a blob. */
static bool hand_over(struct hlk *c, struct subscription *x, const struct msg_events *m, struct span payload)
{
	struct event_head head;
	struct hlk_header headers[LIMIT_HEADERS];
	char text[128];
	enum err e = event_head_receive(m->head, &head, text);
	ENSURE(e == ERR_OK); /* msg_decode has verified these bytes */
	for (uint32_t i = 0; i < head.header_count; i++)
		headers[i] = (struct hlk_header){ text_of(head.headers[i].name), text_of(head.headers[i].value) };
	size_t at = 0;
	struct hlk_event event = { .type = text_of(head.type), .key = text_of(head.key), .trace = text_of(head.trace),
				   .correlation = text_of(head.correlation), .fingerprint = head.fingerprint,
				   .id_hi = m->id.hi, .origin = m->origin, .headers = headers, .kind = head.payload,
				   .header_count = head.header_count, .retained = m->retained };
	for (uint32_t i = 0, first = arrival_first(c); i < m->sizes.count && !x->gone; at += m->sizes.at[i++]) {
		struct arrival arrival;
		if (i < first)
			continue;
		if (!arrival_open(c, i, head.payload, span_sub(payload, at, m->sizes.at[i]), &arrival))
			return false;

		event.payload = arrival.data;
		event.size = arrival.size;
		event.kind = arrival.kind;
		event.id_lo = m->id.lo + i;
		if (arrival.code == HLK_OK)
			give(c, x, &event);
		else if (arrival.code != HLK_CLOSED) /* a close drops the events that are on their way, too */
			client_warnf(c, "an event of type %.120s was dropped: %.300s", event.type, (const char *)arrival.data);
		arrival_close(c, &arrival);
	}
	return true;
}

void subscribe_events(struct hlk *c, uint32_t id, const struct msg_events *from, struct span payload)
{
	struct subscription *x = find(c, id);
	const struct msg_events m = *from; /* handlers may lead to the next message being read */
	if (!x)
		return; /* on its way when we unsubscribed */
	if (m.sizes.count == 0) {
		set_counts(x, m.matched, m.delivered, m.dropped);
		tell_state(c, x, HLK_OK);
		return;
	}
	if (x->options.manual_credit && !arrivals_held(&c->arrivals)) /* not again for a frame that was held */
		x->window -= MIN_OF(x->window, m.sizes.count);
	c->events.depth++;
	const bool whole = hand_over(c, x, &m, payload);
	c->events.depth--;
	if (whole && !x->options.manual_credit) {
		x->consumed += m.sizes.count;
		c->events.credit_dirty = c->events.credit_dirty || x->consumed >= MAX_OF(x->window / 2, 1u);
	}
	free_gone(c);
}

/* ---- our own events ---- */

static bool wants(const struct subscription *x, const struct hlk_event *event)
{
	struct pattern p = pattern_parse(span_str(x->pattern));
	return !x->gone && !x->options.descendants && pattern_matches(&p, span_str(event->type)) &&
	       (x->options.fingerprint == 0 || x->options.fingerprint == event->fingerprint);
}

uint32_t subscribe_local_count(const struct hlk *c, const struct hlk_event *event)
{
	uint32_t count = 0;
	for (const struct subscription *x = c->events.subscriptions; x; x = x->next)
		count += wants(x, event);
	return count;
}

void subscribe_local(struct hlk *c, const struct hlk_event *from)
{
	struct hlk_event event = *from;
	c->events.depth++;
	for (struct subscription *x = c->events.subscriptions; x; x = x->next)
		if (wants(x, &event))
			give(c, x, &event);
	c->events.depth--;
	free_gone(c);
}

/* ---- the calls ---- */

static int options_check(struct hlk *c, const struct hlk_subscribe_options *o)
{
	struct pattern p = pattern_parse(span_str(o->pattern));
	if (!o->event || p.kind == PATTERN_BAD)
		return error_set(c, HLK_INVALID_INPUT, "a subscription needs a handler and a pattern: a type, PREFIX.* or *");
	if (strlen(o->pattern) > LIMIT_NAME_BYTES)
		return error_set(c, HLK_TOO_BIG, "the subscription's pattern is longer than %d bytes", LIMIT_NAME_BYTES);
	if (o->descendants && p.kind != PATTERN_EXACT)
		return error_set(c, HLK_INVALID_INPUT, "descendants requires a type, not a pattern with *");
	if ((unsigned)o->overflow > HLK_REJECT)
		return error_set(c, HLK_INVALID_INPUT, "unknown overflow policy %u", (unsigned)o->overflow);
	return HLK_OK;
}

int hlk_subscribe(struct hlk *c, const struct hlk_subscribe_options *o, uint32_t *id_out)
{
	struct events *e = &c->events;
	int code = options_check(c, o);
	if (code != HLK_OK)
		return code;
	struct subscription *x = calloc(1, sizeof *x), **at = &e->subscriptions;
	ENSURE(x != NULL);
	x->id = ++e->next_subscription;
	x->options = *o;
	(void)snprintf(x->pattern, sizeof x->pattern, "%s", o->pattern);
	x->options.pattern = x->pattern;
	x->window = o->credit || o->manual_credit ? o->credit : CREDIT_DEFAULT;
	x->dirty = true;
	while (*at)
		at = &(*at)->next;
	*at = x;
	e->subscribe_dirty = true;
	if (id_out)
		*id_out = x->id;
	client_touch(c);
	return HLK_OK;
}

int hlk_subscribe_wait(struct hlk *c, const struct hlk_subscribe_options *options, int timeout_ms, uint32_t *id_out)
{
	uint32_t id;
	struct transit_timer timer = transit_timer_of_call(c, timeout_ms);
	int code = client_may_block(c);
	if (code == HLK_OK)
		code = wait_for_probe(c, &timer);
	if (code == HLK_OK)
		code = hlk_subscribe(c, options, &id);
	if (code != HLK_OK)
		return code;
	struct subscription *x = find(c, id);
	while (x && !x->stands && code == HLK_OK) {
		code = transit_wait(c, &timer);
		x = find(c, id);
		if (code == HLK_OK && x && x->code != HLK_OK)
			code = x->code; /* the text is set */
	}
	if (code != HLK_OK)
		(void)hlk_unsubscribe(c, id);
	if (id_out)
		*id_out = id;
	return code;
}

int hlk_unsubscribe(struct hlk *c, uint32_t subscription)
{
	struct subscription *x = find(c, subscription);
	if (!x)
		return error_set(c, HLK_NOT_FOUND, "subscription %u not found", subscription);
	x->gone = true;
	x->ending = x->dirty = x->said && x->code == HLK_OK;
	c->events.subscribe_dirty = c->events.subscribe_dirty || x->ending;
	free_gone(c);
	client_touch(c);
	return HLK_OK;
}

int hlk_subscription_credit(struct hlk *c, uint32_t subscription, uint32_t more)
{
	struct subscription *x = find(c, subscription);
	const struct credit_item item = { subscription, more };
	const struct msg msg = { .kind = FRAME_EVENT_CREDIT, .event_credit = { .items = &item, .count = 1 } };
	if (!x)
		return error_set(c, HLK_NOT_FOUND, "subscription %u not found", subscription);
	x->window += MIN_OF(more, UINT32_MAX - x->window);
	if (!x->dirty && net_ready(c))
		session_send(c, &msg, 0);
	client_touch(c);
	return HLK_OK;
}

int hlk_subscription_counts(const struct hlk *c, uint32_t subscription, struct hlk_subscription_counts *out)
{
	const struct subscription *x = find(c, subscription);
	if (!x)
		return HLK_NOT_FOUND;
	*out = x->counts;
	return HLK_OK;
}

void subscribe_close(struct hlk *c)
{
	struct events *e = &c->events;
	while (e->subscriptions) {
		struct subscription *x = e->subscriptions;
		e->subscriptions = x->next;
		free(x);
	}
}
