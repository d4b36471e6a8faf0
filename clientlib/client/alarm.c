/* clientlib/client/alarm.c: see alarm.h. */
#include "alarm.h"

static void put(struct alarms *all, struct alarm_slot a, uint32_t place)
{
	all->at[place] = a;
	a.alarm->place = place;
}

/* From the hole at `place` to where it belongs. The four children of a place begin at 4 * place - 2. */
static void sift(struct alarms *all, struct alarm_slot a, uint32_t place)
{
	for (; place > 1 && all->at[(place + 2) / 4].at_ms > a.at_ms; place = (place + 2) / 4)
		put(all, all->at[(place + 2) / 4], place);
	for (uint32_t child; (child = 4 * place - 2) <= all->count; place = child) {
		for (uint32_t other = child + 1, last = MIN_OF(child + 3, all->count); other <= last; other++)
			child = all->at[other].at_ms < all->at[child].at_ms ? other : child;
		if (all->at[child].at_ms >= a.at_ms)
			break;
		put(all, all->at[child], place);
	}
	put(all, a, place);
}

void alarm_set(struct alarms *all, struct alarm *a, int64_t at_ms)
{
	a->at_ms = at_ms;
	if (at_ms == INT64_MAX) {
		all->count -= a->place > 0;
		if (a->place && a->place <= all->count)
			sift(all, all->at[all->count + 1], a->place);
		a->place = 0;
		return;
	}
	if (all->count + 2 > all->cap) {
		all->cap = MAX_OF(2 * all->cap, 8u);
		all->at = realloc(all->at, size_mul(all->cap, sizeof *all->at));
		ENSURE(all->at != NULL);
	}
	sift(all, (struct alarm_slot){ at_ms, a }, a->place ? a->place : ++all->count);
}
