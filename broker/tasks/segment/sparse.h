/* broker/tasks/segment/sparse.h: chooses the segments that tasks_compact.c empties while the disk has room (ADR 110).
 *
 * The cost of a segment is the size of the copies that would free it. Padding and finished tasks cost nothing.
 *
 * Invariants
 *  1. A segment is *sparse* if it costs less than an eighth of its size, and is then worth copying.
 *  2. A segment that costs up to half of its size, or has many earlier copies, is copied only if an eighth of its cost is new results.
 *     Copies land among new padding, so without that condition the same bytes would be copied again and again.
 *  3. A segment stays while an eighth of its tasks need their payloads, because each copied payload takes memory.
 *  4. Copies are earned by waiting: SPARSE_COPIES_PER_ROUND for each round, and a round starts once a second. That bounds their share of
 *     the CPU at any load. Nothing is saved up while no segment waits. */
#pragma once

#include "broker/tasks/tasks.h"

enum { SPARSE_COPIES_PER_ROUND = 16384 };

struct pinned;
struct reclaim;
struct task_segment;

/* What lasts from one round to the next. It is not durable. */
struct sparse_pace {
	uint64_t earned; /* copies that the next round may make */
	bool waits;      /* a later round has work to do, even if nothing is appended until then */
};

/* Both keep their candidates in `r`. `s` and `p` are the payloads and the pins of one sealed segment, and either may be NULL. Returns how
 * many tasks it has looked at. */
uint32_t sparse_consider(struct tasks *t, struct reclaim *r, uint64_t bytes, bool pressed, struct task_segment *s, struct pinned *p);
/* As reclaim_choose. If the disk is `pressed`, sparse segments do not wait, and the others are left to reclaim.c. */
uint32_t sparse_choose(struct tasks *t, const struct reclaim *r, bool pressed, uint32_t *ids, uint64_t *gain);
/* The round goes ahead, with so many pins in its segments. */
void sparse_spend(struct tasks *t, uint64_t pins);
bool sparse_waits(const struct tasks *t);
