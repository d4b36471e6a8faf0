/* broker/tasks/results/expiry.c: see expiry.h. */
#include "expiry.h"

#include "packed.h"
#include "wire/base/heap.h"

enum { ENTRY_TASKS = 64, CAP_MIN = 16 };

static inline bool expires_before(const void *x, const void *y)
{
	const struct expiry_entry *a = x, *b = y;
	return a->until_ms != b->until_ms ? a->until_ms < b->until_ms : a->task < b->task;
}

static const struct heap_kind ENTRIES = { .item_size = sizeof(struct expiry_entry), .arity = 4, .before = expires_before };

static void resize(struct tasks *t, struct expiry *e, uint32_t cap)
{
	e->heap = mem_resize(t, e->heap, e->cap * sizeof *e->heap, cap * sizeof *e->heap);
	e->cap = cap;
}

static void push(struct expiry *e, struct expiry_entry entry)
{
	e->entries++;
	heap_sift(&ENTRIES, e->heap, e->entries, e->entries - 1, &entry);
}

static void set_bits(struct expiry_entry *entry, uint64_t bits)
{
	entry->bits = bits;
	if (bits != 0)
		entry->task = entry->task / ENTRY_TASKS * ENTRY_TASKS + (uint64_t)__builtin_ctzll(bits);
}

void expiry_add(struct tasks *t, struct expiry *e, uint64_t task, uint64_t until_ms)
{
	const bool fits = e->open.until_ms == until_ms && e->open.task / ENTRY_TASKS == task / ENTRY_TASKS;
	if (!fits && e->open.bits != 0) {
		if (e->entries == e->cap)
			resize(t, e, MAX_OF(2 * e->cap, (uint32_t)CAP_MIN));
		push(e, e->open);
	}
	if (!fits)
		e->open = (struct expiry_entry){ .until_ms = until_ms, .task = task };

	set_bits(&e->open, e->open.bits | 1ull << task % ENTRY_TASKS);
	e->count++;
}

struct expiry_entry *expiry_first(struct expiry *e)
{
	if (e->open.bits == 0)
		return e->entries > 0 ? e->heap : NULL;
	return e->entries > 0 && expires_before(e->heap, &e->open) ? e->heap : &e->open;
}

static void drop_first(struct expiry *e)
{
	struct expiry_entry *first = expiry_first(e), rest = *first;
	set_bits(&rest, rest.bits & (rest.bits - 1));

	/* No other task can come between two consecutive ids, so the entry then stays first. */
	if (first == &e->open || rest.task == first->task + 1)
		*first = rest;
	else if (rest.bits != 0)
		heap_sift(&ENTRIES, e->heap, e->entries, 0, &rest);
	else
		heap_remove(&ENTRIES, e->heap, e->entries--, 0);
}

static void clear_stale_bits(const struct tasks *t, struct expiry_entry *entry)
{
	for (struct expiry_entry rest = *entry; rest.bits != 0; set_bits(&rest, rest.bits & (rest.bits - 1)))
		if (!packed_find(t, rest.task))
			set_bits(entry, entry->bits & ~(1ull << rest.task % ENTRY_TASKS));
}

/* Rebuilds the heap in place, without the stale tasks. */
static void sweep(const struct tasks *t, struct expiry *e)
{
	const uint32_t entries = e->entries;
	e->entries = e->stale = 0;
	for (uint32_t i = 0; i < entries; i++) {
		clear_stale_bits(t, &e->heap[i]);
		if (e->heap[i].bits != 0)
			push(e, e->heap[i]);
	}
	clear_stale_bits(t, &e->open);
}

void expiry_remove(const struct tasks *t, struct expiry *e, uint64_t task)
{
	ENSURE(e->count > 0);
	e->count--;
	if (expiry_first(e)->task != task) {
		if (++e->stale > e->count)
			sweep(t, e);
		return;
	}

	drop_first(e);
	for (; e->stale > 0 && !packed_find(t, expiry_first(e)->task); e->stale--)
		drop_first(e);
}

void expiry_shrink(struct tasks *t, struct expiry *e)
{
	if (e->cap > CAP_MIN && e->entries <= e->cap / 4)
		resize(t, e, MAX_OF(2 * e->entries, (uint32_t)CAP_MIN));
}

void expiry_free(struct tasks *t, struct expiry *e)
{
	resize(t, e, 0);
}
