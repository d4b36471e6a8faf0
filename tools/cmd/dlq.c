/* tools/cmd/dlq.c: `hillock dlq`: the dead letters of the queues: look, put back, drop. */
#include "commands.h"
#include "dlq_skipped.h"
#include "tools/cmd/task/filter.h"
#include "tools/cmd/output/rows.h"
#include "served.h"
#include "tools/cmd/task/task_edit.h"
#include "tools/cmd/task/task_pages.h"
#include "tools/cmd/task/task_steps.h"

static const struct option ls_options[] = {
	FILTER_OPTIONS,
	CAUSE_OPTION,
	{ "counts", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Count the dead letters by queue, type, error code and text, the most frequent first" },
	{ "causes", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Count them by cause instead, which ignores the ids and numbers in the text" },
	{ "held", OPTION_FLAG, 0, NULL, NULL, 0, 0, "List only those that a redrive leaves alone, and say why" },
	PREVIEW_OPTION,
	ROWS_OPTIONS,
	{ 0 },
};

static void count_row(const struct hlk_dead_row *row, void *ctx)
{
	struct cli *cli = ctx;
	if (!rows_take(cli))
		return;
	json_t *object = json_object();
	cli_set(object, "count", cli_integer(row->count));
	output_set_bytes(object, "queue", row->queue, strlen(row->queue));
	output_set_bytes(object, "type", row->type, strlen(row->type));
	cli_set(object, "code", json_string(hlk_error_name(row->code)));
	output_set_bytes(object, "text", row->text, strlen(row->text));
	cli_set(object, "task", cli_integer(row->task));
	cli_set(object, "first_ms", cli_integer(row->first_ms));
	cli_set(object, "last_ms", cli_integer(row->last_ms));
	if (row->cause[0]) {
		cli_set(object, "cause", json_string(row->cause));
		output_set_bytes(object, "pattern", row->pattern, strlen(row->pattern));
	}
	if (row->vnet[0])
		cli_set(object, "namespace", json_string(row->vnet));
	output_row(&cli->out, object);
}

static int dlq_counts(struct cli *cli, const char *queue, const char *cause, bool by_cause)
{
	static const struct column of_texts[] = {
		{ "count", "COUNT", COLUMN_NUMBER }, { "queue", "QUEUE", COLUMN_TEXT }, { "type", "TYPE", COLUMN_TEXT },
		{ "code", "CODE", COLUMN_ID }, { "last_ms", "LAST", COLUMN_TIME | COLUMN_MINOR }, { "text", "TEXT", COLUMN_LONG },
	};
	static const struct column of_causes[] = {
		{ "count", "COUNT", COLUMN_NUMBER }, { "queue", "QUEUE", COLUMN_TEXT }, { "type", "TYPE", COLUMN_TEXT },
		{ "code", "CODE", COLUMN_ID }, { "last_ms", "LAST", COLUMN_TIME | COLUMN_MINOR },
		{ "cause", "CAUSE", COLUMN_ID | COLUMN_SECONDARY }, { "pattern", "TEXT", COLUMN_LONG },
	};
	char unreached[256] = "";
	struct hlk_task_filter filter = { .queue = queue, .unreached = served ? served->unreached : unreached, .cause = cause,
					  .by_cause = by_cause };
	if (filter_read(cli, &filter) != CLI_OK)
		return CLI_USAGE;
	uint64_t cursor = by_cause ? rows_begin(cli, of_causes, COUNT_OF(of_causes)) : rows_begin(cli, of_texts, COUNT_OF(of_texts));
	if (served && !served->limit)
		cli->rows.max = UINT64_MAX; /* the cursor is behind all that was counted */
	int code = hlk_dlq_count(cli->client, &filter, served ? PAGES_SERVED : 0, &cursor, count_row, cli);
	if (code != HLK_OK)
		return cli_failed(cli, code, "dlq ls");
	(void)rows_go_on(cli, cursor);
	rows_end(cli);
	if (unreached[0])
		cli_say(FILTER_UNREACHED, unreached);
	return CLI_OK;
}

static int dlq_held(struct cli *cli, const char *queue)
{
	static const struct column columns[] = {
		{ "id", "ID", COLUMN_NUMBER }, { "type", "TYPE", COLUMN_TEXT }, { "queue", "QUEUE", COLUMN_TEXT | COLUMN_SECONDARY },
		{ "hold_reason", "HOLD", COLUMN_ID }, { "hold_text", "WHY", COLUMN_LONG },
	};
	uint64_t cursor = rows_begin(cli, columns, COUNT_OF(columns));
	int code;
	do
		code = hlk_dlq_held(cli->client, queue, rows_more(cli), &cursor, cli_task_row, cli);
	while (code == HLK_OK && rows_go_on(cli, cursor));

	if (code != HLK_OK)
		return cli_failed(cli, code, "dlq ls");
	rows_end(cli);
	return CLI_OK;
}

static int dlq_ls(struct cli *cli)
{
	const char *queue = cli->args.plain_count > 0 ? cli->args.plain[0] : NULL;
	const bool by_text = args_number(&cli->args, "counts");
	const bool by_cause = args_number(&cli->args, "causes");
	if (by_text && by_cause)
		return cli_usage(cli, "--counts cannot be combined with --causes");

	const bool only_held = args_number(&cli->args, "held");
	if (only_held && (by_text || by_cause || args_given(&cli->args, "cause") || task_filter_given(cli)))
		return cli_usage(cli, "--held cannot be combined with a filter, --counts or --causes");
	if (args_number(&cli->args, "preview") && (by_text || by_cause || only_held))
		return cli_usage(cli, "--preview cannot be combined with --counts, --causes or --held");

	const char *cause;
	int code = filter_read_cause(cli, &cause);
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	if (only_held)
		return dlq_held(cli, queue);
	return by_text || by_cause ? dlq_counts(cli, queue, cause, by_cause) : cli_dead_list(cli, queue, cause);
}

const struct command dlq_ls_command = {
	"dlq", "ls", "[QUEUE]", 0, 1, "List dead letters, with the reason why each failed",
	"Dead letters have the same cause if their queue, type and error code are the same, and their error messages differ only in ids, "
	"numbers, addresses and times. --causes shows those parts as *. Status codes, as in HTTP 404, make a difference. Give the id of a "
	"cause to --cause, to list, redrive or purge exactly its dead letters.",
	"hillock dlq ls mail\tList the dead letters of one queue\n"
	"hillock dlq ls --held\tList those that need a decision\n"
	"hillock dlq ls --causes\tCount them by cause",
	ls_options, dlq_ls,
};

struct dead_row {
	struct cli *cli;
	bool dead;
	json_t *task;
};

static void dead_one(const struct hlk_task_row *row, void *ctx)
{
	struct dead_row *found = ctx;
	found->dead = strcmp(row->state, "dead") == 0;
	if (found->dead)
		found->task = cli_task_show(found->cli, row);
}

static int dlq_show(struct cli *cli)
{
	struct dead_row found = { cli, false, NULL };
	uint64_t task;
	int code = cli_task_id(cli, 0, &task);
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_task_show(cli->client, task, dead_one, &found);
	if (found.task)
		return task_steps_show(cli, found.task);
	if (code != HLK_OK)
		return cli_failed(cli, code, "task %llu", (unsigned long long)task);
	if (found.dead)
		return CLI_OK;
	cli_say("task %llu is not a dead letter; see hillock task show", (unsigned long long)task);
	return CLI_NOT_FOUND;
}

const struct command dlq_show_command = {
	"dlq", "show", "ID", 1, 1, "Show a dead letter with its payload and error",
	"It shows up to 64 KiB of the payload. If there is more, it warns on standard error, and JSON has payload_truncated. Use "
	"hillock task payload to get all the bytes.",
	"hillock dlq show 4711\tSee why the task failed", (const struct option[]){ STEPS_OPTION, { 0 } }, dlq_show,
};

static const struct option redrive_options[] = {
	{ "limit", OPTION_COUNT, 'n', "N", NULL, 1, UINT32_MAX, "Redrive at most this many, the oldest first. Default: all" },
	{ "id", OPTION_LIST, 0, "ID|-", NULL, 0, UINT32_MAX, "Redrive only this task. Use - to read IDs from standard input. Repeatable" },
	FILTER_OPTIONS,
	CAUSE_OPTION,
	{ "rate", OPTION_COUNT, 0, "N", "0", 0, 100000, "Redrive this many per second, as a job in the broker. 0 means all at once" },
	{ "detach", OPTION_FLAG, 0, NULL, NULL, 0, 0, "With --rate, print the job and exit without waiting for it" },
	{ "dry-run", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Print what would be done, and change nothing" },
	{ 0 },
};
static const struct option purge_options[] = {
	FILTER_OPTIONS,
	CAUSE_OPTION,
	{ "yes", OPTION_FLAG, 'y', NULL, NULL, 0, 0, "Do not ask for confirmation" },
	{ "dry-run", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Print what would be done, and change nothing" },
	{ 0 },
};

static void dead_count(const struct hlk_queue_row *row, void *ctx)
{
	*(uint64_t *)ctx = row->dead;
}

/* Counts the dead letters of the queue on the command line. */
static int dead_look(struct cli *cli, uint64_t *count_out)
{
	const char *queue = cli->args.plain[0];
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_queue_show(cli->client, queue, dead_count, count_out);
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "queue %s", queue);
}

static int dlq_would(struct cli *cli, const char *verb, uint64_t count, const char *caveat, struct skipped *skipped)
{
	cli_say("would %s %llu dead letters of queue %s%s", verb, (unsigned long long)count, cli->args.plain[0], caveat);
	served_would(count);
	skipped_report(skipped, cli->args.plain[0], served ? served->document : NULL);
	return CLI_OK;
}

int dlq_done(struct cli *cli, const char *key, uint64_t count, struct skipped *skipped)
{
	const struct column fields[] = { { key, key, COLUMN_NUMBER }, { "skipped", "skipped", COLUMN_NUMBER } };
	const uint32_t field_count = skipped->count > 0 ? 2 : 1;
	json_t *object = json_object();
	cli_set(object, key, cli_integer(count));
	skipped_report(skipped, cli->args.plain[0], object);
	output_one(&cli->out, fields, field_count, object);
	return CLI_OK;
}

/* The dead letters that the filters choose. */
struct chosen {
	const struct cli *cli;
	const char *type;
	uint64_t *tasks, limit, *wanted; /* wanted: ascending; only these, if any */
	size_t count, wanted_count;
	struct skipped skipped;
};

static int by_number(const void *a, const void *b)
{
	const uint64_t *x = a, *y = b;
	return *x < *y ? -1 : *x > *y;
}

/* What --id names. */
static int wanted_read(struct cli *cli, struct chosen *chosen)
{
	char **words = (char **)(void *)cli->args.list;
	uint32_t count = cli->args.list_count;
	int code = cli_spread(cli, "id", &words, &count);
	chosen->wanted = calloc((size_t)count + 1, sizeof *chosen->wanted);
	ENSURE(chosen->wanted != NULL);
	for (; code == CLI_OK && chosen->wanted_count < count; chosen->wanted_count++)
		if (!task_id_read(words[chosen->wanted_count], &chosen->wanted[chosen->wanted_count]))
			return cli_usage(cli, "--id %.60s: expected a task id", words[chosen->wanted_count]);
	qsort(chosen->wanted, count, sizeof *chosen->wanted, by_number);
	return code;
}

static void choose(const struct hlk_task_row *row, void *ctx)
{
	struct chosen *chosen = ctx;
	const struct args *args = &chosen->cli->args;
	const char *type = chosen->type, *code = args_text(args, "code");
	bool listed = args->list_count == 0 ||
		      bsearch(&row->task, chosen->wanted, chosen->wanted_count, sizeof row->task, by_number) != NULL;
	if (listed && type && !row->type[0] && !row->erased)
		cli_say("task %llu is left out, because its type cannot be read", (unsigned long long)row->task);
	if (!listed || (type && strcmp(type, row->type) != 0) || (code && strcmp(code, hlk_error_name(row->code)) != 0) ||
	    chosen->count >= chosen->limit || skipped_take(&chosen->skipped, row))
		return;
	if (chosen->count % 1024 == 0) {
		chosen->tasks = realloc(chosen->tasks, (chosen->count + 1024) * sizeof *chosen->tasks);
		ENSURE(chosen->tasks != NULL);
	}
	chosen->tasks[chosen->count++] = row->task;
}

/* Chosen ones, at once. */
static int redrive_chosen(struct cli *cli, uint64_t limit)
{
	const char *queue = cli->args.plain[0];
	struct chosen chosen = { .cli = cli, .limit = limit ? limit : UINT64_MAX };
	uint64_t cursor = 0, done = 0;
	struct hlk_task_filter filter = { .queue = queue, .state = "dead" };
	int code = filter_read_texts(cli, &filter);
	if (filter.type && !strchr(filter.type, '*')) { /* it and the class are compared here: that works with brokers of every release */
		chosen.type = filter.type;
		filter.type = NULL;
	}
	if (code == CLI_OK)
		code = filter_read_cause(cli, &filter.cause);
	if (code == CLI_OK)
		code = wanted_read(cli, &chosen);
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code != CLI_OK) {
		free(chosen.wanted);
		return code;
	}
	/* Only the range of the ids is searched, so that a redrive in many batches does not read all dead letters for each. */
	const uint64_t last = chosen.wanted_count > 0 ? chosen.wanted[chosen.wanted_count - 1] : UINT64_MAX;
	cursor = chosen.wanted_count > 0 ? chosen.wanted[0] : 0;
	do {
		code = filter_find_for_change(cli->client, &filter, 500, &cursor, choose, &chosen);
	} while (code == HLK_OK && cursor != 0 && cursor <= last && chosen.count < chosen.limit);
	bool dry = args_number(&cli->args, "dry-run");
	const size_t matching = chosen.count + chosen.skipped.count;
	if (code == HLK_OK && matching < MIN_OF(chosen.wanted_count, chosen.limit))
		cli_say("of the %zu IDs, %zu are matching dead letters of queue %s", chosen.wanted_count, matching, queue);
	const size_t piece = 1000;
	for (size_t at = 0; code == HLK_OK && !dry && at < chosen.count; at += piece) {
		uint64_t count = 0;
		code = hlk_dlq_redrive_tasks(cli->client, chosen.tasks + at, (uint32_t)MIN_OF(piece, chosen.count - at), &count);
		done += count;
	}
	free(chosen.tasks);
	free(chosen.wanted);
	if (code != HLK_OK) {
		skipped_free(&chosen.skipped);
		return cli_failed(cli, code, "redrive of queue %s", queue);
	}
	if (dry)
		return dlq_would(cli, "redrive", chosen.count, "", &chosen.skipped);

	/* The broker leaves out those that have got a hold since the search. */
	chosen.skipped.count += chosen.count - MIN_OF(done, (uint64_t)chosen.count);
	return dlq_done(cli, "redriven", done, &chosen.skipped);
}

/* The count is an upper bound. To see which dead letters share a unique key, the broker would have to read all their records. */
static int preview_unfiltered(struct cli *cli, uint64_t dead, uint64_t limit)
{
	struct skipped skipped = { .count = 0 };
	skipped_find(cli, &skipped, cli->args.plain[0], NULL, 0);

	const uint64_t count = MIN_OF(limit, dead - MIN_OF(dead, skipped.count));
	const char *caveat = count > 1 ? " at most; of several with the same unique key, a redrive takes only one" : "";
	return dlq_would(cli, "redrive", count, caveat, &skipped);
}

static int dlq_redrive(struct cli *cli)
{
	const struct args *args = &cli->args;
	bool rate = args_number(args, "rate") > 0, dry = args_number(args, "dry-run") > 0;
	if (rate && args->list_count > 0)
		return cli_usage(cli, "--rate cannot be combined with --id; select with --type and --code instead");
	bool narrow = args_given(args, "text") || args_given(args, "key") || args_given(args, "group") || args_given(args, "from") ||
		      args_given(args, "header") || args_given(args, "worker") || args_given(args, "flow-key") || args_given(args, "cause") ||
		      args_given(args, "to") || (args_given(args, "type") && strchr(args_text(args, "type"), '*'));
	if (rate && narrow)
		return cli_usage(cli,
			"--rate works only with the filters --type (an exact name) and --code; with other filters, use --limit to redrive in batches");
	if (args_number(args, "detach") && !rate)
		return cli_usage(cli, "--detach needs --rate");
	if (narrow || args->list_count > 0 || ((!rate || dry) && (args_text(args, "type") || args_text(args, "code"))))
		return redrive_chosen(cli, args_number(args, "limit"));

	const char *queue = args->plain[0];
	const uint64_t limit = args_number(args, "limit") ? args_number(args, "limit") : UINT32_MAX;
	struct skipped skipped = { .count = 0 };
	uint64_t dead = 0, done = 0;
	int code = dead_look(cli, &dead);
	if (code != CLI_OK)
		return code;

	if (dry)
		return preview_unfiltered(cli, dead, limit);
	if (rate)
		return redrive_in_broker(cli, dead);

	code = hlk_dlq_redrive(cli->client, queue, (uint32_t)limit, &done);
	if (code != HLK_OK)
		return cli_failed(cli, code, "redrive of queue %s", queue);
	if (done < dead)
		skipped_find(cli, &skipped, queue, NULL, 0);
	return dlq_done(cli, "redriven", done, &skipped);
}

static int dlq_purge(struct cli *cli)
{
	const char *cause;
	if (filter_read_cause(cli, &cause) != CLI_OK)
		return CLI_USAGE;
	if (cause || task_filter_given(cli))
		return dlq_purge_matching(cli, cli->args.plain[0], cause);
	uint64_t count = 0;
	struct skipped none = { .count = 0 };
	int code = dead_look(cli, &count);
	if (code != CLI_OK)
		return code;
	if (args_number(&cli->args, "dry-run"))
		return dlq_would(cli, "drop", count, "", &none);
	code = cli_sure(cli, "Deleting %llu dead letters of queue %s", (unsigned long long)count, cli->args.plain[0]);
	if (code != CLI_OK)
		return code;
	code = hlk_dlq_purge(cli->client, cli->args.plain[0], &count);
	return code == HLK_OK ? dlq_done(cli, "purged", count, &none) :
				cli_failed(cli, code, "purge of the dead letters of queue %s", cli->args.plain[0]);
}

const struct command dlq_redrive_command = {
	"dlq", "redrive", "QUEUE", 1, 1, "Move dead letters back to their queue, and reset their attempts",
	"To redrive a single task, you can also use hillock task retry ID.\n"
	"The command leaves a dead letter alone and lists it if a retry could do harm: if the task or its parent has compensated, if it was "
	"cancelled after a failure, or if another open task has its unique key. Decide on each of those with hillock task retry.\n"
	"With --rate, the broker runs the redrive as a job, for the dead letters that exist now. The job continues if you interrupt this "
	"command or restart the broker. See it with hillock dlq jobs, and end it with hillock dlq stop.\n"
	"If you lack the control permission for a type, its dead letters stay, although --dry-run may count them.",
	"hillock dlq redrive mail --code DEPENDENCY --rate 50\tRedrive one kind of failure, 50 per second\n"
	"hillock dlq redrive mail --rate 100 --detach\tRedrive in the background\n"
	"hillock dlq redrive mail --limit 10\tTry ten first, to see whether the cause is fixed\n"
	"hillock dlq redrive mail\tRedrive all", redrive_options, dlq_redrive,
};

const struct command dlq_purge_command = {
	"dlq", "purge", "QUEUE", 1, 1, "Delete the dead letters of a queue permanently",
	"With filters, it deletes the dead letters that hillock dlq ls lists with the same filters.\n"
	"If you lack the control permission for a type, its dead letters stay, although --dry-run and the prompt count them.",
	"hillock dlq purge mail --dry-run\tCount what would be deleted\n"
	"hillock dlq purge mail --text 'invalid address' --yes\tDelete only the dead letters whose error has this text\n"
	"hillock dlq purge mail --yes\tDelete without a prompt", purge_options,
	dlq_purge,
};
