/* broker/relay/relay_impl.h: one relayed connection, and what its two ends share. */
#pragma once

#include "cache.h"
#include "relay.h"

enum {
	RELAY_WINDOW_MIN = 16 << 10, /* also the credit that each direction starts with */
	RELAY_WINDOW_MAX = 512 << 10,
};

_Static_assert(CACHE_CHUNK_BYTES <= RELAY_WINDOW_MIN / 2, "a sender that waits with less credit than a chunk must be given more");

/* The relay's state of one link. It lives as long as the link. */
struct relay_link {
	struct node_link *link;
	struct chain_node listed;
	struct map64 by_id;
	struct chain ready;        /* connections that need a step */
	struct buf batch;          /* items that are not in the link's lane yet */
	/* At the leader. */
	struct event_cache cache;
	uint32_t subscribers;      /* connections that have used the cache */
	/* At the follower. */
	struct buf cached;         /* the copy of the leader's cache.ring */
	uint64_t busy_until_ns;    /* many clients are active */
	uint64_t gather_until_ns;  /* `batch` waits until then; 0 if it has not begun to wait */
};

struct relayed {
	struct relay *relay;
	const struct relayed_end *end;
	struct relay_link *via;
	struct conn *conn;           /* NULL once the client has gone */
	struct chain_node listed, ready;
	uint64_t id;                 /* on its link */
	uint64_t sent, send_limit;   /* bytes in all; the other end allows up to the limit */
	uint64_t received, granted;  /* the same for the other direction */
	uint32_t credit;             /* goes out with the next item, and is added to `granted` then */
	uint32_t window;
	bool subscriber;             /* it has used the link's event cache */
	bool paused;                 /* the client's bytes are not read */
};

/* The follower's end or the leader's. */
struct relayed_end {
	bool outgoing;                   /* the follower's */
	bool (*step)(struct relayed *x); /* sends at most one piece, and may free `x`. Returns true if the shard has new work */
	void (*hear)(struct relayed *x, const struct relay_item *item); /* may free `x` */
	void (*stop)(struct relayed *x); /* ends the connection now, and frees `x` */
};

/* Returns the state of `l`, which the first call creates. */
struct relay_link *relay_link_of(struct relay *r, struct node_link *l);
/* Lists `x`, which is the first member of an allocated struct and has relay, end, via and id set. */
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
		chain_append(&x->via->ready, &x->ready);
}

/* Adds an item to the link's batch. Fills in its `stream` and `credit`. */
void relayed_say(struct relayed *x, struct relay_item item);
/* How many bytes one step may send. */
static inline size_t relayed_allowed(const struct relayed *x)
{
	return (size_t)MIN_OF(x->send_limit - x->sent, (uint64_t)RELAY_PIECE_BYTES);
}
/* Sets the credit that the next item gives. `held` bytes have arrived and are still in memory. */
void relayed_grant(struct relayed *x, size_t held);
/* The other end has used up half of its window. */
static inline bool relayed_runs_low(const struct relayed *x) { return x->granted <= x->received + x->window / 2; }
/* Sends the credit in an item of its own, if the other end needs it. */
void relayed_send_credit(struct relayed *x);

/* follower.c: sets the hooks of the port. */
void follower_open(struct relay_port *port);
/* leader.c: sets the port's io and `origin`. */
void leader_open(struct relay_port *port);
/* Handles RELAY_OPEN. Returns NULL, or a text that says why the item is invalid. */
const char *leader_accept(struct relay *r, struct relay_link *via, const struct relay_item *item);
