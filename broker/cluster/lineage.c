/* broker/cluster/lineage.c: nodes of one store that a recovery has separated. See docs/adr/0025.
 *
 * 1. A node that hears a node recovered from its own history is stale: it serves no client and takes no Raft message. Its files stay.
 * 2. That state is not durable. It ends when the recovered node is emptied or has gone, because the recovery may have been a mistake.
 * 3. If neither side is known to come from the other, both keep serving, and both log it.
 * 4. A cell is made by a recovery, but does not replace its source. Nor does a removed node, or one that has no data. */
#include "broker/ownership/cells.h"
#include "node_impl.h"
#include "storage/log/incarnation.h"

enum { STALE_ELECTIONS = 10 }; /* outlasts a quick restart of the recovered node */

uint32_t lineage_fill_state(struct node *n)
{
	if (!n->shard)
		return 0;
	n->state.copy = n->shard->state.cells->copy;
	return NODE_KNOWS_COPY;
}

static bool is_other_cell(const struct node *n, const struct node_state *other)
{
	return n->shard && other->flags & NODE_KNOWS_COPY && other->store == n->state.store && other->copy != n->shard->state.cells->copy;
}

enum lineage_relation lineage_of(const struct node *n, const struct node_state *other)
{
	const struct node_state *own = &n->state;
	if (own->store == 0 || other->store != own->store || other->incarnation == own->incarnation || is_other_cell(n, other))
		return LINEAGE_NONE;
	bool earlier = incarnation_follows(own->incarnation, n->standing.term, other->incarnation, other->term);
	bool later = incarnation_follows(other->incarnation, other->term, own->incarnation, n->standing.term);

	/* That side goes on serving, so it must not be called stale. */
	if (earlier && other->flags & NODE_DISOWNS_YOU)
		return LINEAGE_UNKNOWN;
	return earlier == later ? LINEAGE_UNKNOWN : earlier ? LINEAGE_EARLIER : LINEAGE_LATER;
}

/* A name that was only added has never had this cluster's data, whatever the machine with that name has. */
bool lineage_disowns(const struct node *n, const char *name)
{
	return !roster_may_vote(n, name) && (roster_named(n, name) || names_include(n, name));
}

/* A store can be recovered under a new name. That node shows by its list of members that it means to replace this cluster. */
static bool has_say(const struct node *n, const char *name, const struct node_state *other)
{
	const bool claims_this_node = other->flags & NODE_NAMES_YOU && !lineage_disowns(n, name);
	return n->log && (roster_may_vote(n, name) || claims_this_node);
}

static bool replaces_this_cluster(const struct node *n, const struct node_link *l)
{
	const bool has_data = l->state.flags & NODE_HAS_LOG;
	return has_data && lineage_of(n, &l->state) == LINEAGE_LATER && has_say(n, l->peer.name, &l->state);
}

const char *lineage_advice(const struct node *n, const char *name, const struct node_state *other)
{
	if (is_other_cell(n, other))
		return "it belongs to another cell, and both cells need their data. Remove it from this cluster and from the setting \"cluster\"";

	const enum lineage_relation relation = lineage_of(n, other);
	if (relation == LINEAGE_LATER && n->log && !has_say(n, name, other))
		return "it is not a member that votes, and has a recovered copy of this store. Both sides may confirm tasks. If it was removed, "
		       "stop it and move its data directory aside. If it replaces this cluster, stop this node and keep its data directory";

	switch (relation) {
	case LINEAGE_EARLIER:
		return "it is stale: its data is from before a recovery, and this node has the recovered store. If this node has your tasks, stop "
		       "the stale one, move its data directory aside, and start it empty. If the recovery was a mistake, stop this node instead";
	case LINEAGE_LATER:
		return "it has the recovered store, and this node's data is from before a recovery";
	case LINEAGE_UNKNOWN:
		return "the two nodes have diverged through a recovery or a restore, and cannot tell which is the later one. Both may have "
		       "confirmed tasks that the other lacks. Stop one side now, and keep its data directories";
	case LINEAGE_NONE:
		break;
	}
	return "it has another store; stop the node that has the wrong one, move its data directory aside, and start it empty";
}

bool lineage_is_stale(const struct node *n) { return n->lineage.recovered[0] != 0; }

void lineage_hear(struct node *n, const struct node_link *l)
{
	struct lineage *x = &n->lineage;
	if (!replaces_this_cluster(n, l)) {
		if (strcmp(x->recovered, l->peer.name) == 0) /* it was emptied; other recovered nodes have time to be heard */
			x->until_ms = MIN_OF(x->until_ms, n->now_ms + n->config.election_ms);
		return;
	}
	if (!lineage_is_stale(n)) {
		n->reopen = n->reopen || n->standing.leads;
		node_note(n, SHARD_ERROR, "stale", "this node is stale: %s was recovered from this cluster's data. This node keeps its data, and "
			  "serves no clients while it can reach %s. To join %s, stop this node, move its data directory aside, and start it empty. "
			  "If the recovery was a mistake, stop %s instead: this node then resumes by itself", l->peer.name, l->peer.name,
			  l->peer.name, l->peer.name);
	}
	memcpy(x->recovered, l->peer.name, sizeof x->recovered);
	x->until_ms = n->now_ms + (uint64_t)STALE_ELECTIONS * n->config.election_ms;
}

void lineage_tick(struct node *n)
{
	if (!lineage_is_stale(n) || n->now_ms < n->lineage.until_ms)
		return;
	node_note(n, SHARD_WARN, "resumed", "the recovered store of %s is no longer reachable, so this node resumes with its own data",
		  n->lineage.recovered);
	n->lineage.recovered[0] = 0;
}

static bool is_connected(const struct node *n, const char *name)
{
	for (const struct node_link *l = n->links.first; l; l = l->next)
		if (l->stage == LINK_OPEN && !l->gone && strcmp(l->peer.name, name) == 0)
			return true;
	return false;
}

void lineage_mark_row(const struct node *n, const struct node_state *node, struct node_row *row)
{
	enum lineage_relation relation = lineage_of(n, node);
	bool same = node->store == n->state.store && node->incarnation == n->state.incarnation;
	bool stale = relation == LINEAGE_EARLIER || (same && lineage_is_stale(n));
	if (!stale && relation == LINEAGE_NONE)
		return;
	if (stale)
		(void)snprintf(row->role, sizeof row->role, "stale");
	const char *state = stale ? "foreign" : !is_connected(n, row->name) ? "down" : relation == LINEAGE_LATER ? "recovered" : "diverged";
	(void)snprintf(row->state, sizeof row->state, "%s", state);
	row->counts = false;
}
