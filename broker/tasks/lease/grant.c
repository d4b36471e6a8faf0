/* broker/tasks/lease/grant.c: the six ways in which a lease begins or moves, and what is cleared at its end.
 *
 *                Token          Holder         Terms              Times of the attempt
 *   delivered    a new one      the session    head and queue     from now
 *   claimed      the worker's   the session    head and queue     from now
 *   restored     the note's     none (limbo)   none               unknown
 *   adopted      stays          the session    the note's         from now, unless it has started
 *   moved        stays          another one    stay               stay
 *   passed       stays          another one    stay               from now
 *
 * A plain delivery allocates nothing but the task's object. */
#include "broker/tasks/flow/hooks.h"
#include "broker/tasks/life.h"
#include "lease.h"
#include "roster.h"

/* A worker whose time has run out while no leader could hear it gets this long to report. */
enum { REPORT_GRACE_MS = 1000 };

static struct queue *queue_of(const struct tasks *t, const struct hot *h) { return t->queues[class_queue(h->class) - 1]; }

/* ---- what they share ---- */

static void join_holder(struct hot *h, struct holder *holder)
{
	h->place = PLACE_HELD;
	h->holder = holder;
	holder->leases++;
	hot_push_back(&holder->held, h);
}

static void leave_holder(struct hot *h)
{
	ENSURE(h->holder && h->holder->leases > 0);
	hot_unlink(&h->holder->held, h);
	h->holder->leases--;
	h->holder = NULL;
}

/* Every lease that has yet to start needs both times: see age_started. A task that has come back knows since when it has waited. */
static void start_clock(struct hot *h, uint64_t ready_since_ms, uint64_t now_ms)
{
	h->leased_ms = now_ms;
	if (!h->since_ms)
		h->since_ms = ready_since_ms;
}

/* Counts one lease in its queue and its lane. The caller then tells flow control. */
static void count_lease(struct tasks *t, struct queue *q, struct hot *h)
{
	q->leased++;
	h->lease_mark = hot_slot(t, h);
	if (h->lease_mark)
		q->slots[h->lease_mark].running++;
}

/* ---- a delivery ---- */

/* The object of the next peeked task, which is at `index` of its segment. A fresh task is only a number so far. */
static struct hot *take_peeked(struct tasks *t, struct task_segment *segment, uint32_t index, uint64_t task)
{
	if (t->peeked.returned) {
		struct hot *h = t->peeked.lane->returned.first;
		hot_unlink(&t->peeked.lane->returned, h);
		return h;
	}

	const uint64_t bit = 1ull << (index % 64);
	const bool has_object = segment->special[index / 64] & bit;
	segment->special[index / 64] |= bit;
	return has_object ? hot_find(t, task) : hot_make(t, task, segment_class(segment, index));
}

/* For the holder's last `count` leases. They share one lane, so they are counted together. */
static void count_delivered(struct tasks *t, struct queue *q, const struct holder *holder, uint32_t count, uint64_t now_ms)
{
	const uint32_t slot = t->peeked.slot, priority = t->peeked.priority;
	if (!t->peeked.returned)
		fifo_consume(&t->peeked.lane->fresh, count);
	q->turn[priority] = slot + 1;
	if (q->fair && q->settings.fair == FAIR_PRINCIPAL)
		fair_charge(t, q, priority, slot, count);
	flow_note_pace(q, slot, now_ms);

	q->ready -= count;
	q->leased += count;
	if (slot > 0)
		q->slots[slot].running += count;

	const uint32_t mark = q->flow ? slot | MARK_COUNTED : slot;
	struct hot *h = holder->held.last;
	for (uint32_t i = 0; mark != 0 && i < count; i++, h = h->prev)
		h->lease_mark = mark;

	if (q->flow)
		flow_leased(t, q, count, now_ms);
	else
		lane_uncount(q->slots[slot].lanes[priority], count);
}

/* Most deliveries have none of these terms. */
__attribute__((noinline)) static void set_rare_terms(struct tasks *t, struct log *log, uint64_t first_task, uint32_t count,
						     const struct lease_terms *terms, uint64_t now_ms)
{
	for (uint32_t i = 0; i < count; i++) {
		struct hot *h = hot_find(t, first_task + i);
		lease_set_terms(t, h, terms, now_ms);
		if (terms->at_most_once) {
			life_of(t, h)->never = true;
			h->life->left = false;
		}
	}

	if (terms->at_most_once)
		leases_note_before_delivery(t, log, first_task, count);
}

void tasks_lease(struct tasks *t, struct log *log, uint32_t count, struct holder *holder, const struct lease_terms *terms, uint64_t now_ms)
{
	ENSURE(count > 0 && count <= t->peeked.count);
	struct queue *q = queue_at(t, t->peeked.queue);
	const uint64_t first = t->peeked.first, ready_since_ms = age_since(t, q, first), execution_ms = terms->execution_ms;
	uint32_t index = 0;
	struct task_segment *segment = segment_of(t, first, &index);
	ENSURE(segment != NULL && q->ready >= count);

	for (uint32_t i = 0; i < count; i++) {
		struct hot *h = take_peeked(t, segment, index + i, first + i);
		ENSURE(h->task == first + i && !h->settling && h->final == TASK_UNKNOWN);

		h->state = TASK_LEASED;
		h->acquired++;
		h->epoch = t->config.epoch;
		h->execution_ms = execution_ms;
		join_holder(h, holder);
		start_clock(h, ready_since_ms, now_ms);
		if (h->heap_index) /* its timer was that of a waiting task */
			view_timer(t, h);
	}

	count_delivered(t, q, holder, count, now_ms);
	t->peeked.count = 0;
	if (holder->keeps) {
		leases_note_soon(t, now_ms);
		roster_note_leases(t, holder);
	}

	if (terms->heartbeat_ms || terms->silence_ms || terms->at_most_once)
		set_rare_terms(t, log, first, count, terms, now_ms);
}

bool tasks_commit_leave(struct tasks *t, uint64_t task, uint32_t attempt, const struct holder *holder)
{
	struct hot *h = hot_find(t, task);
	if (!is_held_attempt(h, attempt) || h->holder != holder)
		return false;

	h->life->left = true;
	if (!is_at_most_once(h)) /* see tasks_pass_lease */
		h->awaits_start = false;
	return true;
}

/* ---- leases of an earlier leader ---- */

/* A running task that a newer one supersedes is not cancelled for that. */
static void resume_cancellation(struct tasks *t, struct hot *h, uint64_t now_ms)
{
	h->cancelling = h->cancel_noted || (h->cancelling && !h->superseded);
	lease_set_cancel_deadline(h, now_ms + t->config.cancel_grace_ms);
	if (h->cancelling)
		task_signal_left(t, h, SIGNAL_CANCEL, ERR_CANCELLED, t->config.cancel_grace_ms);
}

void lease_grant_claimed(struct tasks *t, struct hot *h, struct holder *holder, const struct task_ref *ref, const struct lease_terms *terms,
			 uint64_t now_ms)
{
	ENSURE(h->place == PLACE_NONE && !terms->at_most_once);
	struct queue *q = queue_of(t, h);

	h->state = TASK_LEASED;
	h->acquired = ref->attempt;
	h->epoch = ref->epoch;
	join_holder(h, holder);
	start_clock(h, age_since(t, q, h->task), now_ms);
	count_lease(t, q, h);
	if (q->flow)
		flow_lease_claimed(t, q, h, now_ms);

	/* It may be running although its worker has not repeated its Start, so its timeout counts from now: see may_be_running. */
	h->execution_ms = terms->execution_ms;
	h->overrun_ms = terms->execution_ms ? ms_after(now_ms, terms->execution_ms) : 0;
	resume_cancellation(t, h, now_ms);
	lease_set_terms(t, h, terms, now_ms);
	lease_renew(t, h, now_ms);
	view_timer(t, h);
	leases_note_soon(t, now_ms);
}

void lease_grant_restored(struct tasks *t, struct hot *h, uint64_t now_ms)
{
	ENSURE(h->life && h->life->lease && !h->holder);
	struct life *l = h->life;
	const struct lease_note *note = &l->lease->note;
	struct queue *q = queue_of(t, h);

	h->place = PLACE_LIMBO;
	h->state = TASK_STARTED; /* it may have started since its note was written */
	h->acquired = note->attempt;
	h->epoch = note->epoch;
	h->since_ms = h->ready_ms;
	l->noted = NOTE_OLD;
	l->never = l->left = note->kind != LEASE_SOFT;

	/* The other leases have no timers of their own: limbo_tick ends them together, which keeps their order. */
	h->overrun_ms = l->never ? now_ms + t->config.limbo_ms : 0;
	lease_set_cancel_deadline(h, MAX_OF(note->cancel_ms, now_ms));
	h->warned = true; /* there is nobody to warn */

	count_lease(t, q, h);
	if (q->flow)
		flow_lease_restored(t, q, h, now_ms);
	view_timer(t, h);
}

/* 0 = no limit, or not before the start. */
static uint64_t adopted_timeout(const struct lease_note *note, uint64_t now_ms)
{
	if (!note->unstarted && note->overrun_ms)
		return note->overrun_ms;

	const bool cannot_be_running = note->unstarted && note->awaits_start;
	return note->execution_ms && !cannot_be_running ? ms_after(now_ms, note->execution_ms) : 0;
}

void lease_grant_adopted(struct tasks *t, struct hot *h, struct holder *holder, uint64_t now_ms)
{
	ENSURE(h->place == PLACE_LIMBO && !h->settling);
	struct life *l = h->life;
	const struct lease_note *note = &l->lease->note;

	join_holder(h, holder);
	if (note->unstarted) { /* if it has started since, its worker reports that again as soon as it can */
		h->state = TASK_LEASED;
		start_clock(h, age_since(t, queue_of(t, h), h->task), now_ms);
	}

	const uint64_t timeout_ms = adopted_timeout(note, now_ms);
	h->execution_ms = note->execution_ms;
	h->overrun_ms = timeout_ms ? MAX_OF(timeout_ms, now_ms + REPORT_GRACE_MS) : 0;
	h->seen_ms = 0;
	h->warned = false;
	l->heartbeat_ms = note->heartbeat_ms;
	l->silence_ms = note->silence_ms;
	lease_renew(t, h, now_ms);
	view_timer(t, h);
	leases_note_soon(t, now_ms);

	if (h->cancelling)
		task_signal_left(t, h, SIGNAL_CANCEL, ERR_CANCELLED, ms_between(now_ms, h->cancel_ms));
}

void lease_grant_moved(struct hot *h, struct holder *to)
{
	ENSURE(h->place == PLACE_HELD && !h->settling);
	leave_holder(h);
	join_holder(h, to);
}

/* ---- an offered lease ---- */

void lease_grant_passed(struct tasks *t, struct hot *h, struct holder *to, uint64_t now_ms)
{
	lease_grant_moved(h, to);
	h->epoch = t->config.epoch;
	h->leased_ms = now_ms;
	h->overrun_ms = 0;
	h->seen_ms = 0;
	h->starts_first = h->awaits_start = false;
	if (h->life)
		h->life->left = false;
	lease_renew(t, h, now_ms);
	lease_warn_again(t, h);
	if (to->keeps) {
		leases_note_soon(t, now_ms);
		roster_note_leases(t, to);
	}
}

/* ---- the end ---- */

void lease_leave_list(struct tasks *t, struct hot *h)
{
	if (h->place == PLACE_ORPHAN) {
		hot_unlink(&t->orphans, h);
		return;
	}

	if (h->unattended)
		flow_lease_abandoned(t, h);
	if (h->holder->detached)
		queue_of(t, h)->detached--;
	leave_holder(h);
}

void lease_clear(struct hot *h)
{
	h->overrun_ms = h->cancel_ms = 0;
	h->seen_ms = 0;
	h->warned = h->starts_first = h->awaits_start = false;
	if (h->final != TASK_DEAD) /* a dead letter shows the times of its last attempt */
		h->leased_ms = h->started_after = 0;

	struct life *l = h->life;
	if (!l)
		return;

	l->never = l->left = false;
	l->orphan_action = LEASE_FAIL;
	l->noted = NOTE_NONE;
	l->heartbeat_ms = l->beat_ms = l->silence_ms = l->silent_ms = l->recalled_ms = 0;
}

void lease_forget_runs(struct hot *h)
{
	h->unsure = false;
	if (h->life)
		h->life->never = h->life->left = false;
}

void lease_follow_attempts(struct hot *h)
{
	h->acquired = MAX_OF(h->acquired, h->attempts);
}

void lease_unpack(struct hot *h, uint32_t acquired, uint64_t leased_ms, uint32_t started_after)
{
	h->acquired = acquired;
	h->leased_ms = leased_ms;
	h->started_after = started_after;
}
