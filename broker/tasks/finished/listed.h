/* broker/tasks/finished/listed.h: which entries of the table of recent outcomes a list shows. Private to the task machine. */
#pragma once

#include "benchmark.h"
#include "broker/tasks/life.h"

/* `hillock bench submit` creates the queue "bench" with its history turned off. A user's queue of that name has other settings. */
static inline bool is_benchmark_backlog(const struct tasks *t, uint32_t queue)
{
	if (!span_eq(vnet_short(tasks_queue_name(t, queue)), span_str("bench")))
		return false;

	const struct queue_settings *settings = &t->queues[queue - 1]->settings;
	return settings->history_ms == 1 && settings->failure_history_ms == 1;
}

/* Is the entry in a list of this queue? A list of all queues (0) leaves out those that only a benchmark uses. */
static inline bool recent_is_listed(const struct tasks *t, const struct recent *r, uint32_t queue)
{
	if (queue != 0)
		return r->queue == queue;
	return !is_benchmark_queue(tasks_queue_name(t, r->queue)) && !is_benchmark_backlog(t, r->queue);
}
