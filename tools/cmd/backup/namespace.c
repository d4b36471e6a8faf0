/* tools/cmd/backup/namespace.c: `hillock namespace ls`, `pause`, `resume` and `move`. broker/ownership/cells.h has the states of a move.
 *
 *   pause the source -> backup, restore --only -> check the copy -> hand over in the source -> activate the copy -> both drop
 *
 * The command keeps no state. Each step can be repeated, and the two logs say which one is next. */
#include <inttypes.h>
#include <spawn.h>
#include <sys/wait.h>
#include <unistd.h>

#include "clientlib/client/admin/ask.h"
#include "moves.h"
#include "tools/cmd/commands.h"
#include "tools/cmd/progress.h"

enum { LOOK_MS = 50, ATTEMPT_MS = 3000, PROBE_MS = 500 };

struct side {
	struct cli *cli;
	const char *url;
	struct hlk *client;
	struct hlk_error error;
	char name[MOVE_WORD]; /* of its cell, or empty */
	struct move_row move; /* of the namespace; `state` is empty if there is none */
	struct { double complete_from, gap, copying; } history; /* figures of its leader */
};

static uint64_t wait_until(const struct cli *cli)
{
	return clock_ms() + args_number(&cli->args, "wait");
}

static bool read_row(struct span line, struct move_row *row)
{
	char text[512];
	*row = (struct move_row){ .pause = 0 };
	(void)snprintf(text, sizeof text, "%.*s", (int)MIN_OF(line.len, sizeof text), (const char *)line.data);
	return sscanf(text, "%64s %64s %64s %" SCNx64 " %" SCNx64 " %" SCNx64 " %64s", row->vnet, row->state, row->cleanup, &row->pause,
		      &row->copy, &row->origin, row->cell) >= 6;
}

static bool is(const struct side *side, const char *state)
{
	return strcmp(side->move.state, state) == 0;
}

/* ---- requests ---- */

static void hang_up(struct side *side)
{
	if (side->client)
		hlk_close(side->client, 0);
	side->client = NULL;
}

/* A session that names no namespace can administer any cell. It is not resumed, because a pause refuses that. */
static int ask_once(struct side *side, const struct msg_request *request, int connect_ms, reply_fn *take)
{
	struct hlk_options options = side->cli->connect;
	options.url = side->url;
	options.vnet = "";
	int code = side->client ? HLK_OK : hlk_open(&options, &side->client, &side->error);
	if (code != HLK_OK)
		return code;
	code = hlk_ready_wait(side->client, connect_ms);
	hlk_set_timeout(side->client, request->verb == VERB_COMPACT ? (int)MIN_OF(args_number(&side->cli->args, "wait"), (uint64_t)INT32_MAX)
								    : ATTEMPT_MS);
	if (code == HLK_OK)
		code = admin_ask(side->client, request, false, "namespace move", take, side);
	if (code != HLK_OK) {
		side->error = *hlk_last_error(side->client);
		hang_up(side);
	}
	return code;
}

static bool is_temporary(int code)
{
	return code == HLK_NETWORK || code == HLK_TIMEOUT || code == HLK_UNAVAILABLE;
}

static int failed(const struct side *side, int code)
{
	const struct cause cause = cause_named(side->error.reason, side->error.subject);
	const bool is_too_old = cause_is(cause, REASON_UNKNOWN_VERB);
	cli_report_because(side->url, is_too_old ? "moving a namespace needs version 0.4.0 or later" : side->error.text, code, cause);
	return is_temporary(code) ? CLI_UNAVAILABLE : CLI_REFUSED;
}

/* Waits out a restart or an election. Returns an exit code. */
static int ask(struct side *side, const struct msg_request *request, reply_fn *take)
{
	const uint64_t until_ms = wait_until(side->cli);
	for (;;) {
		const int code = ask_once(side, request, ATTEMPT_MS, take);
		if (code == HLK_OK)
			return CLI_OK;
		if (clock_ms() >= until_ms || !(is_temporary(code) || (request->verb == VERB_COMPACT && code == HLK_WRONG_STATE)))
			return failed(side, code);
		(void)usleep(LOOK_MS * 1000);
	}
}

static void take_move(struct hlk *c, const struct msg_reply *reply, void *arg)
{
	struct side *side = arg;
	(void)c;
	(void)snprintf(side->name, sizeof side->name, "%.*s", (int)reply->text.len, reply->text.len ? (const char *)reply->text.data : "");
	if (reply->spec_count == 0 || !read_row(msg_reply_spec(reply, 0), &side->move))
		side->move = (struct move_row){ .pause = 0 };
}

static struct msg_request look_request(const struct side *side)
{
	return (struct msg_request){ .verb = VERB_VNET_MOVES, .name = span_str(side->cli->args.plain[0]) };
}

static int look(struct side *side)
{
	const struct msg_request request = look_request(side);
	return ask(side, &request, take_move);
}

static int step(struct side *side, const char *word, struct msg_request request)
{
	request.verb = VERB_VNET_MOVE;
	request.name = span_str(side->cli->args.plain[0]);
	request.text = span_str(word);
	return ask(side, &request, NULL);
}

/* Looks until the row's `field` no longer has this value. */
static int wait_while(struct side *side, const char *field, const char *value, uint64_t until_ms)
{
	int code = look(side);
	for (; code == CLI_OK && strcmp(field, value) == 0; code = look(side)) {
		if (clock_ms() >= until_ms) {
			cli_say("%s is still %s; run the command again to keep waiting", side->url, value);
			return CLI_UNAVAILABLE;
		}
		(void)usleep(LOOK_MS * 1000);
	}
	return code;
}

/* ---- the steps of a move ---- */

static int pause_source(struct side *source)
{
	const struct args *args = &source->cli->args;
	const uint64_t drain_ms = args_number(args, "drain");
	int code = step(source, "pause", (struct msg_request){ .target = span_str(args_text(args, "to")), .to_ms = drain_ms });
	if (code == CLI_OK)
		code = wait_while(source, source->move.state, "draining", wait_until(source->cli) + drain_ms);
	if (code != CLI_OK || is(source, "paused") || is(source, "moved"))
		return code;
	cli_say("the pause of namespace \"%s\" was cancelled", args->plain[0]);
	return CLI_REFUSED;
}

static int run_copy(const char *command)
{
	char *const argv[] = { strdup("sh"), strdup("-c"), strdup(command), NULL };
	int status = -1;
	pid_t child;
	if (posix_spawn(&child, "/bin/sh", NULL, NULL, argv, environ) == 0 && waitpid(child, &status, 0) != child)
		status = -1;
	for (size_t i = 0; argv[i]; i++)
		free(argv[i]);
	if (status != 0)
		cli_say("the command of --copy failed, and the namespace is still paused; run the move again, or hillock namespace resume");
	return status == 0 ? CLI_OK : CLI_PARTIAL;
}

/* Both sides have been looked at. */
static int check_copy(const struct side *source, const struct side *target)
{
	const struct args *args = &source->cli->args;
	const char *vnet = args->plain[0], *to = args_text(args, "to");
	const bool handed_over = is(source, "moved");
	if (handed_over && target->move.origin == source->move.copy && !is(target, "arriving"))
		return CLI_OK; /* it was activated, and may have paused the namespace or passed it on since */
	if (handed_over && strcmp(source->move.cleanup, "kept") != 0)
		cli_say("namespace \"%s\" has already moved to cell \"%s\", and %s is not the cell that got it", vnet, source->move.cell,
			target->url);
	else if (target->name[0] && strcmp(target->name, to) != 0)
		cli_say("%s is cell \"%s\", not \"%s\"", target->url, target->name, to);
	else if (!is(target, "arriving") && !is(target, "arrived"))
		cli_say("%s is not a copy of namespace \"%s\"; a namespace moves only to a new cell, made in an empty directory by hillock restore "
			"--only %s", target->url, vnet, vnet);
	else if (target->move.pause != source->move.pause)
		cli_say("%s is a stale copy: it was not made during the current pause of namespace \"%s\"; delete it, and make a new one",
			target->url, vnet);
	else if (handed_over && target->move.copy != source->move.copy && !args_given(args, "replace-copy"))
		cli_say("namespace \"%s\" was handed over to another copy than %s; if that copy is lost for good, add --replace-copy", vnet,
			target->url);
	else
		return CLI_OK;
	return CLI_REFUSED;
}

/* A target that answers already is checked before any client is disturbed. */
static int prepare(struct side *source, struct side *target)
{
	const struct msg_request probe = look_request(target);
	const char *copy = args_text(&source->cli->args, "copy");
	const int answer = ask_once(target, &probe, PROBE_MS, take_move);
	int code = answer == HLK_OK || is_temporary(answer) ? look(source) : failed(target, answer);
	if (code == CLI_OK && answer == HLK_OK)
		code = check_copy(source, target);
	if (code == CLI_OK)
		code = pause_source(source);
	if (code != CLI_OK || answer == HLK_OK)
		return code;
	if (copy && is(source, "paused"))
		return run_copy(copy);
	cli_say("namespace \"%s\" is %s; waiting for the new cell at %s", source->move.vnet, source->move.state, target->url);
	return CLI_OK;
}

static void take_history(struct hlk *c, const struct msg_reply *reply, void *arg)
{
	struct side *side = arg;
	(void)c;
	for (uint32_t i = 0; i < reply->stat_count; i++) {
		struct stat_item item;
		msg_reply_stat(reply, i, &item);
		if (span_eq(item.name, span_str("history_complete_from_seconds")))
			side->history.complete_from = item.value;
		else if (span_eq(item.name, span_str("history_gap_seconds")))
			side->history.gap = item.value;
		else if (span_eq(item.name, span_str("cluster_copies_history")))
			side->history.copying = item.value;
	}
}

/* The source deletes its history of the namespace, and the backup may be from a node that did not have all of it. */
static int check_history(struct side *source, struct side *target)
{
	const struct msg_request request = { .verb = VERB_STATS };
	const uint64_t until_ms = wait_until(source->cli);
	for (;;) {
		int code = ask(source, &request, take_history);
		if (code == CLI_OK)
			code = ask(target, &request, take_history);
		if (code != CLI_OK || target->history.gap <= 0)
			return code;
		if ((source->history.copying <= 0 && target->history.copying <= 0) || clock_ms() >= until_ms)
			break;
		(void)usleep(LOOK_MS * 1000);
	}

	if (source->history.copying <= 0 && target->history.complete_from <= source->history.complete_from)
		return CLI_OK;
	cli_say("%s lacks history that the source has; make a new copy from a node that is up, or add --accept-history-gap", target->url);
	return CLI_REFUSED;
}

static int check_before_hand_over(struct side *source, struct side *target)
{
	if (is(source, "moved") && source->move.copy == target->move.origin)
		return CLI_OK; /* it is decided */

	int code = step(target, "check", (struct msg_request){ .verb = 0 });
	if (code == CLI_OK && !args_given(&source->cli->args, "accept-history-gap"))
		code = check_history(source, target);
	if (code != CLI_OK)
		cli_say("namespace \"%s\" was not handed over to %s, and its clients are still waiting", source->move.vnet, target->url);
	return code;
}

static int switch_over(struct side *source, struct side *target)
{
	const struct msg_request ids = { .cursor = source->move.pause, .session = target->move.origin, .from_ms = source->move.copy };
	int code = step(source, "hand-over", ids);
	if (code == CLI_OK && is(target, "arriving"))
		code = step(target, "activate", ids);
	if (code != CLI_OK)
		return code;
	cli_say("cell \"%s\" %s namespace \"%s\"; each cell is dropping the data that it does not own", source->move.cell,
		is(target, "arriving") || is(target, "arrived") ? "now serves" : "has received", source->move.vnet);
	return step(source, "release", ids);
}

static int move(struct side *source, struct side *target)
{
	int code = prepare(source, target);
	if (code == CLI_OK)
		code = look(target);
	if (code == CLI_OK)
		code = check_copy(source, target);
	if (code == CLI_OK)
		code = check_before_hand_over(source, target);
	if (code == CLI_OK && strcmp(source->move.cleanup, "kept") == 0)
		code = switch_over(source, target);
	if (code == CLI_OK)
		code = wait_while(source, source->move.cleanup, "dropping", wait_until(source->cli));
	if (code == CLI_OK)
		code = wait_while(target, target->move.cleanup, "dropping", wait_until(source->cli));
	if (code != CLI_OK || ask(target, &(struct msg_request){ .verb = VERB_COMPACT }, NULL) == CLI_OK)
		return code;
	cli_say("the namespace has moved, but the new cell's log files may have bytes of other namespaces until hillock compact succeeds there");
	return CLI_PARTIAL;
}

/* ---- lists ---- */

struct listener { move_fn *each; void *ctx; };

static void take_moves(struct hlk *c, const struct msg_reply *reply, void *arg)
{
	const struct listener *listener = arg;
	struct move_row row;
	(void)c;
	for (uint32_t i = 0; i < reply->spec_count; i++)
		if (read_row(msg_reply_spec(reply, i), &row))
			listener->each(&row, listener->ctx);
}

int moves_list(struct hlk *client, move_fn *each, void *ctx)
{
	struct listener listener = { each, ctx };
	return admin_ask(client, &(struct msg_request){ .verb = VERB_VNET_MOVES }, true, "namespace ls", take_moves, &listener);
}

struct listing {
	struct buf rows; /* struct move_row */
	json_t *names;   /* as a set: the namespaces that have a row */
	uint64_t next;
};

static void add_row(const struct move_row *row, void *ctx)
{
	struct listing *listing = ctx;
	if (json_object_get(listing->names, row->vnet))
		return;

	(void)json_object_set_new_nocheck(listing->names, row->vnet, json_true());
	buf_append(&listing->rows, row, sizeof *row);
}

static void take_namespaces(struct hlk *c, const struct msg_reply *reply, void *arg)
{
	struct listing *listing = arg;
	(void)c;
	listing->next = reply->next;

	for (uint32_t i = 0; i < reply->stat_count; i++) {
		struct stat_item item;
		struct move_row row = { .pause = 0 };
		msg_reply_stat(reply, i, &item);
		(void)snprintf(row.vnet, sizeof row.vnet, "%.*s", (int)item.name.len, (const char *)item.name.data);
		(void)snprintf(row.state, sizeof row.state, "%s", item.value > 0 ? "foreign" : "served");
		add_row(&row, listing);
	}
}

static int by_namespace(const void *a, const void *b)
{
	return strcmp(((const struct move_row *)a)->vnet, ((const struct move_row *)b)->vnet);
}

/* A broker of version 0.4.0 ignores the text, and lists the served namespaces that have a queue or a schedule. */
static int add_other_namespaces(struct hlk *client, struct listing *listing)
{
	int code;
	do {
		const struct msg_request request = { .verb = VERB_VNET_LIST, .text = span_str("all"), .cursor = listing->next };
		code = admin_ask(client, &request, true, "namespace ls", take_namespaces, listing);
	} while (code == HLK_OK && listing->next != 0);

	if (listing->rows.len > 0)
		qsort(listing->rows.data, listing->rows.len / sizeof(struct move_row), sizeof(struct move_row), by_namespace);
	return code;
}

static void print_rows(struct cli *cli, const struct buf *rows)
{
	static const struct column columns[] = {
		{ "vnet", "NAMESPACE", COLUMN_TEXT }, { "state", "STATE", COLUMN_STATE }, { "cell", "TO", COLUMN_TEXT },
		{ "cleanup", "CLEANUP", COLUMN_TEXT },
	};
	output_begin(&cli->out, columns, COUNT_OF(columns));
	for (size_t at = 0; at < rows->len; at += sizeof(struct move_row)) {
		const struct move_row *row = (const void *)(rows->data + at);
		json_t *object = json_object();
		output_set_bytes(object, "vnet", row->vnet, strlen(row->vnet));
		cli_set(object, "state", json_string(row->state));
		cli_set(object, "cell", json_string(row->cell));
		cli_set(object, "cleanup", json_string(row->cleanup));
		output_row(&cli->out, object);
	}
	output_end(&cli->out);
}

/* ---- the commands ---- */

static int ls_run(struct cli *cli)
{
	const bool all = args_given(&cli->args, "all");
	int code = cli_connect_vnet(cli, NULL, "");
	if (code != CLI_OK)
		return code;

	struct listing listing = { .names = json_object() };
	code = moves_list(cli->client, add_row, &listing);
	if (code == HLK_OK && all)
		code = add_other_namespaces(cli->client, &listing);

	if (code == HLK_OK)
		print_rows(cli, &listing.rows);
	if (code == HLK_OK && listing.rows.len == 0 && cli->out.format == OUTPUT_TABLE) {
		(void)fflush(stdout);
		cli_say("%s", all ? "no namespace has a queue, a schedule or a client"
				  : "no namespace is moving or has moved; add --all to list all namespaces");
	}

	json_decref(listing.names);
	buf_free(&listing.rows);
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "namespace ls");
}

static int change_run(struct cli *cli)
{
	const bool moves = cli->command == &namespace_move_command, resumes = cli->command == &namespace_resume_command;
	struct side source = { .cli = cli, .url = cli->connect.url }, target = { .cli = cli };
	if (!resumes && !args_text(&cli->args, "to"))
		return cli_usage(cli, "--to must name the new cell");
	if (moves && !(target.url = args_text(&cli->args, "to-url")))
		return cli_usage(cli, "--to-url must give the address of the new cell");
	int code = cli_connect_vnet(cli, NULL, ""); /* a wrong address or token fails at once */
	if (code != CLI_OK)
		return code;
	source.client = cli->client;
	cli->client = NULL;
	code = moves ? move(&source, &target) : resumes ? step(&source, "resume", (struct msg_request){ .verb = 0 }) : pause_source(&source);
	hang_up(&source);
	hang_up(&target);
	return code;
}

#define TO_OPTION { "to", OPTION_TEXT, 0, "CELL", NULL, 0, 0, "The name of the new cell" }
#define DRAIN_OPTION { "drain", OPTION_DURATION, 0, "TIME", "30s", 0, 86400000, "How long running tasks may take to finish" }
#define WAIT_OPTION { "wait", OPTION_DURATION, 0, "TIME", "10m", 1, 86400000, "How long to wait for each step or broker" }

static const struct option ls_options[] = {
	{ "all", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Also list every other namespace that has a queue, a schedule or a client" },
	{ 0 },
};
static const struct option pause_options[] = { TO_OPTION, DRAIN_OPTION, WAIT_OPTION, { 0 } };
static const struct option resume_options[] = { WAIT_OPTION, { 0 } };
static const struct option move_options[] = {
	TO_OPTION,
	{ "to-url", OPTION_TEXT, 0, "URL", NULL, 0, 0, "The address of the new cell. It gets the same credentials as the source" },
	{ "copy", OPTION_TEXT, 0, "COMMAND", NULL, 0, 0,
	  "A shell command that makes the backup, restores it and starts the new cell. It runs after the pause, unless --to-url answers" },
	DRAIN_OPTION,
	WAIT_OPTION,
	{ "replace-copy", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Use this copy in place of an earlier one, which must never run again" },
	{ "accept-history-gap", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Go on although the new cell lacks finished tasks that the source has" },
	{ 0 },
};

const struct command namespace_ls_command = {
	"namespace", "ls", "", 0, 0, "List the moves of namespaces between cells, or all namespaces",
	"STATE is draining, paused or moved in the source, and arriving or arrived in the new cell. CLEANUP shows whether this cell has "
	"dropped the data that it does not own. With --all, a namespace without a move is served, or foreign if this cell has data of it "
	"but does not serve it.\n"
	"A namespace needs no creating: name it with --namespace, or in hillock principal add --namespaces.",
	"hillock namespace ls\tSee how far a move has come\n"
	"hillock namespace ls --all\tList all namespaces", ls_options, ls_run,
};

const struct command namespace_pause_command = {
	"namespace", "pause", "NAMESPACE", 1, 1, "Pause a namespace for a move to a new cell",
	"Deliveries stop at once. When the running tasks have finished, or after --drain, the broker disconnects the namespace's clients "
	"and stops its timers and schedules. The command returns then. Clients keep trying to reconnect.",
	"hillock namespace pause shop --to b\tPause before you make the backup", pause_options, change_run,
};

const struct command namespace_resume_command = {
	"namespace", "resume", "NAMESPACE", 1, 1, "Cancel the pause of a namespace",
	"It is refused once the source has logged that the namespace has moved. Copies from the cancelled pause can never be used.",
	"hillock namespace resume shop\tCancel a move", resume_options, change_run,
};

const struct command namespace_move_command = {
	"namespace", "move", "NAMESPACE", 1, 1, "Move a namespace to a new cell",
	"The command pauses the namespace, and waits until a copy from this pause answers at --to-url. To make that copy, back up the "
	"source's leader, run hillock restore --only and hillockd recover, and start the broker. The command then hands the namespace "
	"over, and waits until each cell has dropped the data that it does not own.\n"
	"If the command or a broker fails, run the same command again. The exit code is 3 if --copy fails, 4 if a broker does not answer "
	"in time, and 5 if the move is refused.",
	"hillock namespace move shop --to b --to-url tcp://b.example:4333 --copy ./make-cell-b.sh\tRun a whole move", move_options, change_run,
};
