/* broker/tasks/flow/woken.c: a suspended task that wakes up needs a place under the concurrency limits, but no token of a rate limit.
 *
 * It waits in its lane like any other task. An empty bucket closes that lane, so the queue also lists such tasks, and a peek that has
 * found nothing looks at this list. A task whose key has no free place moves to the key's list, so that it hides no task of another key.
 * Each lease of that key that ends brings one task back. A task that the peek's filter refuses moves to the list of its bin, whose
 * first task then stands for all. The lists may name tasks that have left their lane. */
#include "state.h"

enum { LOOKS_MAX = 16, MOVES_MAX = 4096 };

void flow_woken(struct tasks *t, struct queue *q, const struct hot *h)
{
	fifo_push(t, &q->flow->woken, h->task, 1);
}

static struct hot *still_woken(struct tasks *t, const struct flow_queue *fq, uint64_t task)
{
	struct hot *h = hot_find(t, task);
	return h && h->suspended && h->place == PLACE_RETURNED && class_queue(h->class) == fq->id ? h : NULL;
}

static struct hot *front_of(struct tasks *t, const struct flow_queue *fq, struct fifo *list)
{
	uint64_t first;
	uint32_t count;
	for (; fifo_front(t, list, &first, &count); fifo_consume(list, 1))
		if (still_woken(t, fq, first))
			return hot_find(t, first);
	return NULL;
}

bool woken_any(struct tasks *t, struct flow_queue *fq)
{
	for (uint32_t i = 0; i < WOKEN_BINS; i++)
		if (fq->woken_bins[i].tasks.first && front_of(t, fq, &fq->woken_bins[i].tasks))
			return true;
	return fq->woken.first && front_of(t, fq, &fq->woken);
}

static void move_front(struct tasks *t, const struct hot *h, struct fifo *from, struct fifo *to)
{
	fifo_consume(from, 1);
	fifo_push(t, to, h->task, 1);
}

void woken_place_free(struct tasks *t, struct flow_key *key)
{
	const struct hot *h = front_of(t, key->queue, &key->woken);
	if (h)
		move_front(t, h, &key->woken, &key->queue->woken);
}

/* If all lists are in use, the task goes to the back of the queue's. */
static struct fifo *list_of_bin(struct tasks *t, struct flow_queue *fq, uint32_t slot, uint64_t bin)
{
	struct woken_bin *unused = NULL;
	for (struct woken_bin *b = fq->woken_bins; b < fq->woken_bins + WOKEN_BINS; b++) {
		if (!front_of(t, fq, &b->tasks))
			unused = b;
		else if (b->slot == slot && b->bin == bin)
			return &b->tasks;
	}
	if (!unused)
		return &fq->woken;

	unused->slot = slot;
	unused->bin = bin;
	return &unused->tasks;
}

static bool is_wanted(uint32_t slot, const uint64_t *slots, uint32_t words)
{
	return slot / 64 < words && (!slots || slots[slot / 64] >> slot % 64 & 1);
}

/* The list in which the task has to wait, or NULL if it may start. */
static struct fifo *list_to_wait_in(struct tasks *t, struct flow_queue *fq, const struct hot *h, const struct peek_filter *filter,
				    const uint64_t *slots, uint32_t words)
{
	const uint32_t slot = hot_slot(t, h);
	uint64_t bin;
	if (!is_wanted(slot, slots, words))
		return &fq->woken;
	if (filter && !filter->takes(filter->ctx, slot, h->task, &bin))
		return list_of_bin(t, fq, slot, bin);

	const struct key_lane *kl = key_lane_get(t, fq, slot, class_priority(h->class), h->task);
	if (!kl)
		return NULL;
	struct flow_key *key = kl->key;
	if (key->version != fq->version)
		key_update(t, key);
	if (key_room(key, 0) == 0)
		return &key->woken;
	if (key_room(key, 0) > 1) /* its limit may have been raised */
		woken_place_free(t, key);
	return key->paused_until_ms > t->flow->now_ms ? &fq->woken : NULL;
}

/* Returns the first task of `from` that may start, and moves those before it to the lists in which they wait. */
static struct hot *next_of(struct tasks *t, struct flow_queue *fq, struct fifo *from, struct peek_filter *filter, const uint64_t *slots,
			   uint32_t words)
{
	struct hot *h;
	uint32_t moves = 0;
	for (uint32_t looks = 0; looks < LOOKS_MAX && moves < MOVES_MAX && (h = front_of(t, fq, from)) != NULL; moves++) {
		struct fifo *list = list_to_wait_in(t, fq, h, filter, slots, words);
		if (!list)
			return h;
		if (list == from && from != &fq->woken)
			return NULL;
		looks += list == &fq->woken;
		move_front(t, h, from, list);
	}

	/* Nearly all of these have left the list, so the next peek gets further. */
	if (filter && moves == MOVES_MAX)
		filter->unfinished = true;
	return NULL;
}

struct hot *woken_next(struct tasks *t, struct flow_queue *fq, struct peek_filter *filter, const uint64_t *slots, uint32_t words)
{
	struct hot *h = NULL;
	if (key_room(fq->all, 0) == 0 || fq->all->paused_until_ms > t->flow->now_ms)
		return NULL;

	for (struct woken_bin *b = fq->woken_bins; !h && b < fq->woken_bins + WOKEN_BINS; b++)
		if (b->tasks.first && is_wanted(b->slot, slots, words))
			h = next_of(t, fq, &b->tasks, filter, slots, words);
	return h ? h : next_of(t, fq, &fq->woken, filter, slots, words);
}
