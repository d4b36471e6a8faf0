/* tools/cmd/stats.c: `hillock stats` and `hillock checkpoint`: the broker as a whole. */
#include "commands.h"
#include "served.h"

struct stats {
	struct cli *cli;
	const char *prefix;
	json_t *all;
};

static void stat_row(const char *name, double value, void *ctx)
{
	struct stats *stats = ctx;
	if (stats->prefix && strncmp(name, stats->prefix, strlen(stats->prefix)) != 0)
		return;
	bool whole = value >= -9e15 && value <= 9e15 && value == (double)(int64_t)value;
	json_t *number = whole ? json_integer((json_int_t)value) : json_real(value);
	if (stats->cli->out.format == OUTPUT_TABLE) {
		json_t *row = json_object();
		cli_set(row, "name", json_string(name));
		cli_set(row, "value", number);
		output_row(&stats->cli->out, row);
	} else {
		cli_set(stats->all, name, number);
	}
}

struct role { bool follows, alone; };

static void take_role(const char *name, double value, void *ctx)
{
	struct role *role = ctx;
	role->follows = role->follows || (strcmp(name, "cluster_leads") == 0 && value == 0);
	role->alone = role->alone || (strcmp(name, "cluster_has_leader") == 0 && value == 0);
}

/* One URL means that node. Several URLs mean the cluster: its leader, or any node if there is none. */
static int connect_for_stats(struct cli *cli)
{
	struct role role = { false, false };
	cli->connect.this_node = !served;
	int code = cli_connect(cli);
	if (code != CLI_OK || served || (!strchr(cli->url, ',') && strncmp(cli->url, "find://", 7) != 0))
		return code;
	if (hlk_stats(cli->client, take_role, &role) == HLK_OK && (!role.follows || role.alone)) {
		if (role.follows)
			cli_say("the cluster has no leader: these are the metrics of the first node that answered");
		return CLI_OK;
	}
	hlk_close(cli->client, 0);
	cli->client = NULL;
	cli->connect.this_node = false;
	return cli_connect(cli);
}

static int stats_run(struct cli *cli)
{
	static const struct column columns[] = { { "name", "NAME", COLUMN_TEXT }, { "value", "VALUE", COLUMN_NUMBER } };
	struct stats stats = { cli, cli->args.plain_count ? cli->args.plain[0] : NULL, NULL };
	int code = connect_for_stats(cli);
	if (code != CLI_OK)
		return code;
	stats.all = json_object();
	if (cli->out.format == OUTPUT_TABLE)
		output_begin(&cli->out, columns, COUNT_OF(columns));
	code = hlk_stats(cli->client, stat_row, &stats);
	if (code != HLK_OK) {
		json_decref(stats.all);
		return cli_failed(cli, code, "stats");
	}
	if (cli->out.format == OUTPUT_TABLE) {
		output_end(&cli->out);
		json_decref(stats.all);
	} else {
		output_one(&cli->out, columns, COUNT_OF(columns), stats.all);
	}
	return CLI_OK;
}

const struct command stats_command = {
	"stats", NULL, "[PREFIX]", 0, 1, "Print the broker's metrics (counters and gauges)",
	"In a cluster, a single URL gives the metrics of that node, whether or not it is the leader. Several URLs give the leader's metrics.",
	"hillock stats\tPrint all metrics\n"
	"hillock stats process_\tPrint the metrics with this prefix\n"
	"hillock stats conns\tCount the connections of clients. hillock worker ls lists those of workers\n"
	"hillock stats -o json | jq .process_cpu_seconds_total\tPrint one value", NULL, stats_run,
};

static int node_reload(struct cli *cli)
{
	cli->connect.this_node = true;
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	char text[512];
	code = hlk_node_reload_text(cli->client, text, sizeof text);
	if (code == HLK_OK && text[0])
		cli_say("%s", text);
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "node reload");
}

const struct command node_reload_command = {
	"node", "reload", "", 0, 0, "Reload the broker's certificates and settings",
	"This does the same as SIGHUP, and reports the outcome. Existing connections stay open, and new ones use the new certificates. "
	"If the new certificates are invalid, the broker reports why and keeps the old ones.\n"
	"Limits and the defaults for new queues take effect immediately. The command lists the other changed settings, which need a "
	"restart. It fails if the next start would refuse the settings.\n"
	"In a cluster, only the first node that answers is reloaded. That node also reads cluster_key again, and closes the links that "
	"were opened with a key that the file no longer has.",
	"hillock node reload\tReload after you renew a certificate or change a setting", NULL, node_reload,
};
static int checkpoint_run(struct cli *cli)
{
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_checkpoint(cli->client);
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "checkpoint");
}

const struct command checkpoint_command = {
	"checkpoint", NULL, "", 0, 0, "Write a checkpoint now, so that the broker's next start is fast", NULL,
	"hillock checkpoint\tRun it before a backup or a planned restart", NULL, checkpoint_run,
};
