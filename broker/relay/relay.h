/* broker/relay/relay.h: carries the connections of a follower's clients to the leader. docs/adr/0031 has the reasons.
 *
 *   client -> conn (follower) -> RELAY messages in LANE_RELAY of a bulk link -> conn (leader) -> session
 *
 * To the leader's shard the relay is a second `struct io`, whose connections are like any other. The bytes of all connections of a link
 * travel together (batch.h), and an event travels once for all its subscribers (cache.h).
 *
 * 1. Only a link that has proved the cluster key carries a claim about who a client is.
 * 2. Each direction of each connection has credit, so a slow reader holds up neither the link nor more than one window of memory.
 * 3. A relayed connection ends with its link, and with the shard at either end. A leader that hands over can give it back first.
 * 4. Calls from a shard only mark work. Events reach a shard from relay_hear, relay_run and the functions that end connections. */
#pragma once

#include "broker/links/link.h"
#include "broker/session/feature.h"

struct relay {
	struct relay_port port; /* what the shards of this node see */
	struct links *links;
	struct chain all;       /* struct relayed */
	struct chain used;      /* struct relay_link */
	uint64_t due_ns;        /* call relay_run by this time, because a batch waits; UINT64_MAX if none does */
	struct map64 by_conn;   /* conn.io -> its relayed connection */
	uint64_t last_id;
	uint64_t tail_bytes;    /* left by clients that have closed, and not passed on yet */
	uint64_t staying;       /* connections whose next HELLO this leader still waits for */
	uint64_t subscribers_out; /* clients of this node that have received events */
	uint64_t conns_in, conns_out, conns_total, bytes_total, link_bytes_total, batches_total, repeated_bytes_total;
};

/* Initializes `r` for a node with these links. */
void relay_open(struct relay *r, struct links *links);
/* Frees `r`. Call relay_end_all first. */
void relay_close(struct relay *r);

/* Relays `c`, whose first frame is `hello`, over a bulk link to the leader. Returns false if the link is too far behind: try again. */
bool relay_begin(struct relay *r, struct conn *c, const struct frame *hello, struct node_link *to);
/* Handles a RELAY message. An invalid one ends the link. */
void relay_hear(struct relay *r, struct node_link *l, const struct node_msg *m);
/* Moves what credit and links allow. Call it once per turn, before links_write. Returns true if another turn is needed. */
bool relay_run(struct relay *r);

/* At a leader that hands over, before it closes `c`: the client's next HELLO will go back to its follower, which keeps the connection.
 * Returns false if `c` is not relayed, or if the follower cannot do that. */
bool relay_stay(struct relay *r, struct conn *c);
/* Asks the leader to close the connections of this node's clients, so that they still get everything that it has sent. */
void relay_drain(struct relay *r);
/* Closes the connections of this node's clients that are relayed over `l`. */
void relay_end_outgoing(struct relay *r, struct node_link *l);
/* Ends all connections on `l`, which is about to be freed. */
void relay_link_ended(struct relay *r, struct node_link *l);
/* Ends all connections. Call it before the shard is closed. */
void relay_end_all(struct relay *r);

/* Adds the relay's figures for stats and metrics. */
void relay_figures(const struct relay *r, struct figures *out);
