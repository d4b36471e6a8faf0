/* broker/tasks/steps/compensation.c: what apply learns from the entries that are marked as compensation. See repairs.h for its use.
 *
 * Marked steps also occur in a run that goes well, for example to release a lock. So they count as the task's compensation only until
 * it takes an unmarked step again. An uncancellable step has no effect on any of this.
 *
 * Invariants
 *  1. All of this state is zero unless journal.has_marks is set. That takes a record of format 6, so no older node has to agree on it.
 *  2. A child's `disowned` is in its own journal, because the child can outlive its parent.
 *  3. If a task is disowned, so are its descendants that are open or can be retried, except below a compensation. Nothing ends that. */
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

static enum disowned disowned_of(const struct tasks *t, uint64_t task)
{
	const struct journal *j = journal_of(t, task);
	return j ? j->disowned : DISOWNED_NOT;
}

static void disown_task(struct tasks *t, uint64_t task, enum disowned why)
{
	struct hot *h = hot_find(t, task);
	if (!h || (h->final != TASK_UNKNOWN && !task_can_redrive(t, task)))
		return;

	struct journal *j = journal_make(t, h);
	journal_mark(t, j);
	j->disowned = why & 3u;
}

/* `ids` is the work list. A task that has succeeded or is gone stays on the way, because it may have left a child behind. */
void compensation_disown(struct tasks *t, struct buf *ids, enum disowned why)
{
	while (ids->len >= sizeof(uint64_t)) {
		uint64_t task;
		ids->len -= sizeof task;
		memcpy(&task, ids->data + ids->len, sizeof task);
		if (task == 0 || disowned_of(t, task) >= why)
			continue;

		disown_task(t, task, why);
		for (uint64_t child = tasks_child(t, task, 0); child != 0; child = tasks_child(t, task, child))
			if (!steps_is_compensation(t, task, child))
				buf_append(ids, &child, sizeof child);
	}
	buf_free(ids);
}

void compensation_inherit(struct tasks *t, const struct hot *child)
{
	const uint64_t parent = child->life->inherited ? 0 : child->life->parent;
	const enum disowned why = disowned_of(t, parent);
	if (why != DISOWNED_NOT && !steps_is_compensation(t, parent, child->task))
		disown_task(t, child->task, why);
}

/* ---- apply ---- */

void compensation_count(struct tasks *t, struct journal *j, uint64_t task, struct span entries)
{
	struct journal_marks *marks = journal_marks(j);
	bool compensates = false;
	for (struct step s; step_next(&entries, &s);) {
		marks->wait_acted_ms = marks->wait_ended_ms;
		if (step_ends_wait(&s.e))
			marks->wait_ended_ms = t->time_ms;

		if (s.flags & STEP_FLAG_COMPENSATION) {
			count_marked(j, &s.e);
			compensates |= step_kind_has_effect(s.e.kind);
		} else if (s.e.state != TASK_CANCELLED && !(s.flags & STEP_FLAG_UNCANCELLABLE)) {
			set_compensation(j, COMPENSATION_NONE);
		}
	}

	if (compensates) {
		struct buf children = { NULL, 0, 0 };
		journal_take_forward_children(t, j, task, &children);
		compensation_disown(t, &children, DISOWNED_COMPENSATED);
	}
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
