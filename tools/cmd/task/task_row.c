/* tools/cmd/task/task_row.c: how a task looks in every listing and in detail. queue peek and dlq use the same row. */
#include "tools/cmd/commands.h"

#include "task_options.h"
#include "task_row.h"
#include "task_steps.h"
#include "tools/cmd/input.h"
#include "tools/cmd/output/rows.h"
#include "tools/cmd/served.h"
#include "wire/msg/failure_text.h"

/* Of the beginning of something longer: up to where its last character begins. */
static size_t whole_characters(const void *data, size_t size, size_t total)
{
	const uint8_t *bytes = data;
	size_t end = size;
	while (size < total && end > 0 && (bytes[end - 1] & 0xc0) == 0x80)
		end--;
	bool splits = size < total && end > 0 && size - end < 4 && bytes[end - 1] >= 0xc0;
	return splits ? end - 1 : size;
}

static bool payload_is_cut(const struct hlk_task_row *row) { return row->payload_size > 0 && row->payload_size < row->size; }
static bool result_is_cut(const struct hlk_task_row *row) { return row->result_size > 0 && row->result_size < row->result_total; }

/* For the reader of a table. JSON also has the fields payload_truncated and result_truncated. */
static void say_cuts(const struct hlk_task_row *row)
{
	const unsigned long long task = row->task;
	if (payload_is_cut(row))
		cli_say("the first %zu of %u bytes of the payload are shown; hillock task payload %llu prints all of it",
			whole_characters(row->payload, row->payload_size, row->size), row->size, task);
	if (row->payload_size > 0 && row->payload_kind == HLK_BLOB)
		cli_say("the payload is a blob, so its digest and size are shown; hillock task payload %llu prints its content", task);
	if (result_is_cut(row))
		cli_say("the first %zu of %llu bytes of the result are shown; hillock task wait %llu prints all of it",
			whole_characters(row->result, row->result_size, row->result_total), (unsigned long long)row->result_total, task);
}

void task_say_gone(uint64_t task, const char *state)
{
	cli_say("task %llu is %s, but its result was not kept; if it had no retention, submit with --retention 1h or set the queue's "
		"retention. Otherwise the retention has ended, the broker has reached retained_max, the result's blob was deleted, or the "
		"task was erased",
		(unsigned long long)task, state);
}

/* Sets "reason", and "exception" and "traceback" (an array of lines) if the worker has sent them. */
static void set_reason(json_t *object, const char *reason)
{
	const char *details = strstr(reason, FAILURE_DETAILS);
	output_set_bytes(object, "reason", reason, details ? (size_t)(details - reason) : strlen(reason));
	if (!details)
		return;
	const char *line = details + strlen(FAILURE_DETAILS);
	size_t size = strcspn(line, "\n");
	output_set_bytes(object, "exception", line, size);
	json_t *lines = json_array();
	while (line[size] != '\0') {
		line += size + 1;
		size = strcspn(line, "\n");
		json_t *text = json_stringn(line, size);
		(void)json_array_append_new(lines, text ? text : json_string("(a line that is not UTF-8)"));
	}
	cli_set(object, "traceback", lines);
}

void cli_set_process(json_t *object, const char *host, uint64_t pid)
{
	if (host && host[0])
		output_set_bytes(object, "host", host, strlen(host));
	if (pid != 0)
		cli_set(object, "pid", cli_integer(pid));
}

static json_t *log_json(const char *log)
{
	json_t *lines = json_array();
	for (size_t size; *log; log += size + (log[size] == '\n')) {
		size = strcspn(log, "\n");
		if (size == 0)
			continue;
		json_t *line = json_pack("{si}", "level", log[0] - '0');
		output_set_bytes(line, "text", log + 1, size - 1);
		(void)json_array_append_new(lines, line);
	}
	return lines;
}

json_t *cli_task_json(struct cli *cli, const struct hlk_task_row *row)
{
	json_t *object = json_object();
	cli_set(object, "id", cli_integer(row->task));
	cli_set(object, "state", json_string(row->state));
	output_set_bytes(object, "type", row->type, strlen(row->type));
	output_set_bytes(object, "queue", row->queue, strlen(row->queue));
	cli_set(object, "priority", json_integer(row->priority > 0 ? row->priority - 1 : 0)); /* 0..31, as submit takes it */
	cli_set(object, "submitted_ms", cli_integer(row->submitted_ms));
	cli_set(object, "ready_ms", cli_integer(row->ready_ms));
	cli_set(object, "leased_ms", cli_integer(row->leased_ms));
	cli_set(object, "started_ms", cli_integer(row->started_ms));
	cli_set(object, "expires_ms", cli_integer(row->expires_ms));
	cli_set(object, "settled_ms", cli_integer(row->settled_ms));
	cli_set(object, "acquired", json_integer(row->acquired));
	cli_set(object, "failed", json_integer(row->failed));
	cli_set(object, "max_attempts", json_integer(row->max_attempts));
	cli_set(object, "size", json_integer(row->size));
	if (row->payload_bytes >= 0)
		cli_set(object, "payload_bytes", json_integer(row->payload_bytes));
	cli_set(object, "code", json_string(hlk_error_name(row->code)));
	cli_set(object, "app_code", json_integer(row->app_code));
	if (row->key && row->key[0])
		output_set_bytes(object, "key", row->key, strlen(row->key));
	if (row->principal && row->principal[0])
		output_set_bytes(object, "principal", row->principal, strlen(row->principal));
	if (row->reason && row->reason[0])
		set_reason(object, row->reason);
	outcome_set_cause(object, cause_named(row->error_reason, row->error_subject));
	if (row->worker && row->worker[0])
		output_set_bytes(object, "worker", row->worker, strlen(row->worker));
	cli_set_process(object, row->host, row->pid);
	if (row->log && row->log[0])
		cli_set(object, "log", log_json(row->log));
	if (row->phase && row->phase[0])
		cli_set(object, "phase", json_string(row->phase));
	if (row->progress > 0)
		cli_set(object, "progress", json_real(row->progress));
	if (row->progress_text && row->progress_text[0])
		output_set_bytes(object, "progress_text", row->progress_text, strlen(row->progress_text));
	task_steps_set_current(object, row);
	if (row->yields > 0)
		cli_set(object, "yields", json_integer(row->yields));
	if (row->parent)
		cli_set(object, "parent", cli_integer(row->parent));
	if (row->root)
		cli_set(object, "root", cli_integer(row->root));
	if (row->waits) {
		cli_set(object, "waits", json_integer(row->waits));
		cli_set(object, "waits_for", cli_integer(row->waits_for));
	}
	if (row->group && row->group[0])
		output_set_bytes(object, "group", row->group, strlen(row->group));
	if (row->after_group && row->after_group[0])
		output_set_bytes(object, "after_group", row->after_group, strlen(row->after_group));
	if (row->vnet && row->vnet[0])
		cli_set(object, "namespace", json_string(row->vnet));
	task_options_set(object, row->options);
	if (row->replaced_by)
		cli_set(object, "replaced_by", cli_integer(row->replaced_by));
	if (row->erased)
		cli_set(object, "erased", json_true());
	if (row->archived)
		cli_set(object, "archived", json_true());
	json_t *attempts = row->attempt_count > 0 ? json_array() : NULL;
	for (size_t i = 0; i < row->attempt_count; i++) {
		const struct hlk_attempt_row *a = &row->attempts[i];
		json_t *one = json_object();
		cli_set(one, "attempt", json_integer(a->attempt));
		cli_set(one, "time_ms", cli_integer(a->time_ms));
		cli_set(one, "code", json_string(hlk_error_name(a->code)));
		cli_set(one, "app_code", json_integer(a->app_code));
		output_set_bytes(one, "worker", a->worker, strlen(a->worker));
		cli_set_process(one, row->attempt_processes[i].host, row->attempt_processes[i].pid);
		output_set_bytes(one, "text", a->text, strlen(a->text));
		(void)json_array_append_new(attempts, one);
	}
	if (attempts)
		cli_set(object, "attempts", attempts);
	if (row->result_size > 0 || strcmp(row->state, "done") == 0)
		input_describe(cli->client, object, "result", row->result_kind, row->result,
			       whole_characters(row->result, row->result_size, row->result_total));
	if (row->gone || (row->archived && !row->erased && strcmp(row->state, "done") != 0))
		cli_set(object, "result_kept", json_false());
	if (result_is_cut(row)) {
		cli_set(object, "result_bytes", cli_integer(row->result_total));
		cli_set(object, "result_truncated", json_true());
	}
	if (payload_is_cut(row))
		cli_set(object, "payload_truncated", json_true());
	if (row->payload_size > 0)
		input_describe(cli->client, object, "payload", row->payload_kind, row->payload,
			       whole_characters(row->payload, row->payload_size, row->size));
	return object;
}

const struct column cli_task_columns[] = {
	{ "id", "ID", COLUMN_NUMBER }, { "state", "STATE", COLUMN_STATE }, { "type", "TYPE", COLUMN_TEXT },
	{ "queue", "QUEUE", COLUMN_TEXT }, { "priority", "PRIO", COLUMN_NUMBER | COLUMN_MINOR },
	{ "failed", "FAILED", COLUMN_NUMBER | COLUMN_MINOR }, { "payload_bytes", "SIZE", COLUMN_NUMBER | COLUMN_MINOR },
	{ "submitted_ms", "SUBMITTED", COLUMN_TIME | COLUMN_SECONDARY }, { "reason", "REASON", COLUMN_LONG },
};
const uint32_t cli_task_column_count = COUNT_OF(cli_task_columns);

const struct column cli_task_fields[] = {
	{ "id", "id", COLUMN_NUMBER },
	{ "state", "state", COLUMN_STATE },
	{ "namespace", "namespace", COLUMN_TEXT },
	{ "replaced_by", "replaced by", COLUMN_NUMBER },
	{ "erased", "erased", COLUMN_TEXT },
	{ "archived", "from history", COLUMN_TEXT },
	{ "type", "type", COLUMN_TEXT },
	{ "queue", "queue", COLUMN_TEXT },
	{ "key", "key", COLUMN_TEXT },
	{ "principal", "principal", COLUMN_TEXT },
	{ "priority", "priority", COLUMN_NUMBER },
	{ "submitted_ms", "submitted", COLUMN_TIME },
	{ "ready_ms", "ready", COLUMN_TIME },
	{ "leased_ms", "leased", COLUMN_TIME },
	{ "started_ms", "started", COLUMN_TIME },
	{ "expires_ms", "expires", COLUMN_TIME },
	{ "settled_ms", "settled", COLUMN_TIME },
	{ "acquired", "deliveries", COLUMN_NUMBER },
	{ "failed", "failed attempts", COLUMN_NUMBER },
	{ "max_attempts", "max attempts", COLUMN_NUMBER },
	{ "worker", "worker", COLUMN_TEXT },
	{ "host", "host", COLUMN_TEXT },
	{ "pid", "pid", COLUMN_NUMBER },
	{ "phase", "phase", COLUMN_STATE },
	{ "running_steps", "running steps", COLUMN_LONG },
	{ "failing_step", "failing step", COLUMN_TEXT },
	{ "unreached_step", "step left out by new code", COLUMN_TEXT },
	{ "compensation", "compensation", COLUMN_STATE },
	{ "hold_text", "not redriven because", COLUMN_TEXT },
	{ "progress", "progress", COLUMN_DECIMAL },
	{ "progress_text", "progress text", COLUMN_TEXT },
	{ "yields", "yields", COLUMN_NUMBER },
	{ "parent", "parent", COLUMN_NUMBER },
	{ "root", "root", COLUMN_NUMBER },
	{ "waits", "unfinished dependencies", COLUMN_NUMBER },
	{ "waits_for", "first dependency", COLUMN_NUMBER },
	{ "group", "member of group", COLUMN_TEXT },
	{ "after_group", "waits for group", COLUMN_TEXT },
	TASK_OPTION_FIELDS,
	{ "code", "code", COLUMN_TEXT },
	{ "app_code", "app code", COLUMN_NUMBER },
	{ "reason", "reason", COLUMN_TEXT },
	{ "payload_bytes", "payload bytes", COLUMN_NUMBER },
	{ "payload", "payload", COLUMN_TEXT },
	{ "result", "result", COLUMN_TEXT },
	{ "exception", "exception", COLUMN_TEXT },
	{ "traceback", "traceback", COLUMN_LONG },
	{ "attempt_lines", "attempts", COLUMN_LONG },
	{ "log_lines", "log", COLUMN_LONG },
};
const uint32_t cli_task_field_count = COUNT_OF(cli_task_fields);

/* A table has no column for steps, so its reason says what matters of them. */
static void note_steps(json_t *object, const struct hlk_task_row *row)
{
	if (row->compensation[0])
		cli_set(object, "reason", json_sprintf("compensation %s%s%s", row->compensation, row->reason[0] ? "; " : "",
						       cli_text(object, "reason")));
	else if (row->failing_step[0] && !row->reason[0])
		cli_set(object, "reason",
			json_sprintf("step \"%s\" has failed, and waits for its next attempt", cli_text(object, "failing_step")));
	else if (row->unreached_step[0] && !row->reason[0])
		cli_set(object, "reason", json_sprintf("new code has left out step \"%s\"", cli_text(object, "unreached_step")));
}

void cli_task_row(const struct hlk_task_row *row, void *ctx)
{
	struct cli *cli = ctx;
	if (!rows_take(cli))
		return;
	json_t *object = cli_task_json(cli, row);
	if (!served && cli->out.format == OUTPUT_TABLE)
		note_steps(object, row);
	output_row(&cli->out, object);
	if (!served && (cli->out.format != OUTPUT_TABLE || cli->out.table.room == 0)) /* on a terminal the cell ends with an ellipsis */
		say_cuts(row);
}

static json_t *attempt_line(const json_t *a)
{
	char pid[32] = "";
	if (json_object_get(a, "pid"))
		(void)snprintf(pid, sizeof pid, ", pid %lld", (long long)json_integer_value(json_object_get(a, "pid")));
	return json_sprintf("%lld  %s  %s%s%s%s", (long long)json_integer_value(json_object_get(a, "attempt")), cli_text(a, "code"),
			    cli_text(a, "worker")[0] ? cli_text(a, "worker") : "a worker", cli_text(a, "host")[0] ? " on " : "", cli_text(a, "host"), pid);
}

static json_t *log_line(const json_t *line)
{
	static const char *const levels[] = { "debug", "info", "notice", "warning", "error" };
	size_t level = (size_t)json_integer_value(json_object_get(line, "level"));
	return json_sprintf("%-7s  %s", levels[MIN_OF(level, COUNT_OF(levels) - 1)],
			    json_object_get(line, "text_base64") ? "(a line that is not UTF-8)" : cli_text(line, "text"));
}

/* A table shows an array of objects as lines of text. */
static void set_lines(json_t *object, const char *key, const json_t *items, json_t *(*line_of)(const json_t *item))
{
	json_t *lines = items ? json_array() : NULL;
	for (size_t i = 0; i < json_array_size(items); i++)
		(void)json_array_append_new(lines, line_of(json_array_get(items, i)));
	if (lines)
		cli_set(object, key, lines);
}

json_t *cli_task_show(struct cli *cli, const struct hlk_task_row *row)
{
	json_t *object = cli_task_json(cli, row);
	if (cli->out.format == OUTPUT_TABLE && !served) {
		set_lines(object, "attempt_lines", json_object_get(object, "attempts"), attempt_line);
		set_lines(object, "log_lines", json_object_get(object, "log"), log_line);
		output_one(&cli->out, cli_task_fields, cli_task_field_count, json_incref(object));
	}
	say_cuts(row);
	return object;
}
