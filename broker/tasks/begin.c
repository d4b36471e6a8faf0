/* broker/tasks/begin.c: builds the volatile views (lanes, timers, counters, lists of dead letters) from the durable state. See tasks.h.
 *
 * One pass over the tasks in the order of their numbers does it, in steps. Visiting an object costs cache misses, and page faults after the
 * fork for a checkpoint. So a follower prepares the tasks that only wait, and marks them: the pass reads the mark instead of the object.
 *
 * Invariants
 *  1. A marked task has its state, its place and its timer, and is in no list and no counter.
 *  2. A record that changes an open task removes the mark first (task_unprepare).
 *  3. Every open task and every dead letter is live in its segment, so the pass meets all of them. */

#include "after.h"
#include "broker/state/sort.h"
#include "lease/roster.h"
#include "flow/hooks.h"
#include "lease/lease.h"
#include "life.h"

enum { STEP_LOOKS = 4096, MARKS_A_WORD = 32 };
enum mark { MARK_NONE, MARK_DELAYED, MARK_FRESH }; /* two bits for each task */

static uint64_t mark_key(uint64_t task) { return task / MARKS_A_WORD + 1; }
static uint32_t mark_shift(uint64_t task) { return (uint32_t)(task % MARKS_A_WORD) * 2; }

static void mark_set(struct tasks *t, uint64_t task, enum mark mark)
{
	struct map64_slot *slot = map64_find(&t->begin.marks, mark_key(task));
	uint64_t word = ((slot ? slot->value : 0) & ~(3ull << mark_shift(task))) | (uint64_t)mark << mark_shift(task);
	if (slot && word == 0)
		map64_remove(&t->begin.marks, slot);
	else if (slot)
		slot->value = word;
	else if (word != 0)
		map64_add(&t->begin.marks, mark_key(task), word, &t->memory);
}

/* For the pass, in which no mark changes. */
static enum mark mark_of(struct beginning *b, uint64_t task)
{
	if (b->last_marks.key != mark_key(task)) {
		const struct map64_slot *slot = map64_find(&b->marks, mark_key(task));
		b->last_marks = (struct map64_slot){ mark_key(task), slot ? slot->value : 0 };
	}
	return (enum mark)(b->last_marks.value >> mark_shift(task) & 3);
}

static bool has_object(const struct task_segment *s, uint32_t index)
{
	return (s->live[index / 64] & s->special[index / 64]) >> (index % 64) & 1;
}

/* A fresh task waits as a number in a range of its lane, like a task without an object. */
static bool is_fresh(const struct hot *h, uint64_t now_ms)
{
	return h->ready_ms <= now_ms && h->failed == 0 && h->attempts == 0 && !h->cancelling && !h->superseded && !h->blocked && !h->has_steps &&
	       (!h->life || h->life->yields == 0);
}

static void set_waiting(struct tasks *t, struct hot *h, enum task_state state, enum place place)
{
	h->state = (uint8_t)state;
	h->place = (uint8_t)place;
	h->since_ms = h->ready_ms;
	view_timer(t, h);
}

/* The next tasks from *cursor on: `*from` to `*end` of the returned segment, at most `most` of them. NULL: there are none. */
static struct task_segment *next_tasks(const struct tasks *t, uint64_t *cursor, uint32_t most, uint32_t *from, uint32_t *end)
{
	for (uint32_t i = segment_position(t, *cursor); i < t->segment_count; i++) {
		struct task_segment *s = t->segments[i];
		*from = *cursor > s->base ? (uint32_t)(*cursor - s->base) : 0;
		if (*from >= s->count)
			continue;
		*end = *from + MIN_OF(s->count - *from, most);
		*cursor = s->base + *end;
		return s;
	}
	return NULL;
}

/* ---- on a follower ---- */

void task_unprepare(struct tasks *t, struct hot *h)
{
	h->state = TASK_READY;
	h->place = PLACE_NONE;
	heap_set(t, &t->timers, h, NEVER);
	mark_set(t, h->task, MARK_NONE);
}

void task_prepare(struct tasks *t, struct hot *h, uint64_t now_ms)
{
	bool waits = !h->blocked && !h->cancelling && !h->superseded && !(h->life && h->life->lease);
	if (waits && h->ready_ms > now_ms && hot_order(t, h) == 0) {
		set_waiting(t, h, TASK_SCHEDULED, PLACE_NONE);
		mark_set(t, h->task, MARK_DELAYED);
	} else if (waits && is_fresh(h, now_ms)) {
		set_waiting(t, h, TASK_READY, PLACE_FRESH);
		mark_set(t, h->task, MARK_FRESH);
		t->begin.fresh_ms = MAX_OF(t->begin.fresh_ms, h->ready_ms);
	} else {
		task_unprepare(t, h);
	}
}

bool tasks_prepare(struct tasks *t, uint64_t now_ms, uint64_t *looks)
{
	uint32_t done = 0, from, end;
	if (t->begun)
		return false;
	t->begin.prepares = true;
	now_ms = MAX_OF(now_ms, t->time_ms);
	for (; done < STEP_LOOKS && t->timers.count > 0 && t->timers.items[0].due <= now_ms; done += 4) {
		struct hot *h = t->timers.items[0].hot;
		if (h->state == TASK_SCHEDULED && h->ready_ms <= now_ms)
			task_prepare(t, h, now_ms);
		else
			task_unprepare(t, h); /* it has expired, and the leader's record is on its way */
	}
	for (const struct task_segment *s; done < STEP_LOOKS && (s = next_tasks(t, &t->begin.prepared, STEP_LOOKS - done, &from, &end));) {
		for (uint32_t i = from; i < end; i++) {
			struct hot *h = has_object(s, i) ? hot_find(t, s->base + i) : NULL;
			if (h && h->final == TASK_UNKNOWN)
				task_prepare(t, h, now_ms);
		}
		done += end - from;
	}
	*looks += done;
	return done >= STEP_LOOKS;
}

/* ---- the pass ---- */

/* A task that a worker may still hold keeps the turn of its ordering key. */
static void hold_orders(struct tasks *t)
{
	uint64_t *held = malloc(size_mul(size_add(t->leases.count, 1), sizeof *held));
	uint32_t count = 0;
	ENSURE(held != NULL);
	for (const struct lease *lease = t->leases.all; lease; lease = lease->next)
		if (hot_order(t, hot_find(t, lease->note.task)))
			held[count++] = lease->note.task;
	qsort(held, count, sizeof *held, by_u64);
	for (uint32_t i = 0; i < count; i++)
		order_hold(t, hot_find(t, held[i]));
	free(held);
}

/* Puts an object in its place. Returns true if it is fresh: the caller adds its number to a range. */
static bool begin_hot(struct tasks *t, struct hot *h, uint64_t now_ms)
{
	if (h->final != TASK_UNKNOWN) {
		owner_closed(t, owner_of(t, h->task), class_queue(h->class));
		if (h->final == TASK_DEAD)
			heap_set(t, &t->begin.dead, h, h->settled_ms);
		return false;
	}
	const bool has_note = h->life && h->life->lease;
	if (has_note && lease_restore(t, h, now_ms))
		return false;
	if (!has_note && is_fresh(h, now_ms)) {
		set_waiting(t, h, TASK_READY, PLACE_FRESH);
		return true;
	}
	h->place = PLACE_NONE;
	view_enter(t, h, now_ms, false);
	h->since_ms = h->ready_ms;
	return false;
}

static bool begin_task(struct tasks *t, struct queue *q, const struct task_segment *s, uint32_t index, uint64_t now_ms)
{
	if (!has_object(s, index))
		return segment_is_live(s, index);
	enum mark mark = mark_of(&t->begin, s->base + index);
	if (mark == MARK_DELAYED) { /* if its delay has just ended, its timer is due */
		q->scheduled++;
		return false;
	}
	if (mark == MARK_FRESH && t->begin.fresh_ms <= now_ms) /* else the follower's time was ahead */
		return true;
	return begin_hot(t, hot_find(t, s->base + index), now_ms);
}

/* Tasks with a lane class or an ordering key: each finds its lane, or waits for its turn. */
static void begin_extra(struct tasks *t, struct task_segment *s, uint32_t first, uint32_t end, uint32_t class, uint64_t now_ms)
{
	struct queue *q = queue_at(t, class_queue(class));
	for (uint32_t i = first; i < end; i++) {
		if (!begin_task(t, q, s, i, now_ms))
			continue;
		const struct segment_extra *extra = segment_extra(s, i);
		uint32_t slot = lane_class_slot(t, lane_class_by_hash(t, extra->lane));
		q->ready++;
		if (extra->order)
			order_arrive(t, extra->order, class, slot, s->base + i, 1);
		else
			lane_push(t, q, slot, class_priority(class), s->base + i, 1);
	}
}

static void begin_plain(struct tasks *t, const struct task_segment *s, uint32_t first, uint32_t end, uint32_t class, uint64_t now_ms)
{
	struct queue *q = queue_at(t, class_queue(class));
	for (uint32_t start = first, i = first; i <= end; i++) {
		if (i < end && begin_task(t, q, s, i, now_ms))
			continue;
		if (i > start) {
			ENSURE(q != NULL);
			lane_push(t, q, 0, class_priority(class), s->base + start, i - start);
			q->ready += i - start;
		}
		start = i + 1;
	}
}

static void begin_tasks(struct tasks *t, struct task_segment *s, uint32_t from, uint32_t end, uint64_t now_ms)
{
	uint32_t r = 0;
	ENSURE(s->run_count > 0); /* its index file was loaded */
	for (uint32_t high = s->run_count; high - r > 1;) {
		uint32_t middle = r + (high - r) / 2;
		*(s->runs[middle].first <= from ? &r : &high) = middle;
	}
	owners_begin(t, s, from, end);
	for (uint32_t to; from < end; from = to, r++) {
		to = r + 1 < s->run_count ? MIN_OF(s->runs[r + 1].first, end) : end;
		if (s->flows && segment_flows_within(s, from, to))
			flow_enable(t, class_queue(s->runs[r].class), now_ms);
		if (class_extra(s->runs[r].class))
			begin_extra(t, s, from, to, s->runs[r].class, now_ms);
		else
			begin_plain(t, s, from, to, s->runs[r].class, now_ms);
	}
}

bool tasks_begin_step(struct tasks *t, uint64_t now_ms, uint64_t *looks)
{
	struct heap *dead = &t->begin.dead;
	uint32_t done = 0, from, end;
	if (!t->begun) {
		if (t->begin.prepares) /* delays that have just ended; if there are more, tasks_tick ends them while clients are served */
			(void)tasks_prepare(t, now_ms, looks);
		hold_orders(t);
		t->begun = true;
		flow_begin(t, now_ms);
		return false;
	}
	for (struct task_segment *s; done < STEP_LOOKS && (s = next_tasks(t, &t->begin.next, STEP_LOOKS - done, &from, &end));) {
		begin_tasks(t, s, from, end, now_ms);
		done += end - from;
	}
	for (; done < STEP_LOOKS && dead->count > 0; done += 4) { /* in the order of their deaths */
		struct hot *h = dead->items[0].hot;
		heap_set(t, dead, h, NEVER);
		view_enter(t, h, now_ms, false);
	}
	*looks += done;
	return done < STEP_LOOKS;
}

void beginning_free(struct tasks *t)
{
	heap_free(t, &t->begin.dead);
	map64_free(&t->begin.marks, &t->memory);
}

void tasks_set_epoch(struct tasks *t, uint32_t epoch, uint32_t previous_epoch)
{
	ENSURE(!t->begin.done);
	t->config.epoch = epoch;
	t->config.previous_epoch = previous_epoch;
}

void tasks_begin(struct tasks *t, uint64_t now_ms)
{
	ENSURE(!t->begin.done);
	for (uint64_t looks = 0; !tasks_begin_step(t, now_ms, &looks);)
		;
	beginning_free(t);
	t->begin = (struct beginning){ .done = true };
	t->cancelled_total = t->dead_total = 0;
	limbo_begin(t);
	withhold_begin(t, now_ms);
	groups_begin(t);
	for (uint32_t i = 0; i < t->queue_count; i++) {
		const struct queue *q = t->queues[i];
		ENSURE(q->ready + q->scheduled + q->leased + q->dead == q->alive);
		if (q->ready > 0)
			view_ready_hook(t, i + 1, TASKS_ANY_SLOT);
	}
}
