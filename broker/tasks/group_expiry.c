/* broker/tasks/group_expiry.c: groups ordered by the time at which they are forgotten, as a binary heap.
 *
 * A group's `due_ms` is never later than that time, but may be earlier: group.c checks again when it takes a group out. */
#include "after.h"

static struct group **slots(const struct tasks *t) { return (struct group **)(void *)t->group_expiry.data; }
static uint32_t count(const struct tasks *t) { return (uint32_t)(t->group_expiry.len / sizeof(struct group *)); }

static void put(struct tasks *t, uint32_t place, struct group *g)
{
	slots(t)[place - 1] = g;
	g->due_place = place;
}

/* Finds the group's place, beginning at this free one. Places count from 1. */
static void sift(struct tasks *t, uint32_t place, struct group *g)
{
	for (; place > 1 && g->due_ms < slots(t)[place / 2 - 1]->due_ms; place /= 2)
		put(t, place, slots(t)[place / 2 - 1]);
	for (uint32_t child = 2 * place; child <= count(t); place = child, child *= 2) {
		child += child < count(t) && slots(t)[child]->due_ms < slots(t)[child - 1]->due_ms;
		if (slots(t)[child - 1]->due_ms >= g->due_ms)
			break;
		put(t, place, slots(t)[child - 1]);
	}
	put(t, place, g);
}

void group_expiry_set(struct tasks *t, struct group *g, uint64_t due_ms)
{
	if (due_ms == NEVER || (g->due_place != 0 && due_ms >= g->due_ms))
		return;
	if (g->due_place == 0) {
		(void)buf_extend(&t->group_expiry, sizeof(struct group *));
		g->due_place = count(t);
	}
	g->due_ms = due_ms;
	sift(t, g->due_place, g);
	t->next_group_ms = slots(t)[0]->due_ms;
}

struct group *group_expiry_take(struct tasks *t, uint64_t now_ms)
{
	if (t->next_group_ms > now_ms)
		return NULL;
	struct group *first = slots(t)[0], *last = slots(t)[count(t) - 1];
	t->group_expiry.len -= sizeof(struct group *);
	if (last != first)
		sift(t, 1, last);
	first->due_place = 0;
	t->next_group_ms = count(t) > 0 ? slots(t)[0]->due_ms : NEVER;
	return first;
}
