/* broker/tasks/flow/parents.c: keeps a parent that waits for its child from deadlocking on a concurrency limit.
 *
 * A leased task is a *lender* while a client awaits one of its open children. The children of such parents are *borrowers*: they may start
 * while fewer tasks than the limit are leased and not lenders. Other tasks never use a lent place, or parents would fill the workers.
 * Any borrower may use any lender's place, which also breaks cycles across keys and queues. The deepest borrower goes first.
 * With `fair = key`, the parents' waiting counts against their key, so its own turns could never come. Borrowers therefore have turns of
 * their own, as if they were one more key each (flow_queue.borrowers_lead).
 *
 * A task *adopts* another if its submission was a duplicate of that task, or if that task replaced its child. The adopter lends its place
 * once a client begins to await the adopted task. A wait that began earlier is that of another submitter, and does not count.
 *
 * Parents and adopters are durable, and the rest is volatile. After a restart, clients await their tasks again. */
#include "state.h"

#include "broker/tasks/lease/claims.h"
#include "broker/tasks/lease/lease.h"
#include "broker/tasks/dedup/dedup.h"

enum { DEPTH_MAX = 32 };

static bool is_awaiting(const struct tasks *t, uint64_t parent)
{
	return map64_find(&t->flow->parents, parent) != NULL;
}

static struct hot *open_task(const struct tasks *t, uint64_t task)
{
	struct hot *h = task ? hot_find(t, task) : NULL;
	return h && h->final == TASK_UNKNOWN ? h : NULL;
}

/* A running task has an object, unless its worker has yet to claim it. It then gets one, so that its children can borrow from it. */
static struct hot *open_parent(struct tasks *t, uint64_t task)
{
	return tasks_is_withheld(t, task) ? task_object(t, task) : open_task(t, task);
}

static uint64_t parent_of(const struct hot *h)
{
	return h && h->life ? h->life->parent : 0;
}

/* An open task that waits for this one as an adopter, or NULL. */
static const struct hot *waiting_adopter(const struct tasks *t, const struct hot *h)
{
	if (!h || !h->life)
		return NULL;

	const struct hot *adopter = NULL;
	for (uint32_t i = 0; !adopter && i < h->life->adopter_count; i++)
		adopter = h->life->adopters[i].waits ? open_task(t, h->life->adopters[i].task) : NULL;
	return adopter;
}

static const struct hot *task_above(const struct tasks *t, const struct hot *h)
{
	const struct hot *adopter = waiting_adopter(t, h);
	return adopter ? adopter : open_task(t, parent_of(h));
}

uint64_t parent_in_place(struct tasks *t, uint64_t task, const struct flow_key *key)
{
	const struct hot *parent = open_task(t, parent_of(open_task(t, task)));
	if (!is_leased(parent))
		return 0;
	if (parent->lease_mark & MARK_LENDS || class_queue(parent->class) != key->queue->id)
		return 0;

	/* The key without a name stands for the whole queue. */
	const bool is_of_key = key->size == 0 || span_eq(task_flow(t, parent->task).key, span_of(key->name, key->size));
	return is_of_key ? parent->task : 0;
}

void parent_review(struct tasks *t, uint64_t task)
{
	struct hot *h = open_task(t, task);
	struct flow_queue *fq = h ? t->queues[class_queue(h->class) - 1]->flow : NULL;
	if (!fq || !is_leased(h))
		return;

	const bool lends = is_awaiting(t, task);
	const bool was_lender = (h->lease_mark & MARK_LENDS) != 0;
	if (lends == was_lender)
		return;
	h->lease_mark ^= MARK_LENDS;
	h->has_lent = true;

	const uint32_t change = lends ? 1 : UINT32_MAX; /* adding UINT32_MAX subtracts 1 */
	fq->all->lenders += change;
	struct flow_key *key = key_get(t, fq, task_flow(t, task).key);
	if (key != fq->all) {
		key->lenders += change;
		key_update(t, key);
	}

	if (lends && fq->all->concurrency > 0)
		flow_wake(t, fq, TASKS_ANY_SLOT);
}

static void borrower_add(struct tasks *t, struct flow_key *key, const struct hot *h)
{
	uint64_t depth = 0;
	for (const struct hot *above = h; depth < DEPTH_MAX; depth++) {
		above = task_above(t, above);
		if (!above)
			break;
	}

	/* The heap has its lowest value on top, and the deepest borrower must go first. */
	flow_heap_set(t, &key->borrowers, (struct flow_heap_item){ DEPTH_MAX - depth, h->task, NULL });
	if (key->borrowing.in)
		flow_wake(t, key->queue, TASKS_ANY_SLOT);
}

void borrowers_enter(struct tasks *t, struct flow_key *key, uint64_t first, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++) {
		const struct hot *h = open_task(t, first + i);
		const bool borrows_from_parent = parent_of(h) && (h->life->borrows || is_awaiting(t, h->life->parent));
		if (borrows_from_parent || waiting_adopter(t, h))
			borrower_add(t, key, h);
		else if (t->flow->adopted.count == 0)
			return; /* the tasks of a run have the same parent */
	}
}

/* For a child that may already be in its lane. */
static void offer(struct tasks *t, uint64_t child)
{
	const struct hot *h = open_task(t, child);
	struct flow_queue *fq = h ? t->queues[class_queue(h->class) - 1]->flow : NULL;
	if (!fq || !lane_has(t, h))
		return;

	struct flow_key *key = key_get(t, fq, task_flow(t, child).key);
	borrower_add(t, key, h);
	key_update(t, key);
}

struct hot *borrower_at(struct tasks *t, const struct flow_key *key, uint32_t index)
{
	struct hot *h = open_task(t, key->borrowers.items[index].tie);
	const bool may_borrow = h && lane_has(t, h) && task_above(t, h);
	return may_borrow ? h : NULL;
}

uint64_t borrowers_update(struct tasks *t, struct flow_key *key)
{
	struct flow_queue *fq = key->queue;
	uint64_t now_ms = t->flow->now_ms;
	while (key->borrowers.count > 0 && !borrower_at(t, key, 0))
		flow_heap_remove(t, &key->borrowers, 1);
	if (key->borrowers.count == 0) {
		chain_leave(&key->borrowing);
		return NEVER;
	}

	const bool named = key->size > 0; /* flow_peek applies the limits of the queue itself */
	if (named) {
		const uint64_t ready_ms = bucket_ready_ms(&key->bucket, task_flow(t, key->borrowers.items[0].tie).cost);
		if (key->paused_until_ms > now_ms || ready_ms > now_ms || key_room(key, key->lenders) == 0) {
			chain_leave(&key->borrowing);
			return ready_ms > now_ms ? ready_ms : NEVER;
		}
	}

	const bool is_full = named && key_room(key, 0) == 0;
	struct chain *list = is_full ? &fq->borrowing_full : &fq->borrowing_free;
	if (key->borrowing.in != list) {
		chain_append(list, &key->borrowing);
		flow_wake(t, fq, TASKS_ANY_SLOT);
	}
	return NEVER;
}

static void wait_begin(struct tasks *t, uint64_t parent)
{
	struct map64_slot *slot = map64_find(&flow_get(t)->parents, parent);
	if (slot)
		slot->value++;
	else
		map64_add(&t->flow->parents, parent, 1, &t->memory);
	parent_review(t, parent);
}

static void wait_end(struct tasks *t, uint64_t parent)
{
	if (!t->flow) /* at exit, the flow state is freed first */
		return;

	struct map64_slot *slot = map64_find(&t->flow->parents, parent);
	if (!slot || --slot->value > 0)
		return;
	flow_map_remove(t, &t->flow->parents, parent);
	parent_review(t, parent);
}

/* ---- adoption ---- */

static void adopters_resize(struct tasks *t, struct life *l, uint32_t count)
{
	l->adopters = mem_resize(t, l->adopters, l->adopter_count * sizeof *l->adopters, count * sizeof *l->adopters);
	if (l->adopter_count == 0 && count > 0)
		map64_add(&flow_get(t)->adopted, l->task, 1, &t->memory);
	else if (l->adopter_count > 0 && count == 0 && t->flow)
		flow_map_remove(t, &t->flow->adopted, l->task);
	l->adopter_count = (uint8_t)count;
}

void flow_adopter_add(struct tasks *t, struct life *child, uint64_t parent)
{
	adopters_resize(t, child, child->adopter_count + 1u);
	child->adopters[child->adopter_count - 1] = (struct adopter){ .task = parent };
}

/* Drops the adopters that have ended, the earlier entry of `parent`, and the oldest one if there is no room for another. */
static void adopters_prune(struct tasks *t, struct life *l, uint64_t parent, bool *parent_waits)
{
	uint32_t kept = 0;
	uint32_t class;
	struct hot *h;
	for (uint32_t i = 0; i < l->adopter_count; i++) {
		const struct adopter a = l->adopters[i];
		if (a.task == parent)
			*parent_waits = a.waits;
		else if (task_open(t, a.task, &class, &h))
			l->adopters[kept++] = a;
		else if (a.waits)
			wait_end(t, a.task);
	}

	if (kept == ADOPTERS_MAX) {
		if (l->adopters[0].waits)
			wait_end(t, l->adopters[0].task);
		kept--;
		memmove(l->adopters, l->adopters + 1, kept * sizeof *l->adopters);
	}
	adopters_resize(t, l, kept);
}

void flow_adopt(struct tasks *t, uint64_t parent, uint64_t task)
{
	task = tasks_result_source(t, task);
	if (parent == 0 || parent == task)
		return;

	uint32_t class;
	struct hot *h;
	if (!task_open(t, parent, &class, &h))
		return;
	if (!task_open(t, task, &class, &h) || parent_of(h) == parent)
		return;
	if (!h) {
		h = hot_new(t, task, class);
		h->place = t->begun ? PLACE_FRESH : PLACE_NONE;
	}

	/* A parent that adopts the task again becomes its newest adopter, and keeps its wait. */
	struct life *l = life_of(t, h);
	bool waits = false;
	adopters_prune(t, l, parent, &waits);
	flow_adopter_add(t, l, parent);
	l->adopters[l->adopter_count - 1].waits = waits;
}

void flow_child_replaced(struct tasks *t, uint64_t child, uint64_t replacement)
{
	const struct hot *h = open_task(t, child);
	flow_adopt(t, parent_of(h), replacement);
	for (uint32_t i = 0; h && h->life && i < h->life->adopter_count; i++)
		flow_adopt(t, h->life->adopters[i].task, replacement);
}

static void adopted_awaited(struct tasks *t, struct life *l)
{
	bool any = false;
	for (struct adopter *a = l->adopters; a < l->adopters + l->adopter_count; a++) {
		if (a->waits || !open_parent(t, a->task))
			continue;
		a->waits = true;
		any = true;
		wait_begin(t, a->task);
	}

	if (any)
		offer(t, l->task);
}

/* ---- waits ---- */

/* All children may borrow, not only the awaited one, because it may come after its siblings or be the callback of their group. */
static void child_awaited(struct tasks *t, struct life *child)
{
	child->awaited = true;
	wait_begin(t, child->parent);
	if (child->borrows)
		offer(t, child->task);

	for (struct life *l = ids_get(&t->children, child->parent); l && !l->borrows; l = l->younger) { /* newest first */
		l->borrows = true;
		offer(t, l->task);
	}
}

static bool has_children_or_adopted(const struct tasks *t)
{
	return t->children.count > 0 || (t->flow && t->flow->adopted.count > 0);
}

void flow_awaited(struct tasks *t, uint64_t first_task, uint32_t count)
{
	for (uint32_t i = 0; has_children_or_adopted(t) && t->begun && i < count; i++) {
		/* A wait follows a replacement. */
		const struct hot *h = open_task(t, tasks_result_source(t, first_task + i));
		if (parent_of(h) && !h->life->awaited && open_parent(t, h->life->parent))
			child_awaited(t, h->life);
		if (h && h->life && h->life->adopter_count > 0)
			adopted_awaited(t, h->life);
	}
}

void flow_child_finished(struct tasks *t, struct life *child)
{
	if (child->awaited)
		wait_end(t, child->parent);
	child->awaited = false;

	for (uint32_t i = 0; i < child->adopter_count; i++)
		if (child->adopters[i].waits)
			wait_end(t, child->adopters[i].task);
	adopters_resize(t, child, 0);
}

void parents_review_queue(struct tasks *t, const struct flow_queue *fq)
{
	const struct map64 *parents = &t->flow->parents;
	for (uint32_t i = 0; i < parents->cap; i++) {
		uint64_t parent = parents->slots[i].key;
		if (parent == 0)
			continue;
		parent_review(t, parent);
		for (const struct life *l = ids_get(&t->children, parent); l; l = l->younger)
			if (class_queue(hot_find(t, l->task)->class) == fq->id)
				offer(t, l->task);
	}

	for (uint32_t i = 0; i < t->flow->adopted.cap; i++) {
		const struct hot *h = open_task(t, t->flow->adopted.slots[i].key);
		if (waiting_adopter(t, h) && class_queue(h->class) == fq->id)
			offer(t, h->task);
	}
}
