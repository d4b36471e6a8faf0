/* tools/cmd/task/task_counts.c: see task_counts.h.
 *
 * The counters of a queue know neither filters nor permissions, nor which finished tasks are still kept. So this counts the rows of the
 * list itself, up to a bound, and says whether it has reached the end. */
#include "task_counts.h"

#include "tools/cmd/output/rows.h"

enum { PAGE_TASKS = 250, PAGES_MAX = 16, TASKS_MAX = 1000 };
enum { BYTES_MAX = 16 << 20 }; /* to list a task that is not in the history, the broker reads the record with its payload */

struct state_count {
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

static int count_state(struct hlk *c, const struct hlk_task_filter *filter, struct state_count *count)
{
	uint64_t cursor = 0;
	for (uint32_t pages = 0; pages < PAGES_MAX && count->tasks < TASKS_MAX && count->bytes < BYTES_MAX && !count->is_complete; pages++) {
		const int code = hlk_task_find(c, filter, MIN_OF(TASKS_MAX - count->tasks, (uint32_t)PAGE_TASKS), &cursor, count_row, count);
		if (code != HLK_OK)
			return code;
		count->is_complete = cursor == 0;
	}
	return HLK_OK;
}

int task_counts_output(struct cli *cli, const struct hlk_task_filter *filter)
{
	static const struct column columns[] = {
		{ "state", "STATE", COLUMN_STATE }, { "count", "COUNT", COLUMN_NUMBER }, { "complete", "COMPLETE", COLUMN_TEXT },
	};
	char states[] = TASK_STATE_CHOICES;
	char *rest = states;
	struct hlk_task_filter of_state = *filter;

	(void)rows_begin(cli, columns, COUNT_OF(columns));
	while ((of_state.state = strsep(&rest, "|")) != NULL) {
		if (filter->state && strcmp(filter->state, of_state.state) != 0)
			continue;

		struct state_count count = { .tasks = 0 };
		const int code = count_state(cli->client, &of_state, &count);
		if (code != HLK_OK)
			return code;
		if (rows_take(cli))
			output_row(&cli->out, json_pack("{sssIsb}", "state", of_state.state, "count", (json_int_t)count.tasks, "complete",
							count.is_complete));
	}
	rows_end(cli);
	return HLK_OK;
}
