/* tools/cmd/why.c: `hillock task why`: what keeps a task from being worked on. */
#include "commands.h"
#include "wire/msg/failure_text.h"

#include "moment.h"

static json_t *row_json(const struct hlk_why_row *row)
{
	json_t *object = json_object();
	cli_set(object, "reason", json_string(row->reason));
	if (*row->worker) {
		output_set_bytes(object, "worker", row->worker, strlen(row->worker));
		cli_set(object, "entry", json_integer(row->entry));
	}
	if (*row->predicate)
		output_set_bytes(object, "predicate", row->predicate, strlen(row->predicate));
	if (*row->predicate || *row->value)
		output_set_bytes(object, "value", row->value, strlen(row->value));
	if (*row->text)
		output_set_bytes(object, "text", row->text, strlen(row->text));
	if (row->code)
		cli_set(object, "code", json_string(hlk_error_name(row->code)));
	if (row->task)
		cli_set(object, "task", cli_integer(row->task));
	if (row->at_ms)
		cli_set(object, "at_ms", cli_integer(row->at_ms));
	return object;
}

/* In local time, as `task show` prints it. */
static void explain_time(const char *word, uint64_t ms, char out[1024])
{
	char time[MOMENT_TEXT];
	(void)moment_format(time, (int64_t)ms, NULL);
	(void)snprintf(out, 1024, "%s %s", word, time);
}

/* One sentence for people. */
static void explain(const struct hlk_why_row *row, char out[1024])
{
	const struct {
		const char *reason, *text;
	} texts[] = {
		{ "paused", "its queue is paused" },
		{ "no_entry", "no worker serves its queue" },
		{ "share", "the queue is fair, and it is another principal's turn" },
		{ "denied", "a rule does not let this worker serve the task's type" },
		{ "no_credit", "matches, but is busy or is not asking for a task" },
		{ "away", "matches, but is disconnected or is not reading fast enough" },
		{ "in_line", "matches and is free, so the task will be delivered soon" },
	};
	char error[800];
	(void)snprintf(out, 1024, "%s", row->text);
	for (size_t i = 0; i < COUNT_OF(texts); i++)
		if (strcmp(row->reason, texts[i].reason) == 0)
			(void)snprintf(out, 1024, "%s", texts[i].text);
	if (strcmp(row->reason, "requirement") == 0)
		(void)snprintf(out, 1024, "the requirement %.600s is not met: %s%.200s", row->predicate,
			       *row->value ? "the worker has " : "the worker has not declared that parameter", row->value);
	else if (row->code)
		(void)snprintf(out, 1024, "%.100s (%s)%s%.*s", row->text, hlk_error_name(row->code), *row->value ? ": " : "",
			       (int)text_shorten(error, sizeof error, span_str(row->value)), error);
	else if (strcmp(row->reason, "order") == 0)
		(void)snprintf(out, 1024, "task %llu has the same ordering key and runs first", (unsigned long long)row->task);
	else if (strcmp(row->reason, "after") == 0)
		(void)snprintf(out, 1024, "it waits for %.20s unfinished tasks, including task %llu", row->text,
			       (unsigned long long)row->task);
	else if (strcmp(row->reason, "group") == 0)
		(void)snprintf(out, 1024, "it waits for group %.300s: %.100s", row->text, row->value);
	else if (strcmp(row->reason, "unreadable") == 0)
		(void)snprintf(out, 1024, "task %llu is ahead of it and cannot be read from the disk", (unsigned long long)row->task);
	else if (strcmp(row->reason, "step") == 0 && row->at_ms)
		explain_time("it goes on by itself at", row->at_ms, out);
	else if (strcmp(row->reason, "delayed") == 0 || strcmp(row->reason, "expires") == 0)
		explain_time(strcmp(row->reason, "delayed") == 0 ? "until" : "at", row->at_ms, out);

	const bool is_delayed = strcmp(row->reason, "delayed") == 0;
	const size_t used = strlen(out);
	if (is_delayed && *row->text)
		(void)snprintf(out + used, 1024 - used, "; hillock task run-now cannot end the wait, because %.600s", row->text);
	else if (is_delayed)
		(void)snprintf(out + used, 1024 - used, "; hillock task run-now ends the wait");
}

static void why_row(const struct hlk_why_row *row, void *ctx)
{
	struct cli *cli = ctx;
	json_t *object = row_json(row);
	char text[1024];
	explain(row, text);
	output_set_bytes(object, "sentence", text, strlen(text));
	output_row(&cli->out, object);
}

static int task_why(struct cli *cli)
{
	static const struct column columns[] = {
		{ "reason", "REASON", COLUMN_TEXT }, { "worker", "WORKER", COLUMN_TEXT }, { "sentence", "WHY", COLUMN_WRAPPED },
	};
	uint64_t task;
	int code = cli_task_id(cli, 0, &task);
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	output_begin(&cli->out, columns, COUNT_OF(columns));
	code = hlk_task_why(cli->client, task, why_row, cli);
	if (code != HLK_OK)
		return cli_failed(cli, code, "task %s", cli->args.plain[0]);
	output_end(&cli->out);
	return CLI_OK;
}

const struct command task_why_command = {
	"task", "why", "ID", 1, 1, "Explain why a task is not running",
	"For each worker of the task's queue, the command prints the first obstacle: a requirement that is not met (with the value that "
	"the worker declared), no free capacity, or a lost connection. It also prints other causes, such as a paused queue, a delay, "
	"an earlier task with the same ordering key, or a concurrency or rate limit. For a task with steps, it names each step or message "
	"that the task waits for, and the time at which the first sleep, timeout or backoff ends.",
	"hillock task why 4711\tList the reasons\n"
	"hillock task why 4711 -o json | jq -r '.[] | select(.reason == \"requirement\") | .predicate'\t"
	"List the requirements that are not met",
	NULL, task_why,
};
