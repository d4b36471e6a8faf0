/* broker/tasks/flow/demand.c: the scaling signal: how many tasks could start now, and how many run, for each requirement.
 *
 * It reads counters that the lanes keep. Where tasks have different costs, the count under a rate limit is an estimate.
 * It is at least 1 while there is work: while tasks only wait for time to pass, and between tasks that keep coming. */
#include "state.h"

enum { GAPS_AWAITED = 3, GAP_MIN_MS = 100 };

static uint64_t queue_allows(const struct queue *q, uint64_t now_ms)
{
	const struct flow_queue *fq = q->flow;
	if (q->paused || !fq)
		return q->paused ? 0 : UINT64_MAX;
	const struct flow_key *all = fq->all;
	if (all->paused_until_ms > now_ms || bucket_ready_ms(&all->bucket, fq->saving_cost) > now_ms)
		return 0;
	uint32_t room = key_room(all, fq->borrowing_full.first || fq->borrowing_free.first ? all->lenders : 0);
	room = MIN_OF(room, bucket_affords(&all->bucket, fq->last_cost, now_ms));
	return room == UINT32_MAX ? UINT64_MAX : room;
}

uint64_t flow_startable(const struct tasks *t, uint32_t queue)
{
	const struct queue *q = t->queues[queue - 1];
	if (!q->flow)
		return q->ready;
	return MIN_OF(q->ready - MIN_OF(q->ready, q->flow->keyed_waiting) + q->flow->keyed_startable, queue_allows(q, t->flow->now_ms));
}

/* A key with tasks of several requirements counts for each of them, since any one kind of worker could use all of its limits. Returns by
 * how much that makes the sum over the slots too large. */
static uint64_t count_startable(struct tasks *t, const struct queue *q, struct flow_demand *slots)
{
	uint64_t excess = 0;
	for (uint32_t mask = q->lane_mask; mask != 0; mask &= mask - 1) {
		uint32_t priority = (uint32_t)__builtin_ctz(mask);
		for (uint32_t word = 0; word < q->slot_words; word++)
			for (uint64_t bits = lane_row(q, priority)[word]; bits != 0; bits &= bits - 1) {
				uint32_t slot = word * 64 + (uint32_t)__builtin_ctzll(bits);
				const struct flow_lane *keyed = q->flow ? ids_get(&q->flow->lanes, lane_id(slot, priority)) : NULL;
				slots[slot].startable += q->slots[slot].lanes[priority]->count + (keyed ? keyed->alone : 0);
				excess += keyed ? keyed->alone - keyed->startable : 0;
			}
	}
	uint32_t left = BORROWING_KEYS_MAX; /* a waiting parent holds its worker, so its child needs another */
	for (struct chain_node *n = q->flow ? q->flow->borrowing_full.first : NULL; n && left > 0; n = n->next, left--) {
		const struct flow_key *key = CONTAINER_OF(n, struct flow_key, borrowing);
		const struct hot *h = borrower_at(t, key, 0);
		if (h)
			slots[hot_slot(t, h)].startable++;
	}
	return excess;
}

bool flow_any_can_start(struct tasks *t, uint32_t queue, uint64_t now_ms)
{
	const struct queue *q = t->queues[queue - 1];
	uint32_t total = MAX_OF(q->slot_count, 1u), i = 0;
	struct flow_demand *slots = calloc(total, sizeof *slots);
	ENSURE(slots != NULL);
	(void)count_startable(t, q, slots);
	while (i < total && slots[i].startable == 0)
		i++;
	free(slots);
	return i < total && queue_allows(q, now_ms) > 0;
}

static int by_predicate(const void *a, const void *b)
{
	const struct flow_demand *x = a, *y = b;
	if (x->packed.len != y->packed.len)
		return x->packed.len < y->packed.len ? -1 : 1;
	return x->packed.len > 0 ? memcmp(x->packed.data, y->packed.data, x->packed.len) : 0;
}

/* Has the queue had tasks at a pace that makes the next one likely? */
static bool expects_more(const struct queue *q, uint64_t now_ms)
{
	uint64_t wait_ms = MIN_OF((uint64_t)GAPS_AWAITED * MAX_OF(q->pace.gap_ms, (uint32_t)GAP_MIN_MS), (uint64_t)PACE_GAP_MAX_MS);
	return q->pace.gaps == PACE_GAPS_MIN && now_ms < q->pace.last_ms + wait_ms;
}

static bool is_closed_for_long(const struct queue *q, uint64_t now_ms)
{
	const struct flow_key *all = q->flow ? q->flow->all : NULL;
	uint32_t cost = all ? MAX_OF(q->flow->saving_cost, 1u) : 0;
	return q->paused || (all && MAX_OF(all->paused_until_ms, bucket_ready_ms(&all->bucket, cost)) > now_ms + NOTICE_MS);
}

static void keep_one_worker(const struct queue *q, struct flow_demand *slots, uint32_t total, uint64_t now_ms)
{
	for (uint32_t i = 0; q->flow && i < q->flow->lanes.cap; i++) {
		const struct flow_lane *lane = (const struct flow_lane *)(uintptr_t)q->flow->lanes.slots[i].value;
		if (q->flow->lanes.slots[i].key != 0 && lane->held > 0)
			slots[lane->slot].expected = true;
	}
	if (expects_more(q, now_ms) && q->pace.slot < total && (q->pace.slot == 0 || q->slots[q->pace.slot].class != 0))
		slots[q->pace.slot].expected = true;
}

uint64_t flow_each_demand(struct tasks *t, uint32_t queue, uint64_t now_ms, void (*each)(void *ctx, const struct flow_demand *d), void *ctx)
{
	const struct queue *q = queue_at(t, queue);
	if (!q || (q->ready + q->leased == 0 && !expects_more(q, now_ms)))
		return q ? queue_allows(q, now_ms) : UINT64_MAX;
	uint32_t total = MAX_OF(q->slot_count, 1u), count = 0;
	struct flow_demand *slots = calloc(total, sizeof *slots);
	ENSURE(slots != NULL);
	uint64_t excess = count_startable(t, q, slots), sum = 0;
	for (uint32_t i = 0; i < total; i++)
		sum += slots[i].startable;
	keep_one_worker(q, slots, total, now_ms);
	slots[0].running = q->leased;
	for (uint32_t i = 1; i < total; i++) {
		const struct lane_class *c = &t->lane_classes[q->slots[i].class];
		slots[i].text = span_of(c->bytes, c->text_size);
		slots[i].packed = span_of(c->packed, c->packed_size);
		slots[i].running = q->slots[i].running;
		slots[0].running -= q->slots[i].running;
	}
	for (uint32_t i = 0; i < total; i++)
		if (slots[i].startable + slots[i].running > 0 || slots[i].expected)
			slots[count++] = slots[i];
	bool only_expected = false; /* the 1 of such requirements does not add up */
	qsort(slots, count, sizeof *slots, by_predicate); /* in a fair queue, each principal has its own slot for a requirement */
	for (uint32_t i = 0; i < count; i++) {
		if (i + 1 == count || by_predicate(&slots[i], &slots[i + 1]) != 0) {
			only_expected = only_expected || slots[i].startable + slots[i].running == 0;
			slots[i].startable = is_closed_for_long(q, now_ms) ? 0 : MAX_OF(slots[i].startable, (uint64_t)(slots[i].running == 0));
			each(ctx, &slots[i]);
			continue;
		}
		slots[i + 1].startable += slots[i].startable;
		slots[i + 1].running += slots[i].running;
	}
	free(slots);
	uint64_t allowed = queue_allows(q, now_ms);
	return excess > 0 || only_expected ? MIN_OF(allowed, sum - excess) : allowed;
}
