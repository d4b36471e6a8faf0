/* broker/tasks/results/packed.h: kept results without a task object.
 *
 * Most kept tasks have simply succeeded. Such a task is *packed*: its object is freed, and a small row takes its place. hot_find does not
 * find it. Code that looks at finished tasks calls task_find, which expands the row into a temporary object.
 *
 * Invariants
 *  1. A task has an object or a row, never both. A packed task has no payload, and is in t->retained.
 *  2. A row expands to the durable fields that its object had. So neither an apply nor a checkpoint depends on which tasks are packed.
 *  3. More than an eighth of a page's rows are in use, so that a result that stays does not hold the memory of its neighbours. */
#pragma once

#include "broker/tasks/tasks_impl.h"

/* The fields are those of struct hot. The retention and the limit on attempts follow from the class. */
struct packed_row {
	uint64_t result_addr, settled_ms, owner;
	struct shelf *shelf;
	uint32_t class, result_size, app_code, started_after;
	int32_t leased_before; /* settled_ms - leased_ms, if `was_leased` */
	uint8_t attempts, acquired;
	bool was_leased;
};

/* Can a row say everything about this final task? */
bool packed_fits(const struct tasks *t, const struct hot *h);
void packed_add(struct tasks *t, const struct hot *h);
void packed_remove(struct tasks *t, uint64_t task);
struct packed_row *packed_find(const struct tasks *t, uint64_t task); /* valid until the next add or remove */
/* Fills and returns `copy`, or returns NULL if the task is not packed. */
struct hot *packed_expand(const struct tasks *t, uint64_t task, struct hot *copy);
void packed_free(struct tasks *t);

/* The next packed task in no order, or 0 at the end. Start with *at = 0. If tasks come or go between the calls, some may be missed. */
uint64_t packed_next(const struct tasks *t, uint64_t *at);

/* A walk over the tasks that were packed at its start, by ascending id. */
struct packed_walk {
	struct map64_slot *pages; /* the key of each page, and a bit for each task that is still to come */
	uint32_t count, at;
};
struct packed_walk packed_walk_begin(const struct tasks *t);
uint64_t packed_walk_next(struct packed_walk *walk); /* 0 at the end, which also frees the walk */
