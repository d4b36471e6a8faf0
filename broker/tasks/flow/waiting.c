/* broker/tasks/flow/waiting.c: the lanes in which the tasks of each flow key wait. */
#include "state.h"

#include "broker/tasks/dedup/exclusive.h"

enum { REPLACED_KEEP_MS = 1000 };

static void *found_or_made(struct tasks *t, struct map64 *map, uint64_t id, size_t size)
{
	void *object = ids_get(map, id);
	if (!object)
		map64_add(map, id, (uintptr_t)(object = flow_object(t, size)), &t->memory);
	return object;
}

struct flow_lane *flow_lane_get(struct tasks *t, struct flow_queue *fq, uint32_t slot, uint32_t priority)
{
	struct flow_lane *lane = found_or_made(t, &fq->lanes, lane_id(slot, priority), sizeof *lane);
	lane->slot = slot;
	lane->priority = (uint8_t)priority;
	return lane;
}

struct flow_account *flow_account_get(struct tasks *t, struct flow_queue *fq, uint32_t slot, uint32_t priority)
{
	uint32_t account = slot > 0 ? fq->queue->slots_account[slot] : 0;
	return found_or_made(t, &fq->accounts, lane_id(account, priority), sizeof(struct flow_account));
}

double flow_account_weight(const struct flow_queue *fq, uint32_t slot)
{
	const struct queue *q = fq->queue;
	return q->fair ? (double)FAIR_COST / q->fair->accounts[slot > 0 ? q->slots_account[slot] : 0].cost : 1;
}

void flow_lanes_free(struct tasks *t, struct flow_queue *fq)
{
	for (uint32_t i = 0; i < fq->lanes.cap; i++) {
		struct flow_lane *lane = (struct flow_lane *)(uintptr_t)fq->lanes.slots[i].value;
		if (fq->lanes.slots[i].key == 0)
			continue;
		for (struct key_heap *heap; (heap = lane->open.next) != NULL; (void)mem_resize(t, heap, sizeof *heap, 0)) {
			lane->open.next = heap->next;
			flow_heap_free(t, &heap->lanes);
		}
		flow_heap_free(t, &lane->open.lanes);
		(void)mem_resize(t, lane, sizeof *lane, 0);
	}
	for (uint32_t i = 0; i < fq->accounts.cap; i++)
		if (fq->accounts.slots[i].key != 0)
			(void)mem_resize(t, (void *)(uintptr_t)fq->accounts.slots[i].value, sizeof(struct flow_account), 0);
	map64_free(&fq->lanes, &t->memory);
	map64_free(&fq->accounts, &t->memory);
}

struct key_lane *key_lane_get(struct tasks *t, struct flow_queue *fq, uint32_t slot, uint32_t priority, uint64_t task)
{
	struct span name = task_flow(t, task).key;
	if (name.len == 0)
		return NULL;
	struct flow_key *key = key_get(t, fq, name);
	struct key_lane **at = &key->lanes;
	for (; *at && (*at)->of->priority >= priority; at = &(*at)->next)
		if ((*at)->of->priority == priority && (*at)->of->slot == slot)
			return *at;
	struct key_lane *kl = key->own.key ? mem_resize(t, NULL, 0, sizeof *kl) : &key->own;
	*kl = (struct key_lane){ .lane.keyed = true, .key = key, .of = flow_lane_get(t, fq, slot, priority), .next = *at, .front = NEVER };
	kl->usage.used = MAX_OF(kl->of->floor, kl->of->entry);
	return *at = kl;
}

void key_lane_count(struct key_lane *kl, bool active, bool held)
{
	uint16_t weight = active ? kl->key->weight : 0;
	kl->of->active_weight += (uint64_t)weight - kl->active_weight;
	kl->active_weight = weight;
	kl->of->held += (uint32_t)held - (uint32_t)kl->held;
	kl->held = held;
}

void key_lane_free(struct tasks *t, struct key_lane *kl)
{
	key_lane_count(kl, false, false);
	key_lane_place(t, kl, NULL);
	kl->of->startable -= kl->startable;
	kl->of->alone -= kl->alone;
	kl->key->queue->keyed_startable -= kl->startable;
	for (struct lane *side; (side = kl->lane.passed) != NULL; (void)mem_resize(t, side, sizeof *side, 0)) {
		kl->lane.passed = side->passed;
		fifo_free(t, &side->fresh);
	}
	fifo_free(t, &kl->lane.fresh);
	if (kl == &kl->key->own)
		kl->key = NULL;
	else
		(void)mem_resize(t, kl, sizeof *kl, 0);
}

uint64_t lane_oldest(struct tasks *t, struct lane *lane, uint64_t gone)
{
	uint64_t oldest = NEVER, first;
	uint32_t count;
	for (; lane; lane = lane->passed) {
		bool fresh = fresh_front(t, &lane->fresh, &first, &count);
		if (fresh && first == gone) {
			fifo_consume(&lane->fresh, 1);
			fresh = fresh_front(t, &lane->fresh, &first, &count);
		}
		oldest = fresh ? MIN_OF(oldest, first) : oldest;
		oldest = lane->returned.first ? MIN_OF(oldest, lane->returned.first->task) : oldest;
	}
	return oldest;
}

/* A replacement waits in the returned list, where keep_turn has put it first if it is the oldest. */
uint64_t lane_rank(const struct tasks *t, const struct lane *lane, uint64_t oldest)
{
	const struct forward *f = t->dedup && lane->returned.first ? forward_to(t, lane->returned.first->task) : NULL;
	return f ? MIN_OF(oldest, f->replaced[f->first]) : oldest;
}

/* What the lane holds decides whether it is empty. A wrong count could then only distort the scaling signal, not lose a task. */
void key_lane_changed(struct tasks *t, struct key_lane *kl, int64_t change, uint64_t gone)
{
	uint64_t before = kl->lane.count;
	kl->front = lane_oldest(t, &kl->lane, gone);
	kl->rank = lane_rank(t, &kl->lane, kl->front);
	kl->lane.count = kl->front == NEVER ? 0 : (uint64_t)MAX_OF((int64_t)before + change, 1);
	kl->key->queue->keyed_waiting += kl->lane.count - before;
	kl->of->waiting += kl->lane.count - before;
	if (kl->front != NEVER)
		kl->cost = task_flow(t, kl->lane.returned.first ? kl->lane.returned.first->task : kl->front).cost;
}

struct lane *flow_lane_of(struct tasks *t, struct queue *q, struct lane *home, uint32_t slot, uint8_t priority, uint64_t task)
{
	(void)flow_clock(t, t->time_ms);
	struct key_lane *kl = key_lane_get(t, q->flow, slot, priority, task);
	if (!kl)
		return home;
	fifo_start_in(&kl->lane.fresh, &kl->room, task);
	return &kl->lane;
}

void flow_entered(struct tasks *t, struct queue *q, struct lane *lane, uint64_t first, uint32_t count)
{
	struct flow_queue *fq = q->flow;
	struct key_lane *kl = key_lane_from(lane);
	if (q->settings.rate > 0)
		fq->last_cost = task_flow(t, first).cost;
	if (t->children.count + t->flow->adopted.count > 0)
		borrowers_enter(t, kl ? kl->key : fq->all, first, count);
	if (kl) {
		key_lane_changed(t, kl, count, 0);
		if (kl->heap != &kl->of->open) /* the filter has not seen these tasks */
			key_lane_place(t, kl, NULL);
		key_update(t, kl->key);
	} else {
		lane->count += count;
	}
	key_update(t, fq->all);
}

void flow_left(struct tasks *t, struct queue *q, struct lane *lane, uint64_t task)
{
	struct flow_queue *fq = q->flow;
	struct key_lane *kl = key_lane_from(lane);
	if (kl) {
		if (t->dedup && fair_by_key(fq) && exclusive_is_replaceable(t, task)) /* the replacement inherits the key's turn */
			kl->keep_ms = MAX_OF(kl->keep_ms, t->flow->now_ms + REPLACED_KEEP_MS);
		key_lane_changed(t, kl, -1, task);
		key_update(t, kl->key);
	} else {
		lane_uncount(lane, 1);
	}
	if (fq->saving_cost > 0) /* it may have been for this task */
		flow_wake(t, fq, TASKS_ANY_SLOT);
	fq->saving_cost = 0;
	key_update(t, fq->all);
}

void key_rejoin_passed(struct tasks *t, struct flow_key *key)
{
	for (struct key_lane *kl = key->lanes; kl; kl = kl->next) {
		if (kl->lane.passed)
			lane_rejoin(t, &kl->lane);
		key_lane_place(t, kl, NULL); /* so that it opens again, and wakes the workers */
	}
}

void flow_rejoin_passed(struct tasks *t, struct queue *q)
{
	struct flow_queue *fq = q->flow;
	if (!fq->has_passed)
		return;
	fq->has_passed = false;
	fq->rejoined = fq->version + 1;
	flow_outdate_keys(t, fq);
}

uint64_t flow_front(const struct queue *q, uint32_t slot, uint32_t priority)
{
	const struct flow_lane *lane = ids_get(&q->flow->lanes, lane_id(slot, priority));
	uint64_t oldest = NEVER;
	for (const struct key_heap *heap = lane ? &lane->open : NULL; heap; heap = heap->next) {
		const struct key_lane *top = key_heap_top(heap);
		oldest = top ? MIN_OF(oldest, top->front) : oldest;
	}
	return oldest == NEVER ? 0 : oldest;
}
