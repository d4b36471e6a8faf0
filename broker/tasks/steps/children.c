/* broker/tasks/steps/children.c: children that are retried, rerun, or part of a compensation.
 *
 * LIST_CHILDREN has a pair for each task that stands in for a child, or is a compensation. Its key is the task, and its value is the child
 * that the journal knows it as, with the bits below. Tasks come in the order of their ids, so the list is ascending. */
#include "journal.h"

#define COMPENSATION (1ull << 63)
#define SUCCEEDED (1ull << 62) /* of a compensation, or of a task that stood in for it. Only in a journal with has_marks */

static int by_task(const void *task, const void *pair)
{
	const uint64_t a = *(const uint64_t *)task, b = ((const struct journal_pair *)pair)->key;
	return (a > b) - (a < b);
}

static struct journal_pair *find_note(const struct journal *j, uint64_t task)
{
	if (!j || j->child_count == 0)
		return NULL;
	return bsearch(&task, journal_list(j, LIST_CHILDREN), j->child_count, sizeof(struct journal_pair), by_task);
}

static uint64_t note_of(const struct journal *j, uint64_t task)
{
	const struct journal_pair *found = find_note(j, task);
	return found ? found->value : task;
}

uint64_t journal_child_of(const struct journal *j, uint64_t task)
{
	return note_of(j, task) & ~(COMPENSATION | SUCCEEDED);
}

bool steps_is_compensation(const struct tasks *t, uint64_t parent, uint64_t child)
{
	return note_of(journal_of(t, parent), child) & COMPENSATION;
}

static uint64_t stand_in_of(const struct journal *j, uint64_t child)
{
	const struct journal_pair *notes = j ? journal_list(j, LIST_CHILDREN) : NULL;
	for (uint32_t i = j ? j->child_count : 0; i > 0 && notes[i - 1].key > child; i--)
		if ((notes[i - 1].value & ~(COMPENSATION | SUCCEEDED)) == child)
			return notes[i - 1].key;
	return child;
}

uint64_t steps_stand_in(const struct tasks *t, uint64_t parent, uint64_t child)
{
	return stand_in_of(journal_of(t, parent), child);
}

void journal_child_succeeded(struct journal *j, uint64_t child)
{
	struct journal_pair *note = find_note(j, child);
	if (note && note->value & COMPENSATION)
		note->value |= SUCCEEDED;
}

enum compensation journal_children_compensation(const struct tasks *t, const struct journal *j)
{
	const struct journal_pair *notes = journal_list(j, LIST_CHILDREN);
	enum compensation state = COMPENSATION_DONE;
	for (uint32_t i = 0; i < j->child_count; i++) {
		const bool has_yet_to_succeed = notes[i].value == (notes[i].key | COMPENSATION);
		if (!has_yet_to_succeed)
			continue;

		const struct hot *h = hot_find(t, notes[i].key);
		if (!h || h->final != TASK_UNKNOWN)
			h = hot_find(t, stand_in_of(j, notes[i].key));
		if (!h || (h->final != TASK_UNKNOWN && h->final != TASK_DONE))
			return COMPENSATION_FAILED;
		if (h->final == TASK_UNKNOWN)
			state = COMPENSATION_UNFINISHED;
	}
	return state;
}

void journal_note_newcomer(struct tasks *t, struct journal *j, uint64_t child)
{
	if (!j->has_disowned)
		return;

	journal_splice(t, j, LIST_NEWCOMERS, j->newcomer_count * sizeof child, 0, span_of(&child, sizeof child));
	j->newcomer_count++;
}

static void forget_newcomers(struct tasks *t, struct journal *j)
{
	journal_splice(t, j, LIST_NEWCOMERS, 0, j->newcomer_count * sizeof(uint64_t), span_of(NULL, 0));
	j->newcomer_count = 0;
}

static void append_if_forward(const struct journal *j, uint64_t child, struct buf *out)
{
	if (child != 0 && !(note_of(j, child) & COMPENSATION))
		buf_append(out, &child, sizeof child);
}

/* The journal has forgotten the children of earlier rounds, but they still know their parent. The newest child comes first. */
static void append_of_earlier_rounds(struct tasks *t, struct journal *j, uint64_t parent, struct buf *out)
{
	struct journal_marks *marks = journal_marks(j);
	const uint64_t newest = tasks_child(t, parent, 0);
	for (uint64_t child = newest; child > marks->visited_child; child = tasks_child(t, parent, child))
		append_if_forward(j, child, out);
	marks->visited_child = MAX_OF(marks->visited_child, newest);
}

void journal_take_forward_children(struct tasks *t, struct journal *j, uint64_t parent, struct buf *out)
{
	if (j->has_disowned) {
		const uint64_t *newcomers = journal_list(j, LIST_NEWCOMERS);
		for (uint32_t i = 0; i < j->newcomer_count; i++)
			append_if_forward(j, newcomers[i], out);
		forget_newcomers(t, j);
		return;
	}

	const struct journal_pair *keys = journal_list(j, LIST_CHILD_KEYS), *notes = journal_list(j, LIST_CHILDREN);
	for (uint32_t i = 0; i < j->child_key_count; i++)
		append_if_forward(j, keys[i].value, out);
	for (uint32_t i = 0; i < j->child_count; i++)
		append_if_forward(j, notes[i].key, out);
	if (j->generation > 0)
		append_of_earlier_rounds(t, j, parent, out);
	j->has_disowned = true;
}

/* The answer "no" is kept until a child fails, so that many waits do not each visit all children. */
bool journal_has_failed_child(struct tasks *t, struct journal *j, uint64_t parent)
{
	if (j->has_no_failed_child)
		return false;

	for (uint64_t child = tasks_child(t, parent, 0); child != 0; child = tasks_child(t, parent, child))
		if (task_can_redrive(t, child))
			return true;
	j->has_no_failed_child = true;
	return false;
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
	if (stands_in) {
		journal_note_newcomer(t, j, task);
		steps_child_retried(t, child);
	}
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

	forget_newcomers(t, j);
	j->has_disowned = false;
}
