/* broker/links/link.h: connections between nodes: TLS, the proof of the key, messages both ways.
 *
 *   dialler: HELLO ->  <- HELLO   PROOF ->  <- PROOF   then anything
 *
 * Where both nodes announce NODE_PACES, large messages are paced (pace.h) and all others overtake them.
 * Inside a reap, of which the log makes some of its own, bytes are only kept. The owner hears of things in links_read. */
#pragma once

#include "address.h"
#include "keys.h"
#include "pace.h"
#include "storage/io/io.h"
#include "wire/base/chain.h"
#include "wire/base/map64.h"
#include "wire/msg/node.h"
#include "wire/tls/tls.h"

enum { LINK_STRANGERS = 32, LINKS_MAX = 160 };
enum link_stage { LINK_DIALLING, LINK_GREETING, LINK_PROVING, LINK_OPEN, LINK_ENDING };

struct node_link {
	struct node_link *next;
	struct links *all;
	struct node_address peer; /* of one that was accepted: what it says, and where it comes from */
	enum link_stage stage;
	bool dialled, bulk, was_open;
	bool paced;               /* the peer has announced NODE_PACES */
	uint32_t election_ms;     /* the peer's election timeout */
	struct pace pace;
	int res;                  /* how the io has ended it */
	uint64_t client_store;    /* of the peer's refusal: the store whose clients this port is for; 0 = it has not said that */
	char why[256];            /* or why we have, or the peer; "" = no reason that an operator could mend */
	uint64_t heard_ms;

	struct io_conn conn;
	struct tls *tls;
	struct sha256 greetings;
	struct buf in, reading, out, sending;
	size_t need, taken;       /* of `in`, for the next message; all that a stranger has sent */
	struct { struct buf bytes; size_t need; } arriving[LANES]; /* the incomplete message of each lane */
	struct node_piece ack;    /* to be sent, if sent_us is not 0 */
	uint8_t key_digest[SHA256_BYTES]; /* of the key in its first proofs */
	bool proves_all;                  /* the peer has announced NODE_PROVES_ALL */
	uint32_t proof_count;
	uint8_t proofs[KEYS_MAX][SHA256_BYTES]; /* the peer's latest ones, in a ring: of keys that this node may not have yet */
	uint64_t since_ms, greeted_us;
	bool connected, busy, closing, gone;

	/* The owner's. */
	struct node_state state;  /* id 0: not heard yet */
	int64_t clock_ms;
	bool starved, conflicts;
	struct { uint64_t term, round, beat_ms; } raft; /* of the queued entries; the time of the latest heartbeat */
	struct { struct relay_link *state; uint32_t outgoing; } relay; /* the clients' connections that it carries */
};

struct links {
	struct io *io;
	const char *name;
	struct span key;                 /* keys.h */
	uint32_t election_ms;
	struct tls_ctx *accepts, *dials; /* NULL: no TLS */
	void (*opened)(struct node_link *l);
	void (*message)(struct node_link *l, const struct node_msg *m);
	void (*ended)(struct node_link *l); /* it is freed behind this */

	struct node_link *first;         /* the newest */
	uint64_t shrink_ms;              /* when large buffers are next cut down to their content */
	bool more;                       /* there is something to be read */
	bool closed;                     /* to new ones */
};

void links_open(struct links *all);
void links_read(struct links *all);
void links_write(struct links *all);
/* Cuts large buffers down to their content, and returns the bytes freed. The callbacks of links_read must not call it. */
uint64_t links_release_buffers(struct links *all);
void links_close(struct links *all); /* reaps until they are gone; what is queued gets a moment */

uint32_t links_set_key(struct links *all, struct span key); /* ends the links whose peer has proved none of its keys, and counts them */

/* Of this node and those that are connected. A node waits by its own timeout, so what keeps the others from timing out follows this. */
uint32_t links_shortest_election_ms(const struct links *all);

void links_dial(struct links *all, const struct node_address *to, bool bulk);
void link_say(struct node_link *l, const struct node_msg *m);   /* DATA goes into LANE_FILES */
void link_queue(struct node_link *l, enum lane_kind lane, const struct node_msg *m); /* without pacing, the same as link_say */
static inline size_t link_entries_queued(const struct node_link *l) { return l->paced ? pace_queued(&l->pace, LANE_ENTRIES) : l->out.len; }
void link_refuse(struct node_link *l, const char *format, ...) PRINTF_LIKE(2, 3); /* says why, and ends it */
