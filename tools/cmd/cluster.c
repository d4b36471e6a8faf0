/* tools/cmd/cluster.c: `hillock cluster show`, `add`, `rm`, `transfer`, `cordon` and `uncordon`. */
#include "cluster.h"

#include "commands.h"
#include "removal.h"

#include <time.h>

enum { LOOK_MS = 20, TRANSFER_LOOKS = 250 };

struct seen { json_t *rows; uint32_t may_lose, up; bool removed, expired; const char *advice; char leader[64]; };

static void count_up(const struct hlk_node_row *row, void *ctx) { *(uint32_t *)ctx += strcmp(row->state, "up") == 0; }

const char *cluster_split_advice(const struct hlk_node_row *row)
{
	if (strcmp(row->state, "diverged") == 0)
		return "the nodes have diverged through a recovery or a restore, and cannot tell which side is the later one. Both may confirm "
		       "tasks: stop one side now, and keep its data directories";
	if (strcmp(row->role, "stale") == 0)
		return "stale nodes have data from before a recovery. If the recovered node has your tasks, stop them, move their data directories "
		       "aside, and start them empty. Keep those directories: they may have the only copy of some tasks. If the "
		       "recovery was a mistake, stop the recovered node instead";
	return NULL;
}

static void take_row(const struct hlk_node_row *row, void *ctx)
{
	struct seen *seen = ctx;
	const char *const texts[][2] = { { "name", row->name }, { "role", row->role }, { "state", row->state }, { "url", row->url },
					 { "address", row->address }, { "release", row->release }, { "detail", row->detail } };
	json_t *object = json_object();
	for (size_t i = 0; i < COUNT_OF(texts); i++)
		output_set_bytes(object, texts[i][0], texts[i][1], strlen(texts[i][1]));
	cli_set(object, "lag", cli_integer(row->lag));
	cli_set(object, "disk_free_bytes", cli_integer(row->disk_free));
	cli_set(object, "clock_ms", json_integer(row->clock_ms));
	cli_set(object, "certificate_expires_ms", row->certificate_expires_ms ? cli_integer(row->certificate_expires_ms) : json_null());
	if (row->may_stop >= 0)
		cli_set(object, "may_stop", json_boolean(row->may_stop));
	cli_set(object, "cordoned", json_boolean(row->cordoned));
	count_up(row, &seen->up);
	ENSURE(json_array_append_new(seen->rows, object) == 0);
	seen->expired = seen->expired || (row->certificate_expires_ms != 0 && row->certificate_expires_ms / 1000 <= (uint64_t)time(NULL));
	seen->advice = seen->advice ? seen->advice : cluster_split_advice(row);
	seen->removed = seen->removed || strcmp(row->state, "removed") == 0;
	if (strcmp(row->role, "leader") == 0)
		(void)snprintf(seen->leader, sizeof seen->leader, "%s", row->name);
}

static int look(struct cli *cli, struct seen *seen)
{
	json_decref(seen->rows);
	*seen = (struct seen){ .rows = json_array() };
	int code = cli->client ? CLI_OK : cli_connect_vnet(cli, NULL, "");
	if (code != CLI_OK)
		return code;
	code = hlk_cluster_show(cli->client, &seen->may_lose, take_row, seen);
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "cluster show");
}

/* The broker decides. For one of 0.2.0: a node that is absent or has no vote does not count, so stopping it changes nothing. */
static bool may_stop(const struct seen *seen, const json_t *row)
{
	if (json_object_get(row, "may_stop"))
		return json_is_true(json_object_get(row, "may_stop"));
	const char *role = json_string_value(json_object_get(row, "role")), *state = json_string_value(json_object_get(row, "state"));
	bool absent = strcmp(state, "down") == 0 || strcmp(state, "foreign") == 0 || strcmp(state, "incompatible") == 0;
	return seen->leader[0] && (seen->may_lose > 0 || strcmp(role, "standby") == 0 || absent);
}

static void print(struct cli *cli, const struct seen *seen)
{
	static const struct column columns[] = {
		{ "name", "NAME", COLUMN_TEXT }, { "role", "ROLE", COLUMN_STATE }, { "state", "STATE", COLUMN_STATE },
		{ "lag", "LAG", COLUMN_NUMBER }, { "disk", "DISK", COLUMN_NUMBER | COLUMN_SECONDARY },
		{ "clock", "CLOCK", COLUMN_NUMBER | COLUMN_SECONDARY }, { "release", "RELEASE", COLUMN_TEXT | COLUMN_MINOR },
		{ "url", "URL", COLUMN_TEXT | COLUMN_SECONDARY }, { "stop", "MAY-STOP", COLUMN_TEXT },
	};
	output_begin(&cli->out, columns, COUNT_OF(columns));
	for (size_t i = 0; i < json_array_size(seen->rows); i++) {
		json_t *row = json_incref(json_array_get(seen->rows, i));
		cli_set(row, "may_stop", json_boolean(may_stop(seen, row)));
		cli_set(row, "may_lose", cli_integer(seen->may_lose));
		if (cli->out.format == OUTPUT_TABLE)
			cli_set(row, "stop", json_string(may_stop(seen, row) ? "yes" : "no"));
		if (cli->out.format == OUTPUT_TABLE && strcmp(json_string_value(json_object_get(row, "state")), "down") != 0) {
			cli_set(row, "disk", json_sprintf("%.1fGB", json_number_value(json_object_get(row, "disk_free_bytes")) / 1e9));
			cli_set(row, "clock", json_sprintf("%+.0fms", json_number_value(json_object_get(row, "clock_ms"))));
		}
		output_row(&cli->out, row);
	}
	output_end(&cli->out);
	(void)fflush(stdout);
	for (size_t i = 0; i < json_array_size(seen->rows) && cli->out.format == OUTPUT_TABLE; i++) {
		const json_t *row = json_array_get(seen->rows, i);
		const char *detail = json_string_value(json_object_get(row, "detail"));
		if (detail && detail[0])
			cli_say("node %s: %s", json_string_value(json_object_get(row, "name")), detail);
	}
}

static int show_run(struct cli *cli)
{
	struct seen seen = { 0 };
	cli->connect.this_node = true;
	int code = look(cli, &seen);
	if (code == CLI_OK && seen.removed && seen.leader[0]) { /* its list of members is old */
		hlk_close(cli->client, 0);
		cli->client = NULL;
		cli->connect.this_node = false;
		code = look(cli, &seen);
	}
	if (code == CLI_OK)
		print(cli, &seen);
	json_decref(seen.rows);
	if (code == CLI_OK && seen.advice) {
		cli_say("%s", seen.advice);
		return seen.leader[0] && seen.may_lose > 0 ? CLI_OK : CLI_PARTIAL;
	}
	if (code != CLI_OK || (seen.leader[0] && seen.may_lose > 0))
		return code;
	cli_say("%s", seen.leader[0] && seen.expired ? "do not stop another node: a node with an expired certificate could not rejoin"
		      : seen.leader[0] ? "do not stop another node: one more loss would stop the cluster"
				       : "do not stop another node: there is no leader, as far as this node sees, and electing one takes a majority");
	return CLI_PARTIAL;
}

static int change_run(struct cli *cli)
{
	const char *name = cli->args.plain[0];
	int code = cli_connect_vnet(cli, NULL, "");
	if (code != CLI_OK)
		return code;

	const bool adds = cli->command == &cluster_add_command;
	code = adds ? hlk_cluster_add(cli->client, name, cli->args.plain[1]) : hlk_cluster_remove(cli->client, name);
	const bool succeeded = adds ? code == HLK_OK : removal_succeeded(cli, code);
	return succeeded ? CLI_OK : cli_failed(cli, code, "cluster %s %s", cli->command->verb, name);
}

static bool is_cordoned(const struct seen *seen, const char *name)
{
	for (size_t i = 0; i < json_array_size(seen->rows); i++) {
		const json_t *row = json_array_get(seen->rows, i);
		if (strcmp(json_string_value(json_object_get(row, "name")), name) == 0)
			return json_is_true(json_object_get(row, "cordoned"));
	}
	return false;
}

/* What a command has asked for, and waits to see. */
struct goal { const char *node; char leader[64]; uint32_t up; };

/* A new leader calls a node down until that node has answered it, so as many nodes must be up as before. */
static bool is_reached(const struct cli *cli, const struct seen *seen, const struct goal *goal)
{
	if (strcmp(seen->leader, goal->leader) != 0 || seen->up < goal->up)
		return false;
	return cli->command == &cluster_transfer_command || is_cordoned(seen, goal->node) == (cli->command == &cluster_cordon_command);
}

static int ask_for(struct cli *cli, struct goal *goal)
{
	const int code = hlk_cluster_show(cli->client, NULL, count_up, &goal->up);
	if (code != HLK_OK)
		return code;

	if (cli->command == &cluster_cordon_command)
		return hlk_cluster_cordon(cli->client, goal->node, goal->leader, sizeof goal->leader);
	if (cli->command == &cluster_uncordon_command)
		return hlk_cluster_uncordon(cli->client, goal->node, goal->leader, sizeof goal->leader);
	return hlk_cluster_transfer(cli->client, goal->node, goal->leader, sizeof goal->leader);
}

static int exit_code_of(const struct cli *cli, const struct seen *seen, const struct goal *goal)
{
	if (cli->command == &cluster_transfer_command && strcmp(seen->leader, goal->leader) != 0) {
		cli_say("node \"%s\" has not become the leader; see hillock cluster show", goal->leader);
		return CLI_PARTIAL;
	}
	if (cli->command == &cluster_cordon_command && (!seen->leader[0] || strcmp(seen->leader, goal->node) == 0)) {
		cli_say("node \"%s\" is cordoned, but no other node has taken the lead; see hillock cluster show", goal->node);
		return CLI_PARTIAL;
	}
	return CLI_OK;
}

/* The node that was asked first is asked again, for credentials may hold there alone, as on a unix socket. */
static int leadership_run(struct cli *cli)
{
	struct seen seen = { 0 };
	struct goal goal = { .node = cli->args.plain_count > 0 ? cli->args.plain[0] : NULL };
	int code = cli_connect_vnet(cli, NULL, "");
	if (code != CLI_OK)
		return code;

	code = ask_for(cli, &goal);
	if (code != HLK_OK)
		return cli_failed(cli, code, "cluster %s", cli->command->verb);

	hlk_close(cli->client, 0);
	cli->client = NULL;
	cli->connect.this_node = true;
	for (int i = 0; (code = look(cli, &seen)) == CLI_OK && !is_reached(cli, &seen, &goal) && i < TRANSFER_LOOKS; i++)
		(void)hlk_run(cli->client, LOOK_MS);

	if (code == CLI_OK) {
		print(cli, &seen);
		code = exit_code_of(cli, &seen, &goal);
	}
	json_decref(seen.rows);
	return code;
}

const struct command cluster_show_command = {
	"cluster", "show", "", 0, 0, "Show the cluster's nodes, with their roles, health and lag",
	"Any node answers with the leader's view, or with its own if there is no leader. LAG counts log entries, DISK is free space, and "
	"CLOCK is relative to the node that answers. MAY-STOP (may_stop in JSON) shows whether you can stop that node now. In JSON, "
	"may_lose is the number of voters that may fail. Lines below the table (detail in JSON) name expiring certificates, settings "
	"that differ, and cordoned nodes (cordoned in JSON).\n"
	"The exit code is 0 if another node may stop. It is 3 if there is no leader, if one more failure would stop the cluster, or if a "
	"voter's certificate has expired.",
	"hillock cluster show\tCheck the cluster before you stop a node\n"
	"hillock cluster show -o json\tGet the same as JSON", NULL, show_run,
};

const struct command cluster_add_command = {
	"cluster", "add", "NAME URL", 2, 2, "Add a node to the cluster",
	"URL is the address at which the other nodes connect to the new one. Start the node with an empty data directory, before or "
	"after this command. It is a standby until it has copied all data, and then becomes a voter. You do not need this command for a "
	"node whose disk was replaced.",
	"hillock cluster add d tls://d.example:4335\tAdd a fourth node", NULL, change_run,
};

const struct command cluster_rm_command = {
	"cluster", "rm", "NAME", 1, 1, "Remove a node from the cluster",
	"The node stays out until you add it again. You cannot remove the leader. A majority of the remaining nodes must be up and have "
	"every blob.",
	"hillock cluster rm c\tRetire node c", removal_options, change_run,
};

const struct command cluster_transfer_command = {
	"cluster", "transfer", "[NAME]", 0, 1, "Transfer leadership to another node",
	"Clients reconnect to the new leader automatically, and workers keep their running tasks. "
	"A leader that receives SIGTERM also transfers "
	"leadership.",
	"hillock cluster transfer b\tMake node b the leader\n"
	"hillock cluster transfer\tChoose any node that is up to date", NULL, leadership_run,
};

const struct command cluster_cordon_command = {
	"cluster", "cordon", "NODE", 1, 1, "Keep a node from leading during its maintenance",
	"The node must be running. It goes on copying the log, voting and relaying clients, and leads only if no other node can. If it "
	"leads now, it transfers the leadership. The cordon lasts until you run cluster uncordon, also over restarts. The output is that "
	"of cluster show.\n"
	"The exit code is 0 if another node leads. It is 3 if the node is cordoned, but no other node has taken the lead.",
	"hillock cluster cordon b\tPrepare node b for maintenance", NULL, leadership_run,
};

const struct command cluster_uncordon_command = {
	"cluster", "uncordon", "NODE", 1, 1, "Let a cordoned node lead again",
	"The node must be running. The leader stays, unless it is cordoned itself. The output is that of cluster show.",
	"hillock cluster uncordon b\tEnd the maintenance of node b", NULL, leadership_run,
};
