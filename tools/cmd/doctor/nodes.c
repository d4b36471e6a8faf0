/* tools/cmd/doctor/nodes.c: see nodes.h. */
#include "nodes.h"

#include <errno.h>
#include <inttypes.h>
#include <math.h>

#include "tools/cmd/cluster.h"
#include "wire/msg/node.h"

enum { LAG_ENTRIES = 5000, NODES_MAX = 16, NODE_WAIT_MS = 1500 };

/* ---- what is wrong with a node, by its figures ---- */

static const char *remedy_of(const char *cause)
{
	static const struct { const char *prefix, *remedy; } remedies[] = {
		{ "disk", "free disk space, or finish or purge tasks" },
		{ "open_files", "raise the broker's ulimit -Hn" },
		{ "cell_owners", "point the clients at the cell that owns their namespace" },
		{ "memory_cap", "finish or purge tasks, or add memory" },
		{ "queue_length_max", "add workers, or raise the queue's length_max" },
		{ "principal_", "raise the principal's limit with hillock principal set" },
		{ "login_failures_max", "find the client with the wrong credentials" },
		{ "conn_out_max", "find the client that does not read" },
	};
	for (size_t i = 0; i < COUNT_OF(remedies); i++)
		if (strncmp(cause, remedies[i].prefix, strlen(remedies[i].prefix)) == 0)
			return remedies[i].remedy;
	return "raise that setting, or lower the load";
}

/* The broker reports refusing_NAME for each cause. Returns false if no client was refused lately. */
bool describe_refusals(const struct doctor *d, char *text, size_t size)
{
	static const char prefix[] = "refusing_";
	text[0] = '\0';
	for (const struct figure *f = d->figures; f < d->figures + d->figure_count; f++) {
		if (f->value <= 0 || strncmp(f->name, prefix, strlen(prefix)) != 0)
			continue;

		const char *cause = f->name + strlen(prefix);
		const size_t at = strlen(text);
		(void)snprintf(text + at, size - at, "%s%s (%s)", at ? ", " : "", cause, remedy_of(cause));
	}
	return text[0] != '\0';
}

/* Returns false if the history has no gap that matters. */
bool describe_gap(const struct doctor *d, char *text, size_t size)
{
	const double *gap = figure(d, "history_gap_seconds"), *from = figure(d, "history_complete_from_seconds");
	const double *now = figure(d, "time_seconds");
	char ago[32];
	if (!gap || !from || !now || *gap <= 0)
		return false;

	(void)snprintf(text, size, "tasks that finished more than %s ago may be missing", about(fmax(0, floor(*now - *from)), ago));
	return true;
}

void look_claim_wait(struct doctor *d, const struct doctor *node, const char *name)
{
	const double *seconds = figure(node, "takeover_claim_wait_seconds");
	if (seconds && *seconds == 0)
		row(d, "claim wait", "warn", "claim_wait is 0%s%s, so a crash or a failover runs the newest tasks of living workers twice; remove the "
		    "setting, unless you may have to go back to version 0.5.0", name[0] ? " on node " : "", name);
}

/* At these limits the broker cannot send a message. */
bool was_closed_at_once(const struct hlk_error *error)
{
	return cause_is(cause_named(error->reason, NULL), REASON_CONNECTION_CLOSED);
}

const char closed_at_once[] =
	"the connection was closed at once, as a broker does at conns_max, tls_memory_max, address_conns_max, address_rate or its limit on "
	"open files, or before it has a store. The broker's log has the cause: a limit is in the line \"limit refused\"";

struct hlk *connect_to_node(const struct cli *cli, const char *url, struct hlk_error *error)
{
	struct hlk_options options = cli->connect;
	struct hlk *client = NULL;
	options.url = url;
	options.this_node = true;
	if (hlk_open(&options, &client, error) != HLK_OK)
		return NULL;

	hlk_set_timeout(client, NODE_WAIT_MS);
	if (hlk_ready_wait(client, NODE_WAIT_MS) == HLK_OK)
		return client;

	*error = *hlk_last_error(client);
	hlk_close(client, 0);
	return NULL;
}

/* ---- the members ---- */

struct nodes_seen {
	uint32_t count, certificates, expired;
	uint64_t expires_ms; /* the earliest, which is that of node `expires_first` */
	char leader[64], release[64], odd[400], expires_first[64];
	const char *advice;  /* about the nodes in `split`, which a recovery has separated */
	char split[256];
	char absent[400];    /* all nodes that are not up, each after a comma */
	char setting[256];   /* the first advisory setting that differs between nodes */
	char cordoned[400];  /* all nodes that are cordoned, each after a comma */
	bool has_cordoned_leader;
	bool counts_elections;
	double elections;    /* unplanned ones in the last hour: the most that a node reports */
	uint32_t follower_count;
	struct follower { char name[64], url[256]; } followers[NODES_MAX]; /* that run */
};

static void take_certificate(struct nodes_seen *seen, const struct hlk_node_row *node)
{
	if (node->certificate_expires_ms == 0)
		return;
	seen->expired += days_until((double)node->certificate_expires_ms / 1e3) <= 0;
	if (seen->certificates++ > 0 && node->certificate_expires_ms >= seen->expires_ms)
		return;
	seen->expires_ms = node->certificate_expires_ms;
	(void)snprintf(seen->expires_first, sizeof seen->expires_first, "%s", node->name);
}

static void look_certificates(struct doctor *d, const struct nodes_seen *seen)
{
	const double days = days_until((double)seen->expires_ms / 1e3);
	char unknown[64] = "";
	if (seen->certificates < seen->count)
		(void)snprintf(unknown, sizeof unknown, "; unknown for %u of the nodes", seen->count - seen->certificates);
	if (seen->expired > 0)
		row(d, "certificates", "fail", "expired on %u of the nodes, first on %s: renew and reload before you restart a node%s", seen->expired,
		    seen->expires_first, unknown);
	else if (seen->certificates > 0)
		row(d, "certificates", expiry_state(days), "the first to expire is that of node %s, in %.1f days%s", seen->expires_first, days, unknown);
}

static void take_cordon(struct nodes_seen *seen, const struct hlk_node_row *node)
{
	const size_t at = strlen(seen->cordoned);
	if (!node->cordoned)
		return;

	(void)snprintf(seen->cordoned + at, sizeof seen->cordoned - at, ", %.63s", node->name);
	seen->has_cordoned_leader = seen->has_cordoned_leader || strcmp(node->role, "leader") == 0;
}

/* It has a row only during a maintenance. */
static void put_cordons(struct doctor *d, const struct nodes_seen *seen)
{
	if (seen->cordoned[0])
		row(d, "cordon", "warn", "cordoned:%s%s; after the maintenance, run hillock cluster uncordon NODE", seen->cordoned + 1,
		    seen->has_cordoned_leader ? "; the leader is cordoned, and no other node can take over" : "");
}

static void take_follower(struct nodes_seen *seen, const struct hlk_node_row *node)
{
	const size_t at = strlen(seen->absent);
	if (strcmp(node->state, "up") != 0)
		(void)snprintf(seen->absent + at, sizeof seen->absent - at, ", %.63s is %.20s", node->name, node->state);

	if (strcmp(node->role, "leader") == 0 || strcmp(node->state, "down") == 0 || seen->follower_count == NODES_MAX)
		return;
	struct follower *f = &seen->followers[seen->follower_count++];
	(void)snprintf(f->name, sizeof f->name, "%s", node->name);
	(void)snprintf(f->url, sizeof f->url, "%s", node->url);
}

static void take_setting(struct nodes_seen *seen, const struct hlk_node_row *node)
{
	if (!seen->setting[0])
		(void)snprintf(seen->setting, sizeof seen->setting, "%s", node->difference);
}

static void take_node(const struct hlk_node_row *node, void *ctx)
{
	struct nodes_seen *seen = ctx;
	const char *advice = cluster_split_advice(node);
	size_t used = strlen(seen->split);
	if (advice) {
		seen->advice = advice;
		(void)snprintf(seen->split + used, sizeof seen->split - used, "%s%.63s is %s", used ? ", " : "", node->name,
			       strcmp(node->role, "stale") == 0 ? node->role : node->state);
	}
	if (seen->count++ == 0)
		(void)snprintf(seen->release, sizeof seen->release, "%s", node->release);
	if (strcmp(node->role, "leader") == 0)
		(void)snprintf(seen->leader, sizeof seen->leader, "%s", node->name);
	take_certificate(seen, node);
	take_follower(seen, node);
	take_setting(seen, node);
	take_cordon(seen, node);
	if (strcmp(node->state, "up") != 0) /* it names all nodes that are not up, and the detail of the last */
		(void)snprintf(seen->odd, sizeof seen->odd, ";%.150s%s%.240s", seen->absent + 1, node->detail[0] ? ": " : "", node->detail);
	else if (!seen->odd[0] && (node->clock_ms > SKEW_MS || node->clock_ms < -SKEW_MS))
		(void)snprintf(seen->odd, sizeof seen->odd, "; the clock of %.63s is %+.0f s from the leader's", node->name,
				(double)node->clock_ms / 1e3);
	else if (!seen->odd[0] && node->lag > LAG_ENTRIES)
		(void)snprintf(seen->odd, sizeof seen->odd, "; %.63s is %" PRIu64 " entries behind", node->name, node->lag);
	else if (!seen->odd[0] && strcmp(node->release, seen->release) != 0)
		(void)snprintf(seen->odd, sizeof seen->odd, "; they run different releases");
}

/* Fills in the figures of `node`. Returns NULL, or why it could not be asked. */
static const char *ask_follower(const struct cli *cli, const char *url, struct doctor *node, struct hlk_error *error)
{
	if (strncmp(cli->url, "unix://", 7) == 0) /* an attempt elsewhere would count as a failed login */
		return "the credentials of a unix socket count only on this node";
	if (!url[0])
		return "it advertises no address";

	struct hlk *client = connect_to_node(cli, url, error);
	if (!client)
		return was_closed_at_once(error) ? closed_at_once : error->text;

	const int code = hlk_stats(client, take_figure, node);
	hlk_close(client, 0);
	if (code != HLK_OK)
		return hlk_error_text(code);
	return figure(node, "history_gap_seconds") ? NULL : "its version does not report them";
}

/* A leader before 0.6.0 does not count elections, but its followers may. */
static void take_elections(struct nodes_seen *seen, const struct doctor *node)
{
	const double *count = figure(node, "cluster_elections_unplanned_last_hour");
	if (!count)
		return;

	seen->counts_elections = true;
	seen->elections = fmax(seen->elections, *count);
}

static void put_elections(struct doctor *d, const struct nodes_seen *seen)
{
	if (!seen->counts_elections)
		row(d, "elections", "skip", "not checked: the nodes that were asked do not count elections; that needs version 0.6.0");
	else if (seen->elections >= NODE_ELECTIONS_ALARMING)
		row(d, "elections", "warn", "the leader keeps changing: %s%.0f unplanned elections in the last hour. The nodes log each with its "
		    "cause, as \"cluster election\". If leaders are silent, give them more CPU or raise cluster_election",
		    seen->elections >= NODE_ELECTIONS ? "at least " : "", seen->elections);
	else
		row(d, "elections", "ok", "%.0f unplanned in the last hour", seen->elections);
}

/* Returns true, without a row, if all is well with it. */
static bool look_follower(struct doctor *d, struct nodes_seen *seen, const struct follower *f)
{
	struct doctor *node = calloc(1, sizeof *node);
	struct hlk_error error = { .code = HLK_OK };
	char refusals[800], gap[128];
	ENSURE(node != NULL);

	const char *obstacle = ask_follower(d->cli, f->url, node, &error);
	const bool refuses = describe_refusals(node, refusals, sizeof refusals), has_gap = describe_gap(node, gap, sizeof gap);
	take_elections(seen, node);
	look_claim_wait(d, node, f->name);
	free(node);

	if (obstacle == closed_at_once)
		row(d, "nodes", "warn", "%s: %s", f->name, obstacle);
	else if (obstacle)
		row(d, "nodes", "skip", "not checked: the refusals and the history of %s: %s; see its metrics", f->name, obstacle);
	if (refuses)
		row(d, "nodes", "warn", "%s has refused clients in the last minute: %s", f->name, refusals);
	if (has_gap)
		row(d, "nodes", "warn", "the history of %s has a gap: %s", f->name, gap);
	return !obstacle && !refuses && !has_gap;
}

/* All other rows are about the leader, but each node has its own connections and history. */
static void look_followers(struct doctor *d, struct nodes_seen *seen)
{
	uint32_t well = 0;
	for (uint32_t i = 0; i < seen->follower_count; i++)
		well += look_follower(d, seen, &seen->followers[i]);

	if (well > 0 && well == seen->follower_count)
		row(d, "nodes", "ok", "no running follower refuses clients or has a gap in its history");
}

static void put_majority(struct doctor *d, const struct nodes_seen *seen, uint32_t may_lose)
{
	if (seen->leader[0])
		row(d, "cluster", may_lose == 0 ? "fail" : seen->odd[0] ? "warn" : "ok", "%s leads %u nodes, of which %u more may fail%s",
		    seen->leader, seen->count, may_lose, seen->odd);
	else
		row(d, "cluster", "fail", "there is no leader, so all clients are refused%s; an election needs a majority of the %u nodes",
		    seen->absent, seen->count);
}

void look_without_leader(struct doctor *d)
{
	struct nodes_seen seen = { 0 };
	struct hlk_error error;
	uint32_t may_lose = 0;
	struct hlk *client = connect_to_node(d->cli, d->cli->connect.url, &error);
	if (!client)
		return;

	if (hlk_cluster_show(client, &may_lose, take_node, &seen) == HLK_OK)
		put_majority(d, &seen, may_lose);

	/* A cluster that keeps electing is often found between two leaders. */
	if (hlk_stats(client, take_figure, d) == HLK_OK)
		take_elections(&seen, d);
	if (seen.counts_elections)
		put_elections(d, &seen);
	if (seen.advice)
		row(d, "recovery", "fail", "%s: %s", seen.split, seen.advice);
	hlk_close(client, 0);
}

void look_cluster(struct doctor *d)
{
	struct nodes_seen seen = { 0 };
	uint32_t may_lose = 0;
	if (d->stats_code == HLK_OK && !figure(d, "cluster_nodes"))
		return;
	if (d->stats_code != HLK_OK) {
		lacks_figures(d, "cluster");
		return;
	}
	int code = hlk_cluster_show(d->cli->client, &may_lose, take_node, &seen);
	if (code != HLK_OK) {
		not_checked(d, "cluster", code);
		return;
	}
	put_majority(d, &seen, may_lose);
	take_elections(&seen, d);
	look_followers(d, &seen);
	put_elections(d, &seen);
	put_cordons(d, &seen);
	look_certificates(d, &seen);
	if (seen.setting[0])
		row(d, "settings", "warn", "%s; make them equal, because the cluster behaves differently with each leader", seen.setting);
	if (seen.advice)
		row(d, "recovery", "fail", "%s: %s", seen.split, seen.advice);
	const double *incomplete = figure(d, "cluster_incomplete_lists");
	if (incomplete && *incomplete > 0)
		row(d, "members", "warn", "on %.0f of the nodes the setting cluster omits a member (see list_incomplete in their logs): list all "
		    "members, or such a node can create a second store after it loses its disk", *incomplete);
}
