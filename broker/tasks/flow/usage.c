/* broker/tasks/flow/usage.c: start-time fair queueing. Principals, lanes and keys each use it among themselves.
 *
 * Whatever is scarce is charged: the tokens of the queue's rate limit at a task's start, or else worker time.
 *
 * A running task counts as the typical task of its owner, or as the time since its start if that is more. Otherwise an owner of slow tasks
 * would fill every worker before the first of them is charged. The time in a worker's prefetch buffer must not count: it can be hundreds
 * of times that of a task, so keys would be served in long runs, each of which reads its own way through the log. */
#include "state.h"

enum { WINDOW_MS = 1000, TIMER_SLACK_MS = 1 };

static double typical(const struct usage *u)
{
	return MAX_OF((double)u->typical_ms, 1.0);
}

double usage_value(const struct usage *u, double weight, struct meter m)
{
	if (u->running == 0 || m.token_ms > 0)
		return u->used;
	double age = (double)(u->working * m.now_ms - MIN_OF(u->working * m.now_ms, u->started_sum)), expected = u->working * typical(u);
	return u->used + (MAX_OF(age, expected) + (u->running - u->working) * typical(u)) / weight;
}

uint32_t usage_lead(const struct usage *u, double weight, double rival, struct meter m)
{
	double tasks = m.token_ms > 0 ? 1 : (rival - usage_value(u, weight, m)) * weight / typical(u);
	return tasks < 1 ? 1 : tasks < UINT32_MAX ? (uint32_t)tasks : UINT32_MAX;
}

void usage_start(struct usage *u, double weight, double *floor, struct starts starts, struct meter m)
{
	double behind = *floor - usage_value(u, weight, m);
	u->used += MAX_OF(behind, 0.0);
	if (starts.in_turn)
		*floor = MAX_OF(*floor, u->used);
	u->used += (double)starts.tokens * m.token_ms / weight;
	u->running += starts.count;
}

void usage_work(struct usage *u, uint64_t started_ms)
{
	u->working++;
	u->started_sum += started_ms;
}

void usage_rest(struct usage *u, uint64_t started_ms)
{
	u->working--;
	u->started_sum -= started_ms;
}

void usage_charge(struct usage *u, double weight, uint64_t worked_ms, struct meter m)
{
	u->used += m.token_ms > 0 ? 0 : (double)worked_ms / weight;
}

void usage_end(struct usage *u, double weight, uint64_t started_ms, uint64_t worked_ms, struct meter m)
{
	ENSURE(u->running > 0);
	u->running--;
	if (started_ms != NEVER)
		usage_rest(u, started_ms);
	if (worked_ms == 0)
		return;

	usage_charge(u, weight, worked_ms, m);
	u->typical_ms += ((float)worked_ms - u->typical_ms) / (u->typical_ms > 0 ? 4.0F : 1.0F);
}

/* The rate is scarce unless its bucket stays full while tasks wait. */
void scarcity_observe(struct scarcity *x, const struct rate_bucket *bucket, bool others_wait, uint64_t now_ms)
{
	if (bucket->limit.rate == 0) {
		*x = (struct scarcity){ .token_ms = 0 };
		return;
	}
	if (x->waiting_since_ms != 0) {
		x->waited_ms += ms_between(x->waiting_since_ms, now_ms);
		x->full_ms += ms_between(MAX_OF(bucket_full_ms(bucket), x->waiting_since_ms) + (bucket->limit.burst == 1 ? TIMER_SLACK_MS : 0), now_ms);
		x->had_spare = x->had_spare && bucket_affords(bucket, 1, now_ms) > bucket->limit.burst / 2 && bucket->limit.burst > 1;
	}
	x->waiting_since_ms = others_wait ? now_ms : 0;
	if (x->waited_ms < WINDOW_MS)
		return;
	bool scarce = x->full_ms < x->waited_ms / 4 && !x->had_spare;
	*x = (struct scarcity){ .token_ms = scarce ? (double)bucket->limit.period_ms / bucket->limit.rate : 0, .had_spare = true,
				.waiting_since_ms = x->waiting_since_ms };
}
