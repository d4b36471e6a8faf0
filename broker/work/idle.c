/* broker/work/idle.c: queues that were made on first use go again when their room is needed. In the flow: SUBMIT, a timer -> IDLE ->
 * propose -> log.
 *
 * 1. Only one that is empty, unserved, and has neither settings nor bindings. The next task of its name makes it anew.
 * 2. Below seven eighths of queues_max none goes: people read the totals of a drained queue. */
#include "work.h"

enum { SWEEP_MS = 1000, SWEEP_MAX = 256 };

static void sweep(struct shard *s, bool kept)
{
	struct work *w = s->work;
	uint32_t total = tasks_queue_count(s->tasks), looked = 0, found = 0;
	for (; looked < total && found < MIN_OF(total / 16 + 1, (uint32_t)SWEEP_MAX); looked++) {
		w->idle_at = w->idle_at % total + 1;
		found += deliver_workers(s, w->idle_at) == 0 && tasks_propose_idle(s->tasks, s->log, w->idle_at, kept);
	}
	shard_looks(s, looked);
	if (found > 0)
		hold_urgent(s);
}

bool idle_make_room(struct shard *s, struct span name)
{
	uint32_t queue = tasks_queue_find(s->tasks, name);
	if (tasks_queue_fits(s->tasks, name))
		return queue != 0 && tasks_queue_leaving(s->tasks, queue);
	for (int kept = 0; kept < 2 && !tasks_queue_leaving(s->tasks, 0); kept++)
		sweep(s, kept);
	return tasks_queue_leaving(s->tasks, 0);
}

static void fire(struct shard *s, struct timer *t)
{
	(void)t;
	if (s->stop.stage == STOP_NOT && tasks_queues_short(s->tasks))
		sweep(s, false);
	idle_watch(s);
}

void idle_watch(struct shard *s)
{
	s->work->idle.fire = fire;
	if (!s->work->idle.link && tasks_queues_short(s->tasks))
		timer_set(s, &s->work->idle, s->clock.now_ms + SWEEP_MS);
}
