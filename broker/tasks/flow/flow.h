/* broker/tasks/flow/flow.h: flow control as the rest of the broker sees it: concurrency limits, rate limits and fairness among flow keys.
 *
 * A task that a limit holds stays ready and keeps its position. tasks_peek does not show it until the limit allows it to start.
 * ADR 54 explains the design and states the bounds. state.h has the data structures. */
#pragma once

#include "broker/tasks/tasks.h"
#include "wire/msg/msg_flow.h"

/* ---- exceptions to a queue's per-key limits ---- */

/* Replaces the exception with this pattern, or removes it if no value is set. The same contract as tasks_propose_queue. */
enum err flow_propose_exception(struct tasks *t, struct log *log, struct span queue, const struct flow_limit *limit, uint32_t *records,
				char text[256]) MUST_CHECK;
/* The exception at this position: exact keys first, then prefixes, each in byte order. False: there are no more. */
bool flow_exception_at(const struct tasks *t, uint32_t queue, uint32_t index, struct flow_limit *out);
/* Would proposing this exception change nothing? */
bool flow_has_exception(const struct tasks *t, uint32_t queue, const struct flow_limit *limit);

/* Begins or ends an operator's pause of one key. It takes effect at once, and is durable when `records` have been applied. */
enum err flow_propose_pause(struct tasks *t, struct log *log, struct span queue, struct span key, bool paused, uint32_t *records,
			    char text[256]) MUST_CHECK;

/* ---- what the limits do now. Names are borrowed until the next change. ---- */

/* The limits and the state of one key, whether or not it has tasks. */
void flow_show_key(struct tasks *t, uint32_t queue, struct span key, uint64_t now_ms, struct flow_limit *out);
/* Of the FLOW_KEYS_LISTED most recently served keys, the `max` with the most running and waiting tasks. Returns how many. */
enum { FLOW_KEYS_LISTED = 4096 };
uint32_t flow_busiest_keys(struct tasks *t, uint32_t queue, uint64_t now_ms, struct flow_limit *out, uint32_t max);
uint64_t flow_key_count(const struct tasks *t, uint32_t queue); /* keys that are in memory */

/* One limit that holds a task. */
struct flow_hold {
	uint8_t kind;                     /* enum why_kind */
	struct span key;                  /* empty for a limit of the queue */
	uint64_t running;
	uint64_t parent;                  /* the task's parent, if it is among the running ones and does not lend its place */
	uint32_t concurrency, rate, period_ms, burst, cost, weight;
	uint64_t until_ms;                /* of a rate limit or a pause */
};
enum { FLOW_HOLDS_MAX = 7 };
/* The limits that hold a task that is ready. Returns how many. */
uint32_t flow_holds(struct tasks *t, uint64_t task, uint64_t now_ms, struct flow_hold out[FLOW_HOLDS_MAX]);

enum flow_gate { GATE_CONCURRENCY, GATE_RATE, GATE_PAUSE, GATE_KEY_CONCURRENCY, GATE_KEY_RATE, GATE_KEY_PAUSE, GATES };
/* For each gate: the milliseconds since tasks_begin during which it held at least one ready task of the queue. */
void flow_held_ms(const struct tasks *t, uint32_t queue, uint64_t now_ms, uint64_t out[GATES]);
bool flow_gate_holds(const struct tasks *t, uint32_t queue, enum flow_gate gate); /* does it hold a ready task now? */
bool flow_holds_backlog(const struct tasks *t, uint32_t queue);                   /* does any gate? */

/* ---- the scaling signal ---- */

struct flow_demand {
	struct span text, packed; /* the requirement; both are empty for tasks without one */
	uint64_t startable;       /* ready tasks that neither an ordering key nor a limit of their flow key holds */
	uint64_t running;         /* leased tasks */
	bool expected;            /* tasks will start later. `startable` is then 1 if both would be 0 */
};
/* Caps a sum of `startable`. Workers that run nothing still get 1, because they are needed as soon as the limit allows a start. */
static inline uint64_t flow_demand_cap(uint64_t startable, uint64_t running, uint64_t allowed)
{
	return MIN_OF(startable, MAX_OF(allowed, (uint64_t)(running == 0)));
}
/* Calls `each` once for every distinct requirement that has such tasks. Returns how many tasks the queue's own pause and limits allow
 * to start now (UINT64_MAX: any number), for flow_demand_cap. The cost depends on the lanes, not on tasks or keys. */
uint64_t flow_each_demand(struct tasks *t, uint32_t queue, uint64_t now_ms, void (*each)(void *ctx, const struct flow_demand *d),
			  void *ctx);

bool flow_any_can_start(struct tasks *t, uint32_t queue, uint64_t now_ms); /* now, if there were a worker */

/* ---- for delivery ---- */

/* Does the queue have a concurrency or rate limit of its own? All its workers then compete for the same capacity. */
static inline bool flow_limits_queue(const struct queue_settings *s) { return s->concurrency > 0 || s->rate > 0; }
/* An upper bound on the tasks that can start now, in constant time. */
uint64_t flow_startable(const struct tasks *t, uint32_t queue);
/* Proposes the levels that the log must have before the report's outcomes. Returns the bytes of log room that the report needs for flow
 * control in addition to its own. */
size_t flow_prepare_report(struct tasks *t, struct log *log, const struct msg_report *m);
/* A client waits for the results of these tasks, which were submitted together. See parents.c. */
void flow_awaited(struct tasks *t, uint64_t first_task, uint32_t count);

/* Two parts of the checkpoint, read after that of the tasks: the exceptions for flow keys, and the levels of the rate limits.
 * Each is written only if its `has` function returns true. */
bool flow_has_exceptions(const struct tasks *t);
void flow_exceptions_put(const struct tasks *t, struct buf *out);
enum err flow_exceptions_get(struct tasks *t, struct span section, char text[256]) MUST_CHECK;
bool flow_has_levels(const struct tasks *t);
void flow_levels_put(const struct tasks *t, struct buf *out);
enum err flow_levels_get(struct tasks *t, struct span section, char text[256]) MUST_CHECK;

/* The holder's connection has ended, and was last heard at `heard_ms`. A fair queue does not charge the wait for its return as work. */
void flow_holder_away(struct tasks *t, struct holder *holder, uint64_t heard_ms);
void flow_holder_back(struct tasks *t, struct holder *holder); /* after it has said which leases it still has */
