/* clientlib/client/steps/unreached.c: see unreached.h. */
#include "replay.h"

#include "clientlib/client/warning.h"

#define CHECK_ITS_EFFECT "without reaching it; check its effect, and then retry the task from an earlier step or delete it"

/* ---- counting ---- */

static bool is_unreached(const struct journal_step *step, enum unreached_sort sort)
{
	if (sort == UNREACHED_DROPPED)
		return step->is_dropped && !step->used;
	if (step->used || step->is_excused || step_is_marker(step))
		return false;

	if (sort == UNREACHED_MARKED)
		return step->marked_at > 0;
	if (sort == UNREACHED_FINISHED)
		return step_has_outcome(step) || step->uncertain_at > 0;

	const bool is_work_without_entry = step->marked_at > 0 || step->uncertain_at > 0 || step->noted_at > 0;
	if (sort == UNREACHED_WORK)
		return step_kind_has_effect(step->history.kind) || is_work_without_entry;
	return step->history.kind != STEP_NONE || is_work_without_entry;
}

void unreached_load(struct replay *r)
{
	for (uint32_t i = 0; i < r->journal.step_count; i++)
		for (enum unreached_sort sort = UNREACHED_ANY; sort < UNREACHED_SORTS; sort++)
			r->unreached.count[sort] += is_unreached(r->journal.steps[i], sort);
}

static uint32_t began_at(const struct journal_step *step)
{
	if (step->marked_at > 0)
		return step->marked_at;
	if (step->uncertain_at > 0)
		return step->uncertain_at;
	return step->noted_at > 0 ? step->noted_at : step->history.first;
}

void unreached_reach(struct replay *r, struct journal_step *step)
{
	if (is_unreached(step, UNREACHED_ANY))
		r->unreached.reached_began = MAX_OF(r->unreached.reached_began, began_at(step));

	for (enum unreached_sort sort = UNREACHED_ANY; sort < UNREACHED_SORTS; sort++)
		r->unreached.count[sort] -= is_unreached(step, sort);
	step->used = true;
	step->call_number = ++r->unreached.calls;
	unreached_note_outcome(r, step);
}

void unreached_note_outcome(struct replay *r, const struct journal_step *step)
{
	if (step->history.state == TASK_CANCELLED)
		r->unreached.cancelled_began = MAX_OF(r->unreached.cancelled_began, step->history.first);
}

static const struct journal_step *first_after(const struct replay *r, enum unreached_sort sort, uint32_t position)
{
	const struct journal_step *first = NULL;
	for (uint32_t i = 0; r->unreached.count[sort] > 0 && i < r->journal.step_count; i++) {
		const struct journal_step *step = r->journal.steps[i];
		if (is_unreached(step, sort) && began_at(step) > position && (!first || began_at(step) < began_at(first)))
			first = step;
	}
	return first;
}

const struct journal_step *unreached_first(const struct replay *r, enum unreached_sort sort)
{
	return first_after(r, sort, 0);
}

/* ---- judging ---- */

/* The task is about to stop or wait. Returns true if an operator has named one of the steps that are in the way. */
static bool takes_pass(struct replay *r)
{
	struct unreached *u = &r->unreached;
	u->is_passing = u->is_passing || (u->pass && is_unreached(u->pass, UNREACHED_ANY));
	return u->is_passing;
}

static const struct journal_step *first_unasked_marker(const struct journal *j)
{
	const struct journal_step *first = NULL;
	for (uint32_t i = 0; i < j->step_count; i++) {
		const struct journal_step *step = j->steps[i];
		const bool is_unasked = step_is_true_marker(step) && !step->is_asked && !step->used;
		if (is_unasked && (!first || step->history.first < first->history.first))
			first = step;
	}
	return first;
}

int unreached_check_markers(struct replay *r)
{
	struct unreached *u = &r->unreached;
	const struct journal_step *marker = u->fits_markers ? NULL : first_unasked_marker(&r->journal);
	const struct journal_step *newer = marker ? first_after(r, UNREACHED_WORK, MAX_OF(marker->history.first, u->reached_began)) : NULL;

	/* With an unreached step in front of the marker, the same code may only have come here in another order. */
	const bool is_newer = newer && began_at(unreached_first(r, UNREACHED_ANY)) > marker->history.first;
	if (is_newer && !takes_pass(r))
		return replay_hand_back(r, newer->name, marker->name);

	u->fits_markers = true; /* further calls can only reach more */
	return HLK_OK;
}

static void warn(struct replay *r, const char *finished, const char *starting)
{
	struct hlk *c = r->task->client;
	char text[3 * (LIMIT_NAME_BYTES + 1) + 256];
	r->unreached.has_warned = true;

	(void)snprintf(text, sizeof text,
		       "task %llu (%s): step \"%s\" starts although the stored step \"%s\" was not reached; if it was renamed, its work "
		       "is done twice. Guard such a change with hlk_step_patched",
		       (unsigned long long)r->task->info.id, r->task->info.type, starting, finished);
	client_warn(c, text);

	if (c->session.features & FEATURE_STEPS_3) {
		(void)snprintf(text, sizeof text, "%s\n%s", finished, starting);
		replay_report_unreached(r, span_str(text));
	}
}

/* The finished step that this one would start without. `step` is NULL for a Continue. */
static const struct journal_step *finished_before(const struct replay *r, const struct journal_step *step, enum step_kind kind)
{
	if (!step)
		return unreached_first(r, UNREACHED_FINISHED);

	/* Changed code may have come here through a cancelled step that began later. */
	const bool is_stored = step->history.kind != STEP_NONE;
	const uint32_t position = is_stored ? step->history.first : step->ended_at;
	if (step_kind_has_effect(kind) && r->unreached.cancelled_began > position)
		return unreached_first(r, UNREACHED_FINISHED);

	/* A step that a repair has removed is not new to the steps before its outcome, which may have been open beside it. */
	return is_stored ? NULL : first_after(r, UNREACHED_FINISHED, position);
}

int unreached_check_start(struct replay *r, const struct journal_step *step, enum step_kind kind)
{
	struct hlk *c = r->task->client;
	const char *starting = step ? step->name : "continue";
	const bool compensates = step ? step->compensates : r->cancel.compensating;

	/* If an attempt of the step has failed, its delivery had reached the compensations that began before, and had gone on from them. */
	const struct journal_step *marked = compensates ? NULL : first_after(r, UNREACHED_MARKED, step ? step->attempted_at : 0);
	if (marked) {
		(void)error_set(c, HLK_PERMANENT, "this compensation has started, but the function now goes on to step \"%.100s\" " CHECK_ITS_EFFECT,
				starting);
		return replay_stop_because(r, REASON_COMPENSATION_UNREACHED, marked);
	}

	const bool matters = r->unreached.is_strict || !r->unreached.has_warned;
	const struct journal_step *finished = matters ? finished_before(r, step, kind) : NULL;
	if (!finished)
		return HLK_OK;

	if (!r->unreached.is_strict || takes_pass(r)) {
		if (!r->unreached.has_warned)
			warn(r, finished->name, starting);
		return HLK_OK;
	}
	(void)error_set(c, HLK_PERMANENT,
			"it has run, but the function now goes on to step \"%.100s\" without reaching it; restore the old code or guard "
			"the change with hlk_step_patched, and then retry the task",
			starting);
	return replay_stop_because(r, REASON_STEP_UNREACHED, finished);
}

void unreached_check_return(struct replay *r)
{
	const struct journal_step *marked = unreached_first(r, UNREACHED_MARKED);
	if (!marked)
		return;

	(void)error_set(r->task->client, HLK_PERMANENT, "this compensation has started, but the function now returns " CHECK_ITS_EFFECT);
	(void)replay_stop_because(r, REASON_COMPENSATION_UNREACHED, marked);
}
