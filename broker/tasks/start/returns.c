/* broker/tasks/start/returns.c: keeps tasks in their order when some of them are given back through the log.
 *
 * A task that is given back goes to the front of its lane's returned list, and a retried or delayed one to the back. Most tasks are given
 * back at once, the last one first. But an at-most-once task, for example, arrives only when its record is committed, and would then be
 * ahead of older tasks of the same worker. So such a record sorts the given-back tasks of its lanes by number.
 *
 * Sorted tasks are marked, so the next record only has to merge what has come since. */
#include "broker/tasks/flow/hooks.h"

bool is_logged_return(const struct rec_settle_item *item)
{
	return item->state == TASK_READY && (item->code == ERR_OK || item->code == ERR_AGAIN); /* see release_code */
}

static int by_number(const void *a, const void *b)
{
	const uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
	return (x > y) - (x < y);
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

static void sort_front(struct tasks *t, struct hot_list *list)
{
	struct buf taken = { NULL, 0, 0 };
	do {
		buf_append(&taken, &list->first->task, sizeof list->first->task);
		hot_unlink(list, list->first);
	} while (list->first && list->first->returned_to == RETURNED_TO_FRONT);

	uint64_t *tasks = (void *)taken.data;
	const size_t count = taken.len / sizeof *tasks;
	qsort(tasks, count, sizeof *tasks, by_number);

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

void lanes_sort_returns(struct tasks *t, const struct rec_settle_item *items, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++) {
		struct hot *h = is_logged_return(&items[i]) ? hot_find(t, items[i].task) : NULL;
		const bool is_unsorted = h && h->place == PLACE_RETURNED && h->returned_to == RETURNED_TO_FRONT;
		if (!is_unsorted)
			continue;

		struct queue *q = queue_at(t, class_queue(h->class));
		struct lane *lane = lane_move_to_front(t, q, h);
		sort_front(t, &lane->returned);
		if (q->flow) /* it remembers the rank and the cost of a key's first task */
			flow_entered(t, q, lane, h->task, 0);
	}
}
