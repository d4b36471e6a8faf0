/* broker/tasks/edit/reopen_group.c: see reopen_group.h. */
#include "reopen_group.h"

bool group_uncount(struct tasks *t, struct group *g, uint8_t state)
{
	uint64_t *counter = outcome_counter(g, state);
	if (*counter == 0)
		return false;

	--*counter;
	g->open++;
	group_touch(t, g);
	return true;
}

bool group_can_reopen(const struct tasks *t, const struct group *g, struct buf *uncounted)
{
	uint64_t retried = 0, forgotten = 0;
	for (uint32_t i = range_position(t, g->first_member); range_may_be_of(t, i, g); i++) {
		for (uint32_t k = 0; t->ranges[i].group == g->number && k < t->ranges[i].count; k++) {
			const uint64_t member = t->ranges[i].first + k;
			const struct hot *h = hot_find(t, member);
			const enum task_state state = after_outcome(t, member);
			const bool needs_edge = h && h->counted && state == TASK_READY;
			if (state > TASK_DONE || task_in_doubt(t, member) || (needs_edge && member > g->callback))
				return false;

			if (needs_edge)
				buf_append(uncounted, &member, sizeof member);
			retried += h && h->counted;
			forgotten += state == TASK_UNKNOWN;
		}
	}

	/* A forgotten member has succeeded if the retried ones account for all failures that the group has counted. */
	return forgotten == 0 || retried == g->members - g->open - g->done;
}

void group_reopen(struct group *g)
{
	g->ended = false;
	g->ended_ms = g->bad = 0;
	g->bad_state = TASK_UNKNOWN;
}
