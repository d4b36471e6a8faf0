/* wire/base/heap.h: a min-heap in an array. The caller owns the array, and so decides how it grows and where its memory is counted.
 *
 * The functions are always inlined, so with a constant `struct heap_kind` they compile to direct comparisons and copies.
 *
 * Invariants:
 *  1. No item sorts before its parent. The children of index i begin at i * arity + 1.
 *  2. An item never moves past an equal one, so the same calls always give the same array. */
#pragma once

#include "base.h"

#define HEAP_INLINE static inline __attribute__((always_inline))

struct heap_kind {
	size_t item_size;
	size_t arity; /* children per item */
	bool (*before)(const void *a, const void *b);
	/* If `tracked`, each item has a pointer to its owner at owner_offset. Unless that is NULL, the heap keeps a uint32_t at
	 * position_offset in the owner up to date: 1 + the item's index, or 0 after its removal. */
	bool tracked;
	size_t owner_offset, position_offset;
};

/* The address of an item. */
HEAP_INLINE void *heap_at(const struct heap_kind *kind, void *items, size_t index)
{
	return (char *)items + index * kind->item_size;
}

/* Tells the owner of an item where it is, if this kind of heap tracks positions. */
HEAP_INLINE void heap_record_position(const struct heap_kind *kind, const void *item, size_t position)
{
	char *owner = NULL;
	if (kind->tracked)
		memcpy(&owner, (const char *)item + kind->owner_offset, sizeof owner);
	if (owner)
		*(uint32_t *)(void *)(owner + kind->position_offset) = (uint32_t)position;
}

/* Copies an item into a slot, and records its position. */
HEAP_INLINE void heap_store(const struct heap_kind *kind, void *items, size_t index, const void *item)
{
	memcpy(heap_at(kind, items, index), item, kind->item_size);
	heap_record_position(kind, item, index + 1);
}

/* Returns the index of the smallest child of `parent`, or 0 if it has none. */
HEAP_INLINE size_t heap_least_child(const struct heap_kind *kind, void *items, size_t count, size_t parent)
{
	size_t first = parent * kind->arity + 1, least = first;
	if (first >= count)
		return 0;

	for (size_t child = first + 1; child < first + kind->arity && child < count; child++)
		if (kind->before(heap_at(kind, items, child), heap_at(kind, items, least)))
			least = child;
	return least;
}

/* Replaces the item at index `hole` with `item`, and restores the order. To add an item, increase the count and pass the last index.
 * `item` must not point to one of the `count` items. */
HEAP_INLINE void heap_sift(const struct heap_kind *kind, void *items, size_t count, size_t hole, const void *item)
{
	while (hole > 0) {
		size_t parent = (hole - 1) / kind->arity;
		if (!kind->before(item, heap_at(kind, items, parent)))
			break;
		heap_store(kind, items, hole, heap_at(kind, items, parent));
		hole = parent;
	}

	for (;;) {
		size_t child = heap_least_child(kind, items, count, hole);
		if (child == 0 || !kind->before(heap_at(kind, items, child), item))
			break;
		heap_store(kind, items, hole, heap_at(kind, items, child));
		hole = child;
	}

	heap_store(kind, items, hole, item);
}

/* Removes the item at `index`. The caller then decreases the count. */
HEAP_INLINE void heap_remove(const struct heap_kind *kind, void *items, size_t count, size_t index)
{
	ENSURE(index < count);
	heap_record_position(kind, heap_at(kind, items, index), 0);

	size_t last = count - 1;
	if (index != last)
		heap_sift(kind, items, last, index, heap_at(kind, items, last));
}
