/* broker/tasks/steps/time_limits.c: the time limits that a worker learns when it reads a journal. */
#include "journal.h"

#include "broker/tasks/lease/detached.h"
#include "broker/tasks/lease/lease.h"

/* The earliest total timeout of the task and of the open parents that may be waiting for it, or NEVER. */
static uint64_t first_total_timeout_ms(const struct tasks *t, const struct hot *h)
{
	enum { PARENTS_MAX = 16 }; /* so that a read costs the same however deeply the tasks are nested */

	uint64_t first_ms = NEVER;
	for (unsigned parents = 0; parents <= PARENTS_MAX && h && h->life && h->final == TASK_UNKNOWN; parents++) {
		if (h->life->close_ms)
			first_ms = MIN_OF(first_ms, h->life->close_ms);

		const bool has_named_parent = h->life->parent && !h->life->inherited;
		h = has_named_parent ? hot_find(t, h->life->parent) : NULL;
	}
	return first_ms;
}

struct steps_time_limits steps_time_limits(const struct tasks *t, uint64_t task, uint64_t now_ms)
{
	const struct hot *h = hot_find(t, task);
	if (!h)
		return (struct steps_time_limits){ 0 };

	/* 0 means that there is no total timeout, so one that is due has 1 ms left. */
	const uint64_t close_ms = first_total_timeout_ms(t, h), left_ms = close_ms > now_ms ? close_ms - now_ms : 1;
	return (struct steps_time_limits){ .total_left_ms = close_ms == NEVER ? 0 : left_ms, .silence_ms = tasks_silence_allowed_ms(t, task),
					   .extend_moves_lease = lease_has_silence_limit(h) };
}
