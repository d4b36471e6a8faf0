/* broker/cluster/founding.c: when an empty node may create a store, and what happens if it has created one too many.
 *
 * An empty node knows only its `cluster` setting, which may list fewer nodes than the cluster has by now.
 *
 * 1. Only the first node in the setting creates a store, and only when all listed nodes are connected and empty.
 * 2. It first waits for the members of an existing cluster to connect. Any node that has or knows of a store prevents the founding.
 * 3. If a member of another store lists this node, and this store does not list that member, this store is the second one. The node
 *    stops serving and keeps its data. */
#include "node_impl.h"

/* In election timeouts. Members reconnect twice per timeout. One or two empty disks are a likely accident, so they wait much longer. */
enum { FEW_NODES = 2, WAIT_FEW = 10, WAIT_MANY = 1 };
enum { WAIT_FEW_MIN_MS = 2000 }; /* TCP repeats a lost attempt to connect only after a second, however short the timeout is */

bool founding_lists(const struct node *n, const char *name)
{
	for (uint32_t i = 0; i < n->config.node_count; i++)
		if (label_is_of(n->config.nodes[i], name))
			return true;
	return false;
}

static bool is_first(const struct node *n) { return label_is_of(n->config.nodes[0], n->self.name); }

static bool has_waited(const struct node *n, uint32_t wait_ms)
{
	return n->founding.started_ms != 0 && n->now_ms >= n->founding.started_ms + wait_ms;
}

static void check_link(struct node *n, const struct node_link *l)
{
	struct founding *x = &n->founding;
	if (!n->log && l->state.store != 0 && !x->store_at[0] && !founding_lists(n, l->peer.name)) {
		memcpy(x->store_at, l->peer.name, sizeof x->store_at);
		node_note(n, SHARD_INFO, "waiting", "%s already has a store, so this node joins that cluster instead of creating one", x->store_at);
	}
	if (!n->log || x->claimed_by[0] || l->state.store == 0 || l->state.store == n->state.store || !(l->state.flags & NODE_NAMES_YOU) ||
	    roster_named(n, l->peer.name))
		return;
	memcpy(x->claimed_by, l->peer.name, sizeof x->claimed_by);
	n->reopen = true;
	node_note(n, SHARD_ERROR, "second_store", "%s belongs to a cluster that lists %s as a member, but this node has a different store. It "
		  "serves no clients from now on. To rejoin, stop it, move its data directory aside, list all members in the \"cluster\" "
		  "setting, and start it. Tasks that it has confirmed exist only in that directory", x->claimed_by, n->self.name);
}

static void check_list(struct node *n)
{
	const char *omitted = NULL;
	for (const struct peer *p = n->peers; p < n->peers + n->peer_count && is_first(n); p++) {
		const struct raft_member *member = roster_named(n, p->address.name);
		if (member && member->votes && !founding_lists(n, p->address.name))
			omitted = p->address.name;
	}
	if (omitted && !n->founding.list_short)
		node_note(n, SHARD_WARN, "list_incomplete", "the \"cluster\" setting omits member %s. If this node starts with an empty disk while "
			  "the others are unreachable, it can create a second store; add all members to the setting", omitted);
	n->founding.list_short = omitted != NULL;
}

void founding_tick(struct node *n)
{
	if (n->founding.started_ms == 0)
		n->founding.started_ms = n->now_ms;
	for (const struct node_link *l = n->links.first; l; l = l->next)
		if (l->stage == LINK_OPEN && l->state.id != 0)
			check_link(n, l);
	check_list(n);
}

uint32_t founding_flags(const struct node *n)
{
	return (!n->log && n->founding.store_at[0] ? NODE_KNOWS_STORE : 0) | (n->founding.list_short ? NODE_LIST_SHORT : 0);
}

bool founding_allowed(struct node *n)
{
	struct founding *x = &n->founding;
	const char *missing = NULL;
	uint32_t here = 1;
	if (x->store_at[0])
		return false;
	for (const struct peer *p = n->peers; p < n->peers + n->peer_count; p++) {
		const struct node_link *l = link_named(n, p->address.name);
		if (l && (l->state.store != 0 || l->state.flags & NODE_KNOWS_STORE))
			return false;
		missing = l || missing ? missing : p->address.name;
		here += l != NULL;
	}

	const uint32_t election_ms = n->config.election_ms;
	const bool is_few = n->config.node_count <= FEW_NODES;
	const uint32_t wait_ms = is_few ? MAX_OF(WAIT_FEW * election_ms, (uint32_t)WAIT_FEW_MIN_MS) : WAIT_MANY * election_ms;
	if (x->logged_present != here && missing)
		node_note(n, SHARD_INFO, "waiting", "waiting for %s (%u of %u are here)", missing, here, n->peer_count + 1);
	else if (x->logged_present != here && is_first(n) && !has_waited(n, wait_ms))
		node_note(n, SHARD_INFO, "waiting", "a store is created %u ms after the start, unless a member of an existing cluster connects",
			  wait_ms);
	x->logged_present = here;
	return !missing && is_first(n) && has_waited(n, wait_ms);
}

/* The only member leads at once. After a restart it gives the members of another store time to connect first. */
bool founding_lets_serve(const struct node *n)
{
	if (n->founding.claimed_by[0] || lineage_is_stale(n))
		return false;
	return log_members(n->log)->count > 1 || has_waited(n, WAIT_MANY * n->config.election_ms);
}
