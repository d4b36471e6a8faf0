/* broker/work/throttle.h: limits deliveries under a memory_cap.
 *
 * A waiting task takes 4 bytes, a leased one 300, and each failed attempt up to 600 more. Refusing new tasks does not bound that: a
 * backlog that fits can grow a hundredfold through one worker that fails or prefetches everything.
 *
 * 1. A queue has only so many tasks leased that all of them can fail without memory growing far beyond the cap.
 * 2. Over the cap, a failed attempt pauses its queue, for longer the more memory such attempts have taken. The queue resumes with one
 *    task, and may lease one more for each that is done. So a repaired worker drains it without an operator's help.
 * 3. A queue without failures is never paused. */
#pragma once

#include "wire/base/base.h"
#include "wire/base/chain.h"

struct shard;

enum { THROTTLE_RETRY_MS = 50 };

/* Of one queue. Begins as zeros. */
struct throttle {
	struct chain_node held;
	uint64_t failures, done; /* counters of the queue at the last look, and at its last failure over the cap */
	bool allows_nothing;     /* at the last look */
	uint64_t resume_ms;      /* end of the pause; 0 = no attempt has failed since memory went over the cap */
};

/* Of the shard. */
struct throttles {
	struct chain held; /* queues that were allowed nothing; the caller tries them again in each turn */
	uint64_t failures; /* attempts that have failed since memory went over the cap */
};

/* How many of `wanted` tasks the queue may deliver now. With 0 it is put into all->held. */
uint32_t throttle_allow(struct shard *s, struct throttles *all, struct throttle *x, uint32_t queue, uint32_t wanted);
