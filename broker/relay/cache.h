/* broker/relay/cache.h: sends each event over a link once. Both ends keep the latest events, and the leader refers to them.
 *
 *   frames for a client -> cache_next -> DATA, STORE or REPEAT items -> cache_store, at the follower -> the same frames
 *
 * An EVENTS frame is looked up as a whole, and else in chunks that end where its events end. So subscribers share the events of a batch
 * even if their credit divides it differently.
 *
 * 1. The leader repeats a range only after it has compared it with the bytes to send. So a client gets exactly what the shard has sent it.
 * 2. Only a whole chunk with the same event id matches. So the size of the traffic does not help a client to guess others' events bytewise.
 * 3. The leader chooses every offset. The follower applies each STORE, even if it has already closed that stream. */
#pragma once

#include "batch.h"
#include "wire/base/map64.h"
#include "wire/msg/msg.h"

enum { CACHE_CHUNK_BYTES = 4 << 10 }; /* with this much credit, cache_next always makes progress */

/* The leader's end. Set `size` and `seed`, and leave the rest zero. */
struct event_cache {
	uint32_t size;         /* of the full ring: RELAY_PIECE_BYTES to RELAY_CACHE_BYTES */
	uint64_t seed;         /* random, so that publishers cannot make keys collide */
	struct buf ring;
	uint64_t end;          /* the next position. Positions only grow, and position % size is an offset in the ring */
	struct map64 index[2]; /* key -> position. When the first is full, it replaces the second */
};

/* How far one send of the shard has got. It starts zeroed. When `rest` is empty, set it to the next send, which is 8-aligned. */
struct cache_cursor {
	struct span rest;
	size_t plain;       /* so many bytes at the start of `rest` are not for the cache */
	size_t body;        /* they are followed by so many of an EVENTS frame, without its header */
	size_t meta;        /* the size of that frame's meta part; 0 once the frame has been decoded */
	size_t part;        /* what is left of the current part: a section of the meta part, an event, several tiny ones, or padding */
	uint32_t sections[3], section; /* the sizes of the meta part before, in and after a large head, and the next of them */
	struct u32s sizes;  /* of the events after the current part */
	struct event_id id; /* of the first of those */
	uint64_t part_id;   /* stands in for id.lo in the keys of the current part */
};

/* Makes the next item, which carries at most `allowed` bytes. The caller must send it. Returns false if nothing is left or fits. */
bool cache_next(struct event_cache *cache, struct cache_cursor *at, size_t allowed, struct relay_item *out);
/* Frees the memory. The cache is empty afterwards. */
void cache_clear(struct event_cache *cache);

/* Writes `bytes` into a ring, which grows as needed. Returns false if that would leave a gap. */
bool cache_store(struct buf *ring, size_t offset, struct span bytes) MUST_CHECK;
