/* tools/gateway/source.h: what one address takes of the gateway, and its wrong tokens. Of IPv6, a /64 is one address. */
#pragma once

#include "failures.h"
#include "gateway.h"
#include "guard_text.h"
#include "wire/base/map64.h"

struct sources {
	struct map64 all;
	struct map64 refused; /* failures.c: a hash of address and login -> when the broker last refused it */
	struct chain gone; /* kept for their wrong tokens alone, the oldest first */
	struct chain idle; /* connections for which nothing is done, likewise */
	uint64_t seed, bytes, bytes_max, sockets, sockets_max;
	uint64_t outgoing;          /* bytes: outgoing.h */
	struct chain outgoing_line; /* those that wait for such bytes, the oldest first */
	uint32_t gone_count;
};

struct source {
	struct gateway *g;
	uint64_t key, bytes, outgoing, sockets;
	uint32_t holds;
	bool proxy; /* a trusted one: its callers have their shares, and it has none */
	struct failures failures;
	struct chain idle;
	struct chain_node node;
};

struct source *source_hold(struct gateway *g, const struct in6_addr *ip, uint32_t sockets);
void source_release(struct source *s, uint32_t sockets); /* NULL is fine */
/* May it have one more connection, or client? An idle connection is cut for that, where that helps. */
bool source_make_room(struct source *s);
/* Counts a proxy's connection for the caller that uses it. False: not counted, because the caller has its share of the sockets. */
bool source_borrow_socket(struct source *s);
void source_return_socket(struct source *s);
bool source_take_bytes(struct source *s, uint64_t bytes); /* of bodies in memory. False: they count, and are too many */
void source_give_bytes(struct source *s, uint64_t bytes);

void sources_open(struct gateway *g);
void sources_close(struct gateway *g);
