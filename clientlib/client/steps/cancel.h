/* clientlib/client/steps/cancel.h: which steps a Cancel ends. That is rule 4 of "How a library
 * replays" in docs/protocol.md. Private.
 *
 * A handler is one branch, so no error is held back. Each step is judged when the handler begins
 * it. A replay begins it at the same point, and so comes to the same verdict. */
#pragma once

#include "journal.h"

struct cancel_rule {
	bool is_marked;    /* the handler has called hlk_step_compensate */
	bool compensating; /* with `on` */
	bool uncancellable; /* the last call of hlk_step_uncancellable has had `on` */
	bool cut_off;      /* the first read said so, and no attempt has ended since */

	/* What the delivery has returned to the handler so far. */
	bool got_failure; /* of a step or a child */
	bool got_cancellation;
	const struct journal_step *in_doubt; /* the first cancelled step that may be an unmarked compensation, or NULL */
};

static inline bool cancel_ends_step(const struct cancel_rule *rule, const struct journal *j, const struct journal_step *step,
				    enum step_kind kind)
{
	if (kind == STEP_CLOSE || step->is_uncancellable)
		return false;
	if (rule->is_marked)
		return !rule->compensating;

	const bool was_scheduled_before = step->history.state == TASK_SCHEDULED && step->history.first < j->cancelled_at;
	return !rule->got_cancellation || was_scheduled_before;
}

/* The handler gets the Cancelled outcome of this step. */
static inline void cancel_note_cancellation(struct cancel_rule *rule, const struct journal_step *step)
{
	rule->got_cancellation = true;
	if (step->follows_failure && !rule->is_marked && !rule->in_doubt)
		rule->in_doubt = step;
}

/* May an earlier delivery have been in the middle of this step? Its effect would then need an
 * outcome, so that the handler can compensate for it. */
static inline bool cancel_may_be_cut_off(const struct cancel_rule *rule, const struct journal *j,
					 const struct journal_step *step, uint64_t now_ms)
{
	if (!rule->cut_off)
		return false;
	if (step->history.kind != STEP_NONE)
		return step->history.ref <= now_ms;
	return j->cancelled_at == 0 && !rule->got_cancellation;
}
