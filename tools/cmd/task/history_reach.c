/* tools/cmd/task/history_reach.c: see history_reach.h. */
#include "history_reach.h"

#include "clientlib/client/admin/find.h"
#include "tools/cmd/progress.h"

enum { CLOCK_SLACK_MS = 1000 }; /* the broker reads its clock once in a turn */

static void ignore_row(const struct hlk_task_row *row, void *ctx)
{
	(void)row;
	(void)ctx;
}

/* The page begins behind every task, so the broker reads nothing for it. Returns 0 if there is no answer. */
static uint64_t reach_of_state(struct hlk *c, const char *queue, const char *state)
{
	char unreached[256] = "";
	uint64_t from_ms = 0, cursor = INT64_MAX;
	const struct hlk_task_filter filter = { .queue = queue, .state = state, .history_from_ms = &from_ms, .unreached = unreached };
	return find_with_history(c, &filter, 1, &cursor, ignore_row, NULL) == HLK_OK ? from_ms : 0;
}

const char *history_omits(struct hlk *c, const struct hlk_task_filter *filter, uint64_t from_ms, uint64_t began_ms)
{
	static const struct { const char *state, *name; } outcomes[] = { { "done", "successes" }, { "failed", "failures" } };
	if (from_ms == 0 || (filter->state && filter->state[0]))
		return NULL;

	/* For an outcome that is kept, the time is no later than `from_ms`, which has moved on with the clock meanwhile. */
	for (size_t i = 0; i < COUNT_OF(outcomes); i++) {
		const uint64_t own_from_ms = reach_of_state(c, filter->queue, outcomes[i].state);
		if (own_from_ms == 0)
			return "unknown";
		if (own_from_ms > from_ms + (clock_ms() - began_ms) + CLOCK_SLACK_MS)
			return outcomes[i].name;
	}
	return NULL;
}
