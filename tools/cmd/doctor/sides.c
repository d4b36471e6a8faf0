/* tools/cmd/doctor/sides.c: asks each of several URLs, to find out whether two of them serve separate copies of one store.
 *
 * Nodes find that out themselves only if they have a link. A store that runs as a single broker has none, so only clients see both. */
#include "nodes.h"

enum { SIDES_MAX = 16 };

struct side {
	char url[256];
	bool clustered, serves;
	bool identified; /* It reports the next two figures, as brokers do since 0.6.0. */
	double origin;   /* Equal for a store and its copies. */
	double history;  /* Differs between those copies. */
};

/* False if it does not answer. */
static bool ask(const struct cli *cli, struct side *side)
{
	struct hlk_error error;
	struct hlk *client = connect_to_node(cli, side->url, &error);
	if (!client)
		return false;

	struct doctor *node = calloc(1, sizeof *node);
	ENSURE(node != NULL);
	const bool answered = hlk_stats(client, take_figure, node) == HLK_OK;
	hlk_close(client, 0);

	const double *has_leader = figure(node, "cluster_has_leader");
	side->clustered = figure(node, "cluster_nodes") != NULL;
	side->serves = !side->clustered || !has_leader || *has_leader > 0;

	/* A single broker's term stays the same while it runs, and skips at random after a recovery or a restore. */
	const double *origin = figure(node, "log_origin");
	const double *history = figure(node, side->clustered ? "cluster_incarnation" : "log_term");
	side->identified = origin && history;
	if (side->identified) {
		side->origin = *origin;
		side->history = *history;
	}

	free(node);
	return answered;
}

static const char *kind_of(const struct side *side) { return side->clustered ? "a cluster node" : "a single broker"; }

/* Returns true if it has put a row. */
static bool compare(struct doctor *d, const struct side *a, const struct side *b)
{
	const bool same_kind = a->clustered == b->clustered;
	if (!a->identified || !b->identified) {
		if (!same_kind)
			row(d, "sides", "fail", "%s is %s and %s is %s, so clients with these URLs use two brokers. If one was recovered or "
			    "restored from the other, stop one side now, and keep its data directories", a->url, kind_of(a), b->url, kind_of(b));
		return !same_kind;
	}
	if (a->origin != b->origin || (same_kind && a->history == b->history))
		return false;

	row(d, "sides", "fail", "%s (%s) and %s (%s) have diverged through a recovery or a restore. %s: stop one side now, and keep its data "
	    "directories", a->url, kind_of(a), b->url, kind_of(b),
	    a->serves && b->serves ? "Both confirm tasks that the other lacks" : "Each confirms tasks whenever it has a leader");
	return true;
}

void look_sides(struct doctor *d)
{
	struct side sides[SIDES_MAX];
	uint32_t count = 0;
	const char *urls = d->cli->connect.url;
	if (!urls || !strchr(urls, ','))
		return;

	for (const char *at = urls; *at && count < SIDES_MAX; at += *at == ',') {
		const size_t len = strcspn(at, ",");
		sides[count] = (struct side){ .clustered = false };
		(void)snprintf(sides[count].url, sizeof sides[count].url, "%.*s", (int)len, at);
		count += ask(d->cli, &sides[count]);
		at += len;
	}

	for (uint32_t second = 1; second < count; second++)
		for (uint32_t first = 0; first < second; first++)
			if (compare(d, &sides[first], &sides[second]))
				return;
}
