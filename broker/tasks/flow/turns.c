/* broker/tasks/flow/turns.c: the order in which the open key lanes are served. See struct key_heap. */
#include "state.h"

static struct key_lane *lane_in_line(const struct chain_node *n)
{
	return n ? CONTAINER_OF((struct chain_node *)(uintptr_t)n, struct key_lane, in_line) : NULL;
}

struct key_lane *key_heap_top(const struct key_heap *heap)
{
	struct key_lane *first = lane_in_line(heap->line.first);
	if (heap->lanes.count == 0 || (first && heap_item_before(&first->turn, &heap->lanes.items[0])))
		return first;
	return CONTAINER_OF(heap->lanes.items[0].position, struct key_lane, position);
}

uint64_t key_heap_second(const struct key_heap *heap)
{
	bool from_line = key_heap_top(heap) == lane_in_line(heap->line.first) && heap->line.first;
	const struct key_lane *in_line = lane_in_line(from_line ? heap->line.first->next : heap->line.first);
	uint64_t sorted = !from_line ? flow_heap_second(&heap->lanes) : heap->lanes.count > 0 ? heap->lanes.items[0].value : NEVER;
	return in_line ? MIN_OF(in_line->turn.value, sorted) : sorted;
}

static void take_out(struct tasks *t, struct key_lane *kl)
{
	chain_leave(&kl->in_line);
	if (kl->position)
		flow_heap_remove(t, &kl->heap->lanes, kl->position);
	kl->heap = NULL;
}

void key_lane_place(struct tasks *t, struct key_lane *kl, struct key_heap *heap)
{
	struct flow_queue *fq = kl->key->queue;
	fq->open_lanes += (uint32_t)(heap != NULL) - (uint32_t)(kl->heap != NULL);
	kl->of->open_lanes += (uint32_t)(heap != NULL) - (uint32_t)(kl->heap != NULL);
	if (!heap) {
		take_out(t, kl);
		return;
	}
	bool opens = !kl->heap;
	uint64_t value = fair_by_key(fq) ? value_bits(usage_value(&kl->usage, kl->key->weight, meter_of(fq, t->flow->now_ms))) : 0;
	if (kl->heap == heap && kl->turn.value == value && kl->turn.tie == kl->rank)
		return;
	take_out(t, kl);
	kl->heap = heap;
	kl->turn = (struct flow_heap_item){ value, kl->rank, &kl->position };
	if (heap->line.last && heap_item_before(&kl->turn, &lane_in_line(heap->line.last)->turn))
		flow_heap_set(t, &heap->lanes, kl->turn);
	else
		chain_append(&heap->line, &kl->in_line);
	if (!opens)
		return;
	(void)lane_open(t, fq->queue, kl->of->slot, kl->of->priority);
	flow_wake(t, fq, kl->of->slot);
}
