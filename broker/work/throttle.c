/* broker/work/throttle.c: see throttle.h. */
#include "throttle.h"

#include "broker/session/session.h"
#include "wire/base/backoff.h"

enum {
	FAILURE_BYTES = 1024, /* a task's object and first failed attempt, in memory and in a checkpoint */
	PAUSE_MIN_MS = 10,
	PAUSE_MAX_MS = 30000,
};

/* Doubles with each 1/128 of the cap that failures have added, so the longest pause is reached after a tenth of the cap. */
static uint64_t pause_ms(const struct shard *s, const struct throttles *all)
{
	uint64_t cap = s->config.memory_cap, added = MIN_OF(s->memory.used - cap, all->failures * FAILURE_BYTES);
	return backoff_double(PAUSE_MIN_MS, added * 128 / cap, PAUSE_MAX_MS);
}

static uint64_t leases_allowed(struct shard *s, struct throttles *all, struct throttle *x, uint32_t queue, struct queue_load load)
{
	uint64_t cap = s->config.memory_cap, used = s->memory.used, least = MAX_OF(cap / 64 / FAILURE_BYTES, 1u);
	if (used <= cap) {
		all->failures = x->resume_ms = 0;
		x->failures = load.failures;
		return least + (cap - used) / FAILURE_BYTES;
	}
	if (load.failures > x->failures) {
		if (x->resume_ms == 0) {
			struct span name = tasks_queue_name(s->tasks, queue);
			shard_note(s, SHARD_WARN, "memory", "throttled", "queue=%.*s: its failing tasks have filled memory_cap, so deliveries are slowed "
				   "down; fix its workers, or purge the queue or its dead letters", (int)name.len, (const char *)name.data);
		}
		all->failures += MIN_OF(load.failures - x->failures, least); /* older ones may have failed below the cap */
		x->resume_ms = s->clock.now_ms + pause_ms(s, all);
		x->done = load.done;
	}
	x->failures = load.failures;
	if (x->resume_ms == 0)
		return least;
	return s->clock.now_ms < x->resume_ms ? 0 : MIN_OF(least, 1 + load.done - x->done);
}

uint32_t throttle_allow(struct shard *s, struct throttles *all, struct throttle *x, uint32_t queue, uint32_t wanted)
{
	struct queue_load load = tasks_queue_load(s->tasks, queue);
	uint64_t allowed = leases_allowed(s, all, x, queue, load);
	x->allows_nothing = allowed <= load.leased;
	if (!x->allows_nothing)
		return (uint32_t)MIN_OF(allowed - load.leased, (uint64_t)wanted);
	chain_append(&all->held, &x->held);
	return 0;
}
