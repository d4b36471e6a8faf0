/* broker/tasks/lease/withhold.c: keeps the tasks that a worker may hold as they are, from a takeover until that worker is back.
 *
 * The log does not say which waiting tasks had been delivered. So it may be any task from before the takeover, in any queue that the worker
 * has served. Such tasks stay in their lanes, and a filter passes over them. */
#include "roster.h"

#include "broker/tasks/flow/state.h"

enum { CLOCK_SLACK_MS = 1000 }; /* the old leader's time may have been ahead, so that it has seen a delay end which has not ended here */
#define BIN_WITHHELD UINT64_MAX

struct takeover_count tasks_takeover_count(const struct tasks *t)
{
	return t->leases.roster ? t->leases.roster->count : (struct takeover_count){ 0 };
}

void withhold_begin(struct tasks *t, uint64_t now_ms)
{
	struct roster *r = t->leases.roster;
	if (!r || r->members.count == 0)
		return;
	r->first_new_task = t->next_task;
	r->takeover_ms = now_ms;
	r->wait_until_ms = now_ms + MIN_OF(t->config.claim_wait_ms, t->config.limbo_ms);
	r->count.awaited = r->members.count;
	t->leases.due_ms = MIN_OF(t->leases.due_ms, r->wait_until_ms);

	for (uint32_t i = 0; i < r->members.cap; i++) {
		if (r->members.slots[i].key == 0)
			continue;
		struct member *m = (struct member *)(uintptr_t)r->members.slots[i].value;
		m->awaited = true;
		for (uint32_t k = 0; k < m->queue_count; k++) {
			struct queue *q = queue_at(t, m->queues[k]);
			if (!q || q->ready + q->scheduled + q->leased == 0)
				continue;

			q->awaited++;
			q->awaited_leases += m->most_leases;
			q->unclaimed = q->ready;
		}
	}
}

static void release_queue(struct tasks *t, uint32_t id, struct queue *q)
{
	uint64_t first;
	uint32_t count;
	for (; fifo_front(t, &q->overdue, &first, &count); fifo_consume(&q->overdue, 1)) {
		struct hot *h = hot_find(t, first);
		if (h)
			view_timer(t, h);
	}
	fifo_free(t, &q->overdue);

	tasks_rejoin_passed(t, id);
	view_ready_hook(t, id, TASKS_ANY_SLOT);
}

void withhold_member_done(struct tasks *t, struct member *m)
{
	if (!m->awaited)
		return;
	m->awaited = false;
	t->leases.roster->count.awaited--;

	for (uint32_t k = 0; k < m->queue_count; k++) {
		const uint32_t id = m->queues[k];
		struct queue *q = id >= 1 && id <= t->queue_count ? t->queues[id - 1] : NULL; /* it may have been removed since */
		if (!q || q->awaited == 0)
			continue;

		q->awaited_leases -= m->most_leases;
		if (--q->awaited == 0)
			release_queue(t, id, q);
		else
			view_ready_hook(t, id, TASKS_ANY_SLOT); /* its claims may have cleared the way for new tasks */
	}
}

bool tasks_is_awaited(const struct tasks *t, uint64_t key)
{
	const struct member *m = roster_member(t, key);
	return m && m->awaited;
}

bool tasks_worker_is_back(struct tasks *t, uint64_t key)
{
	struct member *m = roster_member(t, key);
	if (m)
		withhold_member_done(t, m);
	return m != NULL;
}

/* The queues are released only when the missing workers are off the roster. Otherwise the next leader could accept their claims. */
uint64_t withhold_tick(struct tasks *t, uint64_t now_ms)
{
	struct roster *r = t->leases.roster;
	if (!r || r->wait_until_ms == 0 || r->count.awaited == 0)
		return NEVER;
	if (now_ms < r->wait_until_ms)
		return r->wait_until_ms;

	r->wait_until_ms = 0;
	for (uint32_t i = 0; i < r->members.cap; i++) {
		const struct map64_slot *slot = &r->members.slots[i];
		if (slot->key != 0 && ((const struct member *)(uintptr_t)slot->value)->awaited)
			tasks_unenrol(t, slot->key);
	}
	return NEVER;
}

bool tasks_is_withheld(struct tasks *t, uint64_t task)
{
	const struct roster *r = t->leases.roster;
	uint32_t class;
	struct hot *h;
	if (!r || r->count.awaited == 0 || task == 0 || task >= r->first_new_task || !task_open(t, task, &class, &h))
		return false;
	if (t->queues[class_queue(class) - 1]->awaited == 0)
		return false;
	if (!h)
		return true;

	const bool waits = h->state == TASK_READY || h->state == TASK_SCHEDULED;
	return waits && !h->settling && !h->blocked && h->ready_ms <= r->takeover_ms + CLOCK_SLACK_MS;
}

bool withhold_timer(struct tasks *t, struct hot *h)
{
	if (!tasks_is_withheld(t, h->task))
		return false;
	heap_set(t, &t->timers, h, NEVER);
	fifo_push(t, &t->queues[class_queue(h->class) - 1]->overdue, h->task, 1);
	return true;
}

static bool takes_new_tasks(void *ctx, uint32_t slot, uint64_t task, uint64_t *bin)
{
	const struct withheld_filter *f = ctx;
	if (task < f->first_new_task) {
		*bin = BIN_WITHHELD;
		return false;
	}
	return !f->inner || f->inner->takes(f->inner->ctx, slot, task, bin);
}

static bool has_limits(const struct queue *q)
{
	const struct queue_settings *s = &q->settings;
	bool found = s->concurrency > 0 || s->key_concurrency > 0 || s->rate > 0 || s->key_rate > 0;
	for (uint32_t i = 0; q->flow && !found && i < q->flow->exception_count; i++) {
		const struct rec_flow_exception *e = &q->flow->exceptions[i]->stored;
		found = e->concurrency > 0 || e->rate > 0;
	}
	return found;
}

static bool lets_new_tasks_pass(const struct queue *q)
{
	/* If more tasks wait than the missing workers can hold, some were never delivered, and those come before any new one. */
	const bool has_backlog = q->unclaimed > q->awaited_leases || q->ready > PASSED_MAX;

	/* How much of a limit the missing workers use is not known. */
	return !has_backlog && !has_limits(q);
}

bool tasks_waits_for_claims(struct tasks *t, uint64_t task)
{
	uint32_t class;
	struct hot *h;
	if (tasks_takeover_count(t).awaited == 0 || !task_open(t, task, &class, &h))
		return false;

	const struct queue *q = t->queues[class_queue(class) - 1];
	return tasks_is_withheld(t, task) || (q->awaited > 0 && !lets_new_tasks_pass(q));
}

const struct peek_terms *withhold_terms(struct tasks *t, const struct queue *q, const struct peek_terms *terms,
					struct withheld_filter *room)
{
	if (!lets_new_tasks_pass(q))
		return NULL;

	/* PASSED_MAX bounds the work, so the inner filter's budget is not needed. */
	*room = (struct withheld_filter){
		.terms = { &room->filter, terms ? terms->preferred : 0 },
		.filter = { .ctx = room, .takes = takes_new_tasks, .passes_left = UINT32_MAX },
		.inner = terms ? terms->filter : NULL,
		.first_new_task = t->leases.roster->first_new_task,
	};
	return &room->terms;
}
