/* tools/gateway/outgoing.h: the memory for large payloads on their way from the broker to callers.
 *
 * 1. It is as large as --bodies-max, and one address may use half. It is counted apart from request bodies, so that tasks on their way to
 *    workers do not get the results of those workers refused.
 * 2. Whoever finds some room may take all that it needs, so the last one can exceed the limit.
 * 3. Nobody waits in line while its address has room. */
#pragma once

#include "source.h"

/* One use of that memory. Begin with zeros. */
struct outgoing {
	struct source *source; /* held while it has bytes or waits */
	uint64_t bytes;
	uint64_t wanted; /* while it waits */
	void (*granted)(struct outgoing *o);
	struct chain_node in_line;
};

bool outgoing_has_room(const struct source *s);
bool outgoing_is_half_free(const struct source *s); /* for a use that may last long, and must leave room for others */

void outgoing_set(struct outgoing *o, struct source *s, uint64_t bytes); /* it leaves the line. With 0 bytes, it has ended */
/* For one that has no bytes and has found no room. `granted` is called when it has them, perhaps within a callback of the library. */
void outgoing_await(struct outgoing *o, struct source *s, uint64_t bytes);
static inline void outgoing_end(struct outgoing *o) { outgoing_set(o, o->source, 0); }
