/* clientlib/client/alarm.c: see alarm.h. */
#include "alarm.h"

#include "wire/base/heap.h"

static bool earlier(const void *a, const void *b)
{
	return ((const struct alarm_slot *)a)->at_ms < ((const struct alarm_slot *)b)->at_ms;
}

static const struct heap_kind by_time = {
	.item_size = sizeof(struct alarm_slot), .arity = 4, .before = earlier, .tracked = true,
	.owner_offset = offsetof(struct alarm_slot, alarm), .position_offset = offsetof(struct alarm, place),
};

void alarm_set(struct alarms *all, struct alarm *a, int64_t at_ms)
{
	bool scheduled = a->place != 0;
	a->at_ms = at_ms;

	if (at_ms == INT64_MAX) {
		if (scheduled)
			heap_remove(&by_time, all->at, all->count--, a->place - 1);
		return;
	}

	if (!scheduled && all->count == all->cap) {
		all->cap = MAX_OF(2 * all->cap, 8u);
		all->at = realloc(all->at, size_mul(all->cap, sizeof *all->at));
		ENSURE(all->at != NULL);
	}

	uint32_t hole = scheduled ? a->place - 1 : all->count++;
	heap_sift(&by_time, all->at, all->count, hole, &(struct alarm_slot){ at_ms, a });
}
