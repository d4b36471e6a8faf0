/* hillock_flow.h: the part of hillock.h about the limits of queues. Programs include hillock.h, which includes this file. */
#include "hillock.h"
#ifndef HILLOCK_FLOW_H
#define HILLOCK_FLOW_H

#ifdef __cplusplus
extern "C" {
#endif

/* ---------------------------------------------------------------- queue settings by name (blocking, as administration) */

/* One setting of a queue. The names are those that `hillock queue show -o json` prints, such as "concurrency", "rate", "rate_period_ms",
 * "dedup_window_ms" or "history_ms". Durations are in milliseconds, and a choice is its position in the list, starting at 0. */
struct hlk_setting { const char *name; int64_t value; };
/* Changes these settings of an existing queue in one step, and keeps the others. Returns HLK_INVALID_INPUT for an unknown name or a value
 * that is out of range, and HLK_UNSUPPORTED if the broker is too old for a setting. Nothing is changed then. */
HLK_API int hlk_queue_configure(struct hlk *c, const char *queue, const struct hlk_setting *settings, size_t count);
/* Fills in the value of each setting that you name. Returns HLK_UNSUPPORTED if the broker is too old to have one of them. */
HLK_API int hlk_queue_get(struct hlk *c, const char *queue, struct hlk_setting *settings, size_t count);

/* ---------------------------------------------------------------- limits of flow keys (blocking, as administration) */

#define HLK_UNLIMITED (-1)
/* An exception to a queue's per-key limits. `pattern` is a flow key, or a prefix followed by *. Each matching key has these limits for
 * itself. A value of 0 is inherited from the next less specific pattern, and finally from the queue. */
struct hlk_key_limit {
	const char *pattern;
	int64_t concurrency;    /* tasks of one key that workers hold at once, or HLK_UNLIMITED */
	int64_t rate;           /* deliveries per period, or HLK_UNLIMITED */
	int64_t rate_period_ms; /* with rate: from 1,000 to 86,400,000; 0 = 1,000 */
	int64_t burst;          /* with rate: deliveries at once after an idle time; 0 = as many as `rate` */
	int64_t weight;         /* the key's share of worker time with HLK_FAIR_KEY, from 1 to 1000; the default is 1 */
};
/* Adds an exception, or replaces the whole exception with the same pattern. A queue has at most 1,000, of which 64 can be prefixes. */
HLK_FIT int hlk_queue_limit(struct hlk *c, const char *queue, const struct hlk_key_limit *limit);
/* Removes an exception. Returns HLK_NOT_FOUND if none has exactly this pattern. */
HLK_API int hlk_queue_unlimit(struct hlk *c, const char *queue, const char *pattern);
/* Holds back the tasks of one flow key, or releases them. The pause is durable, and `hlk_queue_resume` ends it too. Needs version 0.4.0. */
HLK_API int hlk_queue_pause_key(struct hlk *c, const char *queue, const char *flow_key, bool paused);
typedef void hlk_key_limit_fn(const struct hlk_key_limit *limit, void *ctx); /* it is valid until the callback returns */
/* Lists the exceptions of a queue. */
HLK_API int hlk_queue_limits(struct hlk *c, const char *queue, hlk_key_limit_fn *each, void *ctx);

/* The state of one flow key, and the limits that apply to it. */
struct hlk_key_row {
	const char *key;
	const char *held;          /* the limit of this key that holds its tasks, as a reason of hlk_task_why; "" = none */
	uint64_t running, waiting; /* tasks that workers hold; tasks that are ready */
	uint64_t paused_until_ms;  /* since 1970; 0 = no worker has paused the key */
	uint64_t concurrency, rate, rate_period_ms, burst, weight; /* a concurrency or rate of 0 = no limit */
};
typedef void hlk_key_fn(const struct hlk_key_row *row, void *ctx); /* the row is valid until the callback returns */
/* Lists the busiest flow keys of a queue, at most `limit` (0 = 100; the maximum is 1,000). If `key` is not NULL, it shows only that key,
 * even if the key has no tasks. You get no rows if you may not see the type of every task in the queue. */
HLK_API int hlk_queue_keys(struct hlk *c, const char *queue, const char *key, uint32_t limit, hlk_key_fn *each, void *ctx);

/* ---------------------------------------------------------------- the scaling signal (blocking, as administration) */

/* Which tasks to count. Set at most one of requirements and worker_params. */
struct hlk_demand_query {
	const char *queue;
	const char *requirements;  /* only tasks with this requirement; spacing does not matter. NULL = any */
	const char *worker_params; /* only tasks that a worker with these parameters could take, such as "gpu=H100,vram_gb=80". NULL = any */
};
struct hlk_demand {
	uint64_t demand;          /* startable + running: the number of tasks that workers could be busy with now */
	uint64_t startable;       /* ready tasks that no limit, pause or ordering key holds */
	uint64_t running;         /* tasks that workers hold, including prefetched ones */
	const char *requirements; /* in the callback: the requirement of these tasks; "" = none. In the total: "" */
	uint64_t unlisted;        /* in the total: requirements that are counted, but for which the callback was not called */
};
typedef void hlk_demand_fn(const struct hlk_demand *demand, void *ctx); /* it is valid until the callback returns */
/* Counts the tasks that could start now and those that are running, and fills *total. `each` (may be NULL) is called for each requirement
 * that has such tasks. A queue that does not exist has a demand of 0. If the call returns an error, the demand is unknown. */
HLK_FIT int hlk_queue_demand(struct hlk *c, const struct hlk_demand_query *query, struct hlk_demand *total, hlk_demand_fn *each, void *ctx);

#ifdef __cplusplus
}
#endif

#endif
