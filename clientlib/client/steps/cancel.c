/* clientlib/client/steps/cancel.c: tells compensation from forward work. See cancel.h. */
#include "cancel.h"

#include <string.h>

enum { UUID_CHARS_MIN = 32 };

/* Without a mark, a loop that catches failures looks like a compensation. These limits make sure that it stops. */
enum {
	COMPENSATION_STEPS = 5, /* a failure is forgotten after so many steps in a row have succeeded before a Cancel */
	SPARED_MAX = 20,        /* failures delay a Cancel by so many steps, plus one for each step that may need undoing */
	UNDOABLE_MAX = 30,      /* more of those do not count, so that a long loop stops too */
};

/* The length of the number or UUID at the start of the text, or 0. */
static size_t number_length(const char *text)
{
	const size_t hex = strspn(text, "0123456789abcdefABCDEF-");
	return hex >= UUID_CHARS_MIN ? hex : strspn(text, "0123456789");
}

static bool differ_only_in_numbers(const char *a, const char *b)
{
	while (*a && *b) {
		const size_t in_a = number_length(a), in_b = number_length(b);
		if (in_a > 0 && in_b > 0) {
			a += in_a;
			b += in_b;
		} else if (in_a > 0 || in_b > 0 || *a++ != *b++) {
			return false;
		}
	}
	return *a == *b;
}

/* True for the next round of a loop that has caught the failure. */
static bool repeats_failed_step(const struct cancel_rule *rule, const struct journal_step *step)
{
	return rule->failed && differ_only_in_numbers(step->name, rule->failed->name);
}

void cancel_note_call(struct cancel_rule *rule, struct journal_step *step, bool others_are_open)
{
	/* A replay opens no attempts, so only the order of the entries shows an overlap. */
	const bool began_before_failure =
	    rule->failed && step->history.kind != STEP_NONE && step->history.first < rule->failed->history.last;
	if (others_are_open || began_before_failure)
		rule->had_parallel_steps = true;
	step->follows_failure = rule->got_failure && !began_before_failure;
}

void cancel_note_outcome(struct cancel_rule *rule, const struct journal *j, const struct journal_step *step)
{
	const bool under_this_cancel = step->history.after_cancel && step->history.last > j->redriven_at;
	const bool was_spared = step->follows_failure && under_this_cancel;
	if (was_spared)
		rule->spared++;
	if (step->history.state != TASK_DONE)
		return;

	if (!was_spared)
		rule->successes++;
	if (rule->got_failure && !step->follows_failure)
		rule->undoable++; /* it was running at the failure */
	if (!step->history.after_cancel)
		rule->successes_since_failure++;

	const bool is_loop = rule->successes_since_failure >= COMPENSATION_STEPS || repeats_failed_step(rule, step);
	if (!rule->had_parallel_steps && is_loop)
		cancel_forget_failure(rule);
}

void cancel_note_failure(struct cancel_rule *rule, const struct journal_step *step)
{
	/* Later failures may belong to a compensation, which can loop too. */
	if (!rule->got_failure)
		rule->failed = step;
	rule->got_failure = true;
	rule->successes_since_failure = 0;
	rule->undoable = rule->successes;
}

void cancel_forget_failure(struct cancel_rule *rule)
{
	rule->got_failure = false;
	rule->failed = NULL;
}

bool cancel_ends_step(const struct cancel_rule *rule, const struct journal *j,
		      const struct journal_step *step, enum step_kind kind)
{
	if (kind == STEP_CLOSE)
		return false;
	if (rule->is_marked)
		return !rule->compensating;

	const bool is_open_ended = kind == STEP_SLEEP || kind == STEP_RECEIVE || kind == STEP_RACE;
	const bool was_scheduled_before =
	    step->history.state == TASK_SCHEDULED && step->history.first < j->cancelled_at;
	const bool may_compensate = rule->got_failure && rule->spared < SPARED_MAX + MIN_OF(rule->undoable, (uint32_t)UNDOABLE_MAX);
	const bool follows_failure = may_compensate && !is_open_ended && !repeats_failed_step(rule, step);
	const bool follows_cancellation = rule->got_cancellation && !was_scheduled_before;
	return !follows_failure && !follows_cancellation;
}
