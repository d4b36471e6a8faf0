/* broker/session/confirm.c: who waits for which record, and the answers: CONFIRMS, REPORTED, REPLY, SIGNALS.
 *
 * In the flow: commit -> apply -> CONFIRM -> socket.
 *
 * 1. Pending proposals are a queue in the order of their records. The log applies in that order, so the front is always the
 *    one that the record belongs to; records that nobody waits for (APPLIED_INTERNAL) take nothing from it.
 * 2. Answers of one turn and connection travel together: they are collected as plain items and become a frame at the flush.
 * 3. Nothing that promises durability is collected before its record was applied. */
#include "broker/records/tasks_record.h"
#include "audit.h"
#include "session.h"
#include "sysevent.h"
#include "wire/base/prefetch.h"
#include "wire/msg/late_ack.h"

enum { ANSWER_ITEMS_MAX = 4096, UNCHANGED_MAX = 1 << 16, LATE_ACK_GAPS = 3 };

void confirm_push(struct shard *s, const struct pending *p)
{
	if (s->pendings.count == s->pendings.cap) {
		uint32_t cap = s->pendings.cap ? s->pendings.cap * 2 : 256;
		struct pending *ring = zalloc(size_mul(cap, sizeof *ring));
		for (uint32_t i = 0; i < s->pendings.count; i++)
			ring[i] = s->pendings.at[(s->pendings.head + i) & (s->pendings.cap - 1)];
		free(s->pendings.at);
		s->pendings.at = ring;
		s->pendings.cap = cap;
		s->pendings.head = 0;
	}
	ENSURE((p->records > 0 || s->pendings.count > 0) && (p->conn != NULL || !p->applied));
	if (p->conn)
		p->conn->refs++;
	struct pending *last = &s->pendings.at[(s->pendings.head + s->pendings.count++) & (s->pendings.cap - 1)];
	*last = *p;
	last->proposed_ns = s->clock.now_ns;
}

static void pending_wipe(struct pending *p)
{
	if (p->spec.cap == 0)
		return;
	explicit_bzero(p->spec.data, p->spec.len);
	buf_free(&p->spec);
}

void confirms_free(struct shard *s)
{
	for (uint32_t i = 0; i < s->pendings.count; i++)
		pending_wipe(&s->pendings.at[(s->pendings.head + i) & (s->pendings.cap - 1)]);
	free(s->pendings.at);
}

static void reply_spec(const struct pending *p)
{
	struct conn *c = p->conn;
	struct span spec = buf_span(&p->spec);
	if (c->gone || c->closing)
		return;
	c->s->answer.kind = FRAME_REPLY;
	c->s->answer.reply = (struct msg_reply){ .count = p->affected, .specs = &spec, .spec_count = 1 };
	msg_encode(conn_out(c), &c->s->answer, p->correlation, NULL, 0);
	conn_touch(c);
}

void admin_reply(struct conn *c, uint32_t correlation, enum err code, const char *text, uint64_t count)
{
	admin_reply_asked(c, correlation, code, text, count, 0);
}

static void send_reply(struct conn *c, uint32_t correlation, const struct audit_reply *r, struct cause cause)
{
	audit_replied(c->s, r);
	cause = refusal_noted(c, r->code, cause, span_str(r->text));
	if (c->gone || c->closing)
		return;
	c->s->answer.kind = FRAME_REPLY;
	c->s->answer.reply = (struct msg_reply){ .code = (uint16_t)r->code, .text = span_str(r->text), .count = r->count, .asked = r->asked,
						 .retry_after_ms = err_retry_after_ms(r->code), .cause = cause };
	msg_encode(conn_out(c), &c->s->answer, correlation, NULL, 0);
	conn_touch(c);
}

void admin_reply_asked(struct conn *c, uint32_t correlation, enum err code, const char *text, uint64_t count, uint64_t asked)
{
	send_reply(c, correlation, &(struct audit_reply){ code, text, count, asked }, no_cause());
}

void admin_refuse(struct conn *c, uint32_t correlation, enum err code, struct cause cause, const char *text)
{
	send_reply(c, correlation, &(struct audit_reply){ code, text, 0, 0 }, cause);
}

void admin_unchanged(struct conn *c, uint32_t correlation, enum err code, const char *text, uint64_t count, uint64_t asked)
{
	bool at_once = code != ERR_OK || c->s->pendings.count == 0;
	if (at_once || c->refs >= UNCHANGED_MAX)
		audit_finished(c, correlation, &(struct audit_reply){ code, text, count, asked });
	if (at_once)
		admin_reply_asked(c, correlation, code, text, count, asked);
	else if (c->refs >= UNCHANGED_MAX)
		admin_reply(c, correlation, ERR_RESOURCE_EXHAUSTED, "too many requests of this connection are waiting for the disk", 0);
	else
		confirm_push(c->s, &(struct pending){ .conn = c, .correlation = correlation, .affected = count, .asked = asked });
}

void admin_applied(struct shard *s, struct pending *p, const struct applied *applied)
{
	(void)s;
	p->affected += applied->affected;
	p->code = p->code ? p->code : applied->code;
	if (p->records == 1)
		audit_finished(p->conn, p->correlation, &(struct audit_reply){ (enum err)p->code, "", p->affected, p->asked });
	if (p->records == 1 && p->code == ERR_OK && p->spec.len > 0)
		reply_spec(p);
	else if (p->records == 1)
		admin_reply_asked(p->conn, p->correlation, (enum err)p->code, p->code ? err_text(p->code) : "", p->affected, p->asked);
}

void admin_wait(struct conn *c, uint32_t correlation, uint32_t records)
{
	if (records == 0)
		admin_unchanged(c, correlation, ERR_OK, "", 0, 0);
	else
		confirm_push(c->s, &(struct pending){ .applied = admin_applied, .origin = APPLIED_ADMIN, .records = records, .conn = c,
						      .correlation = correlation });
}

/* ---- collecting ---- */

static void encode_confirms_about(struct conn *c, struct cause cause, const char *text)
{
	struct traffic *tr = traffic_of(c);
	struct msg_confirms m = {
		.producer = tr->confirm_producer,
		.runs = (const struct confirm_run *)(const void *)tr->confirms.data,
		.run_count = (uint32_t)(tr->confirms.len / sizeof(struct confirm_run)),
		.text = span_str(text),
		.retry_after_ms = tr->confirms_wait_ms,
		.payload_differs = tr->confirms_differ,
		.cause = cause,
	};
	if (m.run_count == 0)
		return;
	for (uint32_t i = 0; tr->confirms_refused && i < m.run_count; i++)
		m.retry_after_ms = MAX_OF(m.retry_after_ms, err_retry_after_ms(m.runs[i].code));
	tr->confirms_refused = tr->confirms_differ = false;
	tr->confirms_wait_ms = 0;
	msg_encode_confirms(conn_out(c), &m);
	tr->confirms.len = 0;
}

static void encode_confirms(struct conn *c)
{
	encode_confirms_about(c, no_cause(), "");
}

/* Neighbours with the same answer are one run. */
static bool merge_run(struct conn *c, const struct confirm_run *run)
{
	if (c->traffic->confirms.len == 0)
		return false;
	struct confirm_run *last = (struct confirm_run *)(void *)(c->traffic->confirms.data + c->traffic->confirms.len) - 1;
	bool same = last->code == run->code && last->level == run->level && last->duplicate == run->duplicate &&
		    last->first_seq + last->count == run->first_seq;
	bool numbered = run->code == ERR_OK && run->first_task != 0;
	if (!same || (numbered && last->first_task + last->count != run->first_task) ||
	    (!numbered && last->first_task != run->first_task))
		return false;
	last->count += run->count;
	return true;
}

/* That the payload differs is said of a whole frame: it gets its own. */
static void confirm_differs(struct conn *c, struct confirm_run run)
{
	encode_confirms(c);
	run.duplicate = DUPLICATE;
	buf_append(&traffic_of(c)->confirms, &run, sizeof run);
	traffic_of(c)->confirms_differ = true;
	encode_confirms(c);
}

void confirm_refused(struct conn *c, uint64_t producer, const struct confirm_run *run, struct cause cause, const char *text,
		     uint64_t wait_ms)
{
	encode_confirms(c);
	traffic_of(c)->confirms_wait_ms = (uint32_t)MIN_OF(wait_ms, UINT32_MAX);
	confirm_runs(c, producer, run, 1, cause, text);
	encode_confirms(c);
}

void confirm_runs(struct conn *c, uint64_t producer, const struct confirm_run *runs, uint32_t count, struct cause cause, const char *text)
{
	struct traffic *tr = traffic_of(c);
	struct cause sent = no_cause();
	for (uint32_t i = 0; i < count; i++) {
		if (runs[i].code == ERR_OK || runs[i].code >= ERR_CODES_MAX)
			continue;
		c->s->submits.refused[runs[i].code] += runs[i].count;
		sent = refusal_noted(c, (enum err)runs[i].code, cause, span_str(text));
	}
	if (c->gone || c->closing || count == 0)
		return;
	if (tr->confirms.len > 0 && (tr->confirm_producer != producer || text[0] != '\0' ||
				    tr->confirms.len >= ANSWER_ITEMS_MAX * sizeof *runs))
		encode_confirms(c);
	tr->confirm_producer = producer;
	for (uint32_t i = 0; i < count; i++) {
		tr->confirms_refused = tr->confirms_refused || runs[i].code != ERR_OK;
		if (runs[i].duplicate == DUPLICATE_DIFFERS)
			confirm_differs(c, runs[i]);
		else if (!merge_run(c, &runs[i]))
			buf_append(&tr->confirms, &runs[i], sizeof runs[i]);
	}
	if (text[0] != '\0')
		encode_confirms_about(c, sent, text);
	conn_touch(c);
}

static void encode_reported(struct conn *c)
{
	struct reported_item *items = (struct reported_item *)(void *)c->traffic->reported.data;
	const uint64_t features = c->session ? c->session->features : 0;
	struct msg_reported m = {
		.items = items,
		.count = (uint32_t)(c->traffic->reported.len / sizeof(struct reported_item)),
	};
	if (m.count == 0)
		return;
	for (uint32_t i = 0; i < m.count; i++) {
		items[i].state = state_told(features, items[i].state, items[i].code);
		m.retry_after_ms = MAX_OF(m.retry_after_ms, err_retry_after_ms(items[i].code));
	}
	msg_encode_reported(conn_out(c), &m);
	traffic_of(c)->reported.len = 0;
	traffic_of(c)->acks_due_ms = 0;
	conn_touch(c);
}

static void count_reported(struct session *session, const struct reported_item *items, uint32_t count)
{
	for (uint32_t i = 0; session && i < count; i++) {
		if (items[i].code != ERR_OK)
			continue;
		session->counts.completed += items[i].verb == REPORT_COMPLETE;
		session->counts.failed += items[i].verb == REPORT_FAIL;
		session->counts.returned += items[i].verb == REPORT_RELEASE || items[i].verb == REPORT_REJECT ||
					    items[i].verb == REPORT_CANCELLED;
	}
}

void confirm_reported(struct conn *c, const struct reported_item *items, uint32_t count)
{
	count_reported(c->session, items, count);
	if (c->gone || c->closing)
		return;
	for (uint32_t done = 0; done < count;) {
		uint32_t part = MIN_OF(count - done, (uint32_t)ANSWER_ITEMS_MAX);
		if (c->traffic->reported.len / sizeof *items + part > LIMIT_FRAME_ITEMS)
			encode_reported(c);
		buf_append(&traffic_of(c)->reported, items + done, part * sizeof *items);
		done += part;
	}
	conn_touch(c);
}

static bool may_wait(const struct pending *p, const struct reported_item *items, uint32_t count)
{
	const struct conn *c = p->conn;
	const uint64_t proposed_ms = p->proposed_ns / 1000000;
	const bool pinged_since = (uint32_t)(c->pinged_ms - proposed_ms) <= c->s->clock.now_ms - proposed_ms;
	if (c->closing || pinged_since || c->s->stop.stage != STOP_NOT || c->traffic->reported.len / sizeof *items + count > LATE_ACKS_MAX)
		return false;
	for (uint32_t i = 0; i < count; i++)
		if (items[i].code != ERR_OK)
			return false;
	return count > 0;
}

/* The wait follows the worker's pace. A longer one would save nothing, and if the broker died meanwhile, a worker that then closes would
 * wait for it in vain. */
void confirm_reported_late(const struct pending *p, const struct reported_item *items, uint32_t count)
{
	struct conn *c = p->conn;
	const uint64_t now_ms = c->s->clock.now_ms, gap_ms = (uint32_t)(now_ms - c->completed_ms);
	const uint64_t longest_ms = LATE_ACK_MS - WHEEL_TICK_MS; /* a timer may fire one tick late */
	const bool frequent = c->completed_ms != 0 && gap_ms < longest_ms;
	c->completed_ms = (uint32_t)now_ms;
	if (!frequent || !may_wait(p, items, count)) {
		confirm_reported(c, items, count);
		return;
	}
	struct traffic *tr = traffic_of(c);
	count_reported(c->session, items, count);
	buf_append(&tr->reported, items, count * sizeof *items);
	if (tr->acks_due_ms != 0)
		return;
	tr->acks_due_ms = now_ms + MIN_OF(LATE_ACK_GAPS * (gap_ms + 1), longest_ms);
	timer_sooner(c->s, &c->timer, tr->acks_due_ms);
}

static void encode_signals(struct conn *c)
{
	uint32_t count = (uint32_t)(c->traffic->signals.len / sizeof(struct signal_item));
	const struct signal_item *items = (const struct signal_item *)(const void *)c->traffic->signals.data;
	for (uint32_t done = 0; done < count;) {
		uint32_t part = MIN_OF(count - done, (uint32_t)ANSWER_ITEMS_MAX);
		c->s->answer.kind = FRAME_SIGNALS;
		c->s->answer.signals = (struct msg_signals){ .items = items + done, .count = part };
		msg_encode(conn_out(c), &c->s->answer, 0, NULL, 0);
		done += part;
	}
	while (count > 0 && (items[count - 1].signal != SIGNAL_CANCEL || items[count - 1].code != ERR_EXPIRED))
		count--;
	if (count > 0) /* the PONG shows that the client has read the recall */
		conn_ping(c);
	traffic_of(c)->signals.len = 0;
}

/* Signals go in front of the other answers: they must not wait behind what they are about. */
void confirm_encode(struct conn *c)
{
	if (c->traffic->signals.len > 0)
		encode_signals(c);
	if (c->traffic->reported.len > 0)
		encode_reported(c);
	if (c->traffic->confirms.len > 0)
		encode_confirms(c);
}

/* ---- what was applied ---- */

static void tell_queue(struct shard *s, const struct log_record *record, const struct applied *applied)
{
	static const char *const names[] = { [QUEUE_OP_CREATE] = "queue.created", [QUEUE_OP_SET] = "queue.changed",
					     [QUEUE_OP_PAUSE] = "queue.paused", [QUEUE_OP_RESUME] = "queue.resumed",
					     [QUEUE_OP_REMOVE] = "queue.removed", [QUEUE_OP_WEIGH] = "queue.changed",
					     [QUEUE_OP_CLOSE] = "queue.closed", [QUEUE_OP_OPEN] = "queue.opened" };
	struct queue_view v;
	struct sys_text name;
	if (rec_queue_read(record->body, &v) != ERR_OK || v.fixed.op >= COUNT_OF(names) || applied->affected == 0 ||
	    !sys_event_wanted(s, names[v.fixed.op]))
		return;
	sys_event(s, names[v.fixed.op], "\"queue\":\"%s\"", sys_quote(&name, v.name));
}

static const struct conn *conn_ahead(const struct pendings *all, uint32_t distance)
{
	return all->at[(all->head + distance) & (all->cap - 1)].conn;
}

/* Each connection comes one level of pointers closer with each call. */
static void prefetch_ahead(const struct pendings *all)
{
	if (all->count < 3)
		return;
	const struct conn *first = conn_ahead(all, 0), *second = conn_ahead(all, 1);
	prefetch(conn_ahead(all, 2), sizeof(struct conn));
	if (second) {
		prefetch(second->traffic, sizeof(struct traffic));
		prefetch(second->session, offsetof(struct session, who));
	}
	if (first)
		prefetch(first->traffic->reported.data ? first->traffic->reported.data : first->traffic->confirms.data, 1);
}

static void pending_pop(struct shard *s)
{
	struct pending *p = &s->pendings.at[s->pendings.head];
	struct conn *c = p->conn;
	pending_wipe(p);
	s->pendings.head = (s->pendings.head + 1) & (s->pendings.cap - 1);
	s->pendings.count--;
	prefetch_ahead(&s->pendings);
	if (c)
		conn_unref(c);
}

void confirm_applied(struct shard *s, const struct log_record *record, const struct applied *applied)
{
	if (record->kind == REC_QUEUE)
		tell_queue(s, record, applied);
	if (applied->origin == APPLIED_INTERNAL)
		return;
	ENSURE(s->pendings.count > 0);
	struct pending *p = &s->pendings.at[s->pendings.head];
	if (p->applied) {
		ENSURE(applied->origin == (enum applied_origin)p->origin);
		p->applied(s, p, applied);
	}
	if (--p->records > 0)
		return;
	if (p->applied && p->origin == APPLIED_SUBMIT)
		histogram_add(&s->submits.confirm_times, &histogram_short_ns, s->clock.now_ns - p->proposed_ns);
	pending_pop(s);
	while (s->pendings.count > 0 && (p = &s->pendings.at[s->pendings.head])->records == 0) {
		audit_finished(p->conn, p->correlation, &(struct audit_reply){ ERR_OK, "", p->affected, p->asked });
		admin_reply_asked(p->conn, p->correlation, ERR_OK, "", p->affected, p->asked);
		pending_pop(s);
	}
}
