/* broker/tasks/lease/release.c: a worker gives a task back, by its own choice or because the broker has recalled it (start.h). */
#include "broker/tasks/flow/hooks.h"
#include "lease.h"
#include "start.h"

/* `needs_record`: even if the verdict needs none. `delay_ms` is NEVER if the task is ready at once. */
static bool give_back(struct tasks *t, struct hot *h, bool needs_record, uint64_t delay_ms, uint64_t now_ms, struct outcome *outcome)
{
	if (h->cancelling) {
		outcome->kind = OUTCOME_CANCELLED;
		outcome->code = ERR_CANCELLED;
		return true;
	}

	if (!needs_record && lease_decide(t, h, LEASE_RELEASED).action == LEASE_REQUEUE) {
		(void)lease_revoke(t, h, LEASE_RELEASED, now_ms);
		return false;
	}

	/* The report's own record ends the lease, so that the worker's acknowledgement waits for it. */
	const bool is_delayed = delay_ms != NEVER;
	outcome->kind = is_delayed ? OUTCOME_DELAYED : OUTCOME_READY;
	outcome->code = release_code(h);
	outcome->not_before_ms = is_delayed ? delay_end_ms(t, now_ms, delay_ms) : 0;
	return true;
}

bool lease_release(struct tasks *t, struct hot *h, const struct report_item *report, uint64_t now_ms, struct outcome *outcome)
{
	ENSURE(h->place == PLACE_HELD && report->verb == REPORT_RELEASE);
	if (report->flags & REPORT_FLAG_AWAIT) { /* it has not run, so its expiry still holds */
		h->state = TASK_LEASED;
		lease_warn_again(t, h);
	}

	/* A delay of 0 with this class asks for a record, and for the task's old place in its queue. */
	const uint64_t asked_ms = report->flags & REPORT_FLAG_DELAY ? report->delay_ms : NEVER;
	const bool wants_old_place = asked_ms == 0 && report->class_code == ERR_CANCELLED;
	const bool has_delay = asked_ms != NEVER && !wants_old_place;

	/* If its flow key is paused instead, the task waits in its place with the key's other tasks. */
	const bool pauses_key = has_delay && report->flags & REPORT_FLAG_PAUSE_KEY && flow_pause(t, h, asked_ms, now_ms);
	return give_back(t, h, asked_ms != NEVER, has_delay && !pauses_key ? asked_ms : NEVER, now_ms, outcome);
}

/* A library of version 0.3.0 or older takes a recall for a cancellation, so it also stops a task that has just started. */
bool lease_recall_confirmed(struct tasks *t, struct hot *h, uint64_t now_ms, struct outcome *outcome)
{
	if (h->state != TASK_STARTED)
		return give_back(t, h, false, NEVER, now_ms, outcome);

	outcome_of_failure(t, h, ERR_TIMEOUT, NEVER, now_ms, outcome);
	outcome->verb = REPORT_CANCELLED; /* the acknowledgement repeats it */
	h->unsure = true;              /* with that verb, the record counts no failure */
	return true;
}

/* The worker obeys a recall or a cancellation that this leader does not know of, so the task may have started or not. A refusal would
 * leave the lease with a worker that has dropped it. */
bool lease_stopped_for_earlier_leader(struct tasks *t, struct hot *h, uint64_t now_ms, struct outcome *outcome)
{
	const bool can_spare_a_run = !h->unsure && !is_last_attempt(t, h) && !is_at_most_once(h);
	if (h->state == TASK_LEASED && can_spare_a_run)
		h->unsure = true;
	else
		h->state = TASK_STARTED;
	return lease_recall_confirmed(t, h, now_ms, outcome);
}
