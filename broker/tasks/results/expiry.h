/* broker/tasks/results/expiry.h: the order in which the packed results of one namespace are forgotten: by time, then by id.
 *
 * Neighbouring tasks mostly end together, so one entry of the heap stands for up to 64 of them. Rows do not know their entries, which
 * spares the heap a cache miss at each level. A task that goes out of turn therefore stays in its entry, as a *stale* bit.
 *
 * Invariants
 *  1. The first task is never stale. A stale task is never packed again, because a success cannot be retried.
 *  2. After a task has gone out of turn, at most half of the bits are stale. */
#pragma once

#include "wire/base/base.h"

struct tasks;

struct expiry_entry {
	uint64_t until_ms;
	uint64_t task; /* the lowest of its tasks */
	uint64_t bits; /* its tasks, among the 64 ids that have the same task / 64 */
};

struct expiry {
	struct expiry_entry open; /* takes new tasks until one does not fit. It is not in the heap, and unused if it has no bits */
	struct expiry_entry *heap;
	uint32_t entries, cap;
	uint32_t count, stale; /* of tasks */
};

void expiry_add(struct tasks *t, struct expiry *e, uint64_t task, uint64_t until_ms);
void expiry_remove(const struct tasks *t, struct expiry *e, uint64_t task); /* after packed_remove */
struct expiry_entry *expiry_first(struct expiry *e);                        /* NULL if there is none */
void expiry_shrink(struct tasks *t, struct expiry *e);
void expiry_free(struct tasks *t, struct expiry *e);
