/* broker/tasks/limits/shrink.c: gives back the memory that a backlog leaves behind. Tables grow, but do not shrink when a task goes.
 *
 * Nothing here changes the state, so each node does it when it likes. */
#include "broker/tasks/after.h"
#include "broker/tasks/dedup/exclusive.h"
#include "broker/tasks/flow/hooks.h"

static void shrink_maps(struct tasks *t)
{
	struct map64 *const maps[] = {
		&t->orders, &t->children, &t->subjects.holders, &t->steps.journals, &t->steps.by_key, &t->readers, &t->producers, &t->waits,
		&t->before, &t->groups, &t->group_names, &t->callbacks,
	};
	for (size_t i = 0; i < COUNT_OF(maps); i++)
		map64_shrink(maps[i], &t->memory);

	if (t->dedup) {
		map64_shrink(&t->dedup->by_name, &t->memory);
		map64_shrink(&t->dedup->by_task, &t->memory);
		map64_shrink(&t->dedup->forwards, &t->memory);
	}

	/* A compaction walks over these in several turns. */
	if (!compaction_is_walking(t)) {
		map64_shrink(&t->hots.pages, &t->memory);
		map64_shrink(&t->packed.pages, &t->memory);
		map64_shrink(&t->moved, &t->memory);
	}
}

bool tasks_shrink(struct tasks *t)
{
	if (hots_pack(t))
		return true;

	shrink_maps(t);
	heap_shrink(t, &t->timers);
	retained_shrink(t, &t->retained);
	retained_shrink(t, &t->inputs);
	after_shrink(t);
	flow_shrink(t);
	return false;
}
