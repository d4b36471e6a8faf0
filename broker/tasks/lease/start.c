/* broker/tasks/lease/start.c: see start.h. */
#include "start.h"

#include "lease.h"
#include "broker/tasks/life.h"
#include "wire/msg/later.h"

/* ANSWER_MS: the time in which a library reports a task after it has read the recall. */
enum { RECALL_LOOK_MS = 100, ANSWER_MS = 500 };

bool tasks_is_overdue(struct tasks *t, uint64_t task, uint64_t now_ms)
{
	const struct hot *h = t->timers.count > 0 && t->timers.items[0].due <= now_ms ? hot_find(t, task) : NULL;
	return h && task_expired(h, now_ms);
}

static bool is_ordered(struct tasks *t, const struct hot *h) { return class_extra(h->class) && hot_order(t, h) != 0; }

/* A worker was lost while it ran the task, or may have run it. So the task may be what kills workers. */
static bool has_lost_worker(const struct hot *h) { return h->lost_worker || h->unsure; }

/* Is a wrong guess about the start too costly? With few attempts, a task cannot spare one for a crash that it had no part in. */
static bool start_must_be_known(const struct tasks *t, const struct hot *h)
{
	const uint64_t max = attempts_max(t, h);
	const bool has_few_attempts = (max > 0 && max < QUEUE_DEFAULT_max_attempts) || is_last_attempt(t, h);
	const bool has_deadline = task_expiry(h) || (h->life && (h->life->heartbeat_ms || h->life->silence_ms));
	return has_few_attempts || has_deadline || has_lost_worker(h);
}

struct start_terms tasks_start_terms(struct tasks *t, uint64_t first_task, uint32_t count, uint64_t features, bool can_await,
				     uint64_t now_ms)
{
	const struct hot *first = hot_find(t, first_task); /* the tasks of a run have one head, and have used the same attempts */
	const bool known = start_must_be_known(t, first), obeys = features & FEATURE_START_FIRST;

	/* The libraries of version 0.3.0 report first for a redelivery, and for a task whose own limit is one attempt. */
	const bool starts_first = obeys ? known : first->acquired > 1 || first->max_attempts == 1;
	if (!known && !starts_first && !is_ordered(t, first))
		return (struct start_terms){ 0 };

	struct start_terms terms = {
		.first = true, .awaited = obeys && can_await && known, .alone = has_lost_worker(first),
		.last = is_last_attempt(t, first), .is_last_retry = first->is_last_retry,
	};
	for (uint32_t i = 0; i < count; i++) {
		struct hot *h = hot_find(t, first_task + i);
		h->awaits_start = terms.awaited;
		h->starts_first = starts_first;
		if (task_expiry(h))
			terms.expires_ms = (uint32_t)MIN_OF(MAX_OF(ms_between(now_ms, h->expires_ms), 1u), (uint64_t)UINT32_MAX);
	}
	if (terms.expires_ms == UINT32_MAX)
		terms.expires_ms = 0; /* too far off for the field; a recall still ends the wait */
	return obeys ? terms : (struct start_terms){ 0 };
}

void tasks_note_last_retry(struct tasks *t, uint64_t task, bool is_last)
{
	struct hot *h = hot_find(t, task);
	if (h && h->final != TASK_UNKNOWN)
		h->is_last_retry = is_last;
}

void lease_start(struct tasks *t, struct hot *h, uint64_t now_ms)
{
	if (h->state == TASK_STARTED)
		return;

	h->state = TASK_STARTED;
	if (h->life)
		lease_changed(t, h, now_ms);
	if (h->leased_ms) /* otherwise it had started under an earlier leader, which has counted that */
		lease_count_start(t, h, now_ms);
	phase_set(t, h, PHASE_STARTED, ERR_OK);

	if (h->life)
		lease_renew(t, h, now_ms);
	if (h->execution_ms)
		h->overrun_ms = ms_after(now_ms, h->execution_ms);
	if (h->execution_ms || h->heap_index) /* the latter: its expiry is no deadline any more */
		view_timer(t, h);
}

void lease_count_start(struct tasks *t, struct hot *h, uint64_t at_ms)
{
	h->started_after = (uint32_t)(at_ms - h->leased_ms) + 1;
	age_started(t, h, at_ms);
}

/* ---- a holder that is lost ---- */

void tasks_holder_heard(struct holder *holder, enum holder_heard heard) { holder->heard = (uint8_t)heard; }

void tasks_holder_resumes(struct holder *holder) { holder->has_reported = true; }

void tasks_holder_awaits_starts(struct holder *holder)
{
	for (struct hot *h = holder->held.first; h; h = h->next)
		if (h->epoch != holder->tasks->config.epoch && !(h->life && h->life->recalled_ms))
			h->awaits_start = start_must_be_known(holder->tasks, h);
}

bool may_have_started(const struct hot *h)
{
	const struct holder *holder = h->holder;
	if (h->awaits_start)
		return false;
	return holder->heard == HEARD_SOME || (holder->heard == HEARD_WRITTEN && holder->has_reported && !h->starts_first);
}

/* ---- a holder that is still there ---- */

bool may_be_running(const struct hot *h)
{
	if (h->state != TASK_LEASED || !h->holder || h->epoch == h->holder->tasks->config.epoch)
		return false;

	const bool was_unanswered = h->life && h->life->lease && h->life->lease->note.awaits_start;
	return !was_unanswered;
}

void tasks_holder_answered(struct holder *holder, uint64_t asked_ms) { holder->asked_ms = asked_ms; }

void recall(struct tasks *t, struct hot *h, uint64_t now_ms)
{
	struct life *l = life_of(t, h);
	l->recalled_ms = now_ms;
	l->recall_read = false;
	task_signal(t, h, SIGNAL_CANCEL, ERR_EXPIRED);
}

bool recall_waits(struct tasks *t, struct hot *h, uint64_t now_ms)
{
	struct life *l = life_of(t, h);
	const bool start_matters = task_expiry(h) || l->never || is_last_attempt(t, h) || is_ordered(t, h) || may_be_running(h);
	if (l->recalled_ms ? l->recall_read : !start_matters)
		return false;
	if (!l->recalled_ms)
		recall(t, h, now_ms);
	else
		l->recall_read = h->holder->asked_ms >= l->recalled_ms;
	l->recall_due_ms = now_ms + (l->recall_read ? ANSWER_MS : RECALL_LOOK_MS);
	return true;
}
