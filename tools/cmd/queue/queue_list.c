/* tools/cmd/queue/queue_list.c: see queue_list.h. The broker lists every queue that the caller may see, and the selection is made here. */
#include "queue_list.h"

#include <fnmatch.h>

#include "tools/cmd/served.h"

const struct option queue_list_options[] = {
	{ "name", OPTION_TEXT, 0, "PATTERN", NULL, 0, 0, "List only queues with such a name. * stands for any text, and ? for one character" },
	{ "min-ready", OPTION_COUNT, 0, "N", NULL, 0, 0, "List only queues with at least this many ready tasks" },
	{ "min-dead", OPTION_COUNT, 0, "N", NULL, 0, 0, "List only queues with at least this many dead letters" },
	{ "min-bytes", OPTION_SIZE, 0, "BYTES", NULL, 0, 0, "List only queues whose payloads take at least this much" },
	{ "min-age", OPTION_DURATION, 0, "D", NULL, 0, 0, "List only queues whose oldest ready task has waited at least this long" },
	{ "empty", OPTION_FLAG, 0, NULL, NULL, 0, 0, "List only queues without unfinished tasks and dead letters" },
	{ "paused", OPTION_FLAG, 0, NULL, NULL, 0, 0, "List only paused queues" },
	{ "no-workers", OPTION_FLAG, 0, NULL, NULL, 0, 0, "List only queues without a worker" },
	{ "sort", OPTION_CHOICE, 0, "name|ready|leased|scheduled|dead|done|failed|workers|age|bytes", NULL, 0, 0,
	  "Sort by this column: names from A to Z, and all others with the largest first" },
	{ "reverse", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Reverse the order of --sort" },
	{ "limit", OPTION_COUNT, 'n', "N", NULL, 1, 0, "Print at most this many queues" },
	{ 0 },
};

enum { CLOSED_NAMED_MAX = 10 };

struct listing {
	struct cli *cli;
	json_t *(*row_json)(const struct hlk_queue_row *row);
	const char *sort_field; /* NULL: each row is printed as it comes */
	bool reversed, lacks_bytes;
	uint64_t room;   /* for further rows */
	struct buf held; /* json_t *, until they are sorted */
	json_t *closed;  /* the names of the printed queues that are closed */
};

static const char *field_of_column(const char *column)
{
	static const struct { const char *column, *field; } renamed[] = {
		{ "done", "done_total" }, { "failed", "failed_total" }, { "age", "oldest_ready_ms" }, { "bytes", "payload_bytes" },
	};
	for (size_t i = 0; column && i < COUNT_OF(renamed); i++)
		if (strcmp(renamed[i].column, column) == 0)
			return renamed[i].field;
	return column;
}

static bool is_selected(const struct args *args, const struct hlk_queue_row *row)
{
	const char *pattern = args_text(args, "name");
	const bool is_empty = row->ready + row->leased + row->scheduled + row->blocked + row->dead == 0;
	if (pattern && fnmatch(pattern, row->name, 0) != 0)
		return false;
	if ((args_number(args, "empty") && !is_empty) || (args_number(args, "paused") && !row->paused))
		return false;
	if (args_number(args, "no-workers") && row->workers > 0)
		return false;

	return row->ready >= args_number(args, "min-ready") && row->dead >= args_number(args, "min-dead") &&
	       row->oldest_ready_ms >= args_number(args, "min-age") && (uint64_t)row->payload_bytes >= args_number(args, "min-bytes");
}

static void print_row(struct listing *list, json_t *row)
{
	if (list->room == 0) {
		json_decref(row);
		return;
	}
	list->room--;
	if (json_is_true(json_object_get(row, "closed")))
		(void)json_array_append(list->closed, json_object_get(row, "name"));
	output_row(&list->cli->out, row);
}

static void take_row(const struct hlk_queue_row *row, void *ctx)
{
	struct listing *list = ctx;
	const struct args *args = &list->cli->args;
	const bool sorts_by_bytes = list->sort_field && strcmp(list->sort_field, "payload_bytes") == 0;
	list->lacks_bytes |= row->payload_bytes < 0 && (sorts_by_bytes || args_given(args, "min-bytes"));
	if (list->lacks_bytes || !is_selected(args, row))
		return;

	json_t *object = list->row_json(row);
	if (list->sort_field)
		buf_append(&list->held, &object, sizeof(json_t *));
	else
		print_row(list, object);
}

/* The name decides a tie. It is no number, so it also decides --sort name. */
static int compare_rows(const void *one, const void *other, void *ctx)
{
	const struct listing *list = ctx;
	const json_t *a = *(json_t *const *)one, *b = *(json_t *const *)other;
	const json_int_t of_a = json_integer_value(json_object_get(a, list->sort_field));
	const json_int_t of_b = json_integer_value(json_object_get(b, list->sort_field));

	const int order = of_a != of_b ? (of_a < of_b) - (of_a > of_b) : strcmp(cli_text(a, "name"), cli_text(b, "name"));
	return list->reversed ? -order : order;
}

/* Scripts read the table by position, so it has no column for this. */
static void warn_of_closed(const json_t *names)
{
	const size_t count = json_array_size(names);
	for (size_t i = 0; i < MIN_OF(count, (size_t)CLOSED_NAMED_MAX); i++)
		cli_say("warning: queue \"%s\" is closed to new tasks; open it with hillock queue open", json_string_value(json_array_get(names, i)));
	if (count > CLOSED_NAMED_MAX)
		cli_say("warning: %zu of these queues are closed; with -o json, each has the field closed", count);
}

static int end_listing(const struct listing *list, int code)
{
	struct cli *cli = list->cli;
	if (code != HLK_OK)
		return cli_failed(cli, code, "queue ls");
	if (list->lacks_bytes) {
		served_fails(HLK_UNSUPPORTED);
		cli_report("", "the broker does not report the bytes of its queues; that needs version 0.7.0", HLK_UNSUPPORTED);
		return CLI_REFUSED;
	}

	output_end(&cli->out);
	if (!served && cli->out.format == OUTPUT_TABLE)
		warn_of_closed(list->closed);
	return CLI_OK;
}

int queue_list_output(struct cli *cli, const struct column *columns, uint32_t count, json_t *(*row_json)(const struct hlk_queue_row *row))
{
	const struct args *args = &cli->args;
	struct listing list = {
		.cli = cli, .row_json = row_json, .sort_field = field_of_column(args_text(args, "sort")),
		.reversed = args_number(args, "reverse"), .room = args_given(args, "limit") ? args_number(args, "limit") : UINT64_MAX,
	};
	if (list.reversed && !list.sort_field)
		return cli_usage(cli, "--reverse needs --sort");

	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;

	list.closed = json_array();
	output_begin(&cli->out, columns, count);
	code = hlk_queue_list(cli->client, take_row, &list);

	json_t **held = (json_t **)(void *)list.held.data;
	const size_t held_count = list.held.len / sizeof(json_t *);
	if (held_count > 0)
		qsort_r(held, held_count, sizeof(json_t *), compare_rows, &list);
	if (code != HLK_OK) /* the largest of some queues must not pass for the largest of all */
		list.room = 0;
	for (size_t i = 0; i < held_count; i++)
		print_row(&list, held[i]);
	buf_free(&list.held);

	code = end_listing(&list, code);
	json_decref(list.closed);
	return code;
}
