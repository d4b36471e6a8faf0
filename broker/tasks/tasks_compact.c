/* broker/tasks/tasks_compact.c: which segments of the log can go if what is still needed of them is moved, so that a few old tasks never
 * pin the log.
 *
 *   loop -> COMPACT: look for sparse segments -> walk over what lives -> keep_propose -> log ... commit -> apply_keep
 *
 * A round first looks at all segments that are sealed. sparse.c chooses among them, or reclaim.c when the disk is filling up. Then one walk
 * over the payloads, the moved payloads and the objects of tasks finds all that is in those segments. That walk goes in no order, so it
 * only notes which tasks have results there. They are then copied by ascending id, which reads each segment about once.
 *
 * Invariants
 *  1. Nothing here decides what apply does, and nothing here is durable: a round that ends early, or misses something because a table was
 *     changed meanwhile, leaves it to the next.
 *  2. A round writes at most half of what it frees, or the budget of tasks_reclaim, and has at most COMPACT_BYTES under way.
 *  3. A call looks at LOOKS_MAX numbers or objects at most.
 *  4. What was found not to be worth it, or cannot be read, is not looked at again until an eighth of it is gone. */
#include "edit/edit.h"
#include "life.h"
#include "results/packed.h"
#include "segment/reclaim.h"
#include "steps/journal.h"

enum { WALK_DIVISOR = 8, VICTIMS_MAX = RECLAIM_SEGMENTS_MAX, ITEMS_MAX = 16, TRIES_MAX = 16 };
enum { RANGE_TASKS = 64, RANGES_MAX = 16384 };
enum { LOOKS_MAX = 4096, COMPACT_BYTES = 1 << 20, KEEP_JOURNAL = 0 /* a keep_item that needs no REC_KEEP */ };

struct compaction {
	enum { STEP_LOOK, STEP_PAYLOADS, STEP_MOVED, STEP_OBJECTS, STEP_PACKED, STEP_RESULTS, STEP_END } step;
	uint32_t victims[VICTIMS_MAX], victim_count; /* segments, ascending */
	uint32_t from;      /* LOOK: the next segment; PAYLOADS: the next victim */
	uint64_t at;        /* place in the table that is walked over */
	uint64_t yields_of; /* a task that has more runs of yields than there was room for */
	struct ranges {     /* of RANGE_TASKS ids each, in which the walk has found results */
		uint64_t *first;
		uint32_t count, cap;
		uint32_t done; /* ids that walk_results has looked at */
	} ranges;
	struct keep_item items[ITEMS_MAX]; /* found, and not appended yet */
	uint32_t item_count;
	uint64_t gain, written; /* bytes of the victims; of what was moved */
	uint64_t flying;    /* appended, and not applied yet */
	uint32_t below;     /* not 0: on request, this round takes every segment below this one, whatever that costs */
	struct reclaim reclaim; /* its budget is 0, except in a round for tasks_reclaim */
};

/* Place of the first with this id or a later one. */
static uint32_t segment_from(const struct tasks *t, uint32_t id)
{
	uint32_t low = 0, high = t->segment_count;
	while (low < high) {
		uint32_t middle = low + (high - low) / 2;
		if (t->segments[middle]->id < id)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

static struct task_segment *segment_by_id(const struct tasks *t, uint32_t id)
{
	uint32_t i = segment_from(t, id);
	return i < t->segment_count && t->segments[i]->id == id ? t->segments[i] : NULL;
}

/* ---- look ---- */

/* The next segment from `from` on that holds something; 0 = none. */
static uint32_t next_held(const struct tasks *t, uint32_t from)
{
	uint32_t i = segment_from(t, from), task = i < t->segment_count ? t->segments[i]->id : 0;
	const struct pinned *p = pinned_from(t, from);
	return !p ? task : task == 0 ? p->id : MIN_OF(task, p->id);
}

/* True: all have been looked at, or there are enough. */
static bool look(struct tasks *t, struct log *log, const struct log_stats *stats)
{
	struct compaction *c = t->compaction;
	const bool pressed = stats->disk_free_bytes < stats->segment_bytes_on_disk || log_room(log) != LOG_ROOM_OK;
	uint32_t id, looks = 0;
	if (c->from == 0 && c->reclaim.budget == 0 && !c->below)
		t->sparse.waits = false;

	while ((id = next_held(t, c->from)) != 0 && c->victim_count < VICTIMS_MAX) {
		if (looks >= LOOKS_MAX)
			return false;
		c->from = id + 1;
		looks++;
		uint64_t bytes = log_sealed_bytes(log, id);
		if (bytes == 0)
			continue;

		if (c->reclaim.budget > 0) {
			looks += reclaim_consider(&c->reclaim, id, bytes, segment_by_id(t, id), pinned_find(t, id));
		} else if (!c->below) {
			looks += sparse_consider(t, &c->reclaim, bytes, pressed, segment_by_id(t, id), pinned_find(t, id));
		} else if (id < c->below && tasks_segment_live(t, id)) {
			c->victims[c->victim_count++] = id;
			c->gain += bytes;
		}
	}

	if (c->reclaim.budget > 0)
		c->victim_count = reclaim_choose(&c->reclaim, c->victims, &c->gain);
	else if (!c->below)
		c->victim_count = sparse_choose(t, &c->reclaim, pressed, c->victims, &c->gain);
	return true;
}

/* ---- walk ---- */

static bool is_victim(const struct compaction *c, uint64_t addr)
{
	uint32_t id = log_addr_segment(addr), low = 0, high = c->victim_count;
	while (low < high) {
		uint32_t middle = low + (high - low) / 2;
		if (c->victims[middle] < id)
			low = middle + 1;
		else
			high = middle;
	}
	return low < c->victim_count && c->victims[low] == id;
}

static bool leaves(const void *c, uint64_t addr) { return is_victim(c, addr); }
static bool has_room(const struct compaction *c) { return c->item_count < ITEMS_MAX; }

static void found(struct compaction *c, enum keep_what what, uint64_t task, uint64_t from)
{
	ENSURE(has_room(c));
	c->items[c->item_count++] = (struct keep_item){ .task = task, .from = from, .what = (uint8_t)what };
}

static bool is_full(const struct ranges *r) { return r->count == r->cap; }

static void note_result(struct ranges *r, uint64_t task)
{
	const uint64_t first = task - task % RANGE_TASKS;
	if (r->count == 0 || r->first[r->count - 1] != first)
		r->first[r->count++] = first;
}

static bool result_leaves(const struct compaction *c, const struct hot *h)
{
	return h && h->final != TASK_UNKNOWN && h->result_addr && is_victim(c, h->result_addr);
}

static int by_id(const void *a, const void *b)
{
	const uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
	return (x > y) - (x < y);
}

/* The results in the ranges that were noted. True: that was the last one, and the list is empty again. */
static bool walk_results(const struct tasks *t, struct compaction *c, uint32_t *looks)
{
	struct ranges *r = &c->ranges;
	if (*looks >= LOOKS_MAX || !has_room(c))
		return false;
	if (r->done == 0)
		qsort(r->first, r->count, sizeof *r->first, by_id);

	for (; r->done < r->count * RANGE_TASKS; r->done++, ++*looks) {
		if (*looks >= LOOKS_MAX || !has_room(c))
			return false;

		const uint32_t i = r->done / RANGE_TASKS;
		if (i > 0 && r->first[i] == r->first[i - 1]) /* it has both objects and packed results */
			continue;

		HOT_COPY(copy);
		const struct hot *h = task_find(t, r->first[i] + r->done % RANGE_TASKS, &copy);
		if (result_leaves(c, h))
			found(c, KEEP_RESULT, h->task, h->result_addr);
	}
	r->count = r->done = 0;
	return true;
}

/* Payloads where they were submitted. True: that was the last victim. */
static bool walk_payloads(struct tasks *t, struct compaction *c, uint32_t *looks)
{
	for (; c->from < c->victim_count; c->from++, c->at = 0) {
		const struct task_segment *s = segment_by_id(t, c->victims[c->from]);
		for (; payload_count(s) > 0 && c->at < s->count; c->at++) {
			uint32_t i = (uint32_t)c->at;
			if (*looks >= LOOKS_MAX || !has_room(c))
				return false;
			++*looks;
			if (i % 64 == 0 && s->live[i / 64] == 0)
				c->at += 63;
			else if (segment_is_live(s, i) && !(s->moved && map64_find(&t->moved, s->base + i)))
				found(c, KEEP_PAYLOAD, s->base + i, (uint64_t)s->id << 32 | s->offsets[i]);
		}
	}
	return true;
}

static bool walk_moved(const struct tasks *t, struct compaction *c, uint32_t *looks)
{
	for (; c->at < t->moved.cap; c->at++, ++*looks) {
		const struct map64_slot *slot = &t->moved.slots[c->at];
		if (*looks >= LOOKS_MAX || !has_room(c))
			return false;
		if (slot->key && is_victim(c, slot->value))
			found(c, KEEP_PAYLOAD, slot->key, slot->value);
	}
	return true;
}

/* Its yields and its journal. False: there is no room for all of them. */
static bool find_yields(const struct tasks *t, struct compaction *c, const struct hot *h)
{
	c->yields_of = 0;
	for (uint32_t i = 0; h && h->life && i < h->life->run_count; i++) {
		if (!is_victim(c, h->life->runs[i].addr))
			continue;
		if (!has_room(c)) {
			c->yields_of = h->task;
			return false;
		}
		found(c, KEEP_YIELDS, h->task, h->life->runs[i].addr);
	}
	struct keep_item journal = { .task = h ? h->task : 0, .what = KEEP_JOURNAL };
	if (!steps_next_leaving(t, (struct leaving){ leaves, c }, &journal))
		return true;
	if (!has_room(c)) {
		c->yields_of = h->task;
		return false;
	}
	c->items[c->item_count++] = journal;
	return true;
}

static bool walk_objects(const struct tasks *t, struct compaction *c, uint32_t *looks)
{
	uint64_t task;
	if (c->yields_of != 0 && !find_yields(t, c, hot_find(t, c->yields_of)))
		return false;
	while (*looks < LOOKS_MAX && has_room(c) && !is_full(&c->ranges)) {
		const struct hot *h = hots_next(t, &c->at, &task);
		++*looks;
		if (!h)
			return true;
		if (result_leaves(c, h))
			note_result(&c->ranges, h->task);
		if ((h->has_journal || (h->life && h->life->run_count > 0)) && !find_yields(t, c, h))
			return false;
	}
	return false;
}

static bool walk_packed(const struct tasks *t, struct compaction *c, uint32_t *looks)
{
	for (; *looks < LOOKS_MAX && !is_full(&c->ranges); ++*looks) {
		const uint64_t task = packed_next(t, &c->at);
		if (task == 0)
			return true;

		const uint64_t addr = packed_find(t, task)->result_addr;
		if (addr && is_victim(c, addr))
			note_result(&c->ranges, task);
	}
	return false;
}

static void walk(struct tasks *t, struct compaction *c)
{
	uint32_t looks = 0;
	bool over = true;
	while (over && c->step != STEP_END) {
		if (is_full(&c->ranges) && !walk_results(t, c, &looks))
			return;

		over = c->step == STEP_PAYLOADS ? walk_payloads(t, c, &looks)
		       : c->step == STEP_MOVED	? walk_moved(t, c, &looks)
		       : c->step == STEP_OBJECTS ? walk_objects(t, c, &looks)
		       : c->step == STEP_PACKED	? walk_packed(t, c, &looks)
						: walk_results(t, c, &looks);
		if (over) {
			c->step++;
			c->at = 0;
		}
	}
}

static void begin_walk(struct tasks *t, struct compaction *c)
{
	uint64_t pins = 0;
	for (uint32_t i = 0; i < c->victim_count; i++) {
		const struct pinned *p = pinned_find(t, c->victims[i]);
		pins += p ? p->count : 0;
	}
	sparse_spend(t, pins);

	c->ranges.cap = (uint32_t)MIN_OF(pins + 1, (uint64_t)RANGES_MAX);
	c->ranges.first = mem_resize(t, NULL, 0, c->ranges.cap * sizeof *c->ranges.first);
	c->from = 0;
	c->step = STEP_PAYLOADS;
}

/* ---- move ---- */

static void give_up(struct tasks *t, uint32_t id)
{
	struct task_segment *s = segment_by_id(t, id);
	struct pinned *p = pinned_find(t, id);
	if (s)
		s->dense_live = s->live_count;
	if (p)
		p->dense = p->count;
}

/* Tells reclaim.c what a copy has really cost. If that overturns its plan, the round ends, and the next one plans again. */
static void learn_from(struct tasks *t, struct compaction *c, const struct keep_item *item, enum err e)
{
	const uint32_t id = log_addr_segment(item->from);
	if (e == ERR_AGAIN || e == ERR_RESOURCE_EXHAUSTED || c->reclaim.budget == 0)
		return;
	if (e == ERR_OK)
		reclaim_note_overhead(&c->reclaim, segment_by_id(t, id), item->overhead);
	else
		reclaim_note_failure(segment_by_id(t, id), pinned_find(t, id));
}

/* Appends what can be. The others stay: they are being read, or there is no room now. */
static void move(struct tasks *t, struct log *log, struct compaction *c)
{
	uint32_t left = 0;
	for (uint32_t i = 0; i < c->item_count; i++) {
		struct keep_item item = c->items[i];
		size_t bytes = 0;
		enum err e = ERR_AGAIN;
		if (c->flying < COMPACT_BYTES)
			e = item.what == KEEP_JOURNAL ? steps_keep(t, log, (struct leaving){ leaves, c }, &item, &bytes)
						      : keep_propose(t, log, &item, &bytes);
		c->flying += bytes;
		c->written += bytes;
		if (e == ERR_RESOURCE_EXHAUSTED && log_append_room(log) > 0 && ++item.tries >= TRIES_MAX)
			e = ERR_TOO_BIG; /* for any batch */
		learn_from(t, c, &item, e);
		if (e == ERR_AGAIN || e == ERR_RESOURCE_EXHAUSTED)
			c->items[left++] = item;
		else if (e != ERR_OK)
			give_up(t, log_addr_segment(item.from)); /* not ours to repair */
	}
	c->item_count = left;
}

void compaction_applied(struct tasks *t, uint64_t bytes)
{
	if (t->compaction)
		t->compaction->flying -= MIN_OF(t->compaction->flying, bytes);
}

bool compaction_is_walking(const struct tasks *t)
{
	return t->compaction && t->compaction->step >= STEP_MOVED && t->compaction->step < STEP_END;
}

void compaction_free(struct tasks *t)
{
	struct compaction *c = t->compaction;
	if (!c)
		return;

	(void)mem_resize(t, c->ranges.first, c->ranges.cap * sizeof *c->ranges.first, 0);
	t->compaction = mem_resize(t, c, sizeof *c, 0);
}

/* Is what would go worth a walk over all that lives? */
static bool is_worth_it(const struct log_stats *stats, uint64_t gain, bool low)
{
	return gain > 0 && (low || gain * WALK_DIVISOR >= stats->segment_bytes_on_disk);
}

uint64_t tasks_held_below(const struct tasks *t, uint32_t segment)
{
	uint64_t held = 0;
	for (uint32_t i = 0; i < t->segment_count && t->segments[i]->id < segment; i++)
		held += payload_count(t->segments[i]);
	for (uint32_t i = 0; i < t->pinned_count && t->pinned[i].id < segment; i++)
		held += t->pinned[i].count;
	return held;
}

void tasks_compact_below(struct tasks *t, uint32_t segment)
{
	if (t->compaction)
		return;
	t->compaction = mem_resize(t, NULL, 0, sizeof *t->compaction);
	*t->compaction = (struct compaction){ .step = STEP_LOOK, .below = segment };
}

void tasks_reclaim(struct tasks *t, struct log_copy_budget budget, uint64_t least_gain)
{
	if (t->compaction)
		return;
	tasks_compact_below(t, 0);
	t->compaction->reclaim.budget = budget.bytes;
	t->compaction->reclaim.urgent = budget.urgent;
	t->compaction->reclaim.least_gain = least_gain;
}

static void end_round(struct compaction *c)
{
	c->item_count = 0;
	c->step = STEP_END;
}

enum compacting tasks_compact(struct tasks *t, struct log *log)
{
	tasks_compact_below(t, 0);
	struct compaction *c = t->compaction;
	if (c->step == STEP_LOOK) {
		struct log_stats stats;
		log_get_stats(log, &stats);
		if (!look(t, log, &stats))
			return COMPACT_MORE;

		const bool urgent = c->below || c->reclaim.budget > 0 || log_room(log) != LOG_ROOM_OK;
		const bool takes_all_it_can = c->victim_count == VICTIMS_MAX; /* in a huge log, that is still a small part */
		if (is_worth_it(&stats, c->gain, urgent || takes_all_it_can))
			begin_walk(t, c);
		else
			c->step = STEP_END;
	}
	walk(t, c);
	move(t, log, c);

	if (c->reclaim.budget > 0) {
		if (c->reclaim.misjudged || c->written > c->reclaim.budget)
			end_round(c);
	} else if (c->written * 2 > c->gain && (!c->below || log_room(log) != LOG_ROOM_OK)) { /* they weigh more than was thought */
		for (uint32_t i = 0; i < c->victim_count; i++)
			give_up(t, c->victims[i]);
		end_round(c);
	}

	if (c->item_count == ITEMS_MAX || (c->step == STEP_END && (c->item_count > 0 || c->flying > 0)))
		return COMPACT_WAITS;
	if (c->step != STEP_END)
		return COMPACT_MORE;

	bool freed = false;
	for (uint32_t i = 0; i < c->victim_count && c->reclaim.urgent && !freed; i++)
		freed = !tasks_segment_live(t, c->victims[i]);
	compaction_free(t);
	return freed ? COMPACT_FREED : COMPACT_REST;
}
