/* tools/cmd/task/task_dependents.c: see task_dependents.h. */
#include "task_dependents.h"

#include "clientlib/client/admin/ask.h"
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

int tasks_retry_dependents(struct cli *cli, const uint64_t *tasks, size_t count, json_t *left, hlk_deed_fn *each, void *ctx)
{
	struct hlk *c = cli->client;
	struct answers all = { .reasons = json_object() };
	int failure = HLK_OK;
	for (size_t i = 0; i < count && failure == HLK_OK; i++) {
		const struct msg_request request = { .verb = VERB_TASK_RETRY_DEPENDENTS, .tasks = { &tasks[i], 1 },
						     .force = args_number(&cli->args, "force"), .settings = QUEUE_SETTINGS_UNSET };
		const int code = admin_ask(c, &request, false, "task retry", take_reply, &all);
		const struct hlk_error error = code == HLK_OK ? (struct hlk_error){ .text = "" } : *hlk_last_error(c);
		if (code == HLK_NETWORK || code == HLK_TIMEOUT || code == HLK_INTERRUPTED)
			failure = code;
		else
			each(&(struct hlk_deed_row){ .task = tasks[i], .code = code, .count = all.changed, .text = error.text,
						     .reason = error.reason, .subject = error.subject }, ctx);
	}

	if (failure == HLK_OK)
		report_left(c, all.reasons, count > 1, left);
	json_decref(all.reasons);
	return failure;
}
