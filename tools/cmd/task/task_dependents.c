/* tools/cmd/task/task_dependents.c: see task_dependents.h. */
#include "task_dependents.h"

#include "clientlib/client/admin/ask.h"
#include "clientlib/client/admin/find.h"
#include "tools/cmd/served.h"

enum { WARNINGS_MAX = 10 };

struct answers {
	uint64_t changed;
	json_t *reasons; /* why a dependent has stayed cancelled, by its id */
};

static void take_reply(struct hlk *c, const struct msg_reply *reply, void *arg)
{
	struct answers *all = arg;
	(void)c;
	all->changed = reply->count;
	for (uint32_t i = 0; i < reply->task_count; i++) {
		struct task_info row;
		char id[24];
		msg_reply_task(reply, i, &row);
		(void)snprintf(id, sizeof id, "%llu", (unsigned long long)row.task);
		cli_set(all->reasons, id, json_stringn_nocheck((const char *)row.reason.data, row.reason.len));
	}
}

static void note_resumed(const struct hlk_task_row *row, void *ctx)
{
	*(bool *)ctx = strcmp(row->state, "cancelled") != 0;
}

/* A task that one retry has left may have been resumed by a later one. */
static void report_left(struct hlk *c, json_t *reasons, bool has_several_retries, json_t *left)
{
	const char *id;
	json_t *reason;
	json_object_foreach(reasons, id, reason) {
		const uint64_t task = strtoull(id, NULL, 10);
		bool is_resumed = false;
		if (has_several_retries && hlk_task_show(c, task, note_resumed, &is_resumed) == HLK_OK && is_resumed)
			continue;

		if (!served && json_array_size(left) < WARNINGS_MAX)
			cli_say("warning: task %s stays cancelled: %s", id, json_string_value(reason));
		(void)json_array_append_new(left, cli_integer(task));
	}
}

/* The broker's reply counts the tasks that have changed, and does not say whether the named task is one of them. */
struct start {
	bool has_failed; /* so the retry counts it */
	bool is_past;    /* done or forgotten: the broker knows its dependents only while it keeps the result */
};

static void note_start(const struct hlk_task_row *row, void *ctx)
{
	static const char *const failures[] = { "failed", "cancelled", "expired", "lost", "dead" };
	struct start *start = ctx;
	for (size_t i = 0; i < COUNT_OF(failures); i++)
		start->has_failed |= strcmp(row->state, failures[i]) == 0;
	start->is_past = row->replaced_by == 0 && (strcmp(row->state, "done") == 0 || strcmp(row->state, "unknown") == 0);
}

static bool is_unanswered(int code)
{
	return code == HLK_NETWORK || code == HLK_TIMEOUT || code == HLK_INTERRUPTED;
}

/* Returns HLK_OK if the broker has answered, even with a refusal. */
static int retry_one(struct cli *cli, uint64_t task, struct start *start, struct answers *all, hlk_deed_fn *each, void *ctx)
{
	struct hlk *c = cli->client;
	*start = (struct start){ .has_failed = false };
	const int shown = find_by_id(c, task, note_start, start);
	if (is_unanswered(shown))
		return shown;

	const struct msg_request request = { .verb = VERB_TASK_RETRY_DEPENDENTS, .tasks = { &task, 1 },
					     .force = args_number(&cli->args, "force"), .settings = QUEUE_SETTINGS_UNSET };
	const int code = admin_ask(c, &request, false, "task retry", take_reply, all);
	if (is_unanswered(code))
		return code;

	const struct hlk_error error = code == HLK_OK ? (struct hlk_error){ .text = "" } : *hlk_last_error(c);
	const bool needs_advice = code == HLK_WRONG_STATE && (start->is_past || shown == HLK_NOT_FOUND);
	char advised[512];
	(void)snprintf(advised, sizeof advised, "%.256s; if tasks are still cancelled because of it, retry the first of them with %s",
		       error.text, served ? "dependents=true" : "--dependents; hillock task ls --state cancelled lists them");
	each(&(struct hlk_deed_row){ .task = task, .code = code, .count = all->changed, .text = needs_advice ? advised : error.text,
				     .reason = error.reason, .subject = error.subject }, ctx);
	return HLK_OK;
}

int tasks_retry_dependents(struct cli *cli, const uint64_t *tasks, size_t count, json_t *left, hlk_deed_fn *each, void *ctx)
{
	struct answers all = { .reasons = json_object() };
	struct start start = { .has_failed = false };
	int failure = HLK_OK;
	for (size_t i = 0; i < count && failure == HLK_OK; i++)
		failure = retry_one(cli, tasks[i], &start, &all, each, ctx);

	if (failure == HLK_OK)
		report_left(cli->client, all.reasons, count > 1, left);
	const bool found_no_dependent = count == 1 && start.has_failed && all.changed == 1 && json_array_size(left) == 0;
	if (failure == HLK_OK && found_no_dependent && !served)
		cli_say("only one task was retried; the broker keeps cancelled tasks for their retention, and for at least ten minutes");

	json_decref(all.reasons);
	return failure;
}
