/* tools/cmd/queue/queue_activity.c: `hillock queue activity`: rates, failures and waiting times of the last hour or day. */
#include "clientlib/client/admin/many.h"
#include "tools/cmd/commands.h"
#include "tools/cmd/served.h"

static const struct column columns[] = {
	{ "time_ms", "FROM", COLUMN_TIME }, { "covered_ms", "OBSERVED", COLUMN_DURATION | COLUMN_MINOR },
	{ "submitted", "SUBMITTED", COLUMN_NUMBER }, { "done", "DONE", COLUMN_NUMBER }, { "failed", "FAILED", COLUMN_NUMBER },
	{ "failed_attempts", "FAILED ATTEMPTS", COLUMN_NUMBER | COLUMN_MINOR }, { "ready", "READY", COLUMN_DECIMAL },
	{ "wait_ms", "MEAN WAIT", COLUMN_DURATION | COLUMN_SECONDARY },
	{ "oldest_ready_ms", "OLDEST", COLUMN_DURATION | COLUMN_MINOR },
};

struct reading { struct cli *cli; int code; char text[256]; };

/* Each period is a run of items that starts with time_ms. */
static void print_periods(uint32_t index, int code, const char *text, const struct msg_reply *reply, void *ctx)
{
	struct reading *r = ctx;
	json_t *row = NULL;
	(void)index;
	r->code = code;
	(void)snprintf(r->text, sizeof r->text, "%s", text);
	if (code != HLK_OK)
		return;
	output_begin(&r->cli->out, columns, COUNT_OF(columns));
	for (uint32_t i = 0; i < reply->stat_count; i++) {
		struct stat_item item;
		char name[64];
		msg_reply_stat(reply, i, &item);
		if (item.name.len == 0 || !(item.value >= 0 && item.value < 0x1p53))
			continue;
		(void)snprintf(name, sizeof name, "%.*s", (int)MIN_OF(item.name.len, sizeof name - 1), (const char *)item.name.data);
		if (row && strcmp(name, "time_ms") == 0) {
			output_row(&r->cli->out, row);
			row = NULL;
		}
		row = row ? row : json_object();
		(void)json_object_set_new(row, name, strcmp(name, "ready") == 0 ? json_real(item.value) : cli_integer((uint64_t)(item.value + 0.5)));
	}
	if (row)
		output_row(&r->cli->out, row);
	output_end(&r->cli->out);
}

static int queue_activity(struct cli *cli)
{
	struct reading r = { .cli = cli };
	const struct msg_request request = { .verb = VERB_QUEUE_ACTIVITY, .name = span_str(cli->args.plain_count > 0 ? cli->args.plain[0] : ""),
					     .text = span_str(args_text(&cli->args, "last")), .settings = QUEUE_SETTINGS_UNSET };
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = many_ask(cli->client, &request, 1, print_periods, &r);
	if (code != HLK_OK)
		return cli_failed(cli, code, "queue activity");
	if (r.code == HLK_OK)
		return CLI_OK;
	served_fails(r.code);
	cli_report("", r.text, r.code);
	return cli_exit_of(r.code);
}

static const struct option options[] = {
	{ "last", OPTION_CHOICE, 0, "hour|day", "hour", 0, 0, "The last hour by the minute, or the last day by the quarter hour" },
	{ 0 },
};

const struct command queue_activity_command = {
	"queue", "activity", "[QUEUE]", 0, 1, "Show rates, failures and waiting times of the last hour or day",
	"Without QUEUE, the rows are the sums over all queues that you may see. A row without numbers is a period that this broker did not "
	"observe, because it was not running or was not the leader.",
	"hillock queue activity mail --last day\tShow one row for each quarter hour", options, queue_activity,
};
