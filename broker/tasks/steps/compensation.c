/* broker/tasks/steps/compensation.c: what apply learns from the entries that are marked as compensation. See repairs.h for its use.
 *
 * Marked steps also occur in a run that goes well, for example to release a lock. So they count as the task's compensation only until
 * it takes an unmarked step again.
 *
 * Invariants
 *  1. All of this state is zero unless journal.has_marks is set. That takes a record of format 6, so no older node has to agree on it.
 *  2. A child's `disowned` is in its own journal, because the child can outlive its parent. */
#include "journal.h"

static void set_compensation(struct journal *j, enum compensation state)
{
	j->compensation = state & 3u;
	j->failure_stays = false;
}

static void count_marked(struct journal *j, const struct step_entry *e)
{
	const bool begins_step = step_kind_has_effect(e->kind) ? step_is_listing(e) : e->state == TASK_SCHEDULED;
	if (j->compensation == COMPENSATION_FAILED) {
		j->failure_stays = j->failure_stays || begins_step;
		return;
	}
	if (!step_kind_has_effect(e->kind))
		return;

	if (e->state == TASK_SCHEDULED)
		set_compensation(j, COMPENSATION_UNFINISHED);
	else
		set_compensation(j, e->state == TASK_DONE ? COMPENSATION_DONE : COMPENSATION_FAILED);
}

/* ---- children ---- */

void compensation_disown(struct tasks *t, uint64_t child, enum disowned why)
{
	struct hot *h = hot_find(t, child);
	if (!h || (h->final != TASK_UNKNOWN && !task_can_redrive(t, child)))
		return;

	struct journal *j = journal_make(t, h);
	journal_mark(t, j);
	if (why > j->disowned)
		j->disowned = why & 3u;
}

static void disown_as_compensated(struct tasks *t, uint64_t child)
{
	compensation_disown(t, child, DISOWNED_COMPENSATED);
}

/* A child that has failed stays disowned: the marked step may have been the answer to that. */
static void adopt_if_open(struct tasks *t, uint64_t child)
{
	struct journal *j = journal_of(t, child);
	if (j && j->disowned == DISOWNED_COMPENSATED && hot_find(t, child)->final == TASK_UNKNOWN)
		j->disowned = DISOWNED_NOT;
}

/* The outcome of a wait is final. So the parent goes on to its refund even if the child is retried before that is stored. */
static void disown_if_failed(struct tasks *t, uint64_t child)
{
	if (task_can_redrive(t, child))
		compensation_disown(t, child, DISOWNED_FAILURE_SEEN);
}

/* ---- apply ---- */

void compensation_count(struct tasks *t, struct journal *j, struct span entries)
{
	bool compensates = false, waits_unmarked = false, ends_wait = false;
	for (struct step s; step_next(&entries, &s);) {
		ends_wait |= (s.e.kind == STEP_WAIT || s.e.kind == STEP_RACE) && s.e.state == TASK_DONE;
		if (s.flags & STEP_FLAG_COMPENSATION) {
			count_marked(j, &s.e);
			compensates |= step_kind_has_effect(s.e.kind);
		} else if (s.e.state != TASK_CANCELLED) {
			set_compensation(j, COMPENSATION_NONE);
			waits_unmarked |= s.e.kind == STEP_WAIT;
		}
	}

	if (compensates)
		journal_each_forward_child(t, j, disown_as_compensated);
	else if (waits_unmarked) /* it still counts on its children */
		journal_each_forward_child(t, j, adopt_if_open);
	if (ends_wait)
		journal_each_forward_child(t, j, disown_if_failed);
}

void compensation_redriven(struct journal *j, bool is_reset)
{
	if (j->compensation == COMPENSATION_FAILED && (is_reset || !j->failure_stays))
		set_compensation(j, COMPENSATION_UNFINISHED);
}

void compensation_new_round(struct journal *j)
{
	set_compensation(j, COMPENSATION_NONE);
}

void compensation_ended(struct journal *j, const struct settlement *s)
{
	if (j->disowned == DISOWNED_FAILURE_SEEN) /* that was an earlier failure */
		j->disowned = DISOWNED_NOT;

	/* Only its worker knows that no other marked step was running or still to come. */
	if (j->compensation == COMPENSATION_DONE && s->origin != APPLIED_REPORT)
		set_compensation(j, COMPENSATION_UNFINISHED);
}

enum compensation steps_compensation(const struct tasks *t, uint64_t task)
{
	const struct journal *j = journal_of(t, task);
	if (!j)
		return COMPENSATION_NONE;
	return j->compensation == COMPENSATION_DONE ? journal_children_compensation(t, j) : (enum compensation)j->compensation;
}
