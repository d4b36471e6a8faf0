/* tools/bench/bench_outcomes.c: see bench_outcomes.h. */
#include "bench_outcomes.h"

#include "bench_scope.h"

enum { PAGE_ROWS = 400, PAGES_MAX = 4 }; /* the history can be large, so only the ends of each list are looked at */
enum { RECENT_PLACES = 1 << 17 };        /* the default of recent_max, rounded up as the broker does. No request reports the setting */

struct search {
	uint64_t history_from_ms;
	uint64_t oldest, newest; /* the ids of the tasks that are only in memory; 0 = none */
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

	if (has_no_result || has_brief_result) {
		search->oldest = search->oldest ? MIN_OF(search->oldest, row->task) : row->task;
		search->newest = MAX_OF(search->newest, row->task);
	}
}

/* Starts at one end of the tasks in this state, and stops after the first page that has one that is only in memory. */
static struct search search_state(struct hlk *client, const char *state, bool newest_first)
{
	struct search search = { 0 };
	struct hlk_task_filter filter = { .state = state, .newest_first = newest_first, .history_from_ms = &search.history_from_ms,
					  .skips_scratch = 1 };
	uint64_t cursor = 0;
	for (int page = 0; page < PAGES_MAX && search.newest == 0; page++) {
		int code = hlk_task_find(client, &filter, PAGE_ROWS, &cursor, find_unarchived, &search);
		if (code == HLK_UNSUPPORTED && filter.newest_first) /* a broker without a history */
			filter.newest_first = false;
		else if (code != HLK_OK || cursor == 0)
			break;
	}
	return search;
}

static bool has_failure_only_in_memory(struct hlk *client)
{
	static const char *const states[] = { "failed", "cancelled", "expired", "lost" };
	for (size_t i = 0; i < COUNT_OF(states); i++)
		if (search_state(client, states[i], true).newest != 0)
			return true;
	return false;
}

/* A plain broker has all its successes only in memory, so the size of the run decides. Its ids come after the newest of them. */
static bool pushes_out_a_success(struct hlk *client, uint64_t finishes)
{
	const struct search late = search_state(client, "done", true);
	if (late.newest == 0)
		return false;

	const struct search early = search_state(client, "done", false);
	const uint64_t oldest = early.oldest ? MIN_OF(early.oldest, late.oldest) : late.oldest;
	return finishes >= RECENT_PLACES || late.newest - oldest + finishes >= RECENT_PLACES;
}

void bench_warn_of_outcomes(struct cli *cli, const char *queue, uint64_t finishes)
{
	const char *endangered = NULL;
	if (has_failure_only_in_memory(cli->client))
		endangered = "failed";
	else if (finishes > 0 && pushes_out_a_success(cli->client, finishes))
		endangered = "successful";
	if (endangered)
		cli_say("warning: this benchmark can push %s tasks out of task show and task ls. The broker has some that are not in "
			"its history, and remembers those only among its last recent_max tasks (default 100,000)", endangered);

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
