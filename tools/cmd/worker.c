/* tools/cmd/worker.c: `hillock worker`: workers as their operator sees them: shown, told to drain or stop, ended, blocked.
 *
 * Data flow: name -> hlk_worker_... -> rows -> output. */
#include "commands.h"

#include "clientlib/client/admin/blocks.h"
#include "removal.h"

/* ---- rows ---- */

static json_t *state_json(bool blocked, bool draining, bool away, bool stuck)
{
	return json_string(blocked ? "blocked" : draining ? "draining" : away ? "away" : stuck ? "stuck" : "serving");
}

static void worker_row(const struct hlk_worker_row *row, void *ctx)
{
	json_t *object = json_object(), *entries = json_array();
	output_set_bytes(object, "name", row->name, strlen(row->name));
	output_set_bytes(object, "address", row->address, strlen(row->address));
	cli_set_process(object, row->host, row->pid);
	for (size_t i = 0; i < row->entry_count; i++) {
		json_t *entry = json_string(row->entries[i]);
		ENSURE(json_array_append_new(entries, entry ? entry : json_string("?")) == 0);
	}
	cli_set(object, "entries", entries);
	cli_set(object, "credit", cli_integer(row->credit));
	cli_set(object, "leased", cli_integer(row->leased));
	cli_set(object, "connected_ms", cli_integer(row->connected_ms));
	cli_set(object, "session", json_sprintf("%llx", (unsigned long long)row->session));
	cli_set(object, "state", state_json(row->blocked, row->draining, row->away, row->stuck));
	output_row(&((struct cli *)ctx)->out, object);
}

/* ---- blocks ---- */

static void block_row(const struct hlk_block_row *row, void *ctx)
{
	json_t *object = json_object();
	output_set_bytes(object, "pattern", row->pattern, strlen(row->pattern));
	output_set_bytes(object, "reason", row->reason, strlen(row->reason));
	cli_set(object, "since_ms", cli_integer(row->since_ms));
	cli_set(object, "until_ms", cli_integer(row->until_ms));
	if (row->id[0])
		output_set_bytes(object, "block_id", row->id, strlen(row->id));
	if (row->vnet[0])
		output_set_bytes(object, "namespace", row->vnet, strlen(row->vnet));
	if (row->one_worker)
		cli_set(object, "one_worker", json_true());
	cli_set_process(object, row->host, row->pid);
	output_row(&((struct cli *)ctx)->out, object);
}

static int blocked_ls(struct cli *cli)
{
	static const struct column columns[] = {
		{ "pattern", "PATTERN", COLUMN_TEXT }, { "since_ms", "SINCE", COLUMN_TIME | COLUMN_MINOR },
		{ "until_ms", "UNTIL", COLUMN_TIME }, { "reason", "REASON", COLUMN_LONG },
		{ "namespace", "NAMESPACE", COLUMN_TEXT | COLUMN_SECONDARY }, { "host", "HOST", COLUMN_TEXT | COLUMN_SECONDARY },
		{ "pid", "PID", COLUMN_NUMBER | COLUMN_MINOR }, { "block_id", "ID", COLUMN_ID },
	};
	output_begin(&cli->out, columns, COUNT_OF(columns));
	int code = hlk_worker_blocked(cli->client, block_row, cli);
	if (code != HLK_OK)
		return cli_failed(cli, code, "worker ls");
	output_end(&cli->out);
	return CLI_OK;
}

static void ignore_worker(const struct hlk_worker_show_row *row, void *ctx) { (void)row, (void)ctx; }

static bool looks_like_a_session(const char *text) { return strlen(text) > 8 && !text[strspn(text, "0123456789abcdef")]; }

static int worker_block(struct cli *cli)
{
	const struct args *args = &cli->args;
	const struct hlk_block_options options = { .pattern = args->plain[0], .reason = args_text(args, "reason"),
						   .for_ms = args_number(args, "for"), .now = args_number(args, "now") };
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	if (cli->connect.vnet && cli->connect.vnet[0] && !blocks_know_namespaces(cli->client))
		return cli_usage(cli, "%s blocks workers in all namespaces, so it cannot keep to --namespace", hlk_broker(cli->client));
	if (looks_like_a_session(options.pattern) && hlk_worker_show(cli->client, options.pattern, ignore_worker, NULL) == HLK_NOT_FOUND)
		cli_say("warning: no worker has the session number %s now, so it is blocked as a name", options.pattern);
	code = hlk_worker_block(cli->client, &options);
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "worker block %s", args->plain[0]);
}

static int worker_unblock(struct cli *cli)
{
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_worker_unblock(cli->client, cli->args.plain[0]);
	return removal_succeeded(cli, code) ? CLI_OK : cli_failed(cli, code, "worker unblock %s", cli->args.plain[0]);
}

static const struct option block_options[] = {
	{ "for", OPTION_DURATION, 0, "D", "0", 0, 0, "How long the block lasts. 0 means until you unblock" },
	{ "reason", OPTION_ANY, 0, "TEXT", NULL, 0, 0, "Reason to send to the worker" },
	{ "now", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Also requeue the worker's current tasks immediately" },
	{ 0 },
};
const struct command worker_block_command = {
	"worker", "block", "WORKER", 1, 1, "Block workers from receiving tasks and calls, even across restarts",
	"WORKER is a pattern for client names or identities, in which * matches any bytes and ? matches one. The block applies in "
	"every namespace, unless you name one. WORKER can also be a session number, which blocks only that worker: by its identity, or else by "
	"its name and host, and by its process id if it shares these with another worker. A blocked worker may finish its current tasks, "
	"unless you pass --now.",
	"hillock worker block 'gpu-*' --for 2h --reason 'driver update'\t"
	"Block workers for two hours, after which they resume automatically\n"
	"hillock worker ls --blocked\tList the blocks and their reasons", block_options, worker_block,
};
const struct command worker_unblock_command = {
	"worker", "unblock", "PATTERN", 1, 1, "Remove a block on workers",
	"Write PATTERN exactly as hillock worker ls --blocked shows it. This removes all blocks with that pattern, or only those of the "
	"namespace that you name. To remove one block, pass its ID or the session number of its worker.",
	"hillock worker unblock 'gpu-*'\tUnblock them. They register again within four seconds", removal_options, worker_unblock,
};

/* ---- all of them ---- */

static const struct option ls_options[] = {
	{ "blocked", OPTION_FLAG, 0, NULL, NULL, 0, 0, "List the blocks instead, with their patterns, times and reasons" },
	{ 0 },
};

static int worker_ls(struct cli *cli)
{
	static const struct column columns[] = {
		{ "name", "NAME", COLUMN_TEXT }, { "address", "ADDRESS", COLUMN_ID | COLUMN_MINOR },
		{ "entries", "SERVES", COLUMN_TEXT }, { "credit", "CREDIT", COLUMN_NUMBER | COLUMN_MINOR },
		{ "leased", "LEASED", COLUMN_NUMBER }, { "connected_ms", "CONNECTED", COLUMN_TIME | COLUMN_MINOR },
		{ "state", "STATE", COLUMN_TEXT }, { "host", "HOST", COLUMN_TEXT | COLUMN_SECONDARY },
		{ "pid", "PID", COLUMN_NUMBER | COLUMN_MINOR }, { "session", "SESSION", COLUMN_ID },
	};
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	if (args_number(&cli->args, "blocked"))
		return blocked_ls(cli);
	output_begin(&cli->out, columns, COUNT_OF(columns));
	code = hlk_worker_list(cli->client, worker_row, cli);
	if (code != HLK_OK)
		return cli_failed(cli, code, "worker ls");
	output_end(&cli->out);
	return CLI_OK;
}

const struct command worker_ls_command = {
	"worker", "ls", "", 0, 0, "List connected workers, what they serve and how busy they are",
	"No command lists the other connections, such as those of clients that only submit tasks.",
	"hillock worker ls\tList all workers\n"
	"hillock stats conns\tCount all connections, also those of other clients\n"
	"hillock worker ls -o json | jq 'map(.leased) | add'\tCount the tasks that workers hold",
	ls_options, worker_ls,
};

static int worker_done(struct cli *cli, int code, uint64_t count, const char *what)
{
	static const struct column columns[] = { { "sessions", "sessions", COLUMN_NUMBER } };
	if (code != HLK_OK)
		return cli_failed(cli, code, "worker %s", what);
	json_t *object = json_object();
	cli_set(object, "sessions", cli_integer(count));
	output_one(&cli->out, columns, COUNT_OF(columns), object);
	return CLI_OK;
}

static int worker_drain(struct cli *cli)
{
	uint64_t count = 0;
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_worker_drain(cli->client, cli->args.plain[0], &count);
	return worker_done(cli, code, count, "drain");
}

static int worker_kick(struct cli *cli)
{
	uint64_t count = 0;
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_worker_kick(cli->client, cli->args.plain[0], args_text(&cli->args, "reason"), &count);
	return worker_done(cli, code, count, "kick");
}

static const struct option kick_options[] = {
	{ "reason", OPTION_ANY, 0, "TEXT", "ended by the operator", 0, 0, "Reason to send to the worker" },
	{ 0 },
};

const struct command worker_drain_command = {
	"worker", "drain", "WORKER", 1, 1, "Stop sending work to a worker, and let it finish its current tasks",
	"WORKER is a client name, or a session number (the middle part of the worker's address). A Python app gives its tasks only its "
	"grace period, as at SIGTERM.",
	"hillock worker drain transcoder-7\tDrain a worker before you restart its machine", NULL, worker_drain,
};

const struct command worker_kick_command = {
	"worker", "kick", "WORKER", 1, 1, "Disconnect a worker, requeue its tasks and fail its pending calls",
	"WORKER is a client name or a session number. The worker may reconnect with a new session. HTTP workers that gave no name "
	"keep their tasks.",
	"hillock worker kick transcoder-7 --reason 'wrong version'\tDisconnect it immediately", kick_options, worker_kick,
};

static int worker_stop(struct cli *cli)
{
	uint64_t count = 0;
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_worker_stop(cli->client, cli->args.plain[0], &count);
	return worker_done(cli, code, count, "stop");
}

const struct command worker_stop_command = {
	"worker", "stop", "WORKER", 1, 1, "Ask a worker to exit after it finishes its current tasks",
	"WORKER is a client name or a session number. The command prints how many workers were asked. hillock work, hillock serve and "
	"programs that use hlk_worker_run then exit by themselves. A Python app gives its tasks only its grace period.",
	"hillock worker stop transcoder-7\tMake it exit. To keep it running without work, use hillock worker drain", NULL, worker_stop,
};

/* ---- one of them ---- */

static json_t *entries_json(const struct hlk_worker_show_row *row)
{
	json_t *all = json_array();
	for (size_t i = 0; i < row->entry_count; i++) {
		const struct hlk_worker_entry_row *e = &row->entries[i];
		json_t *one = json_object();
		cli_set(one, "entry", json_integer(e->entry));
		output_set_bytes(one, e->by_queue ? "queue" : "service", e->service, strlen(e->service));
		output_set_bytes(one, "params", e->params, strlen(e->params));
		cli_set(one, "credit", json_integer(e->credit));
		cli_set(one, "tasks", json_integer(e->tasks));
		cli_set(one, "calls", json_integer(e->calls));
		cli_set(one, "capacity", json_integer(e->capacity));
		cli_set(one, "cost", json_integer(e->cost));
		ENSURE(json_array_append_new(all, one) == 0);
	}
	return all;
}

static json_t *leases_json(const struct hlk_worker_show_row *row)
{
	json_t *all = json_array();
	for (size_t i = 0; i < row->lease_count; i++) {
		const struct hlk_worker_lease_row *l = &row->leases[i];
		json_t *one = json_object();
		cli_set(one, "task", cli_integer(l->task));
		cli_set(one, "attempt", json_integer(l->attempt));
		output_set_bytes(one, "queue", l->queue, strlen(l->queue));
		cli_set(one, "started", json_boolean(l->started));
		ENSURE(json_array_append_new(all, one) == 0);
	}
	return all;
}

static void show_row(const struct hlk_worker_show_row *row, void *ctx)
{
	char session[24];
	json_t *object = json_object();
	(void)snprintf(session, sizeof session, "%llx", (unsigned long long)row->session);
	cli_set(object, "session", json_string(session));
	output_set_bytes(object, "name", row->name, strlen(row->name));
	output_set_bytes(object, "identity", row->identity, strlen(row->identity));
	output_set_bytes(object, "address", row->address, strlen(row->address));
	cli_set_process(object, row->host, row->pid);
	output_set_bytes(object, "release", row->release, strlen(row->release));
	output_set_bytes(object, "vnet", row->vnet, strlen(row->vnet));
	cli_set(object, "connected_ms", cli_integer(row->connected_ms));
	cli_set(object, "state", state_json(row->blocked, row->draining, row->away, row->stuck));
	cli_set(object, "entries", entries_json(row));
	cli_set(object, "entries_total", json_integer(row->entries_total));
	cli_set(object, "leases", leases_json(row));
	cli_set(object, "leased", json_integer(row->leased));
	cli_set(object, "calls", json_integer(row->calls));
	cli_set(object, "calls_made", json_integer(row->calls_made));
	cli_set(object, "delivered_total", cli_integer(row->delivered_total));
	cli_set(object, "completed_total", cli_integer(row->completed_total));
	cli_set(object, "failed_total", cli_integer(row->failed_total));
	cli_set(object, "returned_total", cli_integer(row->returned_total));
	cli_set(object, "calls_total", cli_integer(row->calls_total));
	if (row->lease_count < row->leased)
		cli_say("%zu of the %llu tasks that %s holds are shown", row->lease_count, (unsigned long long)row->leased, row->name);
	ENSURE(json_array_append_new(ctx, object) == 0);
}

/* For people: one worker is lines, what it serves and holds a table each. */
static void print_worker(struct cli *cli, json_t *object)
{
	static const struct column lines[] = {
		{ "session", "session", COLUMN_TEXT }, { "name", "name", COLUMN_TEXT }, { "identity", "identity", COLUMN_TEXT },
		{ "host", "host", COLUMN_TEXT }, { "pid", "pid", COLUMN_NUMBER },
		{ "state", "state", COLUMN_STATE }, { "address", "address", COLUMN_TEXT }, { "release", "release", COLUMN_TEXT },
		{ "vnet", "namespace", COLUMN_TEXT }, { "connected_ms", "since", COLUMN_TIME }, { "leased", "tasks held", COLUMN_NUMBER },
		{ "calls", "calls in progress", COLUMN_NUMBER }, { "calls_made", "calls awaited", COLUMN_NUMBER },
		{ "delivered_total", "tasks total", COLUMN_NUMBER }, { "completed_total", "completed total", COLUMN_NUMBER },
		{ "failed_total", "failed total", COLUMN_NUMBER }, { "returned_total", "requeued total", COLUMN_NUMBER },
		{ "calls_total", "calls total", COLUMN_NUMBER },
	};
	static const struct column entries[] = {
		{ "entry", "REGISTRATION", COLUMN_NUMBER }, { "service", "SERVICE", COLUMN_TEXT }, { "queue", "QUEUE", COLUMN_TEXT },
		{ "params", "PARAMS", COLUMN_TEXT }, { "credit", "CREDIT", COLUMN_NUMBER | COLUMN_MINOR },
		{ "tasks", "TASKS", COLUMN_NUMBER }, { "calls", "CALLS", COLUMN_NUMBER },
		{ "capacity", "CAPACITY", COLUMN_NUMBER | COLUMN_MINOR },
	};
	static const struct column leases[] = {
		{ "task", "TASK", COLUMN_NUMBER }, { "attempt", "ATTEMPT", COLUMN_NUMBER }, { "queue", "QUEUE", COLUMN_TEXT },
		{ "started", "STARTED", COLUMN_TEXT },
	};
	const struct { const char *key; const struct column *columns; uint32_t count; } tables[] = {
		{ "entries", entries, COUNT_OF(entries) }, { "leases", leases, COUNT_OF(leases) },
	};
	output_one(&cli->out, lines, COUNT_OF(lines), json_incref(object));
	for (size_t i = 0; i < COUNT_OF(tables); i++) {
		size_t index;
		json_t *row, *rows = json_object_get(object, tables[i].key);
		if (json_array_size(rows) == 0)
			continue;
		output_begin(&cli->out, tables[i].columns, tables[i].count);
		json_array_foreach(rows, index, row)
			output_row(&cli->out, json_incref(row));
		output_end(&cli->out);
	}
}

static int worker_show(struct cli *cli)
{
	size_t index;
	json_t *all = json_array(), *object;
	int code = cli_connect(cli);
	if (code == CLI_OK) {
		code = hlk_worker_show(cli->client, cli->args.plain[0], show_row, all);
		code = code == HLK_OK ? CLI_OK : cli_failed(cli, code, "worker %s", cli->args.plain[0]);
	}
	if (code == CLI_OK && cli->out.format == OUTPUT_TABLE) {
		json_array_foreach(all, index, object)
			print_worker(cli, object);
	} else if (code == CLI_OK) {
		output_begin(&cli->out, NULL, 0);
		json_array_foreach(all, index, object)
			output_row(&cli->out, json_incref(object));
		output_end(&cli->out);
	}
	json_decref(all);
	return code;
}

const struct command worker_show_command = {
	"worker", "show", "WORKER", 1, 1, "Show a worker's services, current tasks and totals",
	"WORKER is a client name, which shows all of its sessions, or a session number.",
	"hillock worker show transcoder-7\tSee what it is working on\n"
	"hillock worker show transcoder-7 -o json | jq '.[].leases[].task'\tList the IDs of its tasks", NULL, worker_show,
};
