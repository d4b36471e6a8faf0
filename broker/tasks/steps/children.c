/* broker/tasks/steps/children.c: children that are retried, rerun, or part of a compensation.
 *
 * LIST_CHILDREN has a pair for each task that stands in for a child, or is a compensation. Its key is the task, and its value is the child
 * that the journal knows it as, with the bit COMPENSATION. Tasks come in the order of their ids, so the list is ascending. */
#include "journal.h"

#define COMPENSATION (1ull << 63)

static int by_task(const void *task, const void *pair)
{
	const uint64_t a = *(const uint64_t *)task, b = ((const struct journal_pair *)pair)->key;
	return (a > b) - (a < b);
}

static uint64_t note_of(const struct journal *j, uint64_t task)
{
	if (!j || j->child_count == 0)
		return task;

	const struct journal_pair *found = bsearch(&task, journal_list(j, LIST_CHILDREN), j->child_count, sizeof *found, by_task);
	return found ? found->value : task;
}

uint64_t journal_child_of(const struct journal *j, uint64_t task)
{
	return note_of(j, task) & ~COMPENSATION;
}

bool steps_is_compensation(const struct tasks *t, uint64_t parent, uint64_t child)
{
	return note_of(journal_of(t, parent), child) & COMPENSATION;
}

/* The parent is not woken. If it counts on the child's earlier end, it wakes up too early and suspends again. */
void steps_child_retried(struct tasks *t, const struct hot *child)
{
	const struct hot *parent = steps_parent(t, child);
	struct journal *j = parent && parent->final != TASK_DONE ? journal_of(t, parent->task) : NULL;
	if (j && j->revised)
		journal_arrive(t, j, (struct journal_part){ .ref = journal_child_of(j, child->task), .what = PART_CHILD_RETRY });
}

void steps_child_submitted(struct tasks *t, const struct submit_view *v, uint64_t task)
{
	const struct hot *child = hot_find(t, task);
	const struct hot *parent = steps_parent(t, child);
	struct journal *j = parent ? journal_of(t, parent->task) : NULL;
	if (!j || !(v->steps & (SUBMIT_STANDS_IN | SUBMIT_COMPENSATES)) || j->child_count == UINT16_MAX)
		return;

	const bool stands_in = v->steps & SUBMIT_STANDS_IN;
	struct journal_pair note = { task, stands_in ? journal_child_of(j, v->fixed.first_seq) : task };
	if (v->steps & SUBMIT_COMPENSATES)
		note.value |= COMPENSATION;

	journal_revise(t, j, false);
	journal_splice(t, j, LIST_CHILDREN, j->child_count * sizeof note, 0, span_of(&note, sizeof note));
	j->child_count++;
	if (stands_in)
		steps_child_retried(t, child);
}

/* A compensation that is still open stays protected. */
void journal_forget_children(struct tasks *t, struct journal *j)
{
	struct journal_pair *notes = journal_list(j, LIST_CHILDREN);
	uint16_t kept = 0;
	for (uint32_t i = 0; i < j->child_count; i++) {
		const struct hot *h = hot_find(t, notes[i].key);
		if (h && h->final == TASK_UNKNOWN)
			notes[kept++] = notes[i];
	}
	journal_splice(t, j, LIST_CHILDREN, kept * sizeof *notes, (size_t)(j->child_count - kept) * sizeof *notes, span_of(NULL, 0));
	j->child_count = kept;

	journal_splice(t, j, LIST_CHILD_KEYS, 0, j->child_key_count * sizeof *notes, span_of(NULL, 0));
	j->child_key_count = 0;
}
