/* broker/tasks/flow/peek.c: tasks_peek for a queue with flow state.
 *
 * The order is: the key of an open batch, children that borrow a place (parents.c), then priority, the principal, the lane, and the key.
 * The limits of the queue itself are applied to whatever that yields. */
#include "state.h"

#include <float.h>

enum {
	REFRESHES_MAX = 16, /* values in a heap grow while tasks run; one peek brings so many up to date */
	BORROWERS_MAX = 16, /* of one key, that one peek looks at */
};

struct peek {
	struct tasks *t;
	struct flow_queue *fq;
	const uint64_t *slots;
	uint32_t words, most;
	uint64_t now_ms;
	struct peek_terms terms;
	struct ready_run *out;
};

static bool gave_up(struct peek_terms terms)
{
	return terms.filter && terms.filter->unfinished;
}

/* ---- within a lane ---- */

static void free_empty_heaps(const struct peek *p, struct flow_lane *lane)
{
	struct key_heap **at = &lane->open.next;
	while (*at) {
		struct key_heap *heap = *at;
		if (key_heap_top(heap)) {
			at = &heap->next;
			continue;
		}
		*at = heap->next;
		flow_heap_free(p->t, &heap->lanes);
		(void)mem_resize(p->t, heap, sizeof *heap, 0);
	}
}

static void prepare_heaps(const struct peek *p, struct flow_lane *lane)
{
	free_empty_heaps(p, lane);
	for (struct key_heap *heap = &lane->open; heap; heap = heap->next) {
		heap->refused = false;
		const struct key_lane *last = NULL;
		for (uint32_t i = 0; fair_by_key(p->fq) && i < REFRESHES_MAX; i++) {
			struct key_lane *kl = key_heap_top(heap);
			if (!kl || kl == last || kl->usage.working == 0)
				break;
			key_lane_place(p->t, kl, heap);
			last = kl;
		}
	}
}

/* The filter has refused every task of the key lane. */
static void set_aside(const struct peek *p, struct flow_lane *lane, struct key_lane *kl)
{
	struct key_heap *heap = kl->heap;
	uint64_t bins = 1;
	for (const struct lane *side = kl->lane.passed; side; side = side->passed)
		bins += bytes_hash(span_of(&side->bin, sizeof side->bin), 0) << 1;

	if (bins == heap->bins) {
		heap->refused = true;
		return;
	}
	if (!lane_may_pass(p->terms.filter))
		return;

	struct key_heap **at = &lane->open.next;
	while (*at && (*at)->bins != bins)
		at = &(*at)->next;
	if (!*at) {
		*at = flow_object(p->t, sizeof **at);
		(*at)->bins = bins;
	}
	key_lane_place(p->t, kl, *at);
}

/* Returns false after it has changed something, so that the next try looks at another key lane. */
static bool peek_key(const struct peek *p, struct key_lane *kl, uint32_t most)
{
	struct flow_lane *lane = kl->of;
	struct flow_key *key = kl->key;
	if (key->version != p->fq->version) {
		key_update(p->t, key);
		if (!kl->heap) /* otherwise it keeps its turn, or one peek could update every key */
			return false;
	}

	uint32_t room = MIN_OF(key_room(key, 0), bucket_affords(&key->bucket, 1, p->now_ms));
	const uint32_t wanted = MAX_OF(MIN_OF(most, room), 1u);
	bool found = lane_peek(p->t, p->terms.filter, &kl->lane, lane->slot, wanted, p->out);
	p->fq->has_passed = p->fq->has_passed || kl->lane.passed;

	if (found) {
		kl->cost = task_flow(p->t, p->out->first_task).cost;
		p->out->count = MIN_OF(MIN_OF(p->out->count, room), bucket_affords(&key->bucket, kl->cost, p->now_ms));
		if (p->out->count > 0)
			return true;
		key_update(p->t, key);
	} else if (lane_oldest(p->t, &kl->lane, 0) == NEVER) {
		key_lane_changed(p->t, kl, 0, 0);
		key_update(p->t, key);
	} else if (!gave_up(p->terms)) {
		set_aside(p, lane, kl);
	}
	return false;
}

/* The best of the heaps' tops and of the tasks without a key, whose item is `best` at first. Sets *rival to the next best value. */
static struct key_heap *best_heap(struct flow_lane *lane, struct flow_heap_item best, uint64_t *rival)
{
	struct key_heap *found = NULL;
	*rival = NEVER;
	for (struct key_heap *heap = &lane->open; heap; heap = heap->next) {
		const struct key_lane *top = key_heap_top(heap);
		if (heap->refused || !top)
			continue;

		if (heap_item_before(&top->turn, &best)) {
			*rival = MIN_OF(*rival, best.value);
			best = top->turn;
			found = heap;
		} else {
			*rival = MIN_OF(*rival, top->turn.value);
		}
	}
	return found;
}

static bool is_wanted(const struct peek *p, uint32_t slot)
{
	return slot / 64 < p->words && (!p->slots || p->slots[slot / 64] >> slot % 64 & 1);
}

/* Could this peek take a task from `other`, another lane of the key of `kl`, instead? */
static bool competes(const struct peek *p, const struct key_lane *other, const struct key_lane *kl)
{
	if (!other->heap || other->heap->refused)
		return false;
	return other->of->priority == kl->of->priority && is_wanted(p, other->of->slot);
}

/* A key's lanes take turns at the last place or token of its limit, in the order of key.lanes. Otherwise the principal or requirement
 * that has no other work would get all of the limit. Returns the lane whose turn it is, and cuts *most. */
static struct key_lane *share_limit(const struct peek *p, struct key_lane *kl, uint32_t *most)
{
	struct key_lane *first = NULL;
	uint32_t waiting = 0;
	for (struct key_lane *x = kl->key->lanes; x; x = x->next) {
		if (x != kl && !competes(p, x, kl))
			continue;
		if (waiting == 0)
			first = x;
		waiting++;
	}

	uint32_t room = UINT32_MAX;
	if (waiting > 1)
		room = MIN_OF(key_room(kl->key, 0), bucket_affords(&kl->key->bucket, kl->cost, p->now_ms));

	/* A run stops before the last place or token, unless only that one is left. */
	*most = MIN_OF(*most, MAX_OF(room, 2u) - 1);
	return room == 1 ? first : kl;
}

static bool peek_lane(const struct peek *p, struct flow_lane *lane, struct lane *home, uint32_t most)
{
	bool fair = fair_by_key(p->fq);
	const struct flow_heap_item none = { NEVER, NEVER, NULL };
	const struct meter m = meter_of(p->fq, p->now_ms);
	struct flow_heap_item keyless = { fair ? value_bits(usage_value(&lane->keyless, 1, m)) : 0,
					  lane_rank(p->t, home, lane_oldest(p->t, home, 0)), NULL };
	if (keyless.tie == NEVER) /* no task without a key waits */
		keyless = none;

	prepare_heaps(p, lane);
	while (!gave_up(p->terms)) {
		uint64_t rival;
		struct key_heap *heap = best_heap(lane, keyless, &rival);
		if (!heap && keyless.tie == NEVER)
			return false;

		/* With `fair = key`, the run ends where the next best would have the turn. */
		uint32_t count = most;
		if (heap && fair)
			rival = MIN_OF(rival, key_heap_second(heap));
		if (fair && rival != NEVER) {
			const struct key_lane *kl = heap ? key_heap_top(heap) : NULL;
			const struct usage *usage = kl ? &kl->usage : &lane->keyless;
			const uint32_t lead = usage_lead(usage, kl ? kl->key->weight : 1, bits_value(rival), m);
			count = MIN_OF(count, lead);
		}

		struct key_lane *next = NULL; /* NULL: the tasks without a key */
		if (heap)
			next = fair ? share_limit(p, key_heap_top(heap), &count) : key_heap_top(heap);

		const bool found = next ? peek_key(p, next, count)
					: lane_peek(p->t, p->terms.filter, home, lane->slot, count, p->out);
		if (found) {
			p->out->slot = next ? next->of->slot : lane->slot;
			p->t->peeked.out_of_turn = next && next->of != lane;
			return true;
		}
		if (!heap)
			keyless = none;
	}
	return false;
}

static bool holds_tasks(struct tasks *t, const struct flow_lane *lane, struct lane *home)
{
	for (const struct key_heap *heap = &lane->open; heap; heap = heap->next)
		if (key_heap_top(heap))
			return true;
	return lane_oldest(t, home, 0) != NEVER;
}

/* ---- among lanes ---- */

struct choice {
	const struct usage *usage; /* of the best so far; NULL = none */
	double weight, value, rival;
	uint32_t slot;
};

static void consider(struct choice *c, const struct usage *usage, double weight, uint32_t slot, struct meter m)
{
	double value = usage_value(usage, weight, m);
	if (!c->usage)
		*c = (struct choice){ usage, weight, value, DBL_MAX, slot };
	else if (usage != c->usage && value < c->value)
		*c = (struct choice){ usage, weight, value, c->value, slot };
	else if (usage != c->usage)
		c->rival = MIN_OF(c->rival, value);
}

/* Chooses among the principals of the lanes that have tasks, or among the lanes of `account`. */
static struct choice least_used(const struct peek *p, uint32_t priority, const uint64_t *slots, const struct usage *account)
{
	const uint64_t *row = lane_row(p->fq->queue, priority);
	struct choice c = { .usage = NULL };
	for (uint32_t w = 0; w < p->words; w++)
		for (uint64_t bits = row[w] & (slots ? slots[w] : ~0ull); bits; bits &= bits - 1) {
			uint32_t slot = w * 64 + (uint32_t)__builtin_ctzll(bits);
			const struct usage *own = &flow_account_get(p->t, p->fq, slot, priority)->usage;
			if (!account)
				consider(&c, own, flow_account_weight(p->fq, slot), slot, meter_of(p->fq, p->now_ms));
			else if (own == account)
				consider(&c, &flow_lane_get(p->t, p->fq, slot, priority)->usage, 1, slot,
					 meter_of(p->fq, p->now_ms));
		}
	return c;
}

static uint32_t lead_of(const struct choice *c, struct meter m)
{
	return c->rival < DBL_MAX ? usage_lead(c->usage, c->weight, c->rival, m) : UINT32_MAX;
}

static bool next_slot(const struct peek *p, uint32_t priority, const uint64_t *slots, uint32_t *slot, uint32_t *run)
{
	const struct queue *q = p->fq->queue;
	if (!fair_by_key(p->fq) || q->slot_count == 1)
		return lane_next_slot(q, priority, slots, p->words, slot, run);

	const struct choice account = least_used(p, priority, slots, NULL);
	if (!account.usage)
		return false;

	const struct choice lane = least_used(p, priority, slots, account.usage);
	*slot = lane.slot;
	*run = MIN_OF(lead_of(&account, meter_of(p->fq, p->now_ms)), lead_of(&lane, meter_of(p->fq, p->now_ms)));
	return true;
}

static bool peek_priority(const struct peek *p, uint32_t priority)
{
	struct queue *q = p->fq->queue;
	const uint64_t *slots = p->slots;
	for (uint32_t slot, run; !gave_up(p->terms) && next_slot(p, priority, slots, &slot, &run);) {
		struct flow_lane *lane = flow_lane_get(p->t, p->fq, slot, priority);
		struct lane *home = q->slots[slot].lanes[priority];
		if (peek_lane(p, lane, home, MIN_OF(p->most, run))) {
			p->t->peeked.priority = priority;
			return true;
		}

		if (holds_tasks(p->t, lane, home))
			slots = lane_mask_without(p->t, slots, p->words, slot);
		else
			lane_close(q, slot, priority);
	}
	lane_close_priority(q, priority);
	return false;
}

/* ---- out of turn ---- */

/* The rest of a batch is charged to whoever had the turn for its first task. */
static bool peek_preferred(const struct peek *p, uint32_t most)
{
	const struct hot *h = hot_find(p->t, p->terms.preferred);
	if (!h || h->state != TASK_LEASED)
		return false;
	if (class_queue(h->class) != p->fq->id || !(h->lease_mark & MARK_COUNTED))
		return false;

	struct key_lane *kl = lane_of_lease(p->t, p->fq, h);
	const uint32_t slot = h->lease_mark & MARK_SLOT;
	const uint32_t priority = class_priority(h->class);
	const bool higher_waits = p->fq->queue->lane_mask >> priority > 1;
	const bool lane_closed = kl && !kl->heap;
	if (higher_waits || !is_wanted(p, slot) || lane_closed)
		return false;

	struct lane *keyless = p->fq->queue->slots[slot].lanes[priority];
	const bool found = kl ? peek_key(p, kl, most) : lane_peek(p->t, p->terms.filter, keyless, slot, most, p->out);
	if (!found)
		return false;

	p->out->slot = slot;
	p->t->peeked.priority = priority;
	p->t->peeked.borrows = h->borrows;
	p->t->peeked.out_of_turn = true;
	return true;
}

static void peek_alone(struct tasks *t, struct queue *q, struct hot *h, struct ready_run *out)
{
	*out = (struct ready_run){ .first_task = h->task, .count = 1, .attempt = h->acquired + 1,
				   .slot = hot_slot(t, h), .returned = true };
	bool found = task_locate(t, h->task, &out->addr, &out->item);
	ENSURE(found);

	t->peeked.priority = class_priority(h->class);
	t->peeked.returned = t->peeked.out_of_turn = true;
	t->peeked.borrows = false;
	t->peeked.lane = lane_move_to_front(t, q, h);
}

static bool peek_borrower(const struct peek *p, struct flow_key *key, struct hot *h)
{
	struct tasks *t = p->t;
	uint32_t slot = hot_slot(t, h);
	if (!is_wanted(p, slot) || !lane_filter_takes(p->terms.filter, slot, h->task))
		return false;
	if (key->size > 0 && bucket_affords(&key->bucket, task_flow(t, h->task).cost, p->now_ms) == 0)
		return false;

	peek_alone(t, p->fq->queue, h, p->out);
	t->peeked.borrows = true;
	return true;
}

/* `higher`: the priorities of other tasks that a borrower must not pass. */
static bool peek_borrowers(const struct peek *p, const struct chain *keys, uint32_t higher)
{
	uint32_t left = BORROWING_KEYS_MAX;
	for (struct chain_node *n = keys->first; n && left > 0; n = n->next, left--) {
		struct flow_key *key = CONTAINER_OF(n, struct flow_key, borrowing);
		for (uint32_t i = 0;
		     key->version == p->fq->version && i < MIN_OF(key->borrowers.count, (uint32_t)BORROWERS_MAX); i++) {
			struct hot *h = borrower_at(p->t, key, i);
			if (h && higher >> class_priority(h->class) <= 1 && peek_borrower(p, key, h))
				return true;
		}
	}
	return false;
}

/* ---- the queue ---- */

static bool peek_any_borrower(const struct peek *p, uint32_t room)
{
	const struct flow_queue *fq = p->fq;
	if (peek_borrowers(p, &fq->borrowing_full, 0))
		return true;

	const bool tries_free_keys = room == 0 || fair_by_key(fq);
	return tries_free_keys && peek_borrowers(p, &fq->borrowing_free, room > 0 ? fq->queue->lane_mask : 0);
}

static bool peek_others(const struct peek *p)
{
	for (uint32_t mask = p->fq->queue->lane_mask & ~0u << p->terms.lowest_priority; mask != 0 && !gave_up(p->terms);) {
		uint32_t priority = 31 - (uint32_t)__builtin_clz(mask);
		if (peek_priority(p, priority))
			return true;
		mask &= ~(1u << priority);
	}
	return false;
}

static bool peek_tasks(struct peek *p, uint32_t room)
{
	struct flow_queue *fq = p->fq;
	bool borrowers_first = !fair_by_key(fq) || fq->borrowers_lead == 0;
	p->t->peeked.borrows = p->t->peeked.out_of_turn = false;
	if (key_room(fq->all, fq->all->lenders) == 0)
		return false;

	if (p->terms.preferred && room > 0 && peek_preferred(p, MIN_OF(p->most, room)))
		return true;
	if (borrowers_first && peek_any_borrower(p, room))
		return true;

	p->most = MIN_OF(p->most, room);
	if (room > 0 && peek_others(p))
		return true;

	if (borrowers_first || gave_up(p->terms) || !peek_any_borrower(p, room))
		return false;
	fq->borrowers_lead = 0; /* no other task has waited for them */
	return true;
}

/* Cuts the run to what the queue's bucket can pay for. */
static bool queue_affords(const struct peek *p)
{
	struct flow_queue *fq = p->fq;
	const struct rate_bucket *bucket = &fq->all->bucket;
	const uint32_t priority = p->t->peeked.priority;
	const uint32_t cost = task_flow(p->t, p->out->first_task).cost;

	/* Only higher priorities may use tokens that are saved for an expensive task, or it could wait for ever. */
	const bool behind_saver = fq->saving_cost > 0 && priority <= fq->saving_priority;
	if (behind_saver && bucket_ready_ms(bucket, fq->saving_cost) > p->now_ms)
		return false;

	p->out->count = MIN_OF(p->out->count, bucket_affords(bucket, cost, p->now_ms));
	if (p->out->count > 0)
		return true;

	fq->saving_cost = cost;
	fq->saving_priority = priority;
	return false;
}

static bool peek_with_tokens(struct tasks *t, struct queue *q, const uint64_t *slots, uint32_t words, uint32_t most,
			     struct peek_terms terms, struct ready_run *out)
{
	struct flow_key *all = q->flow->all;
	const uint64_t now_ms = t->flow->now_ms;
	uint64_t wakes;
	do { /* a peek can open a lane that it has already passed */
		uint32_t tokens = bucket_affords(&all->bucket, 1, now_ms);
		struct peek p = { t, q->flow, slots, words, MIN_OF(most, tokens), now_ms, terms, out };
		wakes = t->flow->wakes;

		const bool may_start = all->paused_until_ms <= now_ms && tokens > 0;
		const bool found = may_start && peek_tasks(&p, key_room(all, 0));
		if (found && (tokens == UINT32_MAX || queue_affords(&p)))
			return true;
		key_update(t, all);
	} while (wakes != t->flow->wakes && !gave_up(terms));
	return false;
}

bool flow_peek(struct tasks *t, struct queue *q, const uint64_t *slots, uint32_t words, uint32_t most, struct peek_terms terms,
	       struct ready_run *out)
{
	const bool has_woken = woken_any(t, q->flow);
	words = slots ? MIN_OF(words, q->slot_words) : q->slot_words;
	if (!peek_with_tokens(t, q, slots, words, most, terms, out)) {
		if (!has_woken || gave_up(terms))
			return false;
		struct hot *h = woken_next(t, q->flow, terms.filter, slots, words);
		if (!h)
			return false;
		peek_alone(t, q, h, out);
	}

	t->peeked.queue = q->flow->id;
	t->peeked.count = out->count;
	t->peeked.slot = out->slot;
	t->peeked.first = out->first_task;
	return true;
}
