/* broker/cluster/members.h: the state and functions of founding.c, lineage.c, names.c, health.c, announce.c and of a planned change of
 * voters (spread.c). Included by node_impl.h. docs/adr/0029 has the reasons. */
#pragma once

#include "broker/links/link.h"
#include "wire/base/currency.h"

struct node;

/* ---- founding.c ---- */

struct founding {
	uint64_t started_ms;        /* the time of the first tick; 0 before it */
	uint32_t logged_present;    /* how many nodes were present when "waiting for" was last logged */
	char store_at[NODE_NAME];   /* a node outside the `cluster` setting that has, or knows of, a store; "" = none seen */
	char claimed_by[NODE_NAME]; /* a node of another store that lists this node as a member; "" = none seen */
	bool list_short;            /* this node is first in its `cluster` setting, and the setting omits a voter */
};
void founding_tick(struct node *n);
bool founding_allowed(struct node *n);            /* may this empty node create a store now? */
bool founding_lists(const struct node *n, const char *name); /* the setting `cluster` names this node */
bool founding_lets_serve(const struct node *n);
uint32_t founding_flags(const struct node *n);

/* ---- lineage.c ---- */

enum lineage_relation {
	LINEAGE_NONE,     /* the same incarnation, another store, no store, or another cell */
	LINEAGE_EARLIER,  /* the other node is from before a recovery */
	LINEAGE_LATER,    /* this node is from before a recovery */
	LINEAGE_UNKNOWN,
};

struct lineage {
	char recovered[NODE_NAME]; /* the node that makes this one stale; "" = none */
	uint64_t until_ms;         /* this node stops being stale then, unless it hears from a recovered node again */
};

enum lineage_relation lineage_of(const struct node *n, const struct node_state *other);
/* Returns the advice to log about a node with another store or incarnation. */
const char *lineage_advice(const struct node *n, const char *name, const struct node_state *other);
uint32_t lineage_fill_state(struct node *n); /* sets `copy`, and returns the flag for it */
/* True for the name of a removed member, or of one that has no vote yet. A recovered node of that name makes no node stale. */
bool lineage_disowns(const struct node *n, const char *name);
void lineage_hear(struct node *n, const struct node_link *l);
void lineage_tick(struct node *n);
bool lineage_is_stale(const struct node *n);
/* Corrects the role and state in the row of `node`, which may be this node. */
void lineage_mark_row(const struct node *n, const struct node_state *node, struct node_row *row);

/* ---- names.c ---- */

struct known_names {
	bool unsaved;      /* the file lacks some of node.state.names */
	uint64_t retry_ms; /* after a failed write */
};

void names_load(struct node *n); /* from the file, if it is intact */
void names_hear(struct node *n, const struct node_state *member); /* adds the names that it knows */
void names_tick(struct node *n); /* adds the present members, and saves what is new */
bool names_include(const struct node *n, const char *name); /* has a member ever had this name? */

/* ---- health.c ---- */

/* What one member has acknowledged to this leader. A new term resets it. */
struct acks {
	uint64_t id, term;
	uint64_t index, acked_ms, advanced_ms; /* the last durable entry; the latest answer; when `index` last grew */
	uint64_t goal, goal_ms;                /* the leader's applied index at that time, which the member has yet to reach */
	bool late;                             /* it took, or is taking, too long to reach `goal` */
	bool behind;                           /* late, or it lacks many bytes */
};

struct health {
	struct acks acks[RAFT_MEMBERS_MAX];
	bool needs_leader; /* without the leader, this node hears from no majority (NODE_NEEDS_LEADER) */
	struct { struct io_op op; struct currency_note note; uint64_t sent_ms, index; int file; bool open, busy, failed; } probe;
};

enum follower_health { FOLLOWER_UP, FOLLOWER_BEHIND, FOLLOWER_STALLED, FOLLOWER_SILENT };
void health_acked(struct node *n, const struct node_raft *m);
void health_tick(struct node *n);
enum follower_health health_of(const struct node *n, uint64_t id); /* on a leader only */
uint64_t health_acked_index(const struct node *n, uint64_t id);    /* on a leader only: the member's last durable entry */
uint32_t health_flags(const struct node *n, uint32_t flags);       /* adds this node's own condition to the flags of its state */
bool health_disk_hangs(const struct node *n);                      /* a write has taken an election timeout so far */
void health_close(struct node *n);

/* ---- announce.c ---- */

struct announced {
	uint64_t sum;                     /* hash of the members' client URLs as last announced */
	uint64_t known[RAFT_MEMBERS_MAX]; /* hashes of the URLs that every connected client knows */
	uint32_t known_count;
};
void announce_tick(struct node *n);

/* ---- spread.c ---- */

/* A leader's plan to promote or remove one voter. While it exists, a new blob needs a majority of both the current and the planned
 * voters. */
struct vote_plan {
	uint64_t id;                 /* the member; 0 if there is no plan */
	bool votes;                  /* true for a promotion, false for a removal */
	uint64_t began_ms, asked_ms; /* when the plan was made, and the last call of spread_allows */
	uint64_t number;             /* uploads up to this number may have passed without the planned voters; 0 once all of them are applied */
	uint64_t index;              /* from then on: the planned voters need every blob up to this entry */
	char lacking[NODE_NAME];     /* a node that the plan waits for; "" if too few of the planned voters are up */
};
/* Returns true if this member may gain or lose its vote now. Otherwise call again at each tick, or the plan expires. There is one plan at a
 * time, and an operator's plan replaces any other. */
bool spread_allows(struct node *n, uint64_t id, bool votes, bool by_operator);
void spread_plan_end(struct node *n);
void spread_tick(struct node *n);
