/* broker/tasks/lease/claims.c: gives a withheld task back to the worker that lists it. See claims.h. */
#include "roster.h"

#include "broker/tasks/flow/state.h"
#include "lease.h"

enum { UNLOGGED_ATTEMPTS_MAX = 1 << 16 }; /* deliveries of one task that workers have released, which no record counts */

static bool is_newer(const struct task_ref *ref, const struct hot *h)
{
	const bool has_ended = ref->attempt <= h->attempts; /* a record says so */
	return !has_ended && (ref->epoch != h->epoch ? ref->epoch > h->epoch : ref->attempt > h->acquired);
}

static const struct member *awaited_member(const struct tasks *t, uint64_t key, uint32_t queue)
{
	const struct member *m = roster_member(t, key);
	return m && m->awaited && member_serves(m, queue) ? m : NULL;
}

bool tasks_may_be_held_by(struct tasks *t, uint64_t task, uint64_t key)
{
	uint32_t class;
	struct hot *h;
	if (task == 0 || !task_open(t, task, &class, &h))
		return false;
	if (h && h->place == PLACE_LIMBO && !h->settling && h->life->lease->note.key == key)
		return true;
	return awaited_member(t, key, class_queue(class)) && tasks_is_withheld(t, task);
}

/* The task whose turn it is among those with the same ordering key is normally the claimed one. But a redriven task waits behind a running
 * one with a higher number, and a new leader starts with the lowest. */
static bool may_have_turn(struct tasks *t, uint64_t task)
{
	const uint64_t first = tasks_waits_for(t, task);
	return first == 0 || tasks_is_withheld(t, first);
}

bool is_logged_run(const struct hot *h)
{
	const struct life *l = h->life;
	if (!l || l->noted == NOTE_NONE)
		return false;

	const bool log_has_start = l->lease && !l->lease->note.unstarted;
	return h->started_after != 0 || log_has_start;
}

/* ---- concurrency limits ---- */

/* Such a task may run beyond a limit, in the place of a task that waits for it (flow/parents.c). */
static bool may_borrow(const struct hot *h) { return h && h->life && (h->life->parent != 0 || h->life->adopter_count > 0); }

/* The limit of a queue, or of one of its flow keys. */
struct limit { uint32_t queue; struct span key; };

static bool uses_place(struct tasks *t, const struct hot *h, struct limit limit)
{
	if (class_queue(h->class) != limit.queue || may_borrow(h))
		return false;
	return limit.key.len == 0 || span_eq(task_flow(t, h->task).key, limit.key);
}

/* Another worker's lease counts only if it is known to run. Any other may have been released before the crash, so that the claimed task
 * got its place. */
static bool is_full(const struct holder *claimant, struct limit limit)
{
	struct tasks *t = claimant->tasks;
	const struct queue *q = queue_at(t, limit.queue);
	const uint32_t places = limits_of(q, limit.key).concurrency;
	if (places == 0 || q->leased < places)
		return false;

	const struct flow_key *key = limit.key.len > 0 ? key_by_hash(q->flow, key_hash(t, q->flow, limit.key)) : NULL;
	if (limit.key.len > 0 && (!key || key->running < places))
		return false;

	uint32_t used = 0;
	for (const struct holder *holder = t->leases.first; holder && used < places; holder = holder->behind)
		for (const struct hot *h = holder->held.first; h && used < places; h = h->next)
			used += (holder == claimant || h->state == TASK_STARTED) && uses_place(t, h, limit);

	for (const struct lease *lease = t->leases.all; lease && used < places; lease = lease->next) {
		const struct hot *h = hot_find(t, lease->note.task);
		used += h->place == PLACE_LIMBO && is_logged_run(h) && uses_place(t, h, limit);
	}
	return used >= places;
}

static bool fits_limits(const struct holder *claimant, uint64_t task, uint32_t queue)
{
	struct tasks *t = claimant->tasks;
	if (!queue_at(t, queue)->flow || may_borrow(hot_find(t, task)))
		return true;

	const struct limit of_queue = { .queue = queue }, of_key = { queue, task_flow(t, task).key };
	return !is_full(claimant, of_queue) && (of_key.key.len == 0 || !is_full(claimant, of_key));
}

/* ---- the claim ---- */

bool tasks_may_claim(const struct holder *holder, const struct task_ref *ref)
{
	struct tasks *t = holder->tasks;
	uint32_t class;
	struct hot *h;
	if (tasks_takeover_count(t).awaited == 0 || ref->task == 0 || ref->task >= t->leases.roster->first_new_task)
		return false;
	if (ref->attempt == 0 || !task_open(t, ref->task, &class, &h))
		return false;
	if (ref->attempt > MIN_OF((uint64_t)(h ? h->attempts : 0) + UNLOGGED_ATTEMPTS_MAX, (uint64_t)INT32_MAX))
		return false;

	const struct member *m = awaited_member(t, holder->key, class_queue(class));
	const bool was_on_roster = m && ref->epoch >= m->since_epoch;
	const bool is_of_earlier_leader = ref->epoch < t->config.epoch;
	const bool is_newest_token = !h || is_newer(ref, h);
	if (!was_on_roster || !is_of_earlier_leader || !is_newest_token)
		return false;

	/* Its earlier worker had released it, and does not know that the release has arrived. Or the log does not know that. */
	if (is_leased(h)) {
		const bool lease_goes_on = (h->place == PLACE_HELD || h->place == PLACE_LIMBO) && !h->settling;
		return lease_goes_on && !is_at_most_once(h) && !is_logged_run(h);
	}
	return tasks_is_withheld(t, ref->task) && may_have_turn(t, ref->task) && fits_limits(holder, ref->task, class_queue(class));
}

void tasks_claim(struct holder *holder, const struct task_ref *ref, const struct lease_terms *terms, uint64_t now_ms)
{
	struct tasks *t = holder->tasks;
	struct hot *h = task_object(t, ref->task);
	t->peeked.count = 0;

	withhold_note_claim(t, h);
	if (is_leased(h)) {
		task_signal(t, h, SIGNAL_LEASE_LOST, ERR_STALE_LEASE);
		(void)lease_revoke(t, h, LEASE_CLAIMED_BY_OTHER, now_ms);
	}
	view_leave(t, h);
	order_seize(t, h, now_ms);

	lease_grant_claimed(t, h, holder, ref, terms, now_ms);
	t->leases.roster->count.claimed++;
}

void tasks_propose_losses(struct tasks *t, struct log *log, uint64_t now_ms)
{
	orphans_propose(t, log, NULL, "", now_ms);
}

/* ---- at-most-once tasks ---- */

static bool is_ending(const struct hot *h)
{
	return is_at_most_once(h) && h->final == TASK_UNKNOWN && (h->settling || h->place == PLACE_ORPHAN);
}

bool tasks_end_is_pending(const struct tasks *t, const struct task_ref *ref)
{
	const struct hot *h = ref->task ? hot_find(t, ref->task) : NULL;
	return is_ending(h) && has_token(h, ref);
}

bool tasks_losses_are_pending(struct holder *holder)
{
	if (holder->first_loss && !is_ending(hot_find(holder->tasks, holder->first_loss)))
		holder->first_loss = 0;
	return holder->first_loss != 0;
}

bool tasks_admit_report(struct holder *holder, const struct msg_report *m, uint64_t now_ms)
{
	struct tasks *t = holder->tasks;
	for (uint32_t i = 0; t->leases.count > 0 && i < m->count; i++) {
		if (tasks_end_is_pending(t, &m->items[i].ref))
			return false;
		if (t->leases.limbo.len > 0)
			lease_adopt(t, holder, &m->items[i].ref, now_ms);
	}
	return true;
}
