/* tools/cmd/task/task_counts.c: see task_counts.h.
 *
 * The counters of a queue know neither filters nor permissions, nor which finished tasks are still kept. So this counts the rows of the
 * list itself, up to a bound, and says whether it has reached the end. */
#include "task_counts.h"

#include "tools/cmd/output/rows.h"
#include "tools/cmd/progress.h"
#include "tools/cmd/served.h"

enum { PAGE_TASKS = 250, PAGES_MAX = 16, TASKS_MAX = 1000, STATES_MAX = 16 };
enum { BYTES_MAX = 16 << 20 }; /* to list a task that is not in the history, a broker before 0.7.0 reads its payload */
enum { SERVED_MS = 2000 };     /* for all states of one answer of the gateway. docs/reference/limits.md states it */

struct state_count {
	const char *state;
	uint64_t cursor;
	uint32_t tasks;
	uint64_t bytes;
	bool is_complete;
};

static void count_row(const struct hlk_task_row *row, void *ctx)
{
	struct state_count *count = ctx;
	count->tasks++;
	count->bytes += row->archived ? 0 : row->size;
}

static int count_page(struct hlk *c, struct hlk_task_filter filter, struct state_count *count)
{
	if (count->is_complete || count->tasks >= TASKS_MAX || count->bytes >= BYTES_MAX)
		return HLK_OK;

	filter.state = count->state;
	const uint32_t limit = MIN_OF(TASKS_MAX - count->tasks, (uint32_t)PAGE_TASKS);
	const int code = hlk_task_find(c, &filter, limit, &count->cursor, count_row, count);
	count->is_complete = count->cursor == 0;
	return code;
}

/* The states take turns, so that a long list does not use up the time of those after it. */
static int count_states(struct hlk *c, const struct hlk_task_filter *filter, struct state_count *counts, uint32_t state_count)
{
	const uint64_t began_ms = clock_ms();
	int code = HLK_OK;
	for (uint32_t turn = 0; code == HLK_OK && turn < PAGES_MAX * state_count; turn++) {
		code = count_page(c, *filter, &counts[turn % state_count]);
		if (served && clock_ms() - began_ms >= SERVED_MS)
			break;
	}
	return code;
}

int task_counts_output(struct cli *cli, const struct hlk_task_filter *filter)
{
	static const struct column columns[] = {
		{ "state", "STATE", COLUMN_STATE }, { "count", "COUNT", COLUMN_NUMBER }, { "complete", "COMPLETE", COLUMN_TEXT },
	};
	char states[] = TASK_STATE_CHOICES;
	char *rest = states;
	struct state_count counts[STATES_MAX];
	uint32_t state_count = 0;

	for (const char *state; (state = strsep(&rest, "|")) != NULL;) {
		ENSURE(state_count < STATES_MAX);
		if (!filter->state || strcmp(filter->state, state) == 0)
			counts[state_count++] = (struct state_count){ .state = state };
	}

	const int code = count_states(cli->client, filter, counts, state_count);
	if (code != HLK_OK)
		return code;

	(void)rows_begin(cli, columns, COUNT_OF(columns));
	for (uint32_t i = 0; i < state_count && rows_take(cli); i++)
		output_row(&cli->out, json_pack("{sssIsb}", "state", counts[i].state, "count", (json_int_t)counts[i].tasks, "complete",
						counts[i].is_complete));
	rows_end(cli);
	return HLK_OK;
}
