/* tools/cmd/task/task_wait.c: `hillock task wait`, and how an outcome is printed. */
#include "clientlib/client/admin/find.h"
#include "tools/cmd/commands.h"

#include "task_row.h"
#include "task_steps.h"
#include "tools/cmd/input.h"

static const struct column result_fields[] = {
	{ "id", "id", COLUMN_NUMBER },	     { "state", "state", COLUMN_STATE },
	{ "code", "code", COLUMN_TEXT },     { "app_code", "app code", COLUMN_NUMBER },
	{ "failed", "failed attempts", COLUMN_NUMBER }, { "result", "result", COLUMN_TEXT },
	{ "error", "error", COLUMN_TEXT },
};

/* Unlike result_set, it does not warn of a result that was not kept. */
static void result_set_quietly(struct hlk *c, json_t *object, const struct hlk_result *result)
{
	cli_set(object, "id", cli_integer(result->task));
	cli_set(object, "state", json_string(result->state && result->state[0] ? result->state : "unknown"));
	cli_set(object, "code", json_string(hlk_error_name(result->code)));
	cli_set(object, "app_code", json_integer(result->app_code));
	cli_set(object, "failed", json_integer(result->failed));
	if (result->gone)
		cli_set(object, "result_kept", json_false());
	if (result->code == HLK_OK)
		input_describe(c, object, "result", result->kind, result->data, result->size);
	else
		output_set_bytes(object, "error", result->data, result->size);
	outcome_set_cause(object, cause_named(result->reason, result->subject));
}

void result_set(struct hlk *c, json_t *object, const struct hlk_result *result)
{
	result_set_quietly(c, object, result);
	if (result->gone)
		task_say_gone(result->task, result->state);
}

static const struct option wait_options[] = {
	{ "file", OPTION_TEXT, 'f', "FILE", NULL, 0, 0, "Write the result to this file once it is verified. Use - for standard output" },
	{ 0 },
};

/* For --file. Without a result it writes nothing, and says why on standard error. An exit code. */
static int result_save(struct cli *cli, const struct hlk_result *result, const char *file)
{
	if (result->code == HLK_OK && !result->gone)
		return input_save(cli, result->kind, result->data, result->size, file);
	if (result->code != HLK_OK)
		cli_say("task %llu has no result: its state is %s%s%.*s (%s)", (unsigned long long)result->task,
			result->state && result->state[0] ? result->state : "unknown", result->size ? ": " : "",
			(int)result->size, result->size ? (const char *)result->data : "", hlk_error_name(result->code));
	return CLI_PARTIAL; /* the caller reports a result that was not kept */
}

int result_print_raw(struct cli *cli, const struct hlk_result *result)
{
	if (result->gone)
		task_say_gone(result->task, result->state);
	return result_save(cli, result, "-");
}

/* An exit code. */
static int print_outcome(struct cli *cli, struct hlk_result *result)
{
	if (cli->out.format == OUTPUT_RAW)
		return result_save(cli, result, "-");
	json_t *object = json_object();
	const char *file = args_text(&cli->args, "file");
	if (!file)
		input_fetch_small(cli, result);
	result_set_quietly(cli->client, object, result);
	bool has_result = result->code == HLK_OK && !result->gone;
	int code = file ? result_save(cli, result, file) : result->code == HLK_OK ? CLI_OK : CLI_PARTIAL;
	if (file && (input_is_stdout(file) || (has_result && code != CLI_OK))) {
		json_decref(object);
		return code;
	}
	if (file && has_result)
		cli_set(object, "result", json_string(file));
	output_one(&cli->out, result_fields, COUNT_OF(result_fields), object);
	return code;
}

static void take_erased(const struct hlk_task_row *row, void *is_erased)
{
	*(bool *)is_erased = row->erased;
}

/* An outcome does not say whether the task was erased, and then no retention would have helped. */
static void explain_gone(struct cli *cli, uint64_t task, const char *state)
{
	bool is_erased = false;
	if (hlk_connected(cli->client) && find_by_id(cli->client, task, take_erased, &is_erased) == HLK_OK && is_erased)
		cli_say("task %llu is %s, but its result was not kept, because the task was erased", (unsigned long long)task, state);
	else
		task_say_gone(task, state);
}

static int task_wait(struct cli *cli)
{
	uint64_t task;
	struct hlk_result result;
	int code = cli_task_id(cli, 0, &task);
	if (code == CLI_OK && cli->out.format == OUTPUT_RAW && args_given(&cli->args, "file"))
		code = cli_usage(cli, "-o raw prints the result and --file saves it; use one of them");
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	int deadline = cli_left_ms(cli, HLK_FOREVER);
	code = hlk_await_wait(cli->client, task, deadline, &result);
	if (code != HLK_OK)
		return cli_failed(cli, code, "task %llu", (unsigned long long)task);

	code = print_outcome(cli, &result);
	if (result.gone)
		explain_gone(cli, task, result.state);
	task_steps_say_unread(cli->client, task);
	return code;
}

const struct command task_wait_command = {
	"task", "wait", "ID", 1, 1, "Wait for a task to finish, and print its outcome",
	"Any process can wait for any task. That includes a task that has already finished, as long as its result is kept. There is no "
	"time limit unless you give --timeout. Exit code 3 means that the task finished but did not succeed. If it has left "
	"messages unread, the command warns on standard error.\n"
	"With --file or -o raw, the exit code is 0 only if the whole result was written. If the result was not kept, the exit code is 3 "
	"and FILE is left unchanged. With -o raw or --file -, standard output gets only the bytes of the result.",
	"hillock task wait 4711 --timeout 1m\tWait for at most a minute, then exit with 4\n"
	"hillock task wait 4711 -o raw\tPrint only the result\n"
	"hillock task wait 4711 --file out.tif\tSave a result of any size to a file",
	wait_options, task_wait,
};
