/* broker/session/memory.h: what the process takes in all, against the cap that the operator has declared; what is done near it.
 *
 *   each turn -> sum of the parts -> level;   SUBMIT, PUBLISH, CALL -> MEMORY gate -> now, later, or RESOURCE_EXHAUSTED
 *
 * The sum is of what can grow: buffers of connections, the durable state and what a checkpoint of it needs, the cache of the log,
 * events, calls, updates, TLS, the directory, connections and sessions; and a base for what does not. If the system measures more than
 * that sum, the measurement counts. So fragmentation, and growth that no part reports, also lead to a refusal.
 *
 *   SHORT  3/4 of the cap      caches give back: the log keeps an eighth of cache_bytes, until half of the cap is free
 *                              new work of a tenant that has its portion is refused
 *   TIGHT  7/8                 first the links of a cluster free unused buffers, and the heap is trimmed
 *                              connections that bring new work are read again after PAUSE_MS for each frame of it
 *   FULL   15/16, or TIGHT     new work, definitions and subscriptions are refused, and schedules wait; settling, questions, credit
 *          for TIGHT_MS        and logins go on. In a cluster, what only the system measures must last for TIGHT_MS or pass the cap,
 *                              and new work waits instead during the first PAUSE_MS at TIGHT or above
 *   over the cap               the connection that holds most of the buffers is closed; deliveries slow down (broker/work/throttle.h)
 *
 * 1. Nothing that makes things smaller is ever refused or paused because of memory, but where it stands behind new work on the same
 *    connection: then it waits for PAUSE_MS at most.
 * 2. A cap of 0 is none, and costs two compares in a turn.
 * 3. With or without a cap, memory that has become unused goes back to the system within seconds. */
#pragma once

#include "session.h"

uint64_t memory_used(const struct shard *s);
void memory_look(struct shard *s); /* once a turn */
/* May this connection bring new work? ERR_OK, ERR_AGAIN (pause it), ERR_RESOURCE_EXHAUSTED with text. */
enum err memory_gate(struct conn *c, const char **text) MUST_CHECK;
/* For other requests that add state: the text to refuse one with (RESOURCE_EXHAUSTED), or NULL if there is room. */
const char *memory_refusal(struct shard *s);
/* Under a cap: is there room for so many more tasks with an object each? */
bool memory_holds_tasks(const struct shard *s, uint64_t count);
/* Can a compaction take so many more bytes for the addresses of its copies, and leave the broker accepting work? */
bool memory_holds_compaction(const struct shard *s, uint64_t more);
/* `max`, or fewer under a cap: one for each `cap_each` bytes of it. */
static inline uint64_t memory_bound(const struct shard *s, uint64_t max, uint64_t cap_each)
{
	return s->config.memory_cap ? MIN_OF(max, s->config.memory_cap / cap_each) : max;
}
/* A paused frame is looked at anew now and then only: each time it is copied. */
bool memory_may_retry(struct shard *s);
/* When paused connections are to be tried again (monotonic); UINT64_MAX = whenever there is a turn. */
uint64_t memory_retry_ms(const struct shard *s);
/* Does the container have room for a forked checkpoint, even if every page of the state changes meanwhile and is copied? */
bool memory_allows_fork(const struct shard *s, uint64_t state_bytes);

/* While the store opens, these call config.fatal before it outgrows open_memory_max, where the system would kill the process without a
 * message. The first registers the second with tasks_on_growth; call the second after each replayed record, too. */
void memory_begin_opening(struct shard *s);
void memory_check_opening(void *shard);
