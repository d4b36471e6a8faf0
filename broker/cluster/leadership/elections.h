/* broker/cluster/leadership/elections.h: the recent changes of leader, with their causes, for the log, the metrics and `cluster show`.
 *
 * 1. The winner of an election names its cause. If the winner is older than 0.6.0, each other node records what it has seen itself.
 * 2. Nodes send the elections that they know of in their states. So a node that was paused or has restarted has the same count as the
 *    others, and the count is lost only if all nodes stop. */
#pragma once

#include "broker/links/link.h"

struct figures;
struct node;

enum { ELECTIONS_TEXT = 240 };

struct election {
	uint64_t term, winner, previous; /* The last two are member ids. 0: not known. */
	int64_t at_ms;                   /* On this node's monotonic clock, which may have started later. */
	uint8_t cause;                   /* enum election_cause */
};

struct elections {
	struct election known[NODE_ELECTIONS]; /* The latest ones, in the order of their terms. */
	uint32_t count;
	uint64_t since_ms;                     /* When this process started. Earlier elections are neither logged nor in the totals. */
	uint64_t total, unplanned_total;

	/* What this node has seen itself. */
	uint64_t term, leader;                 /* The latest leader. Zeros if there has been none since it started. */
	bool disconnected;                     /* A link to that leader has ended since its last heartbeat. */
	uint64_t campaign_term;                /* The latest term in which another node has asked for its vote. */
	struct { uint64_t term; uint8_t cause; } transfer; /* The latest term that a leadership transfer has started. */
};

void elections_open(struct node *n);
void elections_run(struct node *n); /* Each turn, before the state is sent. */
void elections_fill_state(const struct node *n, struct node_state *state);
void elections_hear_state(struct node *n, const struct node_state *state); /* Of a node of this cluster. */
void elections_hear_raft(struct node *n, const struct node_raft *m);
void elections_link_ended(struct node *n, uint64_t id);
uint8_t elections_hand_over(struct node *n, uint64_t term); /* The leader of `term` sends RAFT_TIMEOUT_NOW. Returns its cause. */

const char *elections_cause_name(const struct node *n, uint64_t term);
void elections_figures(const struct node *n, struct figures *out);
bool elections_warning(const struct node *n, char text[ELECTIONS_TEXT]); /* False unless the leader keeps changing. */
