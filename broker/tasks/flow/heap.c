/* broker/tasks/flow/heap.c: a min-heap with four children per node, which keeps a heap of a million keys ten levels deep. */
#include "state.h"
#include "wire/base/heap.h"

enum { CAP_MIN = 4 };

static bool before(const void *a, const void *b)
{
	return heap_item_before(a, b);
}

static const struct heap_kind by_value = {
	.item_size = sizeof(struct flow_heap_item), .arity = 4, .before = before, .tracked = true,
	.owner_offset = offsetof(struct flow_heap_item, position),
};

static void resize(struct tasks *t, struct flow_heap *heap, uint32_t cap)
{
	heap->items = mem_resize(t, heap->items, heap->cap * sizeof *heap->items, cap * sizeof *heap->items);
	heap->cap = cap;
}

void flow_heap_set(struct tasks *t, struct flow_heap *heap, struct flow_heap_item item)
{
	bool in_heap = item.position && *item.position;
	if (!in_heap && heap->count == heap->cap)
		resize(t, heap, MAX_OF(heap->cap * 2, (uint32_t)CAP_MIN));

	uint32_t hole = in_heap ? *item.position - 1 : heap->count++;
	heap_sift(&by_value, heap->items, heap->count, hole, &item);
}

void flow_heap_remove(struct tasks *t, struct flow_heap *heap, uint32_t position)
{
	if (position == 0)
		return;

	heap_remove(&by_value, heap->items, heap->count--, position - 1);
	if (heap->cap > CAP_MIN && heap->count < heap->cap / 4)
		resize(t, heap, heap->cap / 2);
}

uint64_t flow_heap_second(const struct flow_heap *heap)
{
	size_t child = heap_least_child(&by_value, heap->items, heap->count, 0);
	return child ? heap->items[child].value : NEVER;
}

void flow_heap_free(struct tasks *t, struct flow_heap *heap)
{
	if (heap->cap > 0)
		resize(t, heap, 0);
	heap->count = 0;
}
