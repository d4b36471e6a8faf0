/* broker/tasks/lease/offer.c: see offer.h. */
#include "offer.h"

#include "broker/tasks/life.h"
#include "lease.h"
#include "start.h"

/* The broker has asked the worker for something, and waits for that worker's answer. */
static bool has_request(const struct hot *h)
{
	return h->cancelling || (h->life && (h->life->recalled_ms || h->life->phase != PHASE_NONE));
}

static bool is_logged(const struct hot *h)
{
	return h->life && h->life->noted != NOTE_NONE;
}

bool tasks_admit_offer(struct holder *holder, const struct task_ref *ref, uint64_t now_ms, struct offered *out)
{
	struct tasks *t = holder->tasks;
	struct hot *h = ref->task ? hot_find(t, ref->task) : NULL;
	const bool is_its_lease = h && h->holder == holder && has_token(h, ref);
	const bool awaits_its_run = is_its_lease && h->state == TASK_LEASED && !h->settling;
	if (!awaits_its_run)
		return false;

	const struct queue *q = queue_at(t, class_queue(h->class));
	const bool delivers = !q->paused && !q->freeze && lease_may_start(t);
	const bool must_stay = is_at_most_once(h) || has_request(h);
	if (!delivers || must_stay || task_expired(h, now_ms))
		return false;

	*out = (struct offered){ .queue = class_queue(h->class), .slot = hot_slot(t, h), .is_logged = is_logged(h) };
	return task_locate(t, h->task, &out->addr, &out->item);
}

uint32_t tasks_pass_lease(struct holder *to, struct log *log, uint64_t task, uint64_t now_ms)
{
	struct tasks *t = to->tasks;
	struct hot *h = hot_find(t, task);
	lease_grant_passed(t, h, to, now_ms);
	if (is_logged(h)) {
		h->awaits_start = true; /* until it is sent, so that the loss of this worker uses no attempt */
		leases_note_before_delivery(t, log, task, 1);
	}
	return h->acquired;
}

bool tasks_passed_has_request(const struct tasks *t, uint64_t task)
{
	return has_request(hot_find(t, task));
}

bool tasks_holder_is_idle(const struct holder *holder)
{
	const struct hot *h = holder->held.last;
	while (h && h->settling)
		h = h->prev;
	return h == NULL;
}
