/* broker/tasks/retained.c: settled tasks that are kept, and which of them goes next.
 *
 * Each vnet has a shelf: a heap by the time its tasks are forgotten. The first task of each shelf stands for it in two more heaps, by that
 * time and by how full the shelf is. Beyond retained_max the fullest shelf gives, so no vnet pushes out the results of one that keeps less.
 *
 * Results that outlast their retention (inputs.c) have shelves of their own, where the time is that of their next review.
 *
 * 1. No shelf is empty.
 * 2. Who goes next follows from what is kept, not from the order in which it came: a checkpoint does not know that. */
#include "dedup/keys.h"
#include "limits/rules.h"

struct shelf {
	uint64_t whose;
	struct retention *of;
	struct heap heap;
};

void retained_begin(struct tasks *t)
{
	t->retained.soonest.index_at = offsetof(struct hot, soonest_index) - offsetof(struct hot, heap_index);
	t->retained.fullest.index_at = offsetof(struct hot, fullest_index) - offsetof(struct hot, heap_index);
	t->inputs = t->retained;
}

static void shelf_free(struct tasks *t, struct shelf *s)
{
	heap_free(t, &s->heap);
	(void)mem_resize(t, s, sizeof *s, 0);
}

static void shelf_set(struct tasks *t, struct shelf *s, struct hot *h, uint64_t until_ms)
{
	struct retention *r = s->of;
	struct hot *was = s->heap.count ? s->heap.items[0].hot : NULL;
	heap_set(t, &s->heap, h, until_ms);
	struct hot *first = s->heap.count ? s->heap.items[0].hot : NULL;
	if (was && was != first) {
		heap_set(t, &r->soonest, was, NEVER);
		heap_set(t, &r->fullest, was, NEVER);
	}
	if (first) {
		heap_set(t, &r->soonest, first, s->heap.items[0].due);
		heap_set(t, &r->fullest, first, UINT32_MAX - s->heap.count);
	} else {
		map64_remove(&r->shelves, map64_find(&r->shelves, s->whose));
		shelf_free(t, s);
	}
}

void retained_add(struct tasks *t, struct retention *r, struct hot *h, uint64_t until_ms)
{
	struct queue *q = t->queues[class_queue(h->class) - 1];
	uint64_t whose = queue_portion(q);
	const struct map64_slot *slot = map64_find(&r->shelves, whose);
	h->shelf = slot ? (struct shelf *)(uintptr_t)slot->value : mem_resize(t, NULL, 0, sizeof *h->shelf);
	if (!slot) {
		*h->shelf = (struct shelf){ .whose = whose, .of = r };
		map64_add(&r->shelves, whose, (uintptr_t)h->shelf, &t->memory);
	}
	shelf_set(t, h->shelf, h, until_ms);
	r->count++;
	if (r == &t->retained) {
		t->totals.results++;
		t->totals.result_ms += stay_ms(ms_between(t->time_ms, until_ms));
	}
	q->kept++;
}

void retained_postpone(struct tasks *t, struct hot *h, uint64_t until_ms)
{
	shelf_set(t, h->shelf, h, until_ms);
}

bool retained_is_input(const struct tasks *t, const struct hot *h)
{
	return hot_is_kept(h) && h->shelf->of == &t->inputs;
}

void retained_remove(struct tasks *t, struct hot *h)
{
	h->shelf->of->count--;
	shelf_set(t, h->shelf, h, NEVER);
	h->shelf = NULL;
	t->queues[class_queue(h->class) - 1]->kept--;
}

struct heap *retained_heap(const struct hot *h)
{
	return &h->shelf->heap;
}

uint64_t retained_until(const struct hot *h)
{
	return h->shelf->heap.items[h->heap_index - 1].due;
}

const struct heap *retained_shelf(const struct tasks *t, uint32_t index)
{
	const struct heap *first = &t->retained.soonest, *second = &t->inputs.soonest;
	if (index < first->count)
		return &first->items[index].hot->shelf->heap;
	return index - first->count < second->count ? &second->items[index - first->count].hot->shelf->heap : NULL;
}

static uint64_t first_due_ms(const struct retention *r)
{
	return r->count > 0 ? r->soonest.items[0].due : NEVER;
}

uint64_t tasks_forget_ms(const struct tasks *t)
{
	uint64_t due_ms = MIN_OF(first_due_ms(&t->retained), first_due_ms(&t->inputs));
	due_ms = MIN_OF(due_ms, t->next_group_ms); /* at groups_max, no submission would bring the record that makes room */
	return t->keys->large ? MIN_OF(due_ms, keys_forget_ms(t)) : due_ms;
}

struct hot *retained_due(const struct tasks *t, const struct retention *r)
{
	return r->count > 0 && first_due_ms(r) <= t->time_ms ? r->soonest.items[0].hot : NULL;
}

struct hot *retained_surplus(const struct tasks *t)
{
	const struct heap *from = t->rules_said ? &t->retained.fullest : &t->retained.soonest; /* the first release knew no shelves */
	return t->retained.count > t->rules.retained_max ? from->items[0].hot : NULL;
}

static void retention_free(struct tasks *t, struct retention *r)
{
	for (uint32_t i = 0; i < r->soonest.count; i++)
		shelf_free(t, r->soonest.items[i].hot->shelf);
	heap_free(t, &r->soonest);
	heap_free(t, &r->fullest);
	map64_free(&r->shelves, &t->memory);
}

void retained_free(struct tasks *t)
{
	retention_free(t, &t->retained);
	retention_free(t, &t->inputs);
}
