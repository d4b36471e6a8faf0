/* broker/work/claim.c: see claim.h. */
#include "claim.h"

#include "broker/lookup/task_lookup.h"
#include "broker/session/feature.h"
#include "broker/tasks/lease/claims.h"
#include "broker/tasks/flow/flow.h"
#include "wire/msg/head_again.h"

enum { REVIEW_MS = 1000 }; /* a client that registers for one task at a time stays on the roster in between */

/* ---- the roster ---- */

/* Takes the sessions of the list out of it, and calls `visit` for those that still exist. That may add them again. */
static void visit_sessions(struct shard *s, struct buf *list, void (*visit)(struct session *session))
{
	struct buf taken = *list;
	*list = (struct buf){ 0 };

	const struct session_ref *refs = (const void *)taken.data;
	for (size_t i = 0; i < taken.len / sizeof *refs; i++) {
		struct session *session = session_get(s, refs[i]);
		if (session)
			visit(session);
	}
	buf_free(&taken);
}

static void await_roster(struct session *session)
{
	if (!session->enrolling)
		buf_append(&session->shard->work->claiming.enrolling, &session->ref, sizeof session->ref);
	session->enrolling = true;
}

static bool enrol(struct consumer *x, bool with_queue)
{
	struct session *session = x->session;
	struct shard *s = session->shard;
	if (s->config.tasks.claim_wait_ms == 0 || !(session->features & FEATURE_KEEPS)) {
		x->enrolled = true;
		return true;
	}

	if (!shard_may_write(s, FORMAT_ROSTER)) /* it is asked again with each change of its credit */
		return true;

	/* Its list is still partial. If the wait ends first, it leaves the roster, which would then not cover a new lease. */
	const uint64_t key = session_lease_key(session);
	if (tasks_is_awaited(s->tasks, key)) {
		await_roster(session);
		return false;
	}

	x->enrolled = tasks_is_enrolled(s->tasks, key, x->queue);
	session->enrolled = true;
	if (x->enrolled || (!with_queue && tasks_is_enrolled(s->tasks, key, ROSTER_NO_QUEUE)))
		return true;

	const bool is_proposed = with_queue ? x->enrolling : session->enrolling;
	if (!is_proposed)
		tasks_enrol(s->tasks, key, with_queue ? x->queue : ROSTER_NO_QUEUE);
	x->enrolling = with_queue;
	await_roster(session);
	return false;
}

/* The leases of an at-most-once queue are logged, so no leader needs to withhold it, until it has delivered another kind of task. */
bool claim_enrol(struct consumer *x)
{
	const struct queue_settings *q = tasks_queue_settings(x->session->shard->tasks, x->queue);
	return enrol(x, x->enrolling || !q || !is_delivered_once(q, REDELIVERY_DEFAULT));
}

bool claim_enrol_for_unlogged(struct consumer *x)
{
	return enrol(x, true);
}

static void link_again(struct session *session)
{
	session->enrolling = false;
	if (session->conn)
		deliver_unblock(session->conn);
}

void claim_roster_applied(struct shard *s)
{
	visit_sessions(s, &s->work->claiming.enrolling, link_again);
}

void claim_unenrol(struct session *session)
{
	if (session->enrolled)
		tasks_unenrol(session->shard->tasks, session_lease_key(session));
	session->enrolled = false;
}

static void review(struct session *session)
{
	session->in_review = false;
	if (session->consumers)
		return;

	if (!session->holder || tasks_holder_is_logged(session->holder))
		claim_unenrol(session);
	else
		claim_review(session);
}

static void review_all(struct shard *s, struct timer *t)
{
	(void)t;
	visit_sessions(s, &s->work->claiming.in_review, review);
}

void claim_review(struct session *session)
{
	struct shard *s = session->shard;
	struct claiming *all = &s->work->claiming;
	if (session->consumers || !session->enrolled || session->in_review)
		return;

	if (all->in_review.len == 0) {
		all->review.fire = review_all;
		timer_set(s, &all->review, s->clock.now_ms + REVIEW_MS);
	}
	session->in_review = true;
	buf_append(&all->in_review, &session->ref, sizeof session->ref);
}

/* ---- a worker that returns ---- */

/* ERR_AGAIN: the task's record is being read. If it cannot be read, the worker still has the task, and only the queue's terms apply.
 * ERR_STALE_LEASE: it is an at-most-once task, which no worker gets before its lease is logged. */
static enum err read_terms(struct shard *s, const struct task_view *view, struct lease_terms *out)
{
	struct log_record record;
	struct submit_record r;
	const enum err e = log_fetch(s->log, view->addr, &record);
	if (e == ERR_AGAIN || e == ERR_RESOURCE_EXHAUSTED)
		return ERR_AGAIN;

	const bool is_readable = e == ERR_OK && submit_record_open(&record, &r) == ERR_OK;
	const struct head_terms head = is_readable ? task_head_terms(r.head) : (struct head_terms){ 0 };
	*out = lease_terms_of(tasks_queue_settings(s->tasks, view->queue), &head, s->config.lease_ms);
	return out->at_most_once ? ERR_STALE_LEASE : ERR_OK;
}

/* Claims the listed leases that the log does not have. Returns false if some need a read first. All of those reads start at once. */
static bool claim_unlogged(struct session *session, const struct msg_serve *m)
{
	struct shard *s = session->shard;
	bool is_done = true;
	for (uint32_t i = 0; i < m->held_count; i++) {
		if (!tasks_may_claim(session->holder, &m->held[i]))
			continue;

		struct found_task found;
		struct lease_terms terms;
		enum err e = task_lookup(session, NULL, m->held[i].task, ACCESS_SERVE, &found, NULL);
		if (e == ERR_OK)
			e = read_terms(s, &found.view, &terms);
		if (e == ERR_OK)
			tasks_claim(session->holder, &m->held[i], &terms, s->clock.wall_ms);
		is_done = is_done && e != ERR_AGAIN;
	}
	return is_done;
}

static bool awaits_records(struct session *session, const struct msg_serve *m)
{
	for (uint32_t i = 0; i < m->held_count; i++)
		if (tasks_end_is_pending(session->shard->tasks, &m->held[i]))
			return true;
	return tasks_losses_are_pending(session->holder);
}

static bool awaits_every_start(const struct msg_serve *m)
{
	for (uint32_t i = 0; i < m->count; i++)
		if (!m->entries[i].awaits_start)
			return false;
	return m->count > 0;
}

static enum err compare_leases(struct conn *c, const struct msg_serve *m)
{
	struct shard *s = c->s;
	struct session *session = c->session;
	struct holder *holder = session_holder(s, session);
	if (awaits_records(session, m) || !claim_unlogged(session, m))
		return ERR_AGAIN;

	if (m->partial) {
		tasks_adopt_listed(holder, m->held, m->held_count, s->clock.wall_ms);
		return ERR_OK;
	}

	tasks_propose_losses(s->tasks, s->log, s->clock.wall_ms);
	const bool is_complete = m->has_held && m->complete;
	tasks_holder_adopt(s->tasks, holder, m->held, m->has_held ? m->held_count : 0, is_complete, s->clock.wall_ms);
	if (is_complete)
		tasks_holder_begun(s->tasks, holder, m->held, m->held_count);
	if (m->has_held)
		tasks_holder_compare(s->tasks, s->log, holder, m->held, m->held_count, s->clock.wall_ms);
	flow_holder_back(s->tasks, holder);
	if (m->held_count > 0 && awaits_every_start(m))
		tasks_holder_awaits_starts(holder);

	confirm_encode(c); /* it hears of a lost lease before it gets the task again */
	return tasks_losses_are_pending(holder) ? ERR_AGAIN : ERR_OK;
}

enum err claim_leases(struct conn *c, const struct msg_serve *m)
{
	struct tasks *tasks = c->s->tasks;
	struct session *session = c->session;
	session->works = true;

	const bool may_have_leases = session->holder || m->held_count > 0 || tasks_wait_for_holders(tasks);
	if (may_have_leases && compare_leases(c, m) == ERR_AGAIN)
		return ERR_AGAIN;

	if (m->partial || tasks_takeover_count(tasks).awaited == 0)
		return ERR_OK;

	const uint64_t key = session_lease_key(session);
	const bool was_kept_waiting = session->enrolling && tasks_is_awaited(tasks, key);
	if (tasks_worker_is_back(tasks, key))
		session->enrolled = true;
	if (was_kept_waiting)
		link_again(session);
	return ERR_OK;
}

bool claim_is_open(struct session *session)
{
	const struct tasks *tasks = session->shard->tasks;
	return tasks_wait_for_holders(tasks) || tasks_is_awaited(tasks, session_lease_key(session));
}

/* ---- the turn ---- */

static void log_takeover(struct shard *s)
{
	struct claiming *all = &s->work->claiming;
	const struct takeover_count count = tasks_takeover_count(s->tasks);
	if ((count.awaited > 0) == all->is_waiting)
		return;

	all->is_waiting = count.awaited > 0;
	if (all->is_waiting) {
		all->since_ms = s->clock.now_ms;
		shard_note(s, SHARD_INFO, "deliver", "withheld", "workers=%u: tasks that these may hold wait for them, for at most claim_wait",
			   count.awaited);
		return;
	}
	shard_note(s, count.missed > 0 ? SHARD_WARN : SHARD_INFO, "deliver", "claimed", "leases=%llu missing_workers=%u ms=%llu%s",
		   (unsigned long long)count.claimed, count.missed, (unsigned long long)(s->clock.now_ms - all->since_ms),
		   count.missed > 0 ? ": the tasks that the missing workers held may run again" : "");
}

/* The roster's first record raises the store's format. A node forgets the formats of the others when it restarts. So if a cluster waited
 * for its first worker, a leader that cannot reach one member might take it for an old one by then, and deliver without the roster. */
void claim_begin_roster(struct shard *s)
{
	struct claiming *all = &s->work->claiming;
	const bool needs_roster = s->config.cluster && s->config.tasks.claim_wait_ms > 0;
	const bool has_roster = tasks_has_roster(s->tasks) || all->is_roster_proposed;
	if (needs_roster && !has_roster && shard_may_write(s, FORMAT_ROSTER))
		all->is_roster_proposed = tasks_propose_empty_roster(s->tasks, s->log);
}

void claim_run(struct shard *s)
{
	claim_begin_roster(s);
	tasks_propose_roster(s->tasks, s->log);
	log_takeover(s);
}

void claim_close(struct shard *s)
{
	struct claiming *all = &s->work->claiming;
	timer_clear(s, &all->review);
	buf_free(&all->enrolling);
	buf_free(&all->in_review);
}
