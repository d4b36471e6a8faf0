/* broker/tasks/edit/freeze.c: see freeze.h. */
#include "freeze.h"

#include "broker/tasks/lease/lease.h"
#include "broker/tasks/results/packed.h"

/* tasks_tick has taken the timers that came due out of the heap. */
static void thaw(struct tasks *t, const bool *thawed, uint64_t now_ms)
{
	uint64_t at = 0, task;
	for (struct hot *h; (h = hots_next(t, &at, &task));) {
		if (h->final != TASK_UNKNOWN || !thawed[class_queue(h->class) - 1])
			continue;
		lease_thaw(t, h, now_ms);
		view_timer(t, h);
	}
	leases_thawed(t);
}

void tasks_freeze(struct tasks *t, uint8_t (*of)(void *ctx, struct span vnet), void *ctx, uint64_t now_ms)
{
	bool *thawed = calloc(t->queue_count + 1, sizeof *thawed), any = false;
	ENSURE(thawed != NULL && t->begun);
	t->freezer.of = of;
	t->freezer.ctx = ctx;
	for (uint32_t i = 0; i < t->queue_count; i++) {
		struct queue *q = t->queues[i];
		const uint8_t was = q->freeze;
		q->freeze = q->name_size > 0 ? of(ctx, vnet_of(span_of(q->name, q->name_size))) : was;
		thawed[i] = was == FREEZE_ALL && q->freeze != FREEZE_ALL;
		any = any || thawed[i];
		if (q->freeze < was && q->ready > 0)
			view_ready_hook(t, i + 1, TASKS_ANY_SLOT);
	}
	if (any)
		thaw(t, thawed, now_ms);
	free(thawed);
}

bool tasks_is_frozen(const struct tasks *t, uint32_t queue)
{
	return queue > 0 && queue <= t->queue_count && t->queues[queue - 1]->freeze == FREEZE_ALL;
}

uint64_t tasks_leased_in(const struct tasks *t, struct span vnet)
{
	uint64_t leased = 0;
	for (uint32_t i = 0; i < t->queue_count; i++)
		if (t->queues[i]->leased > 0 && span_eq(vnet_of(tasks_queue_name(t, i + 1)), vnet))
			leased += t->queues[i]->leased;
	return leased;
}

bool tasks_awaits_claims_in(const struct tasks *t, struct span vnet)
{
	for (uint32_t i = 0; i < t->queue_count; i++)
		if (t->queues[i]->awaited > 0 && span_eq(vnet_of(tasks_queue_name(t, i + 1)), vnet))
			return true;
	return false;
}

/* A cursor has the place in its table, above that the size of the table, and in its highest bit which table that is. */
enum { SIZE_SHIFT = 56 };
#define IN_PACKED (1ull << 63)

static uint64_t next_in_table(const struct tasks *t, uint64_t *at)
{
	/* A table that was resized has another order, so its walk begins again. */
	const uint64_t in_packed = *at & IN_PACKED;
	const uint32_t cap = in_packed ? t->packed.pages.cap : t->hots.pages.cap;
	const uint64_t table = in_packed | (uint64_t)__builtin_ctz(cap | 1u << 31) << SIZE_SHIFT;
	uint64_t task = 0, place = *at >> SIZE_SHIFT << SIZE_SHIFT == table ? *at - table : 0;

	if (in_packed)
		task = packed_next(t, &place);
	else
		(void)hots_next(t, &place, &task);
	*at = table + place;
	return task;
}

uint64_t tasks_next_object(const struct tasks *t, uint64_t *at, uint32_t *queue)
{
	uint64_t task = next_in_table(t, at);
	if (task == 0 && !(*at & IN_PACKED)) {
		*at = IN_PACKED;
		task = next_in_table(t, at);
	}

	HOT_COPY(copy);
	*queue = task ? class_queue(task_find(t, task, &copy)->class) : 0;
	return task;
}
