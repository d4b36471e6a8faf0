/* broker/tasks/dedup/forward.c: which task has taken the place of a replaced one, so that a wait for its result can follow.
 *
 * All tasks that were replaced one after the other share a struct forward, so neither a replacement nor a lookup walks a chain. Waits stay
 * on the ids that the clients know, and are woken together when the last replacement ends.
 *
 * Invariants
 *  1. A forward has at least one replaced task. It lasts while its own task is open or kept, and for REVIEW_MS after that task has ended.
 *  2. When a vnet has its share of retained_max, a forward that has ended makes room: its own, or one of a vnet that has more. If the
 *     first VICTIMS_TRIED have none such, the forward that is growing loses its oldest task, whose waiters get that task's own outcome. */
#include "exclusive.h"

enum { REVIEW_MS = RETENTION_DEFAULT_MS, REVIEW_TASKS_MAX = 4096, VICTIMS_TRIED = 256 };

static struct forward *forward_of(const struct tasks *t, uint64_t task)
{
	return t->dedup && task ? ids_get(&t->dedup->forwards, task) : NULL;
}

struct forward *forward_to(const struct tasks *t, uint64_t task)
{
	struct forward *f = forward_of(t, task);
	return f && f->task == task ? f : NULL;
}

uint64_t tasks_result_source(const struct tasks *t, uint64_t task)
{
	const struct forward *f = forward_of(t, task);
	return f ? f->task : task;
}

uint64_t tasks_replaced_by(const struct tasks *t, uint64_t task)
{
	const struct forward *f = forward_of(t, task);
	if (!f || f->task == task)
		return 0;
	uint32_t low = f->first, high = f->end;
	while (low < high) { /* the first one above it */
		uint32_t middle = low + (high - low) / 2;
		if (f->replaced[middle] <= task)
			low = middle + 1;
		else
			high = middle;
	}
	return low < f->end ? f->replaced[low] : f->task;
}

static void point(struct tasks *t, uint64_t task, struct forward *f)
{
	struct map64_slot *slot = map64_find(&t->dedup->forwards, task);
	if (slot && !f)
		map64_remove(&t->dedup->forwards, slot);
	else if (slot)
		slot->value = (uintptr_t)f;
	else if (f)
		map64_add(&t->dedup->forwards, task, (uintptr_t)f, &t->memory);
}

struct forward *forward_new(struct tasks *t, uint64_t task, uint64_t whose)
{
	struct forward *f = mem_resize(t, NULL, 0, sizeof *f);
	*f = (struct forward){ .task = task, .whose = whose };
	point(t, task, f);
	return f;
}

void forward_append(struct tasks *t, struct forward *f, uint64_t replaced)
{
	if (f->end == f->cap) {
		uint32_t count = f->end - f->first, cap = 2 * count + 1;
		if (f->first > 0)
			memmove(f->replaced, f->replaced + f->first, count * sizeof *f->replaced);
		f->replaced = mem_resize(t, f->replaced, f->cap * sizeof *f->replaced, cap * sizeof *f->replaced);
		f->first = 0;
		f->end = count;
		f->cap = cap;
	}
	f->replaced[f->end++] = replaced;
	point(t, replaced, f);
	t->dedup->replaced++;
	portion_take(&t->dedup->portions, f->whose, 1, &t->memory);
}

static uint64_t take_oldest(struct tasks *t, struct forward *f)
{
	uint64_t task = f->replaced[f->first++];
	point(t, task, NULL);
	t->dedup->replaced--;
	portion_give(&t->dedup->portions, f->whose, 1);
	return task;
}

static void forward_release(struct tasks *t, struct forward *f)
{
	(void)mem_resize(t, f->replaced, f->cap * sizeof *f->replaced, 0);
	(void)mem_resize(t, f, sizeof *f, 0);
}

/* Forgets at most `most` of its tasks, and the forward itself after the last one. Returns how many. */
static uint32_t forward_shrink(struct tasks *t, struct forward *f, uint32_t most)
{
	uint32_t count = MIN_OF(most, f->end - f->first);
	for (uint32_t i = 0; i < count; i++)
		(void)take_oldest(t, f);
	if (f->first == f->end) {
		point(t, f->task, NULL);
		chain_leave(&f->ended);
		forward_release(t, f);
	}
	return count;
}

static void wake(const struct tasks *t, uint64_t task)
{
	if (t->begun && t->config.hooks.settled)
		t->config.hooks.settled(t->config.hooks.ctx, task);
}

static struct forward *first_ended(const struct dedup *d)
{
	return d->ended.first ? CONTAINER_OF(d->ended.first, struct forward, ended) : NULL;
}

static struct forward *victim_for(const struct dedup *d, uint64_t whose)
{
	const uint64_t own = portion_of(&d->portions, whose);
	struct chain_node *n = d->ended.first;
	for (uint32_t tried = 0; n && tried < VICTIMS_TRIED; n = n->next, tried++) {
		struct forward *f = CONTAINER_OF(n, struct forward, ended);
		if (f->whose == whose || portion_of(&d->portions, f->whose) > own)
			return f;
	}
	return NULL;
}

void forward_add(struct tasks *t, uint64_t task, uint64_t by, uint32_t queue)
{
	struct dedup *d = dedup_of(t);
	struct forward *f = forward_to(t, task), *later = forward_to(t, by);
	if (!f)
		f = forward_new(t, task, queue_portion(t->queues[queue - 1]));
	chain_leave(&f->ended);
	f->review_ms = 0;
	bool room = portion_fits(&d->portions, f->whose, 1, d->replaced, t->rules.retained_max);
	forward_append(t, f, task);
	if (later) {
		while (later->first < later->end)
			forward_append(t, f, take_oldest(t, later));
		forward_release(t, later);
	}
	f->task = by;
	point(t, by, f);
	if (room)
		return;
	struct forward *victim = victim_for(d, f->whose);
	if (victim) {
		(void)forward_shrink(t, victim, 1);
		return;
	}
	uint64_t oldest = f->replaced[f->first];
	(void)forward_shrink(t, f, 1);
	if (oldest != task) /* that one is about to end by itself */
		wake(t, oldest);
}

static void review_later(struct tasks *t, struct forward *f)
{
	f->review_ms = ms_after(t->time_ms, REVIEW_MS);
	chain_append(&t->dedup->ended, &f->ended);
}

void forward_ended(struct tasks *t, uint64_t task, bool live)
{
	struct forward *f = forward_to(t, task);
	if (!f)
		return;
	review_later(t, f);
	for (uint32_t i = f->first; live && i < f->end; i++)
		wake(t, f->replaced[i]);
}

void forwards_expire(struct tasks *t)
{
	struct forward *f;
	for (uint32_t left = REVIEW_TASKS_MAX; left > 0 && (f = first_ended(t->dedup)) != NULL && f->review_ms <= t->time_ms; left--) {
		if (task_has_details(t, f->task))
			review_later(t, f);
		else
			left -= forward_shrink(t, f, left) - 1;
	}
}

void forwards_free(struct tasks *t)
{
	struct map64 *all = &t->dedup->forwards;
	for (uint32_t i = 0; i < all->cap; i++) { /* a forward has a slot for each of its tasks: it is freed through the one that comes last */
		struct forward *f = all->slots[i].key ? (struct forward *)(uintptr_t)all->slots[i].value : NULL;
		if (f && f->first++ == f->end)
			forward_release(t, f);
	}
	map64_free(all, &t->memory);
	map64_free(&t->dedup->portions, &t->memory);
}
