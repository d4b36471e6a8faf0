/* broker/cluster/lineage.h: nodes of one store that a recovery has separated. See docs/adr/0025.
 *
 * 1. A node that hears a node recovered from its own history is stale: it serves no client and takes no Raft message. Its files stay.
 * 2. That state is not durable. It ends when the recovered node is emptied or has gone, because the recovery may have been a mistake.
 * 3. If neither side is known to come from the other, both go on, and both say so. */
#pragma once

#include "broker/links/link.h"

struct node;

enum lineage_relation {
	LINEAGE_NONE,     /* the same incarnation, another store, or no store */
	LINEAGE_EARLIER,  /* the other node is from before a recovery */
	LINEAGE_LATER,    /* this node is */
	LINEAGE_UNKNOWN,
};

struct lineage {
	char recovered[NODE_NAME]; /* the node that makes this one stale; "" = none */
	uint64_t until_ms;
};

enum lineage_relation lineage_of(const struct node *n, const struct node_state *other);
/* What to tell the operator about a node with another store or incarnation. */
const char *lineage_advice(const struct node *n, const struct node_state *other);
void lineage_hear(struct node *n, const struct node_link *l);
void lineage_tick(struct node *n);
bool lineage_is_stale(const struct node *n);
/* Corrects the role and state in the row of `node`, which may be this node. */
void lineage_mark_row(const struct node *n, const struct node_state *node, struct node_row *row);
