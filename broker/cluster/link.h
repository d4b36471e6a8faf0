/* broker/cluster/link.h: connections between nodes: TLS, the proof of the key, messages both ways.
 *
 *   dialler: HELLO ->  <- HELLO   PROOF ->  <- PROOF   then anything
 *
 * Inside a reap, of which the log makes some of its own, bytes are only kept. The owner hears of things in links_read. */
#pragma once

#include "address.h"
#include "storage/io/io.h"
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
	int res;                  /* how the io has ended it */
	char why[256];            /* or why we have, or the peer; "" = no reason that an operator could mend */
	uint64_t heard_ms;

	struct io_conn conn;
	struct tls *tls;
	struct sha256 greetings;
	struct buf in, reading, out, sending;
	size_t need, taken;       /* of `in`, for the next message; all that a stranger has sent */
	uint64_t since_ms;
	bool connected, busy, closing, gone;

	/* The owner's. */
	struct node_state state;  /* id 0: not heard yet */
	int64_t clock_ms;
	bool starved;
};

struct links {
	struct io *io;
	const char *name;
	struct span key;
	uint32_t election_ms;
	struct tls_ctx *accepts, *dials; /* NULL: no TLS */
	void (*opened)(struct node_link *l);
	void (*message)(struct node_link *l, const struct node_msg *m);
	void (*ended)(struct node_link *l); /* it is freed behind this */

	struct node_link *first;         /* the newest */
	bool more;                       /* there is something to be read */
	bool closed;                     /* to new ones */
};

void links_open(struct links *all);
void links_read(struct links *all);
void links_write(struct links *all);
void links_close(struct links *all); /* reaps until they are gone; what is queued gets a moment */

void links_dial(struct links *all, const struct node_address *to, bool bulk);
void link_say(struct node_link *l, const struct node_msg *m);
void link_refuse(struct node_link *l, const char *format, ...) PRINTF_LIKE(2, 3); /* says why, and ends it */
