/* tools/cmd/queue.c: `hillock queue`: look at queues, make and change them, stop and empty them. */
#include "clientlib/client/admin/admin_private.h"
#include "commands.h"
#include "rights.h"
#include "tools/cmd/queue/queue_flow.h"
#include "tools/cmd/queue/queue_list.h"
#include "tools/cmd/queue/queue_settings.h"
#include "tools/cmd/output/rows.h"
#include "served.h"
#include "tools/cmd/work/suspended.h"
#include "removal.h"

/* PATTERN=WEIGHT lines, as a list. */
static json_t *weights_json(const char *lines)
{
	json_t *list = json_array();
	while (lines && *lines) {
		size_t size = strcspn(lines, "\n");
		(void)json_array_append_new(list, json_stringn_nocheck(lines, size));
		lines += size + (lines[size] == '\n');
	}
	return list;
}

static json_t *queue_json(const struct hlk_queue_row *row)
{
	json_t *object = json_object();
	output_set_bytes(object, "name", row->name, strlen(row->name));
	cli_set(object, "paused", json_boolean(row->paused));
	cli_set(object, "closed", json_boolean(row->closed));
	cli_set(object, "ready", cli_integer(row->ready));
	cli_set(object, "leased", cli_integer(row->leased));
	cli_set(object, "scheduled", cli_integer(row->scheduled));
	cli_set(object, "blocked", cli_integer(row->blocked));
	cli_set(object, "dead", cli_integer(row->dead));
	cli_set(object, "oldest_ready_ms", cli_integer(row->oldest_ready_ms));
	if (row->payload_bytes >= 0)
		cli_set(object, "payload_bytes", json_integer(row->payload_bytes));
	cli_set(object, "workers", json_integer(row->workers));
	cli_set(object, "submitted_total", cli_integer(row->submitted_total));
	cli_set(object, "done_total", cli_integer(row->done_total));
	cli_set(object, "failed_total", cli_integer(row->failed_total));
	cli_set(object, "expired_total", cli_integer(row->expired_total));
	cli_set(object, "cancelled_total", cli_integer(row->cancelled_total));
	cli_set(object, "dead_total", cli_integer(row->dead_total));
	cli_set(object, "settings", queue_settings_json(admin_row_settings(row)));
	return object;
}

static const struct column columns[] = {
	{ "name", "NAME", COLUMN_TEXT }, { "ready", "READY", COLUMN_NUMBER }, { "leased", "LEASED", COLUMN_NUMBER },
	{ "scheduled", "SCHEDULED", COLUMN_NUMBER | COLUMN_SECONDARY }, { "dead", "DEAD", COLUMN_NUMBER },
	{ "done_total", "DONE", COLUMN_NUMBER | COLUMN_MINOR }, { "failed_total", "FAILED", COLUMN_NUMBER | COLUMN_MINOR },
	{ "workers", "WORKERS", COLUMN_NUMBER }, { "paused", "PAUSED", COLUMN_TEXT },
	{ "oldest_ready_ms", "OLDEST", COLUMN_DURATION | COLUMN_SECONDARY }, { "payload_bytes", "BYTES", COLUMN_NUMBER | COLUMN_MINOR },
};

static const struct column fields[] = {
	{ "name", "name", COLUMN_TEXT },
	{ "paused", "paused", COLUMN_TEXT },
	{ "closed", "closed", COLUMN_TEXT },
	{ "ready", "ready", COLUMN_NUMBER },
	{ "oldest_ready_ms", "oldest waiting", COLUMN_DURATION },
	{ "leased", "leased", COLUMN_NUMBER },
	{ "scheduled", "scheduled", COLUMN_NUMBER },
	{ "blocked", "blocked", COLUMN_NUMBER },
	{ "dead", "dead", COLUMN_NUMBER },
	{ "payload_bytes", "payload bytes", COLUMN_NUMBER },
	{ "workers", "workers", COLUMN_NUMBER },
	{ "submitted_total", "submitted total", COLUMN_NUMBER },
	{ "done_total", "done total", COLUMN_NUMBER },
	{ "failed_total", "failed total", COLUMN_NUMBER },
	{ "expired_total", "expired total", COLUMN_NUMBER },
	{ "cancelled_total", "cancelled total", COLUMN_NUMBER },
	{ "dead_total", "dead total", COLUMN_NUMBER },
	QUEUE_SETTINGS(SETTING_COLUMN)
	{ "bindings", "bound to types", COLUMN_TEXT },
	{ "subscribes", "subscribed to events", COLUMN_TEXT },
	{ "owners", "owners", COLUMN_TEXT },
	{ "weights", "weights", COLUMN_TEXT },
	{ "key_limits", "key exceptions", COLUMN_TEXT },
};

static int queue_ls(struct cli *cli)
{
	return queue_list_output(cli, columns, COUNT_OF(columns), queue_json);
}

struct shown { struct cli *cli; json_t *bindings, *fed, *owners, *lines, *key_limits; };

static void shown_topic(const struct hlk_topic_row *row, void *ctx)
{
	struct shown *shown = ctx;
	(void)json_array_append_new(strcmp(row->kind, "events") == 0 ? shown->fed : shown->bindings, json_string(row->pattern));
	const char *kind = strcmp(row->kind, "events") == 0 ? "subscription" : "binding";
	json_t *owner = json_pack("{s:s, s:s?}", "kind", kind, "pattern", row->pattern);
	suspended_set(owner, row->owner, row->suspended);
	(void)json_array_append_new(shown->owners, owner);
	if (row->owner[0])
		(void)json_array_append_new(shown->lines, json_sprintf("%s %s: %s%s%s", kind, row->pattern, row->owner,
								       row->suspended[0] ? ", suspended: " : "", row->suspended));
}

static void queue_one(const struct hlk_queue_row *row, void *ctx)
{
	struct shown *shown = ctx;
	json_t *object = queue_json(row);
	cli_set(object, "weights", weights_json(row->weights));
	if (shown->key_limits)
		cli_set(object, "key_limits", json_incref(shown->key_limits));
	cli_set(object, "bindings", json_incref(shown->bindings));
	cli_set(object, "subscribes", json_incref(shown->fed));
	bool for_people = !served && shown->cli->out.format == OUTPUT_TABLE;
	cli_set(object, "owners", json_incref(for_people ? shown->lines : shown->owners));
	output_one(&shown->cli->out, fields, COUNT_OF(fields), object);
}

/* Outputs a queue as it is now. A code of the library. */
static int show(struct cli *cli, const char *queue)
{
	struct shown shown = { cli, json_array(), json_array(), json_array(), json_array(), json_array() };
	(void)hlk_topic_list(cli->client, queue, shown_topic, &shown); /* the mock has none */
	if (rights_lack(cli->client, "see", queue)) { /* monitor shows no flow keys */
		json_decref(shown.key_limits);
		shown.key_limits = NULL;
	}
	int code = shown.key_limits ? queue_limits_read(cli, queue, !served && cli->out.format == OUTPUT_TABLE, shown.key_limits) : HLK_OK;
	if (code == HLK_OK)
		code = hlk_queue_show(cli->client, queue, queue_one, &shown);
	json_decref(shown.key_limits);
	json_decref(shown.bindings);
	json_decref(shown.fed);
	json_decref(shown.owners);
	json_decref(shown.lines);
	return code;
}

static int queue_show(struct cli *cli)
{
	const char *queue = cli->args.plain[0];
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = show(cli, queue);
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "queue %s", queue);
}

const struct command queue_ls_command = {
	"queue", "ls", "", 0, 0, "List queues with their task counts",
	"A queue is listed if it passes all filters. OLDEST is the age of its oldest ready task, and BYTES an estimate of its payloads.",
	"hillock queue ls\tList all queues\n"
	"hillock queue ls --sort bytes -n 5\tList the five queues that take the most space\n"
	"hillock queue ls --min-age 10m --sort age\tList the queues in which a task has waited for ten minutes\n"
	"hillock queue ls --name 'mail.*' --min-ready 1 --no-workers\tList the mail queues that have tasks but no worker\n"
	"hillock queue ls --min-dead 1 -o jsonl | jq -r .name\tPrint the names of the queues that have dead letters",
	queue_list_options, queue_ls,
};

const struct command queue_show_command = {
	"queue", "show", "QUEUE", 1, 1, "Show the counts and settings of a queue", NULL,
	"hillock queue show mail\tShow counts, totals and settings\n"
	"hillock queue show mail -o json | jq .done_total\tPrint how many tasks were completed in total", NULL, queue_show,
};

static const struct option settings_options[] = {
	QUEUE_SETTINGS(SETTING_OPTION)
	{ "weight", OPTION_LIST, 0, "PATTERN=N", NULL, 0, 0,
	  "Weight of a principal in a fair queue. NAME* matches a prefix, and 0 removes the weight. Repeatable" },
	{ "dry-run", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Print what would be done, and change nothing" },
	{ 0 },
};

/* Each --weight PATTERN=N; checked as a whole before anything is changed. */
static int set_weights(struct cli *cli, const char *queue, bool dry_run)
{
	const struct args *args = &cli->args;
	for (size_t i = 0; i < args->list_count; i++) {
		char pattern[256], *end = NULL;
		const char *equals = strrchr(args->list[i], '=');
		size_t size = equals ? (size_t)(equals - args->list[i]) : 0;
		unsigned long weight = equals ? strtoul(equals + 1, &end, 10) : 0;
		if (size == 0 || size >= sizeof pattern || end == equals + 1 || *end || weight > 1000)
			return cli_usage(cli, "--weight %.60s: expected PATTERN=N with N up to 1000", args->list[i]);
		memcpy(pattern, args->list[i], size);
		pattern[size] = '\0';
		int code = dry_run ? HLK_OK : hlk_queue_weigh(cli->client, queue, pattern, (uint32_t)weight);
		if (code != HLK_OK)
			return cli_failed_at(cli, code, "--weight %s", args->list[i]);
	}
	return CLI_OK;
}

static int queue_change(struct cli *cli, bool create)
{
	const struct args *args = &cli->args;
	const char *queue = args->plain[0];
	struct queue_settings settings;
	int code = queue_settings_parse(cli, &settings);
	if (code == CLI_OK)
		code = set_weights(cli, queue, true);
	if (code != CLI_OK)
		return code;
	if (settings.backoff_min_ms > settings.backoff_max_ms && settings.backoff_max_ms >= 0)
		return cli_usage(cli, "--backoff-min is above --backoff-max");
	if (args_number(args, "dry-run")) {
		cli_say("would %s queue %s", create ? "create" : "change", queue);
		return CLI_OK;
	}
	code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = admin_change(cli->client, create ? VERB_QUEUE_CREATE : VERB_QUEUE_SET, queue, &settings, create ? "queue create" : "queue set");
	if (code != HLK_OK)
		return cli_failed(cli, code, "queue %s", queue);
	code = set_weights(cli, queue, false);
	if (code != CLI_OK)
		return code;
	code = show(cli, queue);
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "queue %s", queue);
}

static int queue_create(struct cli *cli)
{
	return queue_change(cli, true);
}

static int queue_set(struct cli *cli)
{
	return queue_change(cli, false);
}

const struct command queue_create_command = {
	"queue", "create", "QUEUE", 1, 1, "Create a queue",
	"A queue is also created by the first task of its type. Creating a queue that exists with the same settings is not an error.\n"
	"Unless the broker's queue_* settings change them, the defaults are:\n"
	"  --length-max 0 --max-attempts 5 --lease 1m --backoff-min 1s --backoff-max 5m --expires 0 --retention 0",
	"hillock queue create mail --max-attempts 5 --backoff-min 1s --backoff-max 10m\tRetry with a backoff of up to ten minutes\n"
	"hillock queue create frames --length-max 100k --expires 2s\tLimit the length, and expire tasks that wait for two seconds",
	settings_options,
	queue_create,
};

const struct command queue_set_command = {
	"queue", "set", "QUEUE", 1, 1, "Change some settings of a queue, and keep the others", NULL,
	"hillock queue set mail --retention 1d\tKeep results for a day\n"
	"hillock queue set mail --concurrency 50 --rate 100/s\tRun at most 50 tasks at once, and start 100 per second\n"
	"hillock queue set mail --key-concurrency 5 --key-rate 10/min --fair key\tLimit each flow key, and let the keys take turns",
	settings_options, queue_set,
};

static const struct option peek_options[] = { ROWS_OPTIONS, { 0 } };

static int queue_peek(struct cli *cli)
{
	static const struct column peek[] = {
		{ "id", "ID", COLUMN_NUMBER }, { "state", "STATE", COLUMN_STATE }, { "type", "TYPE", COLUMN_TEXT },
		{ "priority", "PRIO", COLUMN_NUMBER | COLUMN_MINOR }, { "failed", "FAILED", COLUMN_NUMBER | COLUMN_MINOR },
		{ "payload_bytes", "SIZE", COLUMN_NUMBER }, { "payload", "PAYLOAD", COLUMN_LONG },
	};
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	uint64_t cursor = rows_begin(cli, peek, COUNT_OF(peek));
	do
		code = hlk_queue_peek_from(cli->client, cli->args.plain[0], rows_more(cli), &cursor, cli_task_row, cli);
	while (code == HLK_OK && rows_go_on(cli, cursor));
	if (code != HLK_OK)
		return cli_failed(cli, code, "queue %s", cli->args.plain[0]);
	rows_end(cli);
	return CLI_OK;
}

const struct command queue_peek_command = {
	"queue", "peek", "QUEUE", 1, 1, "Show waiting tasks with their payloads, oldest first, without removing them",
	"It shows up to 64 KiB of each payload, and JSON marks a longer one with payload_truncated. Use hillock task payload to get all the "
	"bytes.",
	"hillock queue peek mail --limit 3\tShow the three oldest tasks", peek_options, queue_peek,
};

#define SURE_OPTIONS                                                                  \
	{ "yes", OPTION_FLAG, 'y', NULL, NULL, 0, 0, "Do not ask for confirmation" }, \
	{ "dry-run", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Print what would be done, and change nothing" }
static const struct option sure_options[] = { SURE_OPTIONS, { 0 } };
static const struct option rm_options[] = { SURE_OPTIONS, OPTION_IF_EXISTS, { 0 } };

static void waiting_count(const struct hlk_queue_row *row, void *ctx)
{
	*(uint64_t *)ctx = row->ready + row->scheduled;
}

static int queue_purge(struct cli *cli)
{
	static const struct column purged[] = { { "purged", "purged", COLUMN_NUMBER } };
	const char *queue = cli->args.plain[0];
	uint64_t count = 0;
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_queue_show(cli->client, queue, waiting_count, &count);
	if (code != HLK_OK)
		return cli_failed(cli, code, "queue %s", queue);
	if (args_number(&cli->args, "dry-run")) {
		cli_say("would drop %llu waiting tasks of queue %s", (unsigned long long)count, queue);
		served_would(count);
		return CLI_OK;
	}
	code = cli_sure(cli, "Cancelling %llu waiting tasks of queue %s", (unsigned long long)count, queue);
	if (code != CLI_OK)
		return code;
	code = hlk_queue_purge(cli->client, queue, &count);
	if (code != HLK_OK)
		return cli_failed(cli, code, "purge of queue %s", queue);
	json_t *object = json_object();
	cli_set(object, "purged", cli_integer(count));
	output_one(&cli->out, purged, 1, object);
	return CLI_OK;
}

const struct command queue_purge_command = {
	"queue", "purge", "QUEUE", 1, 1, "Cancel every waiting task of a queue",
	"Running tasks and dead letters stay. On a terminal the command asks for confirmation. In a script, pass --yes.\n"
	"If you lack the control permission for a type, its tasks stay, although --dry-run and the prompt count them.",
	"hillock queue purge mail --dry-run\tCount what would be cancelled\n"
	"hillock queue purge mail --yes\tPurge without a prompt\n"
	"hillock task ls -q mail --state ready --type mail.Promo -o jsonl | hillock task cancel -\tCancel only some of the tasks instead",
	sure_options, queue_purge,
};

/* Goes on after a refusal, but not without a broker, which would cost a timeout for each queue. */
static int remove_several(struct cli *cli)
{
	const struct args *args = &cli->args;
	uint32_t removed = 0;
	int failed = CLI_OK;
	for (uint32_t i = 0; i < args->plain_count && failed != CLI_UNAVAILABLE; i++) {
		const int code = hlk_queue_remove(cli->client, args->plain[i]);
		removed += code == HLK_OK;
		if (code == HLK_OK || removal_is_excused(cli, code))
			continue;

		/* A script may take "not found" for success, so that must hide no other failure. */
		const int status = cli_failed_at(cli, code, "queue %s", args->plain[i]);
		if (failed == CLI_OK || code != HLK_NOT_FOUND)
			failed = status;
	}

	removal_report(cli, removed);
	const bool is_partial = removed > 0 && failed != CLI_OK && failed != CLI_UNAVAILABLE;
	return is_partial ? CLI_PARTIAL : failed;
}

static int queue_rm(struct cli *cli)
{
	const char *queue = cli->args.plain[0];
	const uint32_t count = cli->args.plain_count;
	if (args_number(&cli->args, "dry-run")) {
		for (uint32_t i = 0; i < count; i++)
			cli_say("would remove queue %s, if it is empty", cli->args.plain[i]);
		return CLI_OK;
	}

	int code = count == 1 ? cli_sure(cli, "Removing queue %s with its settings", queue)
			      : cli_sure(cli, "Removing %u queues with their settings", count);
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	if (count > 1)
		return remove_several(cli);

	code = hlk_queue_remove(cli->client, queue);
	return removal_succeeded(cli, code) ? CLI_OK : cli_failed(cli, code, "removal of queue %s", queue);
}

const struct command queue_rm_command = {
	"queue", "rm", "QUEUE...", 1, ARGS_PLAIN, "Remove an empty queue",
	"To remove a queue that has tasks, first empty it with hillock queue purge and hillock dlq purge.",
	"hillock queue rm mail --yes\tRemove it, or exit with 5 if it still has tasks\n"
	"hillock queue rm mail --yes --if-exists\tThe same in a script that may run twice\n"
	"hillock queue rm mail sms --yes\tRemove several. The exit code is 3 if only some could be removed", rm_options, queue_rm,
};
