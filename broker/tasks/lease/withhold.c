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

static void count_unclaimed(struct queue *q)
{
	for (uint32_t mask = q->lane_mask; mask != 0; mask &= mask - 1) {
		const uint32_t priority = (uint32_t)__builtin_ctz(mask);
		uint64_t count = 0;
		for (uint32_t slot = 0; slot < q->slot_count; slot++) {
			const struct lane *keyless = q->slots[slot].lanes[priority];
			const struct flow_lane *keyed = q->flow ? ids_get(&q->flow->lanes, lane_id(slot, priority)) : NULL;
			count += (keyless ? keyless->count : 0) + (keyed ? keyed->waiting : 0);
		}
		q->unclaimed[priority] = (uint32_t)MIN_OF(count, (uint64_t)UINT32_MAX);
	}
}

void withhold_begin(struct tasks *t, uint64_t now_ms)
{
	struct roster *r = t->leases.roster;
	if (!r || r->members.count == 0)
		return;
	r->first_new_task = t->next_task;
	r->takeover_ms = now_ms;
	r->look_ms = now_ms + absence_first_look_ms(t);
	r->count.awaited = r->members.count;
	t->leases.due_ms = MIN_OF(t->leases.due_ms, r->look_ms);

	for (uint32_t i = 0; i < r->members.cap; i++) {
		if (r->members.slots[i].key == 0)
			continue;
		struct member *m = (struct member *)(uintptr_t)r->members.slots[i].value;
		m->awaited = true;
		absence_begin(t, r->members.slots[i].key, m);

		for (uint32_t k = 0; k < m->queue_count; k++) {
			struct queue *q = queue_at(t, m->queues[k]);
			if (!q || q->ready + q->scheduled + q->leased == 0)
				continue;

			if (q->awaited++ == 0)
				count_unclaimed(q);
			q->awaited_leases += m->most_leases;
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
	if (!r || r->count.awaited == 0)
		return NEVER;
	if (now_ms < r->look_ms)
		return r->look_ms;

	r->look_ms = NEVER;
	for (uint32_t i = 0; i < r->members.cap; i++) {
		const uint64_t key = r->members.slots[i].key;
		struct member *m = roster_member(t, key);
		if (!m || !m->awaited)
			continue;

		const uint64_t next_ms = absence_look(t, key, m, now_ms - r->takeover_ms);
		if (next_ms == 0)
			tasks_unenrol(t, key);
		else
			r->look_ms = MIN_OF(r->look_ms, now_ms + next_ms);
	}
	return r->look_ms;
}

bool tasks_is_withheld(struct tasks *t, uint64_t task)
{
	const struct roster *r = t->leases.roster;
	uint32_t class;
	struct hot *h;
	const bool awaits_workers = r && r->count.awaited > 0;
	const bool is_from_earlier_leader = awaits_workers && task != 0 && task < r->first_new_task;
	if (!is_from_earlier_leader || !task_open(t, task, &class, &h))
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

void withhold_note_claim(struct tasks *t, const struct hot *h)
{
	uint32_t *unclaimed = &t->queues[class_queue(h->class) - 1]->unclaimed[class_priority(h->class)];
	if (h->state == TASK_READY && *unclaimed > 0)
		--*unclaimed;
}

/* ---- the tasks that pass the withheld ones ---- */

/* Is there a limit on the flow key, or with an empty key on the queue? How much of it the missing workers use is not known. */
static bool is_limited(const struct queue *q, struct span key)
{
	const struct key_limits limits = limits_of(q, key);
	return limits.concurrency > 0 || limits.rate.rate > 0;
}

/* If more tasks wait at a priority and above it than the missing workers can hold, some were never delivered, and those come before any
 * other task of that priority. Returns more than LIMIT_PRIORITY if no task may pass. */
static uint32_t lowest_passing_priority(const struct queue *q)
{
	if (is_limited(q, span_of(NULL, 0)))
		return LIMIT_PRIORITY + 1;

	const uint64_t may_be_held = MIN_OF(q->awaited_leases, (uint64_t)PASSED_MAX);
	uint64_t ahead = 0;
	for (uint32_t priority = LIMIT_PRIORITY + 1; priority > 0; priority--) {
		ahead += q->unclaimed[priority - 1];
		if (ahead > may_be_held)
			return priority;
	}
	return 0;
}

static bool has_limited_key(struct tasks *t, const struct queue *q, uint64_t task)
{
	const struct span key = q->flow ? task_flow(t, task).key : span_of(NULL, 0);
	return key.len > 0 && is_limited(q, key);
}

bool tasks_waits_for_claims(struct tasks *t, uint64_t task)
{
	uint32_t class;
	struct hot *h;
	if (tasks_takeover_count(t).awaited == 0 || !task_open(t, task, &class, &h))
		return false;

	const struct queue *q = t->queues[class_queue(class) - 1];
	if (q->awaited == 0)
		return false;
	return tasks_is_withheld(t, task) || class_priority(class) < lowest_passing_priority(q) || has_limited_key(t, q, task);
}

struct passing {
	struct tasks *tasks;
	const struct queue *queue;
	const struct peek_filter *inner; /* may be NULL */
};

static bool may_pass(void *ctx, uint32_t slot, uint64_t task, uint64_t *bin)
{
	const struct passing *p = ctx;
	if (tasks_is_withheld(p->tasks, task) || has_limited_key(p->tasks, p->queue, task)) {
		*bin = BIN_WITHHELD;
		return false;
	}
	return !p->inner || p->inner->takes(p->inner->ctx, slot, task, bin);
}

bool withhold_peek(struct tasks *t, uint32_t queue, const uint64_t *slots, uint32_t words, uint32_t most, struct peek_terms terms,
		   struct ready_run *out)
{
	const struct queue *q = queue_at(t, queue);
	struct peek_filter *inner = terms.filter;
	struct passing passing = { t, q, inner };
	struct peek_filter filter = { .ctx = &passing, .takes = may_pass, .passes_left = inner ? inner->passes_left : UINT32_MAX };

	terms.filter = &filter;
	terms.lowest_priority = MAX_OF(terms.lowest_priority, lowest_passing_priority(q));
	if (terms.lowest_priority > LIMIT_PRIORITY)
		return false;

	const bool found = lanes_peek(t, queue, slots, words, most, terms, out);
	if (inner) {
		inner->passes_left = filter.passes_left;
		inner->unfinished = filter.unfinished;
	}

	/* The delay of an old task has ended since the takeover. The filter has not seen its neighbours, which may be withheld. */
	if (found && out->first_task < t->leases.roster->first_new_task)
		out->count = t->peeked.count = 1;
	return found;
}
