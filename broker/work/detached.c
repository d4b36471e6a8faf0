/* broker/work/detached.c: see detached.h. */
#include "detached.h"

#include "broker/lookup/task_lookup.h"
#include "broker/refusals/refuse.h"
#include "broker/session/door/spare.h"
#include "broker/session/feature.h"
#include "broker/session/permit.h"
#include "broker/tasks/lease/claims.h"
#include "broker/tasks/lease/detached.h"
#include "work.h"

/* Reports that have to wait pause their connection for at most PAUSE_MS in each PAUSE_EVERY_MS. */
enum { PAUSE_MS = 50, PAUSE_EVERY_MS = 1000 };

/* A frame whose REPLY waits for the REC_LEASE at `addr`. */
struct lease_reply {
	uint64_t addr, key;
	struct task_ref lease;
	struct session_ref session;
	struct io_conn conn;
	uint32_t correlation;
};

static uint64_t key_of(const struct session *session, uint64_t secret)
{
	const struct hash_key key = { .half = { secret, session->scope } }; /* the scope stands for the principal and the namespace */
	return bytes_hash_keyed(span_str("detached"), &key, SESSION_LEASES) | 1;
}

const struct holder *detached_holder(const struct session *session, uint64_t task, uint64_t secret)
{
	const struct holder *holder = tasks_detached_holder(session->shard->tasks, task, key_of(session, secret));
	return holder && session_may(session, ACCESS_SERVE, task) ? holder : NULL;
}

uint32_t workers_serving(struct shard *s, uint32_t queue)
{
	const uint32_t known = deliver_workers(s, queue) + http_workers_unregistered(s, queue);
	return known == 0 && tasks_detached_count(s->tasks, queue) > 0 ? 1 : known;
}

/* ---- replies ---- */

static void reply_stale(struct conn *c, uint32_t correlation)
{
	admin_reply(c, correlation, ERR_STALE_LEASE, "the lease has ended, or was not given to this principal in this namespace", 0);
}

static void reply_held(struct conn *c, uint32_t correlation, uint64_t task)
{
	struct task_view view;
	if (tasks_show(c->s->tasks, task, &view) && view.holder)
		admin_reply_asked(c, correlation, ERR_OK, "", tasks_silence_allowed_ms(c->s->tasks, task), view.cancelling);
	else
		reply_stale(c, correlation);
}

static void reply_refused(struct conn *c, uint32_t correlation, enum err code)
{
	if (code == ERR_STALE_LEASE || code == ERR_LATE_RESULT)
		reply_stale(c, correlation);
	else
		admin_reply(c, correlation, code, code == ERR_NOT_FOUND ? "the result's blob does not exist" : err_text(code), 0);
}

static void reply_denied(struct conn *c, uint32_t correlation, uint64_t task)
{
	char name[32], why[256];
	(void)snprintf(name, sizeof name, "task %llu", (unsigned long long)task);
	(void)snprintf(why, sizeof why, "principal %s may no longer serve %s", c->session->who.name, name);
	permit_audit_refusal(c->session, ACCESS_SERVE, span_str(name));
	admin_reply(c, correlation, ERR_PERMISSION, why, 0);
}

static void outcome_applied(struct shard *s, struct pending *p, const struct applied *applied)
{
	(void)s;
	const enum err code = applied->reported_count > 0 ? (enum err)applied->reported[0].code : ERR_STALE_LEASE;
	if (code == ERR_OK)
		admin_reply(p->conn, p->correlation, ERR_OK, "", 0);
	else
		reply_refused(p->conn, p->correlation, code);
}

void detached_lease_applied(struct shard *s, uint64_t addr)
{
	struct buf *waiting = &s->work->lease_replies;
	if (waiting->len == 0)
		return;

	const struct lease_reply first = *(const struct lease_reply *)(const void *)waiting->data;
	if (first.addr != addr)
		return;
	buf_consume(waiting, sizeof first);

	/* The time that the record took is not the worker's. */
	struct holder *holder = tasks_detached_holder(s->tasks, first.lease.task, first.key);
	const bool is_held = tasks_holds(holder, &first.lease);
	if (is_held)
		tasks_detached_renew(holder, 0, s->clock.wall_ms);

	const struct session *session = session_get(s, first.session);
	if (!session || !session->conn || memcmp(&session->conn->io, &first.conn, sizeof first.conn) != 0)
		return;
	if (is_held)
		reply_held(session->conn, first.correlation, first.lease.task);
	else
		reply_stale(session->conn, first.correlation);
}

bool detached_reply_is_due(const struct session *session)
{
	const struct buf *waiting = &session->shard->work->lease_replies;
	const struct lease_reply *replies = (const void *)waiting->data;
	for (size_t i = 0; i < waiting->len / sizeof *replies; i++)
		if (session_get(session->shard, replies[i].session) == session)
			return true;
	return false;
}

/* ---- the report ---- */

static bool is_well_formed(const struct msg_report *m)
{
	if (m->count > 2 || m->items[0].size != LEASE_SECRET_BYTES)
		return false;
	if (m->count == 1)
		return true;

	const struct report_item *item = &m->items[1];
	const bool is_same_lease = memcmp(&item->ref, &m->items[0].ref, sizeof item->ref) == 0;
	const bool is_allowed = item->verb == REPORT_COMPLETE || item->verb == REPORT_FAIL || item->verb == REPORT_RELEASE ||
				item->verb == REPORT_EXTEND || item->verb == REPORT_PROGRESS;
	return is_same_lease && is_allowed && !(item->flags & REPORT_FLAG_SUSPEND);
}

static uint64_t key_in(const struct request *r)
{
	uint64_t secret;
	memcpy(&secret, r->frame->payload.data, sizeof secret);
	return key_of(r->c->session, secret);
}

/* Of an Extend or a Progress that leaves all times as they are. */
static bool writes_nothing(const struct msg_report *m)
{
	if (m->count == 1 || (m->items[0].flags | m->items[1].flags) & REPORT_FLAG_DELAY)
		return false;
	return m->items[1].verb == REPORT_EXTEND || m->items[1].verb == REPORT_PROGRESS;
}

/* See invariant 3. A session that takes tasks carries no renewals of the gateway, so it simply waits. */
static enum err wait_briefly(const struct request *r)
{
	struct conn *c = r->c;
	if (c->session->consumer_count > 0)
		return ERR_AGAIN;

	struct traffic *traffic = traffic_of(c);
	const uint64_t now_ms = c->s->clock.now_ms;
	if (traffic->retries == 0 && now_ms >= traffic->reports_wait_ms + PAUSE_EVERY_MS)
		traffic->reports_wait_ms = now_ms + PAUSE_MS;

	if (now_ms < traffic->reports_wait_ms) {
		timer_sooner(c->s, &c->timer, traffic->reports_wait_ms); /* paused connections are tried in each turn */
		return ERR_AGAIN;
	}

	admin_reply(c, r->frame->correlation, ERR_AGAIN, "the broker is busy; send the report again", 0);
	return ERR_OK;
}

/* The lease stays detached even if it cannot be logged, so it runs out by itself should this Release find no room either. */
static void give_back_unrun(struct conn *c, struct holder *holder, struct task_ref lease)
{
	const struct report_item release = { .ref = lease, .verb = REPORT_RELEASE, .flags = REPORT_FLAG_AWAIT };
	uint32_t refused;
	const uint32_t records = report_propose(c, holder, &(struct msg_report){ .items = &release, .count = 1 }, span_of(NULL, 0), &refused);
	if (records > 0)
		confirm_push(c->s, &(struct pending){ .records = records });
}

/* For a report that has not ended the lease. */
static void keep(const struct request *r, struct holder *holder, bool is_new)
{
	struct conn *c = r->c;
	struct shard *s = c->s;
	const struct msg_report *m = &r->msg->report;
	const struct report_item *start = &m->items[0];
	tasks_detached_renew(holder, start->flags & REPORT_FLAG_DELAY ? start->delay_ms : 0, s->clock.wall_ms);

	/* A Start without another item may repeat one whose record is still on its way, so it always waits for a record of its own. */
	if (m->count > 1 && !is_new && (writes_nothing(m) || tasks_detached_is_logged(holder))) {
		reply_held(c, r->frame->correlation, start->ref.task);
		return;
	}

	struct lease_reply reply = { .key = key_in(r), .lease = start->ref, .session = c->session->ref, .conn = c->io,
				     .correlation = r->frame->correlation };
	if (tasks_detached_log(holder, s->log, &reply.addr)) {
		buf_append(&s->work->lease_replies, &reply, sizeof reply);
		hold_urgent(s);
		return;
	}

	if (is_new)
		give_back_unrun(c, holder, start->ref);

	char why[256];
	admin_reply(c, r->frame->correlation, refuse_batch_full(why), why, 0);
}

static void propose(const struct request *r, struct holder *holder, bool is_new)
{
	struct conn *c = r->c;
	struct msg_report m = r->msg->report;
	struct report_item items[2];
	memcpy(items, m.items, m.count * sizeof *items);
	items[0].flags = is_new ? REPORT_FLAG_AWAIT : 0; /* so a task that has expired meanwhile does not start */
	m.items = items;

	uint32_t refused;
	const uint32_t records = report_propose(c, holder, &m, r->frame->payload, &refused);
	if (records > 0) {
		if (m.count > 1)
			http_lease_reported(c->session, key_in(r), (enum report_verb)items[1].verb);
		confirm_push(c->s, &(struct pending){ .applied = outcome_applied, .origin = APPLIED_REPORT, .records = records, .conn = c,
						      .correlation = r->frame->correlation });
		return;
	}

	for (uint32_t i = 0; i < refused; i++) {
		if (c->s->work->refused[i].code != ERR_OK) {
			reply_refused(c, r->frame->correlation, (enum err)c->s->work->refused[i].code);
			return;
		}
	}

	if (tasks_holds(holder, &items[0].ref))
		keep(r, holder, is_new);
	else
		admin_reply(c, r->frame->correlation, ERR_OK, "", 0); /* a Release that needs no record */
}

/* For a lease that the session holds. */
static enum err detach(const struct request *r)
{
	struct conn *c = r->c;
	struct shard *s = c->s;
	struct holder *holder = c->session->holder;
	const struct task_ref lease = r->msg->report.items[0].ref;
	if (!report_has_room(r))
		return ERR_AGAIN;

	hold_answered(c);
	if (!tasks_may_detach(s->tasks)) {
		admin_reply(c, r->frame->correlation, ERR_UNAVAILABLE, "the broker is stopping", 0);
		return ERR_OK;
	}
	if (shard_may_write(s, FORMAT_DETACHED)) {
		const struct who *who = &c->session->who;
		const uint32_t principal = who->kind == WHO_PRINCIPAL ? tasks_principal_tag(span_str(who->name)) : 0;
		http_lease_taken(c->session, lease, key_in(r));
		propose(r, tasks_detach(holder, lease.task, key_in(r), principal, s->clock.wall_ms), true);
		return ERR_OK;
	}

	give_back_unrun(c, holder, lease);
	const bool knows_all_versions = s->config.cluster->format(s) != 0;
	if (knows_all_versions)
		admin_reply(c, r->frame->correlation, ERR_UNSUPPORTED, "HTTP workers need version 0.6.0 or later on every node of the cluster", 0);
	else
		admin_reply(c, r->frame->correlation, ERR_UNAVAILABLE, "HTTP workers can start once every node has announced its version", 0);
	return ERR_OK;
}

enum err detached_report(const struct request *r)
{
	struct conn *c = r->c;
	struct session *session = c->session;
	struct tasks *tasks = c->s->tasks;
	const struct msg_report *m = &r->msg->report;
	const struct task_ref *lease = &m->items[0].ref;
	const uint32_t correlation = r->frame->correlation;
	if (!is_well_formed(m))
		return request_refuse(r, ERR_INVALID_INPUT, "REPORT.items: expected a Start with 8 bytes, and at most one report on the same lease");

	if (session->leases_only)
		spare_offer(session); /* it goes to the end of the line */

	const uint64_t key = key_in(r);
	struct holder *holder = tasks_detached_holder(tasks, lease->task, key);

	/* A repeated report must be told the outcome of the first one. */
	if ((holder && tasks_holder_settles(holder)) || tasks_end_is_pending(tasks, lease))
		return wait_briefly(r);
	if (permit_waits(session)) /* the permission may depend on the task's type */
		return ERR_AGAIN;

	if (tasks_holds(session->holder, lease))
		return detach(r);

	if (!tasks_holds(holder, lease)) {
		if (m->count == 2 && tasks_detached_was_reported(tasks, key, &m->items[1]))
			admin_reply(c, correlation, ERR_OK, "", 0);
		else
			reply_stale(c, correlation);
		return ERR_OK;
	}

	if (!session_may(session, ACCESS_SERVE, lease->task)) {
		reply_denied(c, correlation, lease->task);
		return ERR_OK;
	}

	if (!writes_nothing(m) && !report_has_room(r)) {
		tasks_detached_renew(holder, 0, c->s->clock.wall_ms);
		return wait_briefly(r);
	}

	propose(r, holder, false);
	return ERR_OK;
}
