/* tests/unit/broker/flow_world.h: a queue "q" with limits and one worker, for the tests of broker/tasks/flow. */
#pragma once

#include "tests/unit/tasks_world.h"

enum { SECOND = 1000, MINUTE = 60 * SECOND, HOUR = 60 * MINUTE, DAY = 24 * HOUR };

static struct world *w;
static struct holder *worker;
static uint64_t next_seq;

static inline void verify(void)
{
	char text[256];
	if (tasks_verify(w->t, 0, text) != ERR_OK)
		fail_msg("%s", text);
}

static inline void settle_time(void)
{
	world_flush(w);
	world_tick(w, w->now_ms);
}

static inline void configure(const char *queue, const struct queue_settings *s)
{
	char text[256];
	uint32_t records;
	assert_int_equal(tasks_propose_queue(w->t, LOG(w), span_str(queue), s, world_queue(w, queue) == 0, &records, text), ERR_OK);
	settle_time();
}

/* SET(s.rate = 5, s.fair = FAIR_KEY) */
#define SET(...)                                                \
	do {                                                    \
		struct queue_settings s = QUEUE_SETTINGS_UNSET; \
		__VA_ARGS__;                                    \
		configure("q", &s);                             \
	} while (0)

static inline enum err except(const char *pattern, int32_t concurrency, int32_t rate, int32_t period_ms, int32_t weight)
{
	const struct flow_limit limit = { .pattern = span_str(pattern), .concurrency = concurrency, .rate = rate, .rate_period_ms = period_ms,
					  .rate_burst = -1, .weight = weight };
	char text[256];
	uint32_t records;
	enum err e = flow_propose_exception(w->t, LOG(w), span_str("q"), &limit, &records, text);
	settle_time();
	return e;
}

static inline void new_worker(void)
{
	worker = tasks_holder_new(w->t, NULL);
	tasks_holder_known(worker, 77, 77, span_str("worker"));
	tasks_holder_keeps(worker);
}

static inline int open_world(void **state)
{
	(void)state;
	w = world_new();
	w->segment_bytes = 1 << 16;
	next_seq = 1;
	new_worker();
	SET(s.backoff_min_ms = 10, s.backoff_max_ms = 10);
	return 0;
}

static inline int close_world(void **state)
{
	(void)state;
	verify();
	tasks_holder_lost(w->t, LOG(w), worker, w->now_ms);
	world_free(w);
	return 0;
}

/* What was not committed is lost, and the worker has not come back yet. */
static inline void crash(void)
{
	w->full = true;
	tasks_holder_lost(w->t, LOG(w), worker, w->now_ms);
	w->full = false;
	w->config.limbo_ms = (uint64_t)5 * SECOND;
	world_restart(w);
	new_worker();
	verify();
}

static inline uint64_t submit_as(const char *queue, const char *principal, uint32_t count, struct task_head head)
{
	const struct order o = { .queue = queue, .seq = next_seq, .resolved_below = next_seq, .count = count, .head = head,
				 .principal = principal };
	next_seq += count;
	return world_submit(w, &o);
}
#define SUBMIT(key, count, ...) submit_as("q", NULL, count, (struct task_head){ .flow_key = span_str(key), __VA_ARGS__ })

static inline uint64_t submit(const char *key, uint32_t count)
{
	return SUBMIT(key, count, .cost = 0);
}

/* Leases one task; 0 = none. */
static inline uint64_t take(void)
{
	uint64_t task = 0;
	(void)world_lease(w, "q", worker, 1, &task);
	return task;
}

/* Leases all that can start, and returns how many. */
static inline uint32_t take_all(void)
{
	static uint64_t tasks[8192];
	uint32_t count = world_lease(w, "q", worker, COUNT_OF(tasks), tasks);
	verify();
	return count;
}

static inline void finish(uint64_t task)
{
	world_report(w, worker, task, REPORT_COMPLETE, 0);
}

static inline void finish_all(void)
{
	for (uint64_t task; tasks_holder_list(worker, &task, 1) > 0;)
		finish(task);
}

static inline void pass(uint64_t ms)
{
	world_tick(w, w->now_ms + ms);
}

static inline void release_and_pause(uint64_t task, uint32_t delay_ms)
{
	struct report_item item = world_item(w, task, REPORT_RELEASE);
	item.flags = REPORT_FLAG_DELAY | REPORT_FLAG_PAUSE_KEY;
	item.delay_ms = delay_ms;
	assert_int_equal(world_say(w, worker, item, NULL), ERR_OK);
	world_flush(w);
}

static inline void cancel(uint64_t task)
{
	char text[256];
	uint32_t records;
	assert_int_equal(tasks_propose_cancel(w->t, LOG(w), task, span_str(NULL), w->now_ms, &records, text), ERR_OK);
	world_flush(w);
}

static inline uint64_t next_random(uint64_t *seed, uint64_t below)
{
	*seed = *seed * 6364136223846793005u + 1442695040888963407u;
	return (*seed >> 33) % below;
}
