/* broker/tasks/lane.c: which waiting task is next, and the places of tasks with an object.
 *
 *   apply, begin -> lane_slot.c push -> LANE peek -> lease -> deliver
 *
 * A queue has a lane for each priority and lane class (what its tasks
 * require, and in a fair queue who submitted them). Fresh tasks wait as ranges of numbers; tasks that come back (released,
 * retried, delayed) are objects in a list that is served first. Higher priorities come first; lanes of one priority take turns.
 * All of it is volatile: tasks_begin builds it from what is durable.
 *
 * Invariants
 *  1. Every open task of a begun machine is counted in exactly one of ready, scheduled, leased of its queue.
 *  2. A fresh range may name tasks that are gone or have another place; peek skips them. A returned list never does.
 *  3. Fresh tasks of a lane start in the order of their numbers; of an ordering key only one task is in a lane (order.c).
 *  4. Only tasks without a settling record under way have a timer, and at most one: the next thing that can happen.
 *  5. A filter passes over a task once: it then waits in a side lane, of which a peek looks only at the front. */
#include "after.h"
#include "lease/roster.h"
#include "flow/hooks.h"
#include "lease/lease.h"
#include "life.h"
#include "returns.h"
#include "lease/start.h"

void view_ready_hook(struct tasks *t, uint32_t queue, uint32_t slot)
{
	const struct queue *q = queue_at(t, queue);
	if (t->begun && q && !q->paused && t->config.hooks.ready)
		t->config.hooks.ready(t->config.hooks.ctx, queue, slot);
}

/* ---- places of objects ---- */

static uint64_t *view_counter(struct queue *q, const struct hot *h)
{
	switch (h->state) {
	case TASK_SCHEDULED: return &q->scheduled;
	case TASK_READY: return &q->ready;
	case TASK_LEASED:
	case TASK_STARTED: return &q->leased;
	case TASK_DEAD: return &q->dead;
	default: ensure_failed("a task in a queue has a countable state", __FILE__, __LINE__);
	}
}

void view_timer(struct tasks *t, struct hot *h)
{
	if (h->final != TASK_UNKNOWN)
		return; /* its heap is its shelf */
	uint64_t due = NEVER;
	bool held = h->state == TASK_LEASED || h->state == TASK_STARTED;
	if (h->state == TASK_SCHEDULED)
		due = h->blocked ? after_due(t, h) : h->ready_ms;
	if (!held && task_expiry(h))
		due = MIN_OF(due, h->expires_ms);
	if (!held && h->life && h->life->close_ms)
		due = MIN_OF(due, h->life->close_ms);
	if (held)
		due = lease_next_timer(h);
	else if (h->cancelling)
		due = 0;
	heap_set(t, &t->timers, h, h->settling || h->place == PLACE_ORPHAN ? NEVER : due);
}

/* The returned list that begins or ends with the task. From the middle of a list it is unlinked without touching the list. */
static struct hot_list *returned_list(struct lane *lane, const struct hot *h)
{
	while (lane->passed && lane->returned.first != h && lane->returned.last != h)
		lane = lane->passed;
	return &lane->returned;
}

static struct lane *lane_of(struct tasks *t, struct queue *q, uint32_t slot, uint32_t class, uint64_t task)
{
	struct lane *home = q->slots[slot].lanes[class_priority(class)];
	return q->flow ? flow_lane_of(t, q, home, slot, class_priority(class), task) : home;
}

static void count_out(struct tasks *t, struct queue *q, struct lane *lane, uint64_t task)
{
	if (q->flow)
		flow_left(t, q, lane, task);
	else
		lane_uncount(lane, 1);
}

void lane_number_leaves(struct tasks *t, uint64_t task, uint32_t class)
{
	struct queue *q = queue_at(t, class_queue(class));
	uint32_t index;
	struct task_segment *s = class_extra(class) ? segment_of(t, task, &index) : NULL;
	const struct segment_extra *extra = s ? segment_extra(s, index) : NULL;
	uint32_t slot = extra ? lane_class_slot(t, lane_class_by_hash(t, extra->lane)) : 0;
	bool in_lane = !extra || extra->order == 0 || order_current(t, extra->order) == task;
	if (in_lane && slot < q->slot_count && q->slots[slot].lanes[class_priority(class)])
		count_out(t, q, lane_of(t, q, slot, class, task), task);
}

bool lane_has(struct tasks *t, const struct hot *h)
{
	return h->place == PLACE_RETURNED || (h->place == PLACE_FRESH && tasks_waits_for(t, h->task) == 0);
}

struct lane *lane_move_to_front(struct tasks *t, struct queue *q, struct hot *h)
{
	struct lane *lane = lane_of(t, q, hot_slot(t, h), h->class, h->task);
	if (h->place == PLACE_RETURNED)
		hot_unlink(returned_list(lane, h), h);
	h->place = PLACE_RETURNED;
	h->returned_to = RETURNED_TO_FRONT;
	hot_push_front(&lane->returned, h);
	return lane;
}

/* An object without a place that is simply ready has just been made for a number in a range. */
static void take_waiting(struct tasks *t, struct queue *q, struct hot *h)
{
	enum place place = (enum place)h->place;
	h->place = PLACE_NONE;
	if (place == PLACE_RETURNED) {
		struct lane *lane = lane_of(t, q, hot_slot(t, h), h->class, h->task);
		hot_unlink(returned_list(lane, h), h);
		count_out(t, q, lane, h->task);
	} else if (place == PLACE_FRESH || (h->state == TASK_READY && !h->settling && !h->cancelling)) {
		lane_number_leaves(t, h->task, h->class);
	}
}

void view_take(struct tasks *t, struct hot *h)
{
	struct queue *q = queue_at(t, class_queue(h->class));
	switch ((enum place)h->place) {
	case PLACE_NONE:
	case PLACE_FRESH:
	case PLACE_RETURNED: take_waiting(t, q, h); break;
	case PLACE_REJOINED: order_unlink(t, h); break;
	case PLACE_DEAD: hot_unlink(&q->dead_letters, h); break;
	case PLACE_ORPHAN:
	case PLACE_HELD: lease_leave_list(t, h); break;
	case PLACE_LIMBO: break;
	}
	ENSURE(h->holder == NULL);
	h->place = PLACE_NONE;
}

static void lease_unmark(struct tasks *t, struct hot *h)
{
	struct queue *q = t->queues[class_queue(h->class) - 1];
	if (h->lease_mark & MARK_SLOT)
		q->slots[h->lease_mark & MARK_SLOT].running--;
	if (q->flow)
		flow_lease_ended(t, q, h);
	h->lease_mark = 0;
	h->unattended = false;
}

void view_leave(struct tasks *t, struct hot *h)
{
	uint64_t *counter = view_counter(queue_at(t, class_queue(h->class)), h);
	ENSURE(*counter > 0);
	--*counter;
	view_take(t, h);
	if (h->lease_mark)
		lease_unmark(t, h);
	if (h->final == TASK_UNKNOWN)
		heap_set(t, &t->timers, h, NEVER);
}

void view_enter(struct tasks *t, struct hot *h, uint64_t now_ms, bool front)
{
	ENSURE(h->place == PLACE_NONE && h->holder == NULL);
	struct queue *q = queue_at(t, class_queue(h->class));
	ENSURE(q != NULL);
	h->settling = false;
	h->cancelling = h->cancelling || (h->superseded && !h->has_steps);
	const bool is_untouched = front && !h->started_after;
	lease_clear(h);
	h->borrows = h->has_lent = false;
	if (h->life)
		life_attempt_over(t, h);
	if (h->final == TASK_DEAD) {
		h->state = TASK_DEAD;
		h->place = PLACE_DEAD;
		hot_push_back(&q->dead_letters, h);
		q->dead++;
		return;
	}
	ENSURE(h->final == TASK_UNKNOWN);
	if (!is_untouched) /* what comes back untouched has waited all the time */
		h->since_ms = now_ms;
	h->state = h->blocked || h->ready_ms > now_ms ? TASK_SCHEDULED : TASK_READY;
	++*view_counter(q, h);
	if ((!class_extra(h->class) || order_claim(t, h)) && h->state == TASK_READY && !h->cancelling)
		lane_return(t, q, h, front);
	view_timer(t, h);
}

void view_ripe(struct tasks *t, struct hot *h, uint64_t now_ms)
{
	if (h->place != PLACE_REJOINED) {
		view_leave(t, h);
		view_enter(t, h, now_ms, false);
		return;
	}
	struct queue *q = queue_at(t, class_queue(h->class));
	ENSURE(h->state == TASK_SCHEDULED && q->scheduled > 0);
	q->scheduled--;
	q->ready++;
	h->since_ms = now_ms;
	h->state = TASK_READY;
	view_timer(t, h);
}

void view_unblock(struct tasks *t, struct hot *h)
{
	if (h->settling)
		return;
	if (h->ready_ms > t->time_ms)
		view_timer(t, h);
	else
		view_ripe(t, h, t->time_ms);
}

/* ---- peek ---- */

/* A number in a fresh range that can be handed out: live, and no object has taken it elsewhere. */
static bool fresh_ok(const struct tasks *t, const struct task_segment *s, uint32_t index)
{
	if (!(s->live[index / 64] >> (index % 64) & 1))
		return false;
	if (!(s->special[index / 64] >> (index % 64) & 1))
		return true;
	const struct hot *h = hot_find(t, s->base + index);
	ENSURE(h != NULL);
	return h->place == PLACE_FRESH;
}

/* How many of `count` numbers from `first` on are not to be handed out; whole dead words at a time. */
static uint32_t fresh_skip(const struct tasks *t, uint64_t first, uint32_t count)
{
	uint32_t index, position = segment_position(t, first);
	if (position == t->segment_count)
		return count;
	const struct task_segment *s = t->segments[position];
	if (first < s->base)
		return (uint32_t)MIN_OF(s->base - first, count);
	index = (uint32_t)(first - s->base);
	uint32_t end = MIN_OF(count, s->count - index) + index, from = index;
	while (index < end) {
		if (index % 64 == 0 && s->live[index / 64] == 0)
			index = MIN_OF(index + 64, end);
		else if (!fresh_ok(t, s, index))
			index++;
		else
			break;
	}
	return index - from;
}

bool fresh_front(struct tasks *t, struct fifo *f, uint64_t *first, uint32_t *count)
{
	while (fifo_front(t, f, first, count)) {
		uint32_t gone = fresh_skip(t, *first, *count);
		if (gone == 0)
			return true;
		fifo_consume(f, gone);
	}
	return false;
}

/* How many of `count` numbers from a good `first` on are good neighbours in its record. */
static uint32_t fresh_run(struct tasks *t, uint64_t first, uint32_t count, struct ready_run *out)
{
	uint32_t index;
	const struct task_segment *s = segment_of(t, first, &index);
	ENSURE(s != NULL);
	bool found = task_locate(t, first, &out->addr, &out->item);
	ENSURE(found);
	uint32_t end = MIN_OF(count, s->count - index) + index, i = index + 1;
	if (s->moved == 0) {
		while (i < end && s->offsets[i] == s->offsets[index] && fresh_ok(t, s, i))
			i++;
		return i - index;
	}
	for (; i < end && fresh_ok(t, s, i); i++) {
		uint64_t addr;
		uint32_t item;
		if (!task_locate(t, s->base + i, &addr, &item) || addr != out->addr || item != out->item + (i - index))
			break;
	}
	return i - index;
}

/* The same for the head of a returned list. A task with steps goes alone: not every worker may get it, and it may need no token. */
static uint32_t returned_run(struct tasks *t, const struct hot *h, uint32_t most, struct ready_run *out)
{
	bool found = task_locate(t, h->task, &out->addr, &out->item);
	ENSURE(found);
	uint32_t count = 1;
	for (const struct hot *next = h->next; next && count < most && !h->has_steps && !next->has_steps; next = next->next, count++) {
		uint64_t addr;
		uint32_t item;
		const bool has_same_attempts = next->acquired == h->acquired && next->failed == h->failed && next->unsure == h->unsure &&
					       next->lost_worker == h->lost_worker;
		if (next->task != h->task + count || !has_same_attempts ||
		    !task_locate(t, next->task, &addr, &item) || addr != out->addr || item != out->item + count)
			break;
	}
	return count;
}

static bool peek_lane(struct tasks *t, struct lane *lane, uint32_t most, struct ready_run *out)
{
	struct hot *h = lane->returned.first;
	t->peeked.lane = lane;
	if (h) {
		out->first_task = h->task;
		out->count = returned_run(t, h, most, out);
		out->attempt = h->acquired + 1;
		t->peeked.returned = out->returned = true;
		return true;
	}
	uint64_t first;
	uint32_t count;
	if (!fresh_front(t, &lane->fresh, &first, &count))
		return false;
	out->first_task = first;
	out->count = fresh_run(t, first, MIN_OF(count, most), out);
	out->attempt = 1;
	t->peeked.returned = out->returned = false;
	return true;
}

/* ---- with a filter, or with tasks that one has passed over ---- */

static bool filter_takes(const struct peek_filter *filter, uint32_t slot, uint64_t task, uint64_t *bin)
{
	return !filter || filter->takes(filter->ctx, slot, task, bin);
}

bool lane_may_pass(struct peek_filter *filter)
{
	filter->unfinished = filter->passes_left == 0;
	filter->passes_left -= !filter->unfinished;
	return !filter->unfinished;
}

/* Moves refused tasks from the front of the returned list to side lanes. False: the filter's budget is used up. */
static bool pass_returned(struct tasks *t, struct peek_filter *filter, struct lane *lane, uint32_t slot)
{
	uint64_t bin = 0;
	bool has_budget = true;
	while (has_budget && lane->returned.first && !filter_takes(filter, slot, lane->returned.first->task, &bin)) {
		has_budget = lane_may_pass(filter);
		if (has_budget)
			returns_move_first(&lane->returned, &lane_side(t, lane, bin)->returned);
	}

	for (struct lane *side = lane->passed; side; side = side->passed)
		returns_sort(t, &side->returned);
	return has_budget;
}

/* The same for fresh tasks, a record at a time. */
static bool pass_fresh(struct tasks *t, struct peek_filter *filter, struct lane *lane, uint32_t slot)
{
	struct ready_run run;
	uint64_t first, bin = 0;
	uint32_t count;
	while (fresh_front(t, &lane->fresh, &first, &count) && !filter_takes(filter, slot, first, &bin)) {
		if (!lane_may_pass(filter))
			return false;
		count = fresh_run(t, first, count, &run);
		fifo_consume(&lane->fresh, count);
		fifo_push(t, &lane_side(t, lane, bin)->fresh, first, count);
	}
	return true;
}

/* Of a lane and its side lanes: the one with the next returned task that the filter takes. */
static struct lane *next_returned(const struct peek_filter *filter, struct lane *lane, uint32_t slot)
{
	struct lane *next = NULL;
	uint64_t bin;
	for (; lane; lane = lane->passed) {
		const struct hot *h = lane->returned.first;
		if (h && (!next || returns_before(h, next->returned.first)) && filter_takes(filter, slot, h->task, &bin))
			next = lane;
	}
	return next;
}

/* The side lane with the oldest fresh task that the filter takes. */
static struct lane *oldest_fresh_side(struct tasks *t, const struct peek_filter *filter, const struct lane *lane, uint32_t slot)
{
	struct lane *oldest = NULL;
	uint64_t lowest = NEVER, first, bin;
	uint32_t count;
	for (struct lane *side = lane->passed; side; side = side->passed) {
		if (fresh_front(t, &side->fresh, &first, &count) && first < lowest && filter_takes(filter, slot, first, &bin)) {
			oldest = side;
			lowest = first;
		}
	}
	return oldest;
}

static bool peek_with_sides(struct tasks *t, struct peek_filter *filter, struct lane *lane, uint32_t slot, uint32_t most,
			    struct ready_run *out)
{
	lane_sides_tidy(t, lane);
	if (!pass_returned(t, filter, lane, slot))
		return false;
	struct lane *from = next_returned(filter, lane, slot);
	if (!from)
		from = oldest_fresh_side(t, filter, lane, slot);
	if (!from && !pass_fresh(t, filter, lane, slot))
		return false;
	return peek_lane(t, from ? from : lane, most, out);
}

/* ---- over the lanes of a queue ---- */

/* The first slot at or behind `from` whose bit is in both; then those before it. False: none. */
static bool row_next(const uint64_t *row, const uint64_t *mask, uint32_t words, uint32_t from, uint32_t *slot)
{
	uint32_t w = from / 64 < words ? from / 64 : 0;
	uint64_t not_before = from / 64 < words ? ~0ull << (from % 64) : ~0ull;
	for (uint32_t i = 0; i <= words; i++, not_before = ~0ull) {
		uint64_t bits = row[w] & (mask ? mask[w] : ~0ull) & not_before;
		if (bits) {
			*slot = w * 64 + (uint32_t)__builtin_ctzll(bits);
			return true;
		}
		w = w + 1 < words ? w + 1 : 0;
	}
	return false;
}

static bool row_empty(const struct queue *q, const uint64_t *row)
{
	for (uint32_t i = 0; i < q->slot_words; i++)
		if (row[i])
			return false;
	return true;
}

/* The mask (NULL: all slots) without a slot that has only refused tasks. The result is in t->scratch_items, which `mask` may be too. */
const uint64_t *lane_mask_without(struct tasks *t, const uint64_t *mask, uint32_t words, uint32_t slot)
{
	if (!mask || mask != (const void *)t->scratch_items.data) {
		t->scratch_items.len = 0;
		uint64_t *copy = (void *)buf_extend(&t->scratch_items, words * sizeof *mask);
		for (uint32_t i = 0; i < words; i++)
			copy[i] = mask ? mask[i] : ~0ull;
	}
	uint64_t *own = (void *)t->scratch_items.data;
	own[slot / 64] &= ~(1ull << (slot % 64));
	return own;
}

bool lane_peek(struct tasks *t, struct peek_filter *filter, struct lane *lane, uint32_t slot, uint32_t most, struct ready_run *out)
{
	return filter || lane->passed ? peek_with_sides(t, filter, lane, slot, most, out) : peek_lane(t, lane, most, out);
}

bool lane_next_slot(const struct queue *q, uint32_t priority, const uint64_t *slots, uint32_t words, uint32_t *slot, uint32_t *run)
{
	const uint64_t *row = lane_row(q, priority);
	*run = UINT32_MAX;
	return words > 0 && (q->fair && q->settings.fair == FAIR_PRINCIPAL ? fair_next(q, priority, row, slots, words, slot, run)
									   : row_next(row, slots, words, q->turn[priority], slot));
}

void lane_close(struct queue *q, uint32_t slot, uint32_t priority)
{
	lane_row(q, priority)[slot / 64] &= ~(1ull << (slot % 64));
	q->slots[slot].lanes[priority]->count = 0;
}

void lane_close_priority(struct queue *q, uint32_t priority)
{
	if (row_empty(q, lane_row(q, priority)))
		q->lane_mask &= ~(1u << priority);
}

static bool peek_priority(struct tasks *t, struct peek_filter *filter, struct queue *q, uint32_t priority, const uint64_t *slots,
			  uint32_t words, uint32_t most, struct ready_run *out)
{
	uint64_t *row = lane_row(q, priority);
	uint32_t slot, run = UINT32_MAX;
	bool fair = q->fair && q->settings.fair == FAIR_PRINCIPAL;
	words = slots ? MIN_OF(words, q->slot_words) : q->slot_words;
	while (words > 0 && (fair ? fair_next(q, priority, row, slots, words, &slot, &run)
				  : row_next(row, slots, words, q->turn[priority], &slot))) {
		struct lane *lane = q->slots[slot].lanes[priority];
		uint32_t count = MIN_OF(most, run);
		if (lane_peek(t, filter, lane, slot, count, out)) {
			out->slot = slot;
			return true;
		}
		if (filter && filter->unfinished)
			return false;
		if (lane->passed)
			slots = lane_mask_without(t, slots, words, slot);
		else
			lane_close(q, slot, priority);
	}
	lane_close_priority(q, priority);
	return false;
}

bool lanes_peek(struct tasks *t, uint32_t queue, const uint64_t *slots, uint32_t words, uint32_t most, struct peek_terms terms,
		struct ready_run *out)
{
	struct queue *q = t->queues[queue - 1];
	struct peek_filter *filter = terms.filter;
	if (q->flow)
		return out->flow = flow_peek(t, q, slots, words, most, terms, out);
	for (uint32_t mask = q->lane_mask & ~0u << terms.lowest_priority; mask != 0 && !(filter && filter->unfinished);) {
		uint32_t priority = 31 - (uint32_t)__builtin_clz(mask);
		if (peek_priority(t, filter, q, priority, slots, words, most, out)) {
			t->peeked.queue = queue;
			t->peeked.count = out->count;
			t->peeked.slot = out->slot;
			t->peeked.priority = priority;
			t->peeked.first = out->first_task;
			out->flow = false;
			return true;
		}
		mask &= ~(1u << priority);
	}
	ENSURE(slots || filter || q->ready == 0 || t->timers.count > 0 || t->hots.count > 0);
	return false;
}

bool tasks_peek(struct tasks *t, uint32_t queue, const uint64_t *slots, uint32_t words, uint32_t most, const struct peek_terms *terms,
		struct ready_run *out)
{
	const struct queue *q = queue_at(t, queue);
	ENSURE(t->begun);
	t->peeked.count = 0;
	if (!q || q->paused || q->freeze)
		return false;

	const struct peek_terms asked = terms ? *terms : (struct peek_terms){ 0 };
	return q->awaited > 0 ? withhold_peek(t, queue, slots, words, most, asked, out) : lanes_peek(t, queue, slots, words, most, asked, out);
}

uint32_t tasks_peeked_priority(const struct tasks *t) { return t->peeked.priority; }

uint32_t tasks_top_priority(const struct tasks *t, uint32_t queue)
{
	const struct queue *q = queue_at(t, queue);
	return q && q->lane_mask ? 31 - (uint32_t)__builtin_clz(q->lane_mask) : 0;
}
