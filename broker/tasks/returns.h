/* broker/tasks/returns.h: the order of returned lists, which also holds across a lane and its side lanes. */
#pragma once

#include "broker/tasks/tasks_impl.h"

/* False for a task that was retried, delayed or redriven. */
static inline bool is_given_back(const struct hot *h) { return h->returned_to != RETURNED_TO_BACK; }

/* Chooses between the first tasks of two lists. */
static inline bool returns_before(const struct hot *a, const struct hot *b)
{
	return is_given_back(a) == is_given_back(b) ? a->task < b->task : is_given_back(a);
}

void returns_move_first(struct hot_list *from, struct hot_list *to); /* returns_sort must follow, once for many moves */
void returns_sort(struct tasks *t, struct hot_list *list);
void returns_rejoin(struct tasks *t, struct lane *lane); /* empties the returned lists of its side lanes into its own */
