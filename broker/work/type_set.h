/* broker/work/type_set.h: the task types that a registration for a queue has named. An empty set stands for every type. */
#pragma once

#include "broker/session/session.h"

struct type_set {
	struct span text;    /* as in the registration; owned */
	struct map64 hashes; /* of the names */
};

void type_set_init(struct type_set *set, const struct shard *s, struct span text);
void type_set_free(struct type_set *set);
/* Adds the names of `from`. Returns true if any of them is new. */
bool type_set_merge(struct type_set *set, const struct type_set *from);
bool type_set_has(const struct type_set *set, const struct shard *s, struct span type);
/* A hash of the task's type if the set names it, and else 0. */
uint64_t type_set_find(const struct type_set *set, struct shard *s, uint32_t queue, uint64_t task);

static inline bool type_set_takes(const struct type_set *set, struct shard *s, uint32_t queue, uint64_t task)
{
	return set->hashes.count == 0 || type_set_find(set, s, queue, task) != 0;
}
