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
	bool cut_off;      /* the first read said so, and no attempt has ended since */

	bool had_parallel_steps;

	/* What the delivery has returned to the handler so far. */
	bool got_failure;                  /* of a step or a child, and not forgotten since */
	const struct journal_step *failed; /* the step that returned the first of them, or NULL */
	bool got_cancellation;
	uint32_t successes_since_failure;
	uint32_t spared;    /* the steps that began after a failure, and ended under the Cancel in force */
	uint32_t successes; /* of all other steps */
	uint32_t undoable;  /* those successes that precede the latest failure */
};

/* The handler begins a step. `others_are_open`: an attempt of another step is running. */
void cancel_note_call(struct cancel_rule *rule, struct journal_step *step, bool others_are_open);
/* The step has ended. If its success shows that the handler is in a loop, the failure is forgotten. */
void cancel_note_outcome(struct cancel_rule *rule, const struct journal *j, const struct journal_step *step);
/* `step` is NULL for a child that no step has waited for. */
void cancel_note_failure(struct cancel_rule *rule, const struct journal_step *step);
void cancel_forget_failure(struct cancel_rule *rule);
bool cancel_ends_step(const struct cancel_rule *rule, const struct journal *j,
		      const struct journal_step *step, enum step_kind kind);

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
