/* clientlib/client/steps/cancel.h: which steps a Cancel ends. That is rule 4 of "How a library
 * replays" in docs/protocol.md. Private.
 *
 * A handler is one branch, so no error is held back. Each step is judged when the handler begins
 * it. A replay begins it at the same point, and so comes to the same verdict. */
#pragma once

#include "journal.h"

/* What the delivery has returned to the handler so far. */
enum cancel_stage { STAGE_FORWARD, STAGE_FAILED, STAGE_CANCELLED };

struct cancel_rule {
	bool is_marked;    /* the handler has called hlk_step_compensate */
	bool compensating; /* with `on` */
	bool cut_off;      /* the first read said so, and no attempt has ended since */
	enum cancel_stage stage;
};

static inline bool cancel_ends_step(const struct cancel_rule *rule, const struct journal *j,
				    const struct journal_step *step, enum step_kind kind)
{
	if (kind == STEP_CLOSE)
		return false;
	if (rule->is_marked)
		return !rule->compensating;
	if (rule->stage == STAGE_FAILED)
		return kind == STEP_SLEEP || kind == STEP_RECEIVE || kind == STEP_RACE;
	if (rule->stage == STAGE_CANCELLED)
		return step->history.state == TASK_SCHEDULED &&
		       step->history.first < j->cancelled_at;
	return true;
}

/* May an earlier delivery have been in the middle of this step? Its effect would then need an
 * outcome, so that the handler can compensate for it. */
static inline bool cancel_may_be_cut_off(const struct journal *j, const struct journal_step *step,
					 uint64_t now_ms)
{
	return step->history.kind == STEP_NONE ? j->cancelled_at == 0 : step->history.ref <= now_ms;
}

/* The handler gets the error of a step or a child, or a cancellation. */
static inline void cancel_advance(struct cancel_rule *rule, enum cancel_stage stage)
{
	rule->stage = MAX_OF(rule->stage, stage);
}

/* A handler that has waited for time or a message since a failure is no longer compensating. */
static inline void cancel_forget_failure(struct cancel_rule *rule)
{
	if (rule->stage == STAGE_FAILED)
		rule->stage = STAGE_FORWARD;
}
