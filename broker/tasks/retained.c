/* broker/tasks/retained.c: settled tasks that are kept, and which of them goes next.
 *
 * Each vnet has a shelf, which orders its tasks by the time they are forgotten. The shelves are ranked twice, by their first task and by
 * how full they are. Beyond retained_max the fullest shelf gives, so no vnet pushes out the results of one that keeps less.
 *
 * Results that outlast their retention (inputs.c) have shelves of their own, where the time is that of their next review.
 *
 * 1. No shelf is empty.
 * 2. Who goes next follows from what is kept, not from the order in which it came: a checkpoint does not know that. */
#include "dedup/keys.h"
#include "limits/rules.h"
#include "results/expiry.h"
#include "results/packed.h"
#include "wire/base/heap.h"

struct shelf {
	uint64_t whose;
	struct retention *of;
	struct heap heap;     /* the tasks that have an object */
	struct expiry packed; /* the others */
	uint32_t soonest_position, fullest_position;
};

/* A shelf in one of the two rankings. Its first task breaks ties. */
struct shelf_rank {
	uint64_t key, task;
	struct shelf *shelf;
};

static inline bool ranks_before(const void *x, const void *y)
{
	const struct shelf_rank *a = x, *b = y;
	return a->key != b->key ? a->key < b->key : a->task < b->task;
}

#define RANKING(position) { .item_size = sizeof(struct shelf_rank), .arity = 2, .before = ranks_before, .tracked = true, \
			    .owner_offset = offsetof(struct shelf_rank, shelf), .position_offset = offsetof(struct shelf, position) }
static const struct heap_kind SOONEST = RANKING(soonest_position), FULLEST = RANKING(fullest_position);

static void rankings_resize(struct tasks *t, struct retention *r, uint32_t cap)
{
	r->soonest = mem_resize(t, r->soonest, r->rank_cap * sizeof *r->soonest, cap * sizeof *r->soonest);
	r->fullest = mem_resize(t, r->fullest, r->rank_cap * sizeof *r->fullest, cap * sizeof *r->fullest);
	r->rank_cap = cap;
}

/* The caller puts a task on it, and shelf_changed then fills its places in the rankings. */
static struct shelf *shelf_new(struct tasks *t, struct retention *r, uint64_t whose)
{
	const uint32_t last = r->shelves.count + 1;
	if (last > r->rank_cap)
		rankings_resize(t, r, 2 * last);

	struct shelf *s = mem_resize(t, NULL, 0, sizeof *s);
	*s = (struct shelf){ .whose = whose, .of = r, .soonest_position = last, .fullest_position = last };
	map64_add(&r->shelves, whose, (uintptr_t)s, &t->memory);
	return s;
}

static void shelf_free(struct tasks *t, struct shelf *s)
{
	heap_free(t, &s->heap);
	expiry_free(t, &s->packed);
	(void)mem_resize(t, s, sizeof *s, 0);
}

static struct shelf_rank shelf_first(struct shelf *s)
{
	const struct expiry_entry *entry = expiry_first(&s->packed);
	const struct shelf_rank packed = { entry ? entry->until_ms : NEVER, entry ? entry->task : 0, s };
	if (s->heap.count == 0)
		return packed;

	const struct shelf_rank object = { s->heap.items[0].due, s->heap.items[0].hot->task, s };
	return ranks_before(&object, &packed) ? object : packed;
}

static void shelf_changed(struct tasks *t, struct shelf *s)
{
	struct retention *r = s->of;
	const uint32_t count = s->heap.count + s->packed.count;
	if (count == 0) {
		heap_remove(&SOONEST, r->soonest, r->shelves.count, s->soonest_position - 1);
		heap_remove(&FULLEST, r->fullest, r->shelves.count, s->fullest_position - 1);
		map64_remove(&r->shelves, map64_find(&r->shelves, s->whose));
		shelf_free(t, s);
		return;
	}

	struct shelf_rank rank = shelf_first(s);
	heap_sift(&SOONEST, r->soonest, r->shelves.count, s->soonest_position - 1, &rank);
	rank.key = UINT32_MAX - count;
	heap_sift(&FULLEST, r->fullest, r->shelves.count, s->fullest_position - 1, &rank);
}

static void shelf_set(struct tasks *t, struct shelf *s, struct hot *h, uint64_t until_ms)
{
	heap_set(t, &s->heap, h, until_ms);
	shelf_changed(t, s);
}

/* Counts a new task, and returns the shelf that it must be put on. */
static struct shelf *admit(struct tasks *t, struct retention *r, const struct hot *h, uint64_t until_ms)
{
	struct queue *q = t->queues[class_queue(h->class) - 1];
	q->kept++;
	r->count++;
	if (r == &t->retained) {
		t->totals.results++;
		t->totals.result_ms += stay_ms(ms_between(t->time_ms, until_ms));
	}

	const uint64_t whose = queue_portion(q);
	struct shelf *s = ids_get(&r->shelves, whose);
	return s ? s : shelf_new(t, r, whose);
}

void retained_add(struct tasks *t, struct retention *r, struct hot *h, uint64_t until_ms)
{
	h->shelf = admit(t, r, h, until_ms);
	shelf_set(t, h->shelf, h, until_ms);
}

bool retained_add_packed(struct tasks *t, struct hot *h, uint64_t until_ms)
{
	if (until_ms != ms_after(h->settled_ms, h->retention_ms) || !packed_fits(t, h))
		return false;

	h->shelf = admit(t, &t->retained, h, until_ms);
	packed_add(t, h);
	expiry_add(t, &h->shelf->packed, h->task, until_ms);
	shelf_changed(t, h->shelf);
	hot_free(t, h);
	return true;
}

static void drop_row(struct tasks *t, const struct hot *copy)
{
	packed_remove(t, copy->task);
	expiry_remove(t, &copy->shelf->packed, copy->task);
}

struct hot *task_unpack(struct tasks *t, uint64_t task)
{
	HOT_COPY(copy);
	if (!packed_expand(t, task, &copy))
		return hot_find(t, task);

	struct hot *h = hot_make(t, task, copy.class);
	copy.place_in_slab = h->place_in_slab;
	memcpy(h, &copy, sizeof *h);
	h->packed = false;

	drop_row(t, &copy);
	shelf_set(t, h->shelf, h, retained_until(&copy));
	return h;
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
	if (h->packed)
		drop_row(t, h);
	else
		heap_set(t, &h->shelf->heap, h, NEVER);
	shelf_changed(t, h->shelf);
	h->shelf = NULL;
	t->queues[class_queue(h->class) - 1]->kept--;
}

struct heap *retained_heap(const struct hot *h)
{
	return &h->shelf->heap;
}

uint64_t retained_until(const struct hot *h)
{
	return h->packed ? ms_after(h->settled_ms, h->retention_ms) : h->shelf->heap.items[h->heap_index - 1].due;
}

const struct heap *retained_shelf(const struct tasks *t, uint32_t index)
{
	if (index < t->retained.shelves.count)
		return &t->retained.soonest[index].shelf->heap;
	index -= t->retained.shelves.count;
	return index < t->inputs.shelves.count ? &t->inputs.soonest[index].shelf->heap : NULL;
}

static uint64_t first_due_ms(const struct retention *r)
{
	return r->count > 0 ? r->soonest[0].key : NEVER;
}

uint64_t tasks_forget_ms(const struct tasks *t)
{
	uint64_t due_ms = MIN_OF(first_due_ms(&t->retained), first_due_ms(&t->inputs));
	due_ms = MIN_OF(due_ms, t->next_group_ms); /* at groups_max, no submission would bring the record that makes room */
	return t->keys->large ? MIN_OF(due_ms, keys_forget_ms(t)) : due_ms;
}

uint64_t retained_due(const struct tasks *t, const struct retention *r)
{
	return r->count > 0 && first_due_ms(r) <= t->time_ms ? r->soonest[0].task : 0;
}

uint64_t retained_surplus(const struct tasks *t, const struct retention *r)
{
	if (r->count <= t->rules.retained_max)
		return 0;

	const bool by_time_alone = r == &t->retained && !t->rules_said; /* the first release knew no shelves */
	return by_time_alone ? r->soonest[0].task : r->fullest[0].task;
}

void retained_shrink(struct tasks *t, const struct retention *r)
{
	for (uint32_t i = 0; i < r->shelves.count; i++) {
		heap_shrink(t, &r->soonest[i].shelf->heap);
		expiry_shrink(t, &r->soonest[i].shelf->packed);
	}
}

static void retention_free(struct tasks *t, struct retention *r)
{
	for (uint32_t i = 0; i < r->shelves.count; i++)
		shelf_free(t, r->soonest[i].shelf);
	rankings_resize(t, r, 0);
	map64_free(&r->shelves, &t->memory);
}

void retained_free(struct tasks *t)
{
	retention_free(t, &t->retained);
	retention_free(t, &t->inputs);
	packed_free(t);
}
