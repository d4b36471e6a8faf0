/* broker/tasks/limits/rules.h: the limits that broker/tasks/rules.c chooses. Private to the task machine. */
#pragma once

#include "broker/tasks/tasks_impl.h"

enum { GROUPS_EVER_MAX = MEMBER_RANGES_MAX }; /* no groups_max is larger */

/* The rules that the leader has logged, or is about to log. */
struct rules rules_wanted(const struct tasks *t);
/* How many groups the leader admits. Apply judges by t->rules.groups_max. */
uint32_t groups_limit(const struct tasks *t);
/* The window that the record of this keyed task names, or 0 if its queue's or the broker's applies. Only for proposals. */
uint64_t rules_own_key_window_ms(const struct tasks *t, const struct task_head *head, uint32_t queue);

/* A duration for t->totals. It is cut at over a year, which keeps the sums from wrapping. */
static inline uint64_t stay_ms(uint64_t ms) { return MIN_OF(ms, 1ull << 35); }
