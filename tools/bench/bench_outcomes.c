/* tools/bench/bench_outcomes.c: see bench_outcomes.h. */
#include "bench_outcomes.h"

#include "bench_scope.h"

enum { PAGE_ROWS = 400, PAGES_MAX = 4 }; /* the history can be large, so only the newest tasks of each state are looked at */

struct search {
	uint64_t history_from_ms;
	bool found;
};

/* A result that is stored for a submitter that waits is soon gone too. The history has such a task if it names its worker. */
static void find_unarchived(const struct hlk_task_row *row, void *ctx)
{
	struct search *search = ctx;
	const bool has_no_result = row->gone || strcmp(row->state, "expired") == 0;
	const bool has_brief_result = row->settled_ms <= search->history_from_ms && !row->worker[0];
	const bool is_benchmark = strncmp(row->type, BENCH_TYPE, strlen(BENCH_TYPE)) == 0; /* older brokers list them */
	if (row->archived || row->erased || is_benchmark)
		return;

	if (has_no_result || has_brief_result)
		search->found = true;
}

/* Is there a task that did not succeed, and that the history does not keep? By default it keeps no success, so these are no surprise. */
static bool has_failure_only_in_memory(struct hlk *client)
{
	static const char *const states[] = { "failed", "cancelled", "expired", "lost" };
	struct search search = { 0 };

	for (size_t i = 0; i < COUNT_OF(states) && !search.found; i++) {
		struct hlk_task_filter filter = { .state = states[i], .newest_first = true, .history_from_ms = &search.history_from_ms,
						  .skips_scratch = 1 };
		uint64_t cursor = 0;
		for (int page = 0; page < PAGES_MAX && !search.found; page++) {
			int code = hlk_task_find(client, &filter, PAGE_ROWS, &cursor, find_unarchived, &search);
			if (code == HLK_UNSUPPORTED && filter.newest_first) /* a broker without a history */
				filter.newest_first = false;
			else if (code != HLK_OK || cursor == 0)
				break;
		}
	}
	return search.found;
}

void bench_warn_of_outcomes(struct cli *cli, const char *queue)
{
	if (has_failure_only_in_memory(cli->client))
		cli_say("warning: this benchmark can push failed tasks out of task show and task ls. The broker has some that are not in "
			"its history, and remembers those only among its last recent_max tasks (default 100,000)");

	if (queue && strcmp(queue, BENCH_BACKLOG_QUEUE) != 0)
		cli_say("warning: in queue \"%s\", the benchmark's tasks count toward history_max and retained_max like any others, and "
			"task ls may list them afterwards", queue);
}

static void note_no_results(const char *name, double value, void *ctx)
{
	bool *stores_none = ctx;
	if (strcmp(name, "tasks_retained") == 0)
		*stores_none = value < 1;
}

/* All namespaces share retained_max, so a search in the caller's own would not be enough. */
int bench_check_results(struct cli *cli)
{
	bool stores_none = false;
	int code = hlk_stats(cli->client, note_no_results, &stores_none);
	if (code != HLK_OK && code != HLK_PERMISSION)
		return cli_failed(cli, code, "the number of stored results");

	if (!stores_none)
		return cli_sure(cli, "The broker %s other results. Beyond retained_max, those of --retention push them out, which",
				code == HLK_OK ? "stores" : "may store");

	if (!args_number(&cli->args, "yes"))
		cli_say("warning: the benchmark's results stay until --retention has passed, and count toward retained_max");
	return CLI_OK;
}
