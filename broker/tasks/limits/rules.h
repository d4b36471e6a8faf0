/* broker/tasks/limits/rules.h: the limits that broker/tasks/rules.c chooses. Private to the task machine. */
#pragma once

#include "broker/tasks/tasks_impl.h"

enum { GROUPS_EVER_MAX = MEMBER_RANGES_MAX }; /* no groups_max is larger */

/* The rules that the leader has logged, or is about to log. */
struct rules rules_wanted(const struct tasks *t);
/* How many groups the leader admits. Apply judges by t->rules.groups_max. */
uint32_t groups_limit(const struct tasks *t);

/* A duration for t->totals. It is cut at over a year, which keeps the sums from wrapping. */
static inline uint64_t stay_ms(uint64_t ms) { return MIN_OF(ms, 1ull << 35); }
