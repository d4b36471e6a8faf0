/* broker/tasks/lease/failure.c: whether a task is retried after a failed attempt, and when. */
#include "broker/tasks/life.h"
#include "lease.h"
#include "wire/base/backoff.h"
#include "wire/base/failure_class.h"

uint64_t attempts_max(const struct tasks *t, const struct hot *h)
{
	return h->max_attempts ? h->max_attempts : (uint64_t)t->queues[class_queue(h->class) - 1]->settings.max_attempts;
}

/* A run that may have happened (hot.unsure) has used an attempt too. */
bool is_last_attempt(const struct tasks *t, const struct hot *h)
{
	const uint64_t max = attempts_max(t, h);
	return max > 0 && (uint64_t)h->failed + h->unsure + 1 >= max;
}

/* SplitMix64. The state is the task machine's own, so that a simulation repeats. */
static uint64_t random_next(struct tasks *t)
{
	uint64_t x = t->random += 0x9e3779b97f4a7c15u;
	x = (x ^ x >> 30) * 0xbf58476d1ce4e5b9u;
	x = (x ^ x >> 27) * 0x94d049bb133111ebu;
	return x ^ x >> 31;
}

/* It doubles with each earlier failure. Its upper half is random, so that tasks which have failed together do not return together. */
static uint64_t backoff_ms(struct tasks *t, const struct hot *h)
{
	const struct queue_settings *settings = &queue_at(t, class_queue(h->class))->settings;
	const uint64_t longest_ms = backoff_double((uint64_t)settings->backoff_min_ms, h->failed, (uint64_t)settings->backoff_max_ms);
	return longest_ms - random_next(t) % (longest_ms / 2 + 1);
}

void outcome_of_failure(struct tasks *t, const struct hot *h, uint16_t class_code, uint64_t delay_ms, uint64_t now_ms,
			struct outcome *outcome)
{
	outcome->verb = REPORT_FAIL;
	outcome->code = class_code;

	const bool may_retry = failure_is_retried((enum err)class_code) && !is_at_most_once(h) && !is_last_attempt(t, h);
	if (failure_is_bad_input((enum err)class_code)) { /* no repair of the worker would help, so it is no dead letter */
		outcome->kind = OUTCOME_FAILED;
	} else if (!may_retry) {
		outcome->kind = OUTCOME_DEAD;
	} else if (h->cancelling) {
		outcome->kind = OUTCOME_CANCELLED;
	} else {
		const uint64_t wait_ms = delay_ms != NEVER ? delay_ms : backoff_ms(t, h);
		outcome->kind = wait_ms ? OUTCOME_DELAYED : OUTCOME_READY;
		outcome->not_before_ms = wait_ms ? delay_end_ms(t, now_ms, wait_ms) : 0;
	}
}

/* EXPIRED promises that the task has not run. */
void outcome_of_expiry(const struct hot *h, struct outcome *outcome)
{
	outcome->kind = h->unsure ? OUTCOME_DEAD : OUTCOME_EXPIRED;
	outcome->worker_lost = h->unsure;
	outcome->verb = h->unsure ? REPORT_FAIL : REPORT_NONE;
	outcome->code = h->unsure ? ERR_INTERNAL : ERR_EXPIRED;
}

void lease_note_progress(struct tasks *t, struct hot *h)
{
	if (h->unsure && t->begun)
		lease_changed(t, h, t->time_ms); /* its note still has the mark */
	h->unsure = false;
}
