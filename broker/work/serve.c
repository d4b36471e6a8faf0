/* broker/work/serve.c: what workers say: SERVE, CREDIT, REPORT. In the flow: route -> SERVE -> directory, deliver; REPORT -> propose ->
 * log. */
#include "broker/history/history.h"
#include "block.h"
#include "claim.h"
#include "detached.h"
#include "broker/directory/directory.h"
#include "broker/permit/blob.h"
#include "broker/session/permit.h"
#include "broker/tasks/lease/claims.h"
#include "broker/tasks/flow/flow.h"
#include "broker/tasks/lease/outage.h"
#include "broker/tasks/results/reported.h"
#include "wire/msg/late_ack.h"
#include "http/empty_poll.h"
#include "offers/offers.h"
#include "work.h"
#include "broker/records/stored_cause.h"

enum { QUICK_TASK_MS = 20 }; /* from its delivery to its report */

/* Returns which entry is refused, from 1; 0 = none. */
static uint32_t forbidden(const struct session *session, const struct msg_serve *m, char text[256])
{
	for (uint32_t i = 0; i < m->count; i++) {
		const struct wire_entry *e = &m->entries[i];
		if ((e->vnet_count == 0 || e->credit > 0) && !permit(session, ACCESS_SERVE, e->service, text))
			return i + 1;
		for (uint32_t k = 0; k < e->vnet_count; k++)
			if (!permit_entry(session, e->service, e->vnets[k], text))
				return i + 1;
	}
	return 0;
}

static enum err declare(struct session *session, const struct msg_serve *m, uint32_t *item, struct cause *cause, char text[256])
{
	if (!deliver_room(session, m->count)) {
		(void)snprintf(text, 256, "too many distinct worker registrations: they differ in parameters, cost or hot set");
		return ERR_RESOURCE_EXHAUSTED;
	}
	if (m->count > 0 && block_refuses(session, text))
		return ERR_BLOCKED; /* what it holds it may finish */
	enum err e = directory_serve(session, m, item, cause, text);
	if (e == ERR_OK)
		deliver_serve(session, m);
	return e;
}

enum err on_serve(const struct request *r)
{
	const struct msg_serve *m = &r->msg->serve;
	struct session *session = r->c->session;
	char why[256];
	uint32_t item = forbidden(session, m, why);
	enum err e = item ? ERR_PERMISSION : identity_claim(session, m, why);
	if (e == ERR_AGAIN)
		return e;
	uint64_t entries = m->count + session->entry_count; /* a large set cannot be taken in pieces, so it must be rare */
	shard_looks(r->c->s, (32 + entries / 4) * entries + r->frame->meta.len / 4);
	if (claim_leases(r->c, m) == ERR_AGAIN) /* whatever becomes of its entries */
		return ERR_AGAIN;
	session->stuck = false;
	for (uint32_t i = 0; i < m->count; i++)
		session->stuck = session->stuck || m->entries[i].stuck;
	struct cause cause = no_cause();
	http_session_loses_credit(session);
	if (e == ERR_OK)
		e = declare(session, m, &item, &cause, why);
	if (session->features & FEATURE_POLLS || http_worker_of(session))
		http_session_served(session);
	claim_review(session);
	if (e != ERR_OK)
		conn_refuse(r->c, &(struct msg_error){ .code = (uint16_t)e, .text = span_str(why), .kind = FRAME_SERVE, .item = item,
						       .cause = cause },
			    r->frame->correlation);
	else if (session->features & FEATURE_SERVED)
		admin_reply_asked(r->c, r->frame->correlation, ERR_OK, "", m->count, m->partial && claim_is_open(session));
	return ERR_OK;
}

enum err on_credit(const struct request *r)
{
	const bool asks = r->frame->correlation != 0 && r->c->session->features & FEATURE_POLLS;
	if (asks && empty_poll_ask(r) == ERR_AGAIN)
		return ERR_AGAIN;

	deliver_credit(r->c->session, &r->msg->credit);
	return ERR_OK;
}

void serve_drain(struct session *session, enum signal_kind signal)
{
	struct conn *c = session->conn;
	session->draining = true;
	session->must_stop = session->must_stop || signal == SIGNAL_STOP;
	deliver_drain(session->shard, session);
	directory_stir(session);
	if (!c || c->closing)
		return;

	const struct signal_item item = { .signal = (uint8_t)signal };
	buf_append(&traffic_of(c)->signals, &item, sizeof item);
	conn_touch(c);
}

static void report_applied(struct shard *s, struct pending *p, const struct applied *applied)
{
	(void)s;
	confirm_reported(p->conn, applied->reported, applied->reported_count);
}

static void report_applied_late(struct shard *s, struct pending *p, const struct applied *applied)
{
	(void)s;
	confirm_reported_late(p, applied->reported, applied->reported_count);
}

/* Of a report that has only Starts and Completes. Any other report gives zeros. */
struct successes {
	uint32_t count;
	bool allow_late_ack;
};

static struct successes successes_of(const struct msg_report *m)
{
	struct successes found = { .allow_late_ack = true };
	for (uint32_t i = 0; i < m->count; i++) {
		if (m->items[i].verb == REPORT_START)
			continue;
		if (m->items[i].verb != REPORT_COMPLETE)
			return (struct successes){ 0 };

		found.count++;
		found.allow_late_ack = found.allow_late_ack && m->items[i].flags & REPORT_FLAG_LATE_ACK;
	}
	return found;
}

static bool is_any_end_awaited(struct shard *s, const struct msg_report *m)
{
	for (uint32_t i = 0; i < m->count; i++) {
		const uint64_t task = m->items[i].ref.task;
		if (m->items[i].verb == REPORT_COMPLETE && (results_awaited(s, task) || tasks_end_is_needed(s->tasks, task)))
			return true;
	}
	return false;
}

static void report_proposed(struct conn *c, const struct msg_report *m, uint32_t records)
{
	struct shard *s = c->s;
	const struct successes successes = successes_of(m);
	confirm_push(s, &(struct pending){ .applied = successes.allow_late_ack ? report_applied_late : report_applied,
					   .origin = APPLIED_REPORT, .records = records, .conn = c });

	if (successes.allow_late_ack && hold_may_defer(s, successes.count) && !is_any_end_awaited(s, m))
		hold_defer(s, successes.count);

	/* Only successes count. A worker that fails at once would otherwise attract every task. */
	if (successes.count > 0 && tasks_holder_was_quick(c->session->holder, s->clock.wall_ms - QUICK_TASK_MS))
		deliver_warm(c->session);
}

/* A result or yield that names a blob which this session may not use must be refused like one that names no blob. Returns the payload,
 * or a copy of it in which the digests of such blobs are zero. */
static struct span hide_denied_blobs(const struct session *session, const struct msg_report *m, struct span payload, struct buf *copy)
{
	char why[256];
	size_t at = 0;
	for (uint32_t i = 0; i < m->count; at += m->items[i++].size) {
		if (!(m->items[i].flags & REPORT_FLAG_BLOB) || permit_blob_refs(session, span_sub(payload, at, m->items[i].size), why))
			continue;
		if (copy->len == 0)
			buf_append(copy, payload.data, payload.len);
		memset(copy->data + at, 0, m->items[i].size);
	}
	return copy->len > 0 ? buf_span(copy) : payload;
}

/* A pause holds tasks of every type, including those that are submitted during it. So in a queue with several types, a worker may pause
 * only if no rule could deny it one of them. */
static bool may_pause(const struct session *session, uint64_t task)
{
	struct shard *s = session->shard;
	struct task_view view;
	if (task == 0 || !tasks_show(s->tasks, task, &view) || tasks_mixed_from(s->tasks, view.queue) == UINT64_MAX)
		return true;
	const struct span queue = tasks_queue_name(s->tasks, view.queue);
	return !judge_type_denied(&(struct question){ s, &session->who, ACCESS_SERVE, vnet_of(queue), true }, vnet_short(queue), NULL);
}

/* Returns the items, or a copy of them in which each pause that this session may not ask for is a plain Release with its delay. */
static const struct report_item *drop_denied_pauses(const struct session *session, const struct msg_report *m, struct buf *copy)
{
	for (uint32_t i = 0; i < m->count; i++) {
		if (!(m->items[i].flags & REPORT_FLAG_PAUSE_KEY) || may_pause(session, m->items[i].ref.task))
			continue;
		if (copy->len == 0) {
			buf_append(copy, m->items, m->count * sizeof *m->items);
			shard_note(session->shard, SHARD_WARN, "deliver", "pause_denied",
				   "principal=%s task=%llu: only this task is delayed and its flow key is not paused, because the queue has several "
				   "task types and a deny rule restricts the principal by type",
				   session->who.name, (unsigned long long)m->items[i].ref.task);
		}
		((struct report_item *)(void *)copy->data)[i].flags ^= REPORT_FLAG_PAUSE_KEY;
	}
	return copy->len > 0 ? (const void *)copy->data : m->items;
}

/* The answer to a report is lost with its connection. The worker repeats the report, and must then be told the outcome of the first one,
 * not that the task has another result. So the repetition waits until that outcome is known. */
static bool awaits_earlier_reports(struct session *session)
{
	session->repeats = tasks_holder_settles(session->holder);
	return session->repeats;
}

uint32_t report_propose(struct conn *c, struct holder *holder, const struct msg_report *m, struct span payload, uint32_t *refused)
{
	struct shard *s = c->s;
	struct buf copy = { NULL, 0, 0 }, items = { NULL, 0, 0 };
	struct msg_report allowed = *m;
	if ((c->session->always >> ACCESS_SERVE & 1) == 0)
		allowed.items = drop_denied_pauses(c->session, m, &items);
	if (!permit_all_blobs(c->session))
		payload = hide_denied_blobs(c->session, m, payload, &copy);

	const uint32_t records = tasks_propose_report(s->tasks, s->log, holder, &allowed, payload, s->clock.wall_ms, s->work->refused, refused);
	if (copy.data)
		buf_free(&copy);
	if (items.data)
		buf_free(&items);

	ENSURE(*refused <= m->count);
	s->counters.reports_total += m->count;
	return records;
}

bool report_has_room(const struct request *r)
{
	struct shard *s = r->c->s;
	const struct msg_report *m = &r->msg->report;
	const size_t item_bytes = 64 * (size_t)m->count + STORED_CAUSE_BYTES_MAX * (size_t)m->causes.count;
	return !history_is_behind(s->history) &&
	       log_has_room(s, 4096 + item_bytes + r->frame->payload.len + flow_prepare_report(s->tasks, s->log, m));
}

enum err on_report(const struct request *r)
{
	struct conn *c = r->c;
	struct shard *s = c->s;
	const struct msg_report *m = &r->msg->report;
	for (uint32_t i = 0; i < m->count; i++)
		if (m->items[i].verb == REPORT_COMPLETE && m->items[i].size > s->config.payload_max)
			return request_refuse_at(r, ERR_TOO_BIG, REFUSED_payload_max, "the result is larger than the broker's payload_max");
	if (c->session->repeats && awaits_earlier_reports(c->session))
		return ERR_AGAIN;
	if (report_is_detached(m))
		return detached_report(r);
	if (report_is_offer(c->session, m)) {
		offer_answer(c, &m->items[0]);
		return ERR_OK;
	}
	if (!report_has_room(r))
		return ERR_AGAIN;

	uint32_t refused = 0;
	struct holder *holder = session_holder(s, c->session);
	if (!tasks_admit_report(holder, m, s->clock.wall_ms))
		return ERR_AGAIN;
	tasks_excuse_failures(holder, s->log, m, s->clock.wall_ms);
	const uint32_t records = report_propose(c, holder, m, r->frame->payload, &refused);
	if (refused > 0)
		confirm_reported(c, s->work->refused, refused);
	if (tasks_holder_through(holder))
		hold_answered(c);
	if (records > 0)
		report_proposed(c, m, records);
	return ERR_OK;
}
