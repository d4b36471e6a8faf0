/* tools/cmd/task/task_list.c: `hillock task ls` and `task tree`. */
#include "tools/cmd/commands.h"

#include "clientlib/client/admin/find.h"
#include "clientlib/client/admin/task_journal.h"
#include "filter.h"
#include "history_reach.h"
#include "task_counts.h"
#include "task_pages.h"
#include "tools/cmd/moment.h"
#include "tools/cmd/output/rows.h"
#include "tools/cmd/progress.h"
#include "tools/cmd/served.h"

static const struct option ls_options[] = {
	{ "queue", OPTION_TEXT, 'q', "QUEUE", NULL, 0, 0, "List only tasks of this queue" },
	{ "state", OPTION_CHOICE, 0, TASK_STATE_CHOICES, NULL, 0, 0, "List only tasks in this state" },
	FILTER_OPTIONS,
	CAUSE_OPTION,
	{ "failing", OPTION_FLAG, 0, NULL, NULL, 0, 0, "List only tasks with a step that has failed and waits for its next attempt" },
	{ "contains", OPTION_TEXT, 0, "TEXT", NULL, 0, 0, "List only tasks whose payload contains this text, ignoring the case of A to Z" },
	PREVIEW_OPTION,
	{ "counts", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Count the tasks in each state instead, up to 1,000" },
	{ "newest", OPTION_FLAG, 0, NULL, NULL, 0, 0, "List the newest tasks first, including those in the history" },
	ROWS_OPTIONS,
	{ 0 },
};

static const char *omission_text(const char *omitted, const char *queue)
{
	if (!omitted)
		return "";
	if (strcmp(omitted, "unknown") == 0)
		return ", but whether it has both successes and failures is unknown, because the broker did not answer that";
	if (strcmp(omitted, "successes") == 0)
		return queue ? ", but has no successful tasks of this queue, unless they have a retention; see queue set --history"
			     : ", but has no successful tasks, unless they have a retention or their queue has --history";
	return queue ? ", but has only the successful tasks of this queue; see queue set --failure-history"
		     : ", but has only successful tasks, unless a queue has --failure-history";
}

/* A table on a terminal always says how far back the search has reached. Other output says it on standard error if nothing was
 * found, and the search was for particular tasks or for an earlier time. So scripts that poll for failures stay quiet. */
static void say_reach(struct cli *cli, const struct hlk_task_filter *filter, bool searches_payloads, uint64_t from_ms, uint64_t began_ms)
{
	const bool is_particular = filter->key || filter->header || filter->flow_key || filter->worker || searches_payloads;
	bool may_have_missed = filter->from_ms ? filter->from_ms < from_ms : is_particular;
	const bool is_on_terminal = cli->out.format == OUTPUT_TABLE && cli->out.table.room > 0;
	const bool needs_explaining = cli->rows.count == 0 && may_have_missed;
	if (from_ms == 0 || !(served || is_on_terminal || needs_explaining))
		return;

	const char *omitted = history_omits(cli->client, filter, from_ms, began_ms);
	if (served) {
		served->history_from_ms = from_ms;
		served->history_omits = omitted;
		return;
	}

	char text[MOMENT_TEXT];
	(void)moment_format(text, (int64_t)from_ms, NULL);
	if (is_on_terminal)
		output_note(&cli->out, "the history reaches back to %s%s", text, omission_text(omitted, filter->queue));
	else
		cli_say("no task found; the history reaches back to %s%s", text, omission_text(omitted, filter->queue));
}

struct failing_page {
	hlk_task_row_fn *each;
	void *ctx;
	uint32_t room;
	uint64_t first_left_out;
};

static void failing_row(const struct hlk_task_row *row, void *ctx)
{
	struct failing_page *page = ctx;
	if (!row->failing_step[0] || page->first_left_out)
		return;

	if (page->room == 0) {
		page->first_left_out = row->task;
		return;
	}
	page->room--;
	page->each(row, page->ctx);
}

/* The broker has no such filter, so the pages are as large as they can be. A cursor is the id of the first task of its page. */
static int find_failing(struct hlk *c, const struct hlk_task_filter *filter, uint64_t *cursor, struct failing_page page)
{
	enum { PAGE_TASKS = 1000 };
	int code = failing_steps_supported(c);
	if (code == HLK_OK)
		code = hlk_task_find(c, filter, PAGE_TASKS, cursor, failing_row, &page);
	if (page.first_left_out)
		*cursor = page.first_left_out;
	return code;
}

struct task_list {
	struct hlk_task_filter filter;
	bool only_failing, only_counts;
	const char *contains;
	uint64_t history_from_ms; /* the latest that a page has reported */
};

static int list_page(struct hlk *c, void *arg, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each, void *ctx)
{
	struct task_list *list = arg;
	uint64_t from_ms = 0;
	struct hlk_task_filter filter = list->filter;
	filter.history_from_ms = &from_ms;

	int code;
	if (list->only_failing)
		code = find_failing(c, &filter, cursor, (struct failing_page){ each, ctx, limit, 0 });
	else if (list->contains && !filter.state) /* the list of one state has the history anyway, if it can be there */
		code = find_with_history(c, &filter, limit, cursor, each, ctx);
	else
		code = hlk_task_find(c, &filter, limit, cursor, each, ctx);

	list->history_from_ms = MAX_OF(list->history_from_ms, from_ms);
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

static int list_tasks(struct cli *cli, struct task_list list)
{
	char unreached[256] = "";
	struct hlk_task_filter *filter = &list.filter;
	filter->unreached = served ? served->unreached : unreached;
	int code = filter_read(cli, filter);
	if (code != CLI_OK)
		return code;
	filter->skips_scratch = !looks_for_something(filter) && !list.contains;

	const struct task_pages pages = { .next = list_page, .list = &list, .previews = args_number(&cli->args, "preview") != 0,
					  .contains = list.contains, .has_id_cursors = true };
	const uint64_t began_ms = clock_ms();
	code = list.only_counts ? task_counts_output(cli, filter) : task_pages_output(cli, &pages);
	if (code != HLK_OK)
		return cli_failed(cli, code, "tasks%s%s", filter->queue ? " of queue " : "", filter->queue ? filter->queue : "");
	say_reach(cli, filter, list.contains != NULL, list.history_from_ms, began_ms);
	if (unreached[0])
		cli_say(FILTER_UNREACHED, unreached);
	return CLI_OK;
}

int cli_dead_list(struct cli *cli, const char *queue, const char *cause)
{
	return list_tasks(cli, (struct task_list){ .filter = { .queue = queue, .state = "dead", .cause = cause } });
}

static int task_ls(struct cli *cli)
{
	const struct args *args = &cli->args;
	const char *state = args_text(args, "state");
	struct task_list list = {
		.filter = { .queue = args_text(args, "queue"), .state = state, .newest_first = args_number(args, "newest") != 0 },
		.only_failing = args_number(args, "failing"),
		.only_counts = args_number(args, "counts"),
		.contains = args_text(args, "contains"),
	};
	if (list.only_failing && state && strcmp(state, "scheduled") != 0)
		return cli_usage(cli, "a task with a failing step is scheduled, so --failing cannot be combined with --state %s", state);
	if (list.only_counts && (list.only_failing || list.contains || args_number(args, "preview")))
		return cli_usage(cli, "--counts cannot be combined with --failing, --contains or --preview");
	if (list.only_failing)
		list.filter.state = "scheduled";

	int code = filter_read_cause(cli, &list.filter.cause);
	if (code != CLI_OK)
		return code;
	if (list.filter.cause && list.filter.state && strcmp(list.filter.state, "dead") != 0)
		return cli_usage(cli, "only dead letters have a cause, so --cause cannot be combined with the state %s", list.filter.state);
	if (list.filter.cause)
		list.filter.state = "dead";

	code = cli_connect(cli);
	return code == CLI_OK ? list_tasks(cli, list) : code;
}

const struct command task_ls_command = {
	"task", "ls", "", 0, 0, "List or search tasks, including finished ones",
	"Without options, or with --queue alone, the command lists tasks that are waiting, running, dead, or kept with their result. With "
	"--newest, a filter or a finished state, it also searches the history. The oldest tasks come first unless you give --newest. "
	"The finished tasks of scratch queues are listed only with --queue, or a filter other than the state and the time.\n"
	"--contains reads every payload that the other filters leave, and also finds a text that JSON has escaped once, and the arguments of a "
	"Celery task. It does not search blobs, and says on standard error how many payloads it has left out. "
	"--counts gives a lower bound for a state that is not complete.",
	"hillock task ls --key order-17\tFind a task by its idempotency key\n"
	"hillock task ls --queue mail --contains ann@example.com\tFind tasks by their payload\n"
	"hillock task ls --newest --header customer=acme -n 20\tList the last 20 tasks with this header\n"
	"hillock task ls --queue mail --state ready\tList the waiting tasks of one queue\n"
	"hillock task ls --type 'mail.*' --state failed --from 2h\tList the failed tasks among those submitted in the last two hours\n"
	"hillock task ls --failing\tList the tasks with a step that is being retried\n"
	"hillock task ls --state started -o jsonl\tList running tasks, one JSON object per line",
	ls_options, task_ls,
};

static const struct option tree_options[] = { PREVIEW_OPTION, ROWS_OPTIONS, { 0 } };

static int tree_page(struct hlk *c, void *task, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each, void *ctx)
{
	return hlk_task_tree_from(c, *(const uint64_t *)task, limit, cursor, each, ctx);
}

static int task_tree(struct cli *cli)
{
	uint64_t task;
	int code = cli_task_id(cli, 0, &task);
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code != CLI_OK)
		return code;

	const struct task_pages pages = { .next = tree_page, .list = &task, .previews = args_number(&cli->args, "preview") != 0 };
	code = task_pages_output(cli, &pages);
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "task %llu", (unsigned long long)task);
}

const struct command task_tree_command = {
	"task", "tree", "ID", 1, 1, "List a task and all its subtasks, parents first", NULL,
	"hillock task tree 4711 -o jsonl | jq 'select(.state == \"started\") | .id'\tList the tasks of the tree that are running",
	tree_options, task_tree,
};
