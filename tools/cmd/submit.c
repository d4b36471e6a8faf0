/* tools/cmd/submit.c: `hillock submit`: tasks out of a text, a file, standard input, or one per line of it.
 *
 * A single task is confirmed (and with --wait, final) before its line is printed. --lines pipelines through feed.c.
 *
 * Invariants:
 * 1. Every task that was read is counted exactly once: confirmed or refused; with --wait also ended.
 * 2. The exit code is CLI_OK only where every task was confirmed and, with --wait, ended as done. */
#include "commands.h"

#include "wire/base/limits.h"
#include "wire/base/span.h"
#include "feed.h"
#include "clientlib/client/admin/find.h"
#include "tools/cmd/task/task_steps.h"
#include "tools/cmd/work/inherit.h"
#include "input.h"
#include "message.h"
#include "unread_input.h"

enum { NOBODY_AFTER_MS = 300 }; /* a result that comes sooner needs no explanation */

static const struct option options[] = {
	{ "payload", OPTION_ANY, 'p', "TEXT", NULL, 0, 0, "Use this text as the payload" },
	{ "file", OPTION_TEXT, 'f', "FILE", NULL, 0, 0, "Read the payload from this file. Use - for standard input" },
	{ "lines", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Submit one task for each line of the input, without its line ending" },
	{ "wait", OPTION_FLAG, 'w', NULL, NULL, 0, 0, "Wait for the result. There is no time limit unless you give --timeout" },
	{ "updates", OPTION_FLAG, 'u', NULL, NULL, 0, 0, "With --wait, also print progress, log lines and yields, each as a JSON object" },
	/* begin generated: task options (tools/generate.py) */
	{ "queue", OPTION_TEXT, 'q', "QUEUE", NULL, 0, 0,
	  "Queue to submit to. Default: the queue that the type is bound to, else the queue named after the type" },
	{ "priority", OPTION_COUNT, 0, "N", "4", 0, LIMIT_PRIORITY, "Priority from 0 to 31. Higher priorities are delivered first" },
	{ "key", OPTION_TEXT, 'k', "KEY", NULL, 0, 0, "Idempotency key. Submitting the same key again returns the existing task" },
	{ "key-window", OPTION_DURATION, 0, "D", "0", 0, 0,
	  "How long to remember the idempotency key, at most 365d. 0 uses the queue's or the broker's setting" },
	{ "order-key", OPTION_TEXT, 0, "KEY", NULL, 0, 0, "Run tasks with the same key in order, one at a time" },
	{ "flow-key", OPTION_TEXT, 0, "KEY", NULL, 0, 0,
	  "Key, such as a customer ID, to which the queue's per-key limits and fair shares apply" },
	{ "cost", OPTION_COUNT, 0, "N", NULL, 1, INT32_MAX, "Units that each delivery takes from the queue's rate limits. Default: 1" },
	{ "unique", OPTION_TEXT, 0, "KEY", NULL, 0, 0,
	  "While a task with this key has not finished, return that task instead of a new one" },
	{ "topic", OPTION_TEXT, 0, "TOPIC", NULL, 0, 0,
	  "With --unique, send a message with this topic to the task that has the key, which may be the new one" },
	{ "message", OPTION_ANY, 0, "TEXT", NULL, 0, 0,
	  "With --topic, the payload of the message. It shares 16 KiB with the other options" },
	{ "debounce", OPTION_TEXT, 0, "KEY", NULL, 0, 0,
	  "Replace the waiting task with this key, and start after --delay has passed without another submission" },
	{ "debounce-max", OPTION_DURATION, 0, "D", "0", 0, 0,
	  "With --debounce, the longest time that repeated submissions can postpone the start. 0 means 10 times --delay, at least 1m" },
	{ "latest", OPTION_TEXT, 0, "KEY", NULL, 0, 0,
	  "Replace the waiting task with this key, and start after the running one has finished" },
	{ "cancel-running", OPTION_FLAG, 0, NULL, NULL, 0, 0, "With --latest, also cancel the running task with this key" },
	{ "delay", OPTION_DURATION, 0, "D", "0", 0, 0, "Deliver the task no earlier than this long from now" },
	{ "expires", OPTION_DURATION, 0, "D", "0", 0, 0,
	  "Expire the task if it has not started this long from now. 0 uses the queue's setting" },
	{ "attempt-timeout", OPTION_DURATION, 0, "D", "0", 0, 0, "Time limit for one attempt. 0 means no limit" },
	{ "total-timeout", OPTION_DURATION, 0, "D", "0", 0, 0,
	  "Time limit for the whole task, including waiting and retries. 0 means no limit" },
	{ "heartbeat", OPTION_DURATION, 0, "D", "0", 0, 0,
	  "The worker must send a heartbeat for the task at least this often. 0 uses the queue's setting" },
	{ "max-attempts", OPTION_COUNT, 0, "N", "0", 0, 65535, "Maximum number of failed attempts. 0 uses the queue's setting" },
	{ "retention", OPTION_DURATION, 0, "D", "0", 0, 0,
	  "How long to keep the result. 0 uses the queue's setting, which by default keeps no results" },
	{ "at-most-once", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Deliver the task at most once. If its worker is lost, the task ends as lost" },
	{ "at-least-once", OPTION_FLAG, 0, NULL, NULL, 0, 0,
	  "Deliver the task again if its worker is lost, even if the queue has --redelivery never" },
	{ "require", OPTION_TEXT, 0, "PREDICATE", NULL, 0, 0, "Deliver only to workers whose parameters match, such as 'vram_gb >= 40'" },
	{ "worker", OPTION_TEXT, 0, "IDENTITY", NULL, 0, 0, "Deliver only to the worker with this identity" },
	{ "hot", OPTION_TEXT, 0, "NAME", NULL, 0, 0,
	  "Prefer workers that have this item cached (cache affinity). Needs queue set --selection hot" },
	{ "sticky", OPTION_TEXT, 0, "KEY", NULL, 0, 0,
	  "Prefer the same worker for tasks with the same key. Needs queue set --selection sticky" },
	{ "fail-fast", OPTION_FLAG, 0, NULL, NULL, 0, 0,
	  "Refuse the task immediately if no connected worker, busy or idle, could take it" },
	{ "after", OPTION_TEXT, 0, "ID[,ID...]", NULL, 0, 0, "Start only after these tasks have finished. See --on-failure" },
	{ "on-failure", OPTION_CHOICE, 0, "cancel|run", "cancel", 0, 0,
	  "What happens to the task, or to the callback, if a task that it waits for does not succeed" },
	{ "group", OPTION_TEXT, 0, "NAME", NULL, 0, 0, "Add the task to this group. The first member creates the group" },
	{ "after-group", OPTION_TEXT, 0, "NAME", NULL, 0, 0, "Start only after all members of this group have finished" },
	{ "group-size", OPTION_COUNT, 0, "N", "0", 0, 0,
	  "With --after-group, the number of members to wait for. 0 means the current members" },
	{ "parent", OPTION_COUNT, 0, "ID", "0", 0, 0, "Make it a subtask of this task, which this client or program runs. 0 means none" },
	{ "header", OPTION_LIST, 'H', "NAME=VALUE", NULL, 0, 0, "Header to send to the worker. Repeatable" },
	{ "fingerprint", OPTION_TEXT, 0, "HEX", NULL, 0, 0, "Fingerprint of the payload's schema, as hillock type show prints it" },
	/* end generated */
	{ "inherit-priority", OPTION_FLAG, 0, NULL, NULL, 0, 0, "In a program of hillock work, use the priority of the program's task" },
	{ "no-inherit", OPTION_FLAG, 0, NULL, NULL, 0, 0, "In a program of hillock work, inherit no parent, flow key or trace" },
	{ "chain", OPTION_FLAG, 0, NULL, NULL, 0, 0, "With --lines, start each task after the task of the previous line" },
	{ "callback", OPTION_TEXT, 0, "TYPE", NULL, 0, 0, "With --lines and --group, run a task of this type when all lines have finished" },
	{ "dry-run", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Check the options and the input, but submit nothing" },
	{ 0 },
};

/* What the command line asked for. */
struct request {
	struct hlk_submit_options options;
	struct message_room room;
	const char *text, *file, *callback;
	bool lines, wait, chain;
	int wait_ms;
};

/* A --lines run. */
struct run {
	const struct request *request;
	struct hlk_head *head, *link; /* link: of every line but the first, where they are chained */
	bool broken;                  /* the chain: one was not even submitted */
	uint64_t duplicates, done, failed, first, last;
	json_t *held;                 /* rows of a document, between which updates would stand */
	uint64_t waits_ns;            /* since when there is a task to wait for; 0: none, or it was looked at */
};

static const struct column one_fields[] = {
	{ "id", "id", COLUMN_NUMBER },		{ "state", "state", COLUMN_STATE },
	{ "duplicate", "duplicate", COLUMN_TEXT }, { "payload_differs", "payload differs", COLUMN_TEXT }, { "code", "code", COLUMN_TEXT },
	{ "app_code", "app code", COLUMN_NUMBER }, { "failed", "failed attempts", COLUMN_NUMBER },
	{ "result", "result", COLUMN_TEXT },	{ "error", "error", COLUMN_TEXT },
	{ "in_doubt", "in doubt", COLUMN_TEXT },
};
static const struct column line_columns[] = {
	{ "line", "LINE", COLUMN_NUMBER },  { "id", "ID", COLUMN_NUMBER },    { "state", "STATE", COLUMN_STATE },
	{ "result", "RESULT", COLUMN_LONG }, { "error", "ERROR", COLUMN_LONG },
};
static const struct column summary_fields[] = {
	{ "tasks", "tasks", COLUMN_NUMBER },	     { "confirmed", "confirmed", COLUMN_NUMBER },
	{ "duplicates", "duplicates", COLUMN_NUMBER }, { "refused", "refused", COLUMN_NUMBER },
	{ "done", "done", COLUMN_NUMBER },	     { "failed", "failed", COLUMN_NUMBER },
	{ "first", "first id", COLUMN_NUMBER },	     { "last", "last id", COLUMN_NUMBER },
	{ "in_doubt", "in doubt", COLUMN_NUMBER },
};

static int many_read(struct cli *cli, struct request *request)
{
	request->chain = args_number(&cli->args, "chain");
	request->callback = args_text(&cli->args, "callback");
	if (request->chain && !request->lines)
		return cli_usage(cli, "--chain needs --lines");
	if (request->callback && !(request->lines && request->options.group))
		return cli_usage(cli, "--callback needs --lines and --group");
	if (request->lines && request->options.topic)
		return cli_usage(cli, "--topic sends a single message, so it cannot be combined with --lines");
	if (request->lines && request->options.after_group)
		return cli_usage(cli, "--after-group submits a single task, so it cannot be combined with --lines");
	return CLI_OK;
}

static int request_read(struct cli *cli, struct request *request)
{
	const struct args *args = &cli->args;
	bool dash = args->plain_count == 2 && strcmp(args->plain[1], "-") == 0;
	if (args->plain_count == 2 && !dash)
		return cli_usage(cli, "unexpected argument \"%.60s\"; pass the payload with --payload, --file or -", args->plain[1]);
	request->text = args_text(args, "payload");
	request->file = dash ? "-" : args_text(args, "file");
	if (request->text && request->file)
		return cli_usage(cli, "--payload and a file both give a payload; choose one");
	request->lines = args_number(args, "lines");
	request->wait = args_number(args, "wait");
	request->wait_ms = args_given(args, "timeout") ? cli->timeout_ms : HLK_FOREVER;
	if (cli->out.format == OUTPUT_RAW && !request->wait)
		return cli_usage(cli, "-o raw prints the result of the task, so it needs --wait; -o id prints the task ID");
	if ((cli->out.format == OUTPUT_RAW || cli->out.format == OUTPUT_ID) && (request->lines || args_given(args, "updates")))
		return cli_usage(cli, "-o %s prints a single value; with --lines or --updates, use -o jsonl", args_text(args, "output"));
	if (request->lines && (args_given(args, "key") || request->text))
		return cli_usage(cli, "--lines makes many tasks from a file or -, so it cannot be combined with --key or --payload");
	if (!message_submit_read(&cli->args, &request->room, &request->options))
		return cli_usage(cli, "%s", args->error);
	if (request->options.key_window_ms > 0 && !request->options.key)
		return cli_usage(cli, "--key-window needs --key");
	request->options.want_updates = request->wait && args_number(args, "updates");
	request->options.want_result = request->wait; /* also what keeps the result until we have it */
	int code = many_read(cli, request);
	if (code != CLI_OK)
		return code;
	struct hlk_error error = { 0 };
	struct hlk_head *head = hlk_head_new(&request->options, &error);
	if (!head)
		return cli_usage(cli, "%s", error.text);
	hlk_head_free(head);
	return CLI_OK;
}

static void state_get(const struct hlk_task_row *row, void *ctx)
{
	cli_set(ctx, "state", json_string(row->state));
}

/* The only failure that prints a result, so that a script can tell it from "not submitted". */
static void doubt_print(struct cli *cli, const struct request *request, int code)
{
	if (request->options.key)
		cli_say("you can safely run the same command again: its --key prevents a second task");
	else if (request->options.topic)
		cli_say("a repeat may send the message twice: use --key to make repeats safe");
	else
		cli_say("a repeat may make a second task: look for this one with hillock task ls, and use --key to make repeats safe");
	output_one(&cli->out, one_fields, COUNT_OF(one_fields),
		   json_pack("{sssssb}", "state", "unknown", "code", hlk_error_name(code), "in_doubt", true));
}

/* Connects, uploads what is large, submits. */
static int submit_input(struct cli *cli, const struct request *request, struct input *in, uint64_t *task, bool *duplicate)
{
	int code = cli_connect(cli);
	if (code == CLI_OK && request->options.want_updates)
		hlk_on_update(cli->client, update_print, cli);
	in->is_task = true;
	if (code == CLI_OK)
		code = input_send(cli, in);
	if (code == CLI_UNAVAILABLE)
		cli_say("the task was not submitted");
	if (code != CLI_OK)
		return code;
	struct hlk_submit_options task_options = request->options;
	inherit_apply(cli, &task_options);
	code = hlk_submit_payload_wait(cli->client, &task_options, &in->payload, cli_left_ms(cli, cli->timeout_ms), task, duplicate);
	if (code == HLK_OK)
		return CLI_OK;
	int status = cli_failed(cli, code, "submit %s", request->options.type);
	if (hlk_last_error(cli->client)->outcome_unknown)
		doubt_print(cli, request, code);
	return status;
}

/* ---- waiting ---- */

struct chances { bool entry, able; };

static void chance_look(const struct hlk_why_row *row, void *ctx)
{
	static const char *const able[] = { "no_credit", "in_line", "leased", "settled", "concurrency", "rate", "worker_pause",
					    "key_concurrency", "key_rate", "key_pause", "withheld" };
	struct chances *chances = ctx;
	chances->entry = chances->entry || *row->worker;
	for (size_t i = 0; i < COUNT_OF(able); i++)
		chances->able = chances->able || strcmp(row->reason, able[i]) == 0;
}

/* Says so where no live worker could take what is waited for. Whoever may not ask is told nothing. */
static void nobody_say(struct cli *cli, const struct request *request, uint64_t task)
{
	struct chances chances = { .entry = false };
	if (!hlk_connected(cli->client) || hlk_task_why(cli->client, task, chance_look, &chances) != HLK_OK || chances.able)
		return;
	if (chances.entry)
		cli_say("waiting: no connected worker can take task %llu; see hillock task why %llu",
			(unsigned long long)task, (unsigned long long)task);
	else
		cli_say("waiting: no worker serves %s yet", request->options.queue ? request->options.queue : request->options.type);
}

struct waited { bool done; struct hlk_result result; struct buf data; struct kept_cause cause; };

static void has_ended(struct hlk *c, const struct hlk_result *result, void *ctx)
{
	struct waited *w = ctx;
	(void)c;
	w->done = true;
	w->result = *result;
	buf_append(&w->data, result->data, result->size);
	buf_append(&w->data, "", 1);
	w->result.data = w->data.data;

	cause_keep(&w->cause, cause_named(result->reason, result->subject));
	w->result.reason = w->cause.reason;
	w->result.subject = w->cause.subject;
}

/* Waits for the end of a task and puts it into `object`. An exit code. */
static int wait_one(struct cli *cli, const struct request *request, uint64_t task, json_t *object)
{
	struct waited w = { .done = false };
	uint64_t begun = clock_ns();
	bool looked = false;
	int code = hlk_await(cli->client, task, cli_left_ms(cli, HLK_FOREVER), has_ended, &w);
	if (code != HLK_OK)
		return cli_failed_at(cli, code, "task %llu", (unsigned long long)task);
	while (!w.done) {
		(void)hlk_run(cli->client, looked ? 60000 : NOBODY_AFTER_MS);
		if (!w.done && (code = hlk_refused(cli->client)) != HLK_OK) {
			(void)hlk_await_cancel(cli->client, task, &w);
			return cli_failed_at(cli, code, "task %llu", (unsigned long long)task);
		}
		if (looked || w.done || clock_ns() - begun < NOBODY_AFTER_MS * 1000000ull)
			continue;
		looked = true;
		nobody_say(cli, request, task);
	}
	if (strcmp(w.result.state, "unknown") == 0) {
		const char *text = w.result.code == HLK_TIMEOUT ? "it has not finished yet" : (const char *)w.result.data;
		if (w.result.code == HLK_NOT_FOUND)
			text = "it is no longer kept, or was lost when the broker's data was restored";
		cli_say("waiting for task %llu: %s (%s)", (unsigned long long)task, *text ? text : hlk_error_text(w.result.code),
			hlk_error_name(w.result.code));
		failure_note(w.result.code, cause_kept(&w.cause), text);
		code = cli_exit_of(w.result.code) == CLI_UNAVAILABLE ? CLI_UNAVAILABLE : CLI_PARTIAL;
	} else if (cli->out.format == OUTPUT_RAW) {
		code = result_print_raw(cli, &w.result);
	} else {
		input_fetch_small(cli, &w.result);
		result_set(cli->client, object, &w.result);
		code = w.result.code == HLK_OK ? CLI_OK : CLI_PARTIAL;
	}
	if (request->options.topic && strcmp(w.result.state, "unknown") != 0)
		task_steps_say_unread(cli->client, task);
	buf_free(&w.data);
	return code;
}

static bool comes_after(const struct request *request)
{
	return request->options.after_count > 0 || request->options.after_group || request->options.latest;
}

/* Only the broker knows the state of a duplicate, or of a task that comes after others. */
static json_t *state_json(const struct request *request, bool unknown)
{
	return json_string(unknown || comes_after(request) ? "unknown" : request->options.delay_ms > 0 ? "scheduled" : "ready");
}

static int submit_one(struct cli *cli, const struct request *request)
{
	struct input in;
	uint64_t task = 0;
	bool duplicate = false, dry = args_number(&cli->args, "dry-run");
	int code = input_read(cli, request->text, request->file, &in);
	if (code == CLI_OK && dry && in.size == UINT64_MAX)
		cli_say("would submit one %s of more than %zu bytes", request->options.type, in.small.len);
	else if (code == CLI_OK && dry)
		cli_say("would submit one %s of %llu bytes", request->options.type, (unsigned long long)in.size);
	else if (code == CLI_OK)
		code = submit_input(cli, request, &in, &task, &duplicate);
	if (code == CLI_OK && in.is_omitted)
		unread_input_warn();
	input_free(&in);
	if (code != CLI_OK || dry)
		return code;
	json_t *object = json_object();
	cli_set(object, "id", cli_integer(task));
	cli_set(object, "state", state_json(request, duplicate));
	cli_set(object, "duplicate", json_boolean(duplicate));
	if (duplicate)
		cli_set(object, "payload_differs", json_boolean(hlk_payload_differs(cli->client)));
	if (duplicate && hlk_payload_differs(cli->client))
		cli_say("task %llu already has this key, and keeps its different payload", (unsigned long long)task);
	if (request->wait)
		code = wait_one(cli, request, task, object);
	else if (duplicate || comes_after(request))
		(void)find_by_id(cli->client, task, state_get, object);
	output_one(&cli->out, one_fields, COUNT_OF(one_fields), object);
	return code;
}

/* ---- one task for each line ---- */

/* What became of a line, as a row; NULL where rows are not asked for. */
static json_t *line_row(const struct feed_line *line)
{
	if (!line->feed->rows)
		return NULL;
	json_t *object = json_object();
	cli_set(object, "line", cli_integer(line->number));
	return object;
}

static void line_end(struct feed_line *line, json_t *row)
{
	struct run *run = line->feed->ctx;
	if (row && run->held) {
		ENSURE(json_array_append_new(run->held, row) == 0);
	} else if (row) {
		output_row(&line->feed->cli->out, row);
		output_flush(&line->feed->cli->out);
	}
	feed_over(line);
}

static void line_result(struct hlk *c, const struct hlk_result *result, void *ctx)
{
	struct feed_line *line = ctx;
	struct run *run = line->feed->ctx;
	json_t *row = line_row(line);
	result_set(c, row, result);
	if (result->code == HLK_OK)
		run->done++;
	else
		run->failed++;
	line_end(line, row);
}

static void line_refused(struct feed_line *line, int code, struct cause cause, const char *text)
{
	json_t *row = line_row(line);
	text = text && text[0] ? text : hlk_error_text(code);
	feed_answered(line, code, text);
	failure_note(code, cause, text);
	if (line->in_doubt)
		failure_note_doubt();
	if (row) {
		cli_set(row, "state", json_string("refused"));
		cli_set(row, "code", json_string(hlk_error_name(code)));
		output_set_bytes(row, "error", text, strlen(text));
		outcome_set_cause(row, cause);
	}
	if (row && line->in_doubt)
		cli_set(row, "in_doubt", json_true());
	line_end(line, row);
}

static void line_confirmed(struct hlk *c, const struct hlk_confirmed *confirmed, void *ctx)
{
	struct feed_line *line = ctx;
	struct run *run = line->feed->ctx;
	const struct request *request = run->request;
	if (confirmed->code != HLK_OK) {
		line->in_doubt = confirmed->outcome_unknown;
		line_refused(line, confirmed->code, cause_named(confirmed->reason, confirmed->subject), confirmed->text);
		return;
	}
	run->first = line->feed->confirmed == 0 ? confirmed->task : MIN_OF(run->first, confirmed->task);
	run->last = MAX_OF(run->last, confirmed->task);
	run->duplicates += confirmed->duplicate;
	feed_answered(line, HLK_OK, "");
	if (request->wait) {
		if (line->feed->confirmed == 1)
			run->waits_ns = clock_ns();
		int code = hlk_await(c, confirmed->task, request->wait_ms, line_result, line);
		if (code != HLK_OK)
			line_result(c, &(struct hlk_result){ .task = confirmed->task, .state = "unknown", .code = code, .data = "" }, line);
		return;
	}
	json_t *row = line_row(line);
	if (row) {
		cli_set(row, "id", cli_integer(confirmed->task));
		cli_set(row, "state", state_json(request, confirmed->duplicate || (run->link && confirmed->task != run->first)));
	}
	line_end(line, row);
}

static int line_send(struct feed *f, struct feed_line *line, struct span payload)
{
	struct run *run = f->ctx;
	struct hlk *c = f->cli->client;
	if (run->broken) {
		line_refused(line, HLK_DEPENDENCY, no_cause(), "not submitted, because an earlier task of the chain was refused");
		return HLK_OK;
	}
	int code = hlk_submit(c, run->link && f->read > 0 ? run->link : run->head, payload.data, payload.len, line_confirmed, line);
	if (code == HLK_OK || code == HLK_AGAIN)
		return code;
	run->broken = run->link != NULL;

	const struct hlk_error *error = hlk_last_error(c);
	line_refused(line, code, cause_named(error->reason, error->subject), error->text);
	return HLK_OK;
}

/* While nothing has come back: is there anybody who could do it? */
static void line_idle(struct feed *f)
{
	struct run *run = f->ctx;
	if (run->waits_ns == 0 || clock_ns() - run->waits_ns < NOBODY_AFTER_MS * 1000000ull)
		return;
	run->waits_ns = 0;
	if (run->done + run->failed == 0)
		nobody_say(f->cli, run->request, run->first);
}

static void summary_print(const struct feed *f, const struct run *run)
{
	json_t *object = json_object();
	cli_set(object, "tasks", cli_integer(f->read));
	cli_set(object, "confirmed", cli_integer(f->confirmed));
	cli_set(object, "duplicates", cli_integer(run->duplicates));
	cli_set(object, "refused", cli_integer(f->refused));
	if (f->in_doubt > 0)
		cli_set(object, "in_doubt", cli_integer(f->in_doubt));
	cli_set(object, "first", cli_integer(run->first));
	cli_set(object, "last", cli_integer(run->last));
	output_one(&f->cli->out, summary_fields, COUNT_OF(summary_fields), object);
}

/* What runs when all lines are final: every one of them is confirmed by now. */
static int submit_callback(struct cli *cli, const struct request *request)
{
	const struct hlk_submit_options *o = &request->options;
	const struct hlk_submit_options callback = { .type = request->callback, .after_group = o->group,
						     .run_on_failure = o->run_on_failure, .retention_ms = o->retention_ms, .trace = o->trace };
	uint64_t task = 0;
	int code = hlk_submit_wait(cli->client, &callback, "", 0, cli->timeout_ms, &task, NULL);
	if (code != HLK_OK)
		return cli_failed_at(cli, code, "--callback %s", callback.type);
	cli_say("task %llu of type %s runs when all members of group %s are final", (unsigned long long)task, callback.type, o->group);
	return CLI_OK;
}

static int lines_count(struct feed *f)
{
	int code = feed_count(f);
	if (code == CLI_OK)
		cli_say("would submit %llu tasks of type %s", (unsigned long long)f->read, f->cli->args.plain[0]);
	return code;
}

static int lines_report(struct feed *f, const struct run *run, int code)
{
	for (size_t i = 0; i < json_array_size(run->held); i++)
		output_row(&f->cli->out, json_incref(json_array_get(run->held, i)));
	json_decref(run->held);
	if (f->rows)
		output_end(&f->cli->out);
	else
		summary_print(f, run);
	if (f->refused > 0)
		cli_say("%llu of %llu lines were refused", (unsigned long long)f->refused, (unsigned long long)f->read);
	if (f->in_doubt > 0)
		cli_say("outcome unknown for %llu of those: their tasks may exist", (unsigned long long)f->in_doubt);
	if (code != CLI_OK)
		return code;
	if (f->refused > 0 && f->confirmed == 0)
		return CLI_REFUSED;
	return f->refused > 0 || run->failed > 0 ? CLI_PARTIAL : CLI_OK;
}

static int lines_submit(struct feed *f, const struct request *request)
{
	struct cli *cli = f->cli;
	struct run run = { .request = request };
	struct hlk_submit_options each = request->options;
	static const uint32_t one = 1;
	struct hlk_error error = { 0 };
	int code = cli_connect(cli);
	if (code == CLI_UNAVAILABLE)
		cli_say("the lines were not submitted");
	if (code != CLI_OK)
		return code;
	if (request->options.want_updates)
		hlk_on_update(cli->client, update_print, cli);
	inherit_apply(cli, &each);
	struct hlk_submit_options chained = each;
	chained.after_back = &one;
	chained.after_back_count = 1;
	run.head = hlk_head_new(&each, &error);
	run.link = request->chain ? hlk_head_new(&chained, &error) : NULL;
	if (!run.head || (request->chain && !run.link)) { /* what is inherited has made it too large */
		hlk_head_free(run.head);
		return cli_usage(cli, "%s", error.text);
	}
	f->ctx = &run;
	if (request->options.want_updates && cli->out.format == OUTPUT_JSON)
		run.held = json_array();
	if (f->rows)
		output_begin(&cli->out, line_columns, COUNT_OF(line_columns));
	code = feed_run(f);
	hlk_head_free(run.head);
	hlk_head_free(run.link);
	if (code == CLI_OK && !f->stopped && request->callback && f->confirmed > 0)
		code = submit_callback(cli, request);
	return lines_report(f, &run, code);
}

static int submit_lines(struct cli *cli, const struct request *request)
{
	struct feed f = { .cli = cli, .what = "tasks", .send = line_send, .idle = request->wait ? line_idle : NULL,
			  .patient = request->wait && request->wait_ms == HLK_FOREVER, .waits = request->wait,
			  .rows = request->wait || cli->out.format == OUTPUT_JSONL };
	int code = feed_open(&f, request->file);
	if (code == CLI_OK)
		code = args_number(&cli->args, "dry-run") ? lines_count(&f) : lines_submit(&f, request);
	feed_close(&f);
	return code;
}

static int submit_run(struct cli *cli)
{
	struct request *request = calloc(1, sizeof *request);
	ENSURE(request != NULL);
	int code = request_read(cli, request);
	if (code == CLI_OK)
		code = request->lines ? submit_lines(cli, request) : submit_one(cli, request);
	free(request);
	return code;
}

const struct command submit_command = {
	"submit", NULL, "TYPE [-]", 1, 2, "Submit tasks, and print their IDs once they are stored on disk",
	"Without a payload option, the payload is empty. The command then warns if bytes wait on its standard input, unless that is a pipe "
	"that its parent also has as input, or a file that is partly read, as in a while read loop. With -, the payload is read from "
	"standard input. A large payload is uploaded as a blob.\n"
	"--wait prints the outcome, and -o raw reduces that to the bytes of the result. Exit code 3 means that the task was submitted "
	"but did not succeed. Exit code 4 means that --timeout passed first. The task then continues, and you can wait again with "
	"hillock task wait.\n"
	"After an error, the task is never sent later. If the error contains \"outcome unknown\" (exit code 4, and in_doubt in the "
	"output), the task may exist, and it is safe to repeat the command with the same --key. After any other submission error, there "
	"is no task.\n"
	"--lines submits each line as it arrives, and reports refused lines by number. It gives up if the broker is unreachable for "
	"--timeout. With an input that pauses, such as tail -f, it waits for the broker indefinitely unless you give --timeout. Ctrl-C "
	"ends the input, and the lines already read are confirmed before the command exits.\n"
	"Windows line endings, a byte-order mark and empty lines at the end are not part of any payload. Among JSON objects, blank lines "
	"are skipped. If a line's task waits for other tasks, its state is printed as unknown, and hillock task show has the real state.",
	"hillock submit mail.v1.Send --payload '{\"to\": \"ann\"}'\tSubmit one task\n"
	"hillock submit mail.v1.Send --file letter.json --key letter-17\tSubmit only once, however often you run this\n"
	"tar c photos | hillock submit media.v1.Archive -\tRead a payload of any size from standard input\n"
	"hillock submit demo.v1.Upper --payload hello --wait -o raw\tWait, and print only the result\n"
	"hillock submit report.v1.Make --attempt-timeout 30s --total-timeout 10m\tLimit each attempt, and the whole task\n"
	"find /data -type f | hillock submit doc.v1.Hash - --lines --wait -o jsonl\t"
	"Submit one task per line, and print results as they arrive\n"
	"tail -F app.log | hillock submit log.v1.Line - --lines\tSubmit each line as it is written\n"
	"find /data -type f | hillock submit doc.v1.Hash - --lines --group night --callback doc.v1.Report\t"
	"Run a callback when all lines are done\n"
	"hillock submit mail.v1.Send --after 17,18 --on-failure run\tRun after two tasks, whatever their outcome\n"
	"hillock submit report.v1.Make --delay 2h --expires 1d --priority 20\t"
	"Start in two hours at the earliest, and in one day at the latest",
	options, submit_run,
};
