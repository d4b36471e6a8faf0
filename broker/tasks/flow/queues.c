/* broker/tasks/flow/queues.c: creates and frees the flow state of the broker and of each queue, and runs its timers. */
#include "state.h"

enum { KEYS_PER_TICK = 1024, KEYS_PER_CHANGE = 16 /* one turn can apply many changes */, NO_ROOM_RETRY_MS = 10 };

void *flow_object(struct tasks *t, size_t size)
{
	return memset(mem_resize(t, NULL, 0, size), 0, size);
}

/* A map never shrinks, so one that has grown is freed when it is empty. */
void flow_map_remove(struct tasks *t, struct map64 *map, uint64_t key)
{
	enum { SMALL = 64 };
	map64_remove(map, map64_find(map, key));
	if (map->count == 0 && map->cap > SMALL)
		map64_free(map, &t->memory);
}

struct flow *flow_get(struct tasks *t)
{
	if (!t->flow)
		t->flow = flow_object(t, sizeof *t->flow);
	return t->flow;
}

uint64_t flow_clock(struct tasks *t, uint64_t now_ms)
{
	return t->flow->now_ms = MAX_OF(t->flow->now_ms, now_ms);
}

void flow_wake(struct tasks *t, const struct flow_queue *fq, uint32_t slot)
{
	t->flow->wakes++;
	view_ready_hook(t, fq->id, slot);
}

void flow_count_units(struct tasks *t, const struct flow_queue *fq, int32_t units)
{
	t->flow->units += (uint64_t)(int64_t)units;
	if (units > 0)
		portion_take(&t->flow->portions, fq->whose, (uint64_t)units, &t->memory);
	else
		portion_give(&t->flow->portions, fq->whose, (uint64_t)-units);
}

struct flow_queue *flow_queue_get(struct tasks *t, uint32_t id)
{
	struct queue *q = t->queues[id - 1];
	if (q->flow)
		return q->flow;
	(void)flow_get(t);
	struct flow_queue *fq = q->flow = flow_object(t, sizeof *fq);
	fq->queue = q;
	fq->id = id;
	fq->whose = queue_portion(q);
	fq->last_cost = 1;
	fq->all = key_new(t, fq, span_of(NULL, 0), QUEUE_HASH);
	parents_review_queue(t, fq);
	return fq;
}

void flow_enable(struct tasks *t, uint32_t queue, uint64_t now_ms)
{
	if (!t->begun || !queue_applied(t, queue))
		return;
	(void)flow_queue_get(t, queue);
	(void)flow_clock(t, now_ms);
}

enum err flow_admit(struct tasks *t, const struct submit_view *v, char text[256])
{
	const struct queue *q = t->queues[v->fixed.queue - 1];
	const struct flow *f = t->flow;
	if (!tasks_may_write(t, FORMAT_FLOW)) {
		(void)snprintf(text, 256, "flow keys and costs need version 0.3.0 on every node of the cluster; finish the upgrade first");
		return ERR_UNSUPPORTED;
	}
	if (v->flow_key.len > FLOW_KEY_BYTES) {
		(void)snprintf(text, 256, "the flow key is too long: the limit is %d bytes", FLOW_KEY_BYTES);
		return ERR_INVALID_INPUT;
	}
	if (!f || v->flow_key.len == 0 || f->units < UNITS_MAX / 2 ||
	    portion_fits(&f->portions, tasks_tenant(t, queue_vnet(q)), KEY_UNITS, f->units, UNITS_MAX) ||
	    (q->flow && key_by_hash(q->flow, key_hash(t, q->flow, v->flow_key))))
		return ERR_OK;
	(void)snprintf(text, 256, "too many flow keys are in use: the limit of %d, or this namespace's share of it, is reached",
		       UNITS_MAX / KEY_UNITS);
	return ERR_RESOURCE_EXHAUSTED;
}

static bool needs_flow(const struct queue *q)
{
	return q->flow || flow_limits_queue(&q->settings) || q->settings.fair == FAIR_KEY;
}

void flow_begin(struct tasks *t, uint64_t now_ms)
{
	for (uint32_t id = 1; id <= t->queue_count; id++) {
		if (!queue_applied(t, id) || !needs_flow(t->queues[id - 1]))
			continue;
		struct flow_queue *fq = flow_queue_get(t, id);
		(void)flow_clock(t, now_ms);
		key_load(t, fq->all);
		levels_load_paused(t, fq);
	}
}

/* Returns how much of the budget is left. */
static uint32_t update_outdated(struct tasks *t, struct flow_queue *fq, uint32_t budget)
{
	for (; budget > 0; budget--) {
		struct flow_key *key = fq->recent.first ? CONTAINER_OF(fq->recent.first, struct flow_key, recent) : NULL;
		if (!key || key->version == fq->version) {
			chain_leave(&fq->outdated);
			return budget - 1;
		}
		key_update(t, key);
	}
	return 0;
}

/* A lower limit holds at once, because a peek looks at a key's version. Keys that the change unblocks are found by flow_tick. */
void flow_outdate_keys(struct tasks *t, struct flow_queue *fq)
{
	fq->version++;
	if (!t->begun)
		return;
	(void)flow_clock(t, t->time_ms);
	key_update(t, fq->all);
	chain_append(&t->flow->outdated, &fq->outdated);
	(void)update_outdated(t, fq, KEYS_PER_CHANGE);
}

void flow_settings_changed(struct tasks *t, uint32_t queue)
{
	if (!t->begun || !queue_applied(t, queue) || !needs_flow(t->queues[queue - 1]))
		return;
	struct flow_queue *fq = flow_queue_get(t, queue);
	fq->saving_cost = 0;
	flow_outdate_keys(t, fq);
}

uint64_t flow_next_ms(const struct tasks *t)
{
	const struct flow *f = t->flow;
	uint64_t due = f->timers.count > 0 ? f->timers.items[0].value : NEVER;
	return f->outdated.first ? 0 : f->unlogged.first ? MIN_OF(due, f->log_ms) : due;
}

void flow_tick(struct tasks *t, struct log *log, uint64_t now_ms)
{
	struct flow *f = t->flow;
	uint32_t left = KEYS_PER_TICK;
	now_ms = flow_clock(t, now_ms);
	for (; left > 0 && f->timers.count > 0 && f->timers.items[0].value <= now_ms; left--) {
		struct flow_key *key = CONTAINER_OF(f->timers.items[0].position, struct flow_key, timer);
		if (key->size == 0)
			flow_wake(t, key->queue, TASKS_ANY_SLOT);
		key_update(t, key);
	}
	for (left = KEYS_PER_TICK; left > 0 && f->outdated.first;)
		left = update_outdated(t, CONTAINER_OF(f->outdated.first, struct flow_queue, outdated), left);
	if (f->unlogged.first && f->log_ms <= now_ms && !flow_propose_levels(t, log))
		f->log_ms = now_ms + NO_ROOM_RETRY_MS;
}

void flow_queue_free(struct tasks *t, struct queue *q)
{
	struct flow_queue *fq = q->flow;
	if (!fq)
		return;
	while (fq->recent.last)
		key_free(t, CONTAINER_OF(fq->recent.last, struct flow_key, recent));
	key_free(t, fq->all);
	map64_free(&fq->keys, &t->memory);
	chain_leave(&fq->outdated);
	fifo_free(t, &fq->woken);
	for (uint32_t i = 0; i < WOKEN_BINS; i++)
		fifo_free(t, &fq->woken_bins[i].tasks);
	flow_lanes_free(t, fq);
	levels_free(t, fq);
	exceptions_free(t, fq);
	q->flow = mem_resize(t, fq, sizeof *fq, 0);
}

void flow_shrink(struct tasks *t)
{
	if (!t->flow)
		return;
	map64_shrink(&t->flow->parents, &t->memory);
	map64_shrink(&t->flow->adopted, &t->memory);

	for (uint32_t i = 0; i < t->queue_count; i++) {
		struct flow_queue *fq = t->queues[i]->flow;
		if (fq) {
			map64_shrink(&fq->keys, &t->memory);
			map64_shrink(&fq->levels, &t->memory);
		}
	}
}

void flow_free(struct tasks *t)
{
	if (!t->flow)
		return;
	for (uint32_t i = 0; i < t->queue_count; i++)
		flow_queue_free(t, t->queues[i]);
	if (t->flow->leases)
		(void)mem_resize(t, t->flow->leases, RECENT_LEASES * sizeof *t->flow->leases, 0);
	flow_heap_free(t, &t->flow->timers);
	flow_heap_free(t, &t->flow->expiry);
	map64_free(&t->flow->parents, &t->memory);
	map64_free(&t->flow->adopted, &t->memory);
	map64_free(&t->flow->portions, &t->memory);
	t->flow = mem_resize(t, t->flow, sizeof *t->flow, 0);
}
