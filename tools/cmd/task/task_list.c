/* tools/cmd/task/task_list.c: `hillock task ls` and `task tree`. */
#include "tools/cmd/commands.h"

#include "clientlib/client/admin/task_journal.h"
#include "filter.h"
#include "tools/cmd/moment.h"
#include "tools/cmd/output/rows.h"
#include "tools/cmd/served.h"

static const struct option ls_options[] = {
	{ "queue", OPTION_TEXT, 'q', "QUEUE", NULL, 0, 0, "List only tasks of this queue" },
	{ "state", OPTION_CHOICE, 0, "scheduled|ready|leased|started|done|failed|cancelled|expired|lost|dead", NULL, 0, 0,
	  "List only tasks in this state" },
	FILTER_OPTIONS,
	{ "failing", OPTION_FLAG, 0, NULL, NULL, 0, 0, "List only tasks with a step that has failed and waits for its next attempt" },
	{ "newest", OPTION_FLAG, 0, NULL, NULL, 0, 0, "List the newest tasks first, including those in the history" },
	ROWS_OPTIONS,
	{ 0 },
};

/* A table on a terminal always says how far back the search has reached. Other output says it on standard error if nothing was
 * found, and the search was for particular tasks or for an earlier time. So scripts that poll for failures stay quiet. */
static void say_reach(struct cli *cli, const struct hlk_task_filter *filter, uint64_t from_ms)
{
	bool may_have_missed = filter->from_ms ? filter->from_ms < from_ms : filter->key || filter->header || filter->flow_key || filter->worker;
	char text[MOMENT_TEXT];
	if (served)
		served->history_from_ms = from_ms;
	if (served || from_ms == 0)
		return;
	(void)moment_format(text, (int64_t)from_ms, NULL);
	if (cli->out.format == OUTPUT_TABLE && cli->out.table.room > 0)
		output_note(&cli->out, "the history reaches back to %s", text);
	else if (cli->rows.count == 0 && may_have_missed)
		cli_say("no task found; the history reaches back to %s", text);
}

struct failing_page { struct cli *cli; uint64_t first_left_out; };

static void failing_row(const struct hlk_task_row *row, void *ctx)
{
	struct failing_page *page = ctx;
	if (!row->failing_step[0] || page->first_left_out)
		return;
	cli_task_row(row, page->cli);
	page->first_left_out = page->cli->rows.cut ? row->task : 0;
}

/* The broker has no such filter, so the pages are as large as they can be. A cursor is the id of the first task of its page. */
static int find_failing(struct cli *cli, const struct hlk_task_filter *filter, uint64_t *cursor)
{
	enum { PAGE_TASKS = 1000 };
	struct failing_page page = { cli, 0 };
	int code = failing_steps_supported(cli->client);
	if (code == HLK_OK)
		code = hlk_task_find(cli->client, filter, PAGE_TASKS, cursor, failing_row, &page);
	if (page.first_left_out)
		*cursor = page.first_left_out;
	return code;
}

/* A state or a time does not say which tasks someone is after, but any other filter does. */
static bool looks_for_something(const struct hlk_task_filter *filter)
{
	const char *const texts[] = { filter->type,   filter->key,    filter->group,   filter->text,
				      filter->header, filter->worker, filter->flow_key };
	for (size_t i = 0; i < COUNT_OF(texts); i++)
		if (texts[i] && texts[i][0])
			return true;
	return filter->code != 0;
}

static int list_tasks(struct cli *cli, const char *queue, const char *state, const char *cause, bool newest_first, bool only_failing)
{
	uint64_t page_from_ms = 0, from_ms = 0;
	char unreached[256] = "";
	struct hlk_task_filter filter = { .queue = queue, .state = state, .newest_first = newest_first, .history_from_ms = &page_from_ms,
					  .unreached = served ? served->unreached : unreached, .cause = cause };
	int code = filter_read(cli, &filter);
	if (code != CLI_OK)
		return code;
	filter.skips_scratch = !looks_for_something(&filter);

	uint64_t cursor = rows_begin(cli, cli_task_columns, cli_task_column_count);
	do {
		code = only_failing ? find_failing(cli, &filter, &cursor)
				    : hlk_task_find(cli->client, &filter, rows_more(cli), &cursor, cli_task_row, cli);
		from_ms = MAX_OF(from_ms, page_from_ms);
	} while (code == HLK_OK && rows_go_on(cli, cursor));
	if (code != HLK_OK)
		return cli_failed(cli, code, "tasks%s%s", queue ? " of queue " : "", queue ? queue : "");
	rows_end(cli);
	say_reach(cli, &filter, from_ms);
	if (unreached[0])
		cli_say(FILTER_UNREACHED, unreached);
	return CLI_OK;
}

int cli_dead_list(struct cli *cli, const char *queue, const char *cause)
{
	return list_tasks(cli, queue, "dead", cause, false, false);
}

static int task_ls(struct cli *cli)
{
	const struct args *args = &cli->args;
	const bool only_failing = args_number(args, "failing");
	const char *state = args_text(args, "state");
	if (only_failing && state && strcmp(state, "scheduled") != 0)
		return cli_usage(cli, "a task with a failing step is scheduled, so --failing cannot be combined with --state %s", state);

	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	return list_tasks(cli, args_text(args, "queue"), only_failing ? "scheduled" : state, NULL, args_number(args, "newest") != 0,
			  only_failing);
}

const struct command task_ls_command = {
	"task", "ls", "", 0, 0, "List or search tasks, including finished ones",
	"Without options, or with --queue alone, the command lists tasks that are waiting, running, dead, or kept with their result. With "
	"--newest, a filter or a finished state, it also searches the history. The oldest tasks come first unless you give --newest. "
	"The finished tasks of scratch queues are listed only with --queue, or a filter other than the state and the time.",
	"hillock task ls --key order-17\tFind a task by its idempotency key\n"
	"hillock task ls --newest --header customer=acme -n 20\tList the last 20 tasks with this header\n"
	"hillock task ls --queue mail --state ready\tList the waiting tasks of one queue\n"
	"hillock task ls --type 'mail.*' --state failed --from 2h\tList the failed tasks among those submitted in the last two hours\n"
	"hillock task ls --failing\tList the tasks with a step that is being retried\n"
	"hillock task ls --state started -o jsonl\tList running tasks, one JSON object per line",
	ls_options, task_ls,
};

static const struct option tree_options[] = { ROWS_OPTIONS, { 0 } };

static int task_tree(struct cli *cli)
{
	uint64_t task;
	int code = cli_task_id(cli, 0, &task);
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	uint64_t cursor = rows_begin(cli, cli_task_columns, cli_task_column_count);
	do
		code = hlk_task_tree_from(cli->client, task, rows_more(cli), &cursor, cli_task_row, cli);
	while (code == HLK_OK && rows_go_on(cli, cursor));
	if (code != HLK_OK)
		return cli_failed(cli, code, "task %llu", (unsigned long long)task);
	rows_end(cli);
	return CLI_OK;
}

const struct command task_tree_command = {
	"task", "tree", "ID", 1, 1, "List a task and all its subtasks, parents first", NULL,
	"hillock task tree 4711 -o jsonl | jq 'select(.state == \"started\") | .id'\tList the tasks of the tree that are running",
	tree_options, task_tree,
};
