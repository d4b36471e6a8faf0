/* broker/tasks/edit/subject.c: finds the tasks that hold data of another one, their subject, so that erasing the subject reaches them all.
 *
 * Submissions and erasures are decided when they are proposed, so each must also see the other's records that are not applied yet. */
#include "edit_apply.h"

#include "broker/tasks/life.h"

struct proposed { uint64_t subject, task; }; /* in the order of the ids */

void subject_proposed(struct tasks *t, uint64_t subject, uint64_t first, uint32_t count)
{
	struct buf *list = &t->subjects.proposed;
	const struct proposed *all = (const void *)list->data;
	size_t half = (list->len / sizeof *all + 1) / 2;
	if (half > 0 && all[half - 1].task < t->next_task) {
		list->len -= half * sizeof *all;
		memmove(list->data, all + half, list->len);
	}
	for (uint32_t i = 0; i < count; i++)
		buf_append(list, &(struct proposed){ subject, first + i }, sizeof *all);
}

uint32_t tasks_about(const struct tasks *t, uint64_t subject, uint64_t *out, uint32_t most)
{
	const struct proposed *all = (const void *)t->subjects.proposed.data;
	uint32_t count = 0;
	for (size_t i = t->subjects.proposed.len / sizeof *all; i-- > 0 && all[i].task >= t->next_task && count < most;)
		if (all[i].subject == subject)
			out[count++] = all[i].task;
	for (const struct life *l = subject ? ids_get(&t->subjects.holders, subject) : NULL; l && count < most; l = l->younger)
		out[count++] = l->task;
	return count;
}

bool tasks_is_erased(struct tasks *t, uint64_t task, struct span vnet)
{
	struct task_view view;
	if (tasks_show(t, task, &view))
		return view.erased || map64_find(&t->subjects.erasing, task);
	return archive_lists_erasure(t, task, archive_vnet_hash(vnet));
}
