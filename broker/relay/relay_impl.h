/* broker/relay/relay_impl.h: one relayed connection, and what its two ends share. */
#pragma once

#include "relay.h"

enum {
	RELAY_WINDOW_MIN = 16 << 10, /* also the credit that each direction starts with */
	RELAY_WINDOW_MAX = 512 << 10,
};

struct relayed {
	struct relay *relay;
	const struct relayed_end *end;
	struct node_link *link;
	struct conn *conn;           /* NULL once the client has gone */
	struct chain_node listed, ready;
	uint64_t id;                 /* on its link */
	uint64_t sent, send_limit;   /* bytes in all; the other end allows up to the limit */
	uint64_t received, granted;
	bool paused;                 /* the client's bytes are not read */
};

/* The follower's end or the leader's. */
struct relayed_end {
	bool outgoing;                   /* the follower's */
	bool (*step)(struct relayed *x); /* sends at most one piece, and may free `x`. Returns true if the shard has new work */
	void (*hear)(struct relayed *x, const struct node_msg *m);
	void (*stop)(struct relayed *x); /* ends the connection now, and frees `x` */
};

/* Lists `x`, which is the first member of an allocated struct and has relay, end, link and id set. */
void relayed_add(struct relayed *x, struct io_conn conn);
/* After this, relayed_of no longer finds the connection. */
void relayed_forget_conn(struct relay *r, struct io_conn conn);
/* Tells the other end, unless `quietly`, and frees the struct that begins with `x`. */
void relayed_free(struct relayed *x, bool quietly);
/* NULL if the connection is not relayed any more. */
struct relayed *relayed_of(const struct relay *r, struct io_conn conn);
/* Schedules a step. */
static inline void relayed_wake(struct relayed *x)
{
	if (!x->ready.in)
		chain_append(&x->link->relay.ready, &x->ready);
}

/* Queues a message. Fills in its `stream` and `limit`. */
void relayed_say(struct relayed *x, struct node_relay head, struct span bytes);
/* Sends the first piece of `bytes` that the credit allows, and schedules another step if more could follow. Returns its length. */
size_t relayed_send(struct relayed *x, struct span bytes);
/* Gives the other end more credit, if that is worth a message. `held` bytes have arrived and are still in memory. */
void relayed_grant(struct relayed *x, size_t held);

/* follower.c: sets the hooks of the port. */
void follower_open(struct relay_port *port);
/* leader.c: sets the port's io and `origin`. */
void leader_open(struct relay_port *port);
/* Handles RELAY_OPEN. */
void leader_accept(struct relay *r, struct node_link *l, const struct node_msg *m);
