/* clientlib/client/alarm.c: see alarm.h. */
#include "alarm.h"

static void put(struct alarms *all, struct alarm *a, uint32_t place)
{
	all->at[place] = a;
	a->place = place;
}

/* From the hole at `place` to where it belongs. */
static void sift(struct alarms *all, struct alarm *a, uint32_t place)
{
	for (; place > 1 && all->at[place / 2]->at_ms > a->at_ms; place /= 2)
		put(all, all->at[place / 2], place);
	for (uint32_t child; (child = 2 * place) <= all->count; place = child) {
		child += child < all->count && all->at[child + 1]->at_ms < all->at[child]->at_ms;
		if (all->at[child]->at_ms >= a->at_ms)
			break;
		put(all, all->at[child], place);
	}
	put(all, a, place);
}

void alarm_set(struct alarms *all, struct alarm *a, int64_t at_ms)
{
	a->at_ms = at_ms;
	if (at_ms == INT64_MAX) {
		struct alarm *last = a->place ? all->at[all->count--] : a;
		if (last != a)
			sift(all, last, a->place);
		a->place = 0;
		return;
	}
	if (all->count + 2 > all->cap) {
		all->cap = MAX_OF(2 * all->cap, 8u);
		all->at = realloc(all->at, size_mul(all->cap, sizeof(void *)));
		ENSURE(all->at != NULL);
	}
	sift(all, a, a->place ? a->place : ++all->count);
}
