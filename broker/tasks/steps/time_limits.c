/* broker/tasks/steps/time_limits.c: the time limits that a worker learns when it reads a journal. */
#include "journal.h"

#include "broker/tasks/lease/detached.h"
#include "broker/tasks/lease/lease.h"

enum { PARENTS_MAX = 16 }; /* so that a read costs the same however deeply the tasks are nested */

static uint64_t total_timeout_ms(const struct hot *h)
{
	return h->life && h->life->close_ms ? h->life->close_ms : NEVER;
}

/* An open parent may be waiting for the task, whether it was named or inherited. */
static const struct hot *open_parent(const struct tasks *t, const struct hot *h)
{
	const struct hot *parent = h->life && h->life->parent ? hot_find(t, h->life->parent) : NULL;
	return parent && parent->final == TASK_UNKNOWN ? parent : NULL;
}

/* The first limit that the task's worker cannot move, or NEVER. */
static uint64_t first_fixed_limit_ms(const struct tasks *t, const struct hot *h)
{
	uint64_t first_ms = total_timeout_ms(h);
	const struct hot *parent = open_parent(t, h);
	for (unsigned count = 0; parent && count < PARENTS_MAX; count++, parent = open_parent(t, parent)) {
		first_ms = MIN_OF(first_ms, total_timeout_ms(parent));
		if (parent->state == TASK_STARTED)
			first_ms = MIN_OF(first_ms, lease_attempt_ends_ms(parent));
	}
	return first_ms;
}

struct steps_time_limits steps_time_limits(const struct tasks *t, uint64_t task, uint64_t now_ms)
{
	const struct hot *h = hot_find(t, task);
	if (!h)
		return (struct steps_time_limits){ 0 };

	/* 0 means that there is no such limit, so one that is due has 1 ms left. */
	const uint64_t limit_ms = first_fixed_limit_ms(t, h), left_ms = limit_ms > now_ms ? limit_ms - now_ms : 1;
	return (struct steps_time_limits){ .fixed_left_ms = limit_ms == NEVER ? 0 : left_ms, .silence_ms = tasks_silence_allowed_ms(t, task),
					   .extend_moves_lease = lease_has_silence_limit(h) };
}
