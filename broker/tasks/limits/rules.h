/* broker/tasks/limits/rules.h: the limits that broker/tasks/rules.c chooses. Private to the task machine. */
#pragma once

#include "broker/tasks/tasks_impl.h"

enum { GROUPS_EVER_MAX = MEMBER_RANGES_MAX }; /* no groups_max is larger */

/* rules.group_idle: how long a group without a callback stays. A day, a day until all nodes know format 4, or the key window. */
enum { IDLE_DAY, IDLE_DAY_FOR_NOW, IDLE_KEY_WINDOW };
enum { GROUP_IDLE_LEAST_MS = 3600 * 1000 };

static inline uint64_t group_idle_ms(const struct rules *rules)
{
	const uint64_t window_ms = MAX_OF(rules->key_window_ms, (uint64_t)GROUP_IDLE_LEAST_MS);
	return rules->group_idle == IDLE_KEY_WINDOW && window_ms < GROUP_IDLE_MS ? window_ms : GROUP_IDLE_MS;
}

/* The rules that the leader has logged, or is about to log. */
struct rules rules_wanted(const struct tasks *t);
/* How many groups the leader admits. Apply judges by t->rules.groups_max. */
uint32_t groups_limit(const struct tasks *t);
/* The window that the record of this keyed task names, or 0 if its queue's or the broker's applies. Only for proposals.
 * `queue` is 0 if it does not exist yet. */
uint64_t rules_own_key_window_ms(const struct tasks *t, const struct task_head *head, uint32_t queue);

/* A duration for t->totals. It is cut at over a year, which keeps the sums from wrapping. */
static inline uint64_t stay_ms(uint64_t ms) { return MIN_OF(ms, 1ull << 35); }
