/* broker/tasks/segment/reclaim.h: chooses the segments that tasks_compact.c empties when the disk is filling up.
 *
 * 1. It goes by bytes, and takes first the segments of which least is needed. Copying must free half of a segment, or an eighth if
 *    it is urgent.
 * 2. A copy is larger than the original, by much for a small task that came in a batch. That overhead is guessed until it is measured.
 * 3. A segment that workers are emptying is left to them.
 * 4. A round must free least_gain. It leaves a short segment behind, which would otherwise be worth the next round. */
#pragma once

#include "broker/tasks/tasks_impl.h"

enum { RECLAIM_SEGMENTS_MAX = 256 };

struct reclaim {
	uint64_t budget, least_gain;
	bool urgent;
	bool misjudged; /* a copy had more overhead than the plan allows for */
	uint32_t count;
	struct reclaim_candidate { uint32_t id, bytes, cost, worst_cost, pins; } best[RECLAIM_SEGMENTS_MAX]; /* by cost per byte, ascending */
};

/* The list of candidates, which sparse.c uses too. A full list drops its most expensive one. */
void reclaim_add(struct reclaim *r, struct reclaim_candidate candidate);
/* Writes the numbers of the first `count` candidates, ascending, and adds their sizes to *gain. */
void reclaim_take(const struct reclaim *r, uint32_t count, uint32_t *ids, uint64_t *gain);

static inline uint32_t payload_count(const struct task_segment *s) { return s ? s->live_count - s->moved : 0; }
static inline uint32_t capped(uint64_t bytes) { return (uint32_t)MIN_OF(bytes, (uint64_t)UINT32_MAX); }

/* In these functions, `s` and `p` are the payloads and the pins of one sealed segment, and either may be NULL. */

/* Returns how many tasks it has looked at. */
uint32_t reclaim_consider(struct reclaim *r, uint32_t id, uint64_t bytes, struct task_segment *s, struct pinned *p);
/* Writes the numbers of the best segments that fit into the budget, ascending, and returns their count. Adds their sizes to *gain. */
uint32_t reclaim_choose(const struct reclaim *r, uint32_t *ids, uint64_t *gain);
void reclaim_note_overhead(struct reclaim *r, struct task_segment *s, uint32_t overhead);
/* The segment is passed over until less of it is needed. */
void reclaim_note_failure(struct task_segment *s, struct pinned *p);
