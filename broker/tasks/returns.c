/* broker/tasks/returns.c: keeps tasks in their order when some of them are given back through the log.
 *
 * A task that is given back goes to the front of its lane's returned list, and a retried or delayed one to the back. Most tasks are given
 * back at once, the last one first. But an at-most-once task, for example, arrives only when its record is committed, and would then be
 * ahead of older tasks of the same worker. So such a record sorts the given-back tasks of its lanes by number.
 *
 * They are also sorted when they move to a side lane or back. Sorted tasks are marked, so the next sort only merges what has come since. */
#include "returns.h"

#include "broker/state/sort.h"
#include "broker/tasks/flow/hooks.h"

bool is_logged_return(const struct outcome *outcome)
{
	return outcome->kind == OUTCOME_READY && (outcome->code == ERR_OK || outcome->code == ERR_AGAIN); /* see release_code */
}

static bool is_sorted_before(const struct hot *h, uint64_t task)
{
	return h && h->returned_to == RETURNED_TO_SORTED && h->task < task;
}

/* The last sorted task with a lower number, or NULL. Workers return the oldest or the newest first, so it is usually near one end. */
static struct hot *sorted_before(const struct hot_list *list, uint64_t task)
{
	struct hot *found = NULL;
	for (struct hot *front = list->first, *back = list->last; back && is_sorted_before(front, task); front = front->next, back = back->prev) {
		if (is_sorted_before(back, task))
			return back;
		found = front;
	}
	return found;
}

void returns_sort(struct tasks *t, struct hot_list *list)
{
	struct buf taken = { NULL, 0, 0 };
	while (list->first && list->first->returned_to == RETURNED_TO_FRONT) {
		buf_append(&taken, &list->first->task, sizeof list->first->task);
		hot_unlink(list, list->first);
	}
	if (!taken.data)
		return;

	uint64_t *tasks = (void *)taken.data;
	const size_t count = taken.len / sizeof *tasks;
	qsort(tasks, count, sizeof *tasks, by_u64);

	struct hot *before = sorted_before(list, tasks[0]);
	for (size_t i = 0; i < count; i++) {
		for (struct hot *next = before ? before->next : list->first; is_sorted_before(next, tasks[i]); next = next->next)
			before = next;

		struct hot *h = hot_find(t, tasks[i]);
		ENSURE(h != NULL);
		h->returned_to = RETURNED_TO_SORTED;
		hot_insert_after(list, before, h);
		before = h;
	}
	buf_free(&taken);
}

void returns_move_first(struct hot_list *from, struct hot_list *to)
{
	struct hot *h = from->first;
	hot_unlink(from, h);

	if (is_given_back(h)) {
		h->returned_to = RETURNED_TO_FRONT;
		hot_push_front(to, h);
	} else {
		hot_push_back(to, h);
	}
}

static struct lane *next_side(const struct lane *lane)
{
	struct lane *next = NULL;
	for (struct lane *side = lane->passed; side; side = side->passed)
		if (side->returned.first && (!next || returns_before(side->returned.first, next->returned.first)))
			next = side;
	return next;
}

void returns_rejoin(struct tasks *t, struct lane *lane)
{
	struct lane *side = next_side(lane);
	if (!side)
		return;

	for (; side && is_given_back(side->returned.first); side = next_side(lane))
		returns_move_first(&side->returned, &lane->returned);
	returns_sort(t, &lane->returned);

	/* The others were once at the front of the lane, so they go before its own retried tasks. */
	struct hot *before = sorted_before(&lane->returned, NEVER);
	for (; side; side = next_side(lane)) {
		struct hot *h = side->returned.first;
		hot_unlink(&side->returned, h);
		hot_insert_after(&lane->returned, before, h);
		before = h;
	}
}

void lanes_sort_returns(struct tasks *t, const struct settle_view *record)
{
	for (uint32_t i = 0; i < record->count; i++) {
		struct outcome outcome;
		settle_outcome(record, i, &outcome);
		struct hot *h = is_logged_return(&outcome) ? hot_find(t, outcome.task) : NULL;
		const bool is_unsorted = h && h->place == PLACE_RETURNED && h->returned_to == RETURNED_TO_FRONT;
		if (!is_unsorted)
			continue;

		struct queue *q = queue_at(t, class_queue(h->class));
		struct lane *lane = lane_move_to_front(t, q, h);
		returns_sort(t, &lane->returned);
		if (q->flow) /* it remembers the rank and the cost of a key's first task */
			flow_entered(t, q, lane, h->task, 0);
	}
}
