/* broker/tasks/lease/deadlines.c: the deadlines of a lease, and what happens when one passes.
 *
 *   Deadline              Its duration      Runs
 *   hot.overrun_ms        execution_ms      from the start. Only Extend and outages of the blob store move it
 *   life.beat_ms          heartbeat_ms      from the start, and again from each report about the task
 *   life.silent_ms        silence_ms        from the delivery, and again from each report about the task
 *   hot.cancel_ms         the grace period  from the request to cancel
 *   life.recall_due_ms                      while the worker is asked to give back a task that has not started (start.h)
 *
 * A task has one timer, which is set for the earliest of these, of its total timeout and of its expiry. The worker is warned shortly
 * before. The heartbeats of a session are not watched here: when they stop, the session ends (tasks_holder_lost). */
#include "broker/tasks/life.h"
#include "lease.h"
#include "outage.h"
#include "start.h"

/* A warning comes a quarter of the duration before its deadline, up to WARNING_MAX_MS. */
enum { WARNING_MAX_MS = 5000, TOTAL_TIMEOUT_WARNING_MS = 1000 };

/* ---- setting them ---- */

void lease_set_silence(struct tasks *t, struct hot *h, uint64_t silence_ms, uint64_t now_ms)
{
	ENSURE(h->place == PLACE_HELD);
	struct life *l = life_of(t, h);
	l->silence_ms = silence_ms;
	l->silent_ms = ms_after(now_ms, silence_ms);
	view_timer(t, h);
}

void lease_set_terms(struct tasks *t, struct hot *h, const struct lease_terms *terms, uint64_t now_ms)
{
	ENSURE(h->place == PLACE_HELD);
	if (terms->heartbeat_ms)
		life_of(t, h)->heartbeat_ms = terms->heartbeat_ms;
	if (terms->silence_ms)
		lease_set_silence(t, h, terms->silence_ms, now_ms);
}

void lease_warn_again(struct tasks *t, struct hot *h)
{
	h->warned = false;
	view_timer(t, h);
}

void lease_renew(struct tasks *t, struct hot *h, uint64_t now_ms)
{
	struct life *l = h->life;
	if (!l)
		return;

	const bool needs_heartbeats = l->heartbeat_ms > 0 && (h->state == TASK_STARTED || may_be_running(h));
	if (needs_heartbeats)
		l->beat_ms = ms_after(now_ms, l->heartbeat_ms);
	if (l->silence_ms > 0) /* an Extend may have asked for more */
		l->silent_ms = MAX_OF(l->silent_ms, ms_after(now_ms, l->silence_ms));

	if (needs_heartbeats || l->silence_ms > 0)
		lease_warn_again(t, h);
}

bool lease_has_silence_limit(const struct hot *h)
{
	return h->life && h->life->silence_ms > 0;
}

void lease_extend(struct tasks *t, struct hot *h, uint64_t more_ms, uint64_t now_ms)
{
	const bool has_silence_limit = lease_has_silence_limit(h);
	if (h->overrun_ms) {
		h->overrun_ms = ms_after(now_ms, more_ms);
		lease_changed(t, h, now_ms);
	}
	if (has_silence_limit)
		h->life->silent_ms = ms_after(now_ms, more_ms);

	if (h->overrun_ms || has_silence_limit)
		lease_warn_again(t, h);
}

static void postpone(uint64_t *deadline_ms, uint64_t ms)
{
	if (*deadline_ms != 0)
		*deadline_ms = ms_after(*deadline_ms, ms);
}

void lease_postpone(struct tasks *t, struct hot *h, uint64_t ms, uint64_t now_ms)
{
	ENSURE(h->life != NULL);
	postpone(&h->life->beat_ms, ms);
	postpone(&h->life->silent_ms, ms);
	postpone(&h->overrun_ms, ms);

	if (h->overrun_ms) /* the only one that a note has */
		lease_changed(t, h, now_ms);
	view_timer(t, h);
}

void lease_set_cancel_deadline(struct hot *h, uint64_t deadline_ms)
{
	h->cancel_ms = deadline_ms;
}

/* ---- which one comes next ---- */

struct deadline {
	uint64_t at_ms;
	uint64_t warning_ms; /* so long before it the worker is warned */
};

static uint64_t warning_for(uint64_t duration_ms) { return MIN_OF(duration_ms / 4, (uint64_t)WARNING_MAX_MS); }

static void keep_earlier(struct deadline *earliest, uint64_t at_ms, uint64_t warning_ms)
{
	if (at_ms != 0 && at_ms < earliest->at_ms)
		*earliest = (struct deadline){ at_ms, warning_ms };
}

/* When the attempt is over if the task is running. */
static struct deadline attempt_deadline(const struct hot *h)
{
	struct deadline earliest = { NEVER, 0 };
	keep_earlier(&earliest, h->overrun_ms, warning_for(h->execution_ms));

	if (h->life && h->place != PLACE_LIMBO) {
		keep_earlier(&earliest, h->life->beat_ms, warning_for(h->life->heartbeat_ms));
		keep_earlier(&earliest, h->life->silent_ms, warning_for(h->life->silence_ms));
	}
	return earliest;
}

uint64_t lease_attempt_ends_ms(const struct hot *h)
{
	return attempt_deadline(h).at_ms;
}

static struct deadline next_deadline(const struct hot *h)
{
	const struct life *l = h->life;
	const bool is_recalled = l && l->recalled_ms && h->state == TASK_LEASED;

	struct deadline earliest = { NEVER, 0 };
	if (h->state == TASK_STARTED || (!is_recalled && may_be_running(h)))
		earliest = attempt_deadline(h);
	else if (l && h->place != PLACE_LIMBO && !is_recalled)
		keep_earlier(&earliest, l->silent_ms, warning_for(l->silence_ms));

	if (l)
		keep_earlier(&earliest, l->close_ms, TOTAL_TIMEOUT_WARNING_MS);
	if (h->state == TASK_LEASED)
		keep_earlier(&earliest, is_recalled ? l->recall_due_ms : task_expiry(h), 0);
	return earliest;
}

uint64_t lease_next_timer(const struct hot *h)
{
	const struct deadline next = next_deadline(h);
	const bool warns_first = next.at_ms != NEVER && !h->warned;
	const uint64_t due_ms = warns_first ? next.at_ms - next.warning_ms : next.at_ms;
	return h->cancelling ? MIN_OF(due_ms, h->cancel_ms) : due_ms;
}

/* ---- when one has passed ---- */

static void outcome_of_timeout(struct tasks *t, const struct hot *h, uint64_t now_ms, struct outcome *outcome)
{
	if (!outcome_of_outage(h, now_ms, outcome))
		outcome_of_failure(t, h, ERR_TIMEOUT, NEVER, now_ms, outcome);
}

/* The worker has not answered the recall of a task that may be running. Such a task gets the time of a started one. */
static bool recall_unanswered(struct tasks *t, struct hot *h, uint64_t now_ms, struct outcome *outcome)
{
	h->awaits_start = false; /* so it counts as a possible run if the worker is lost */
	h->life->recall_due_ms = attempt_deadline(h).at_ms;
	if (h->life->recall_due_ms > now_ms)
		return false;

	h->state = TASK_STARTED;
	outcome_of_timeout(t, h, now_ms, outcome);
	return true;
}

/* The end of an at-most-once lease goes into the timer's own record, and its worker hears of it only when that is applied. */
static bool start_overdue(struct tasks *t, struct hot *h, uint64_t now_ms, struct outcome *outcome)
{
	if (is_at_most_once(h)) {
		outcome_of_action(t, h, lease_decide(t, h, LEASE_START_OVERDUE).action, now_ms, outcome);
		return true;
	}

	task_signal(t, h, SIGNAL_LEASE_LOST, ERR_TIMEOUT);
	(void)lease_revoke(t, h, LEASE_START_OVERDUE, now_ms);
	return false;
}

static bool passed_before_start(struct tasks *t, struct hot *h, uint64_t now_ms, struct outcome *outcome)
{
	if (recall_waits(t, h, now_ms))
		return false;
	if (may_be_running(h))
		return recall_unanswered(t, h, now_ms, outcome);
	if (!task_expired(h, now_ms))
		return start_overdue(t, h, now_ms, outcome);

	outcome_of_expiry(h, outcome);
	return true;
}

bool lease_timer_fired(struct tasks *t, struct hot *h, uint64_t now_ms, struct outcome *outcome)
{
	ENSURE(is_leased(h) && !h->settling);
	outcome_begin(outcome, h, OUTCOME_CANCELLED, ERR_CANCELLED);
	if (h->cancelling && h->cancel_ms <= now_ms)
		return true;

	const struct deadline next = next_deadline(h);
	if (next.at_ms > now_ms) {
		ENSURE(!h->warned);
		h->warned = true;
		if (next.warning_ms > 0)
			task_signal_left(t, h, SIGNAL_DEADLINE_SOON, ERR_TIMEOUT, next.at_ms - now_ms);
		return false;
	}

	const bool total_timeout_has_passed = h->life && h->life->close_ms && h->life->close_ms <= now_ms;
	if (total_timeout_has_passed) {
		outcome->kind = OUTCOME_EXPIRED;
		outcome->code = ERR_TIMEOUT;
	} else if (h->place == PLACE_LIMBO) { /* only an at-most-once lease has a deadline there */
		outcome_of_action(t, h, lease_decide(t, h, LEASE_WORKER_NOT_BACK).action, now_ms, outcome);
	} else if (h->state == TASK_LEASED) {
		return passed_before_start(t, h, now_ms, outcome);
	} else {
		outcome_of_timeout(t, h, now_ms, outcome);
	}
	return true;
}

/* The limit that the worker's silence has exceeded. */
static uint64_t exceeded_silence_ms(const struct life *l, uint64_t now_ms)
{
	if (!l)
		return 0;
	return l->beat_ms && l->beat_ms <= now_ms ? l->heartbeat_ms : l->silence_ms;
}

uint32_t lease_timer_text(const struct hot *h, const struct outcome *outcome, uint64_t now_ms, char out[END_TEXT_MAX])
{
	const bool is_failure = outcome->verb == REPORT_FAIL;
	if (is_failure && h->state != TASK_STARTED)
		return (uint32_t)snprintf(out, END_TEXT_MAX, "it has expired, but may have started: a worker that held it was lost");

	const bool needs_text = is_leased(h) && h->place != PLACE_LIMBO && (is_failure || outcome->kind == OUTCOME_LOST);
	if (!needs_text)
		return 0;

	if (h->state == TASK_STARTED && h->overrun_ms && h->overrun_ms <= now_ms)
		return (uint32_t)snprintf(out, END_TEXT_MAX, "the attempt exceeded its timeout of %llu ms", (unsigned long long)h->execution_ms);
	return (uint32_t)snprintf(out, END_TEXT_MAX, "the lease expired: worker %.40s sent no heartbeat for %llu ms",
				  h->holder ? said(h->holder->name) : "", (unsigned long long)exceeded_silence_ms(h->life, now_ms));
}
