/* broker/tasks/flow/woken.c: a suspended task that wakes up needs a place under the concurrency limits, but no token of a rate limit.
 *
 * It waits in its lane like any other task. An empty bucket closes that lane, so the queue also lists such tasks, and a peek that has
 * found nothing looks at this list. The list may name tasks that have left their lane. */
#include "state.h"

enum { LOOKS_MAX = 16 };

void flow_woken(struct tasks *t, struct queue *q, const struct hot *h)
{
	fifo_push(t, &q->flow->woken, h->task, 1);
}

static struct hot *still_woken(struct tasks *t, const struct flow_queue *fq, uint64_t task)
{
	struct hot *h = hot_find(t, task);
	return h && h->suspended && h->place == PLACE_RETURNED && class_queue(h->class) == fq->id ? h : NULL;
}

struct hot *woken_front(struct tasks *t, struct flow_queue *fq)
{
	uint64_t first;
	uint32_t count;
	for (; fifo_front(t, &fq->woken, &first, &count); fifo_consume(&fq->woken, 1))
		if (still_woken(t, fq, first))
			return hot_find(t, first);
	return NULL;
}

static bool may_start(struct tasks *t, struct flow_queue *fq, const struct hot *h, const uint64_t *slots, uint32_t words)
{
	const uint32_t slot = hot_slot(t, h);
	uint64_t bin;
	if (slot / 64 >= words || (slots && !(slots[slot / 64] >> slot % 64 & 1)) ||
	    (t->filter && !t->filter->takes(t->filter->ctx, slot, h->task, &bin)))
		return false;
	const struct key_lane *kl = key_lane_get(t, fq, slot, class_priority(h->class), h->task);
	if (kl && kl->key->version != fq->version)
		key_update(t, kl->key);
	return !kl || (key_room(kl->key, 0) > 0 && kl->key->paused_until_ms <= t->flow->now_ms);
}

struct hot *woken_next(struct tasks *t, struct flow_queue *fq, const uint64_t *slots, uint32_t words)
{
	struct hot *h;
	if (key_room(fq->all, 0) == 0 || fq->all->paused_until_ms > t->flow->now_ms)
		return NULL;
	for (uint32_t i = 0; i < LOOKS_MAX && (h = woken_front(t, fq)) != NULL; i++) {
		if (may_start(t, fq, h, slots, words))
			return h;
		fifo_consume(&fq->woken, 1);
		fifo_push(t, &fq->woken, h->task, 1);
	}
	return NULL;
}
