/* broker/tasks/tasks_compact.c: which segments of the log can go if what is still needed of them is moved, so that a few old tasks never
 * pin the log.
 *
 *   loop -> COMPACT: look for sparse segments -> walk over what lives -> keep_propose -> log ... commit -> apply_keep
 *
 * A round first looks at all segments that are sealed. Sparse is one of which less than an eighth is needed: of its payloads (that of an
 * event counts once, however many queues have it), and of its bytes by whatever else is pinned there. Results mostly end by
 * themselves: where a segment has many of them, they are moved only if the log takes up more than half of what it could have. Then
 * one walk over the payloads, the moved payloads and the objects of tasks finds all that is in those segments. When the disk is filling
 * up, reclaim.c chooses the segments instead.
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

enum { SPARSE_DIVISOR = 8, VICTIMS_MAX = RECLAIM_SEGMENTS_MAX, ITEMS_MAX = 16, PINS_FEW = 1024, TRIES_MAX = 16 };
enum { LOOKS_MAX = 4096, COMPACT_BYTES = 1 << 20, KEEP_JOURNAL = 0 /* a keep_item that needs no REC_KEEP */ };

struct compaction {
	enum { STEP_LOOK, STEP_PAYLOADS, STEP_MOVED, STEP_OBJECTS, STEP_PACKED, STEP_END } step;
	uint32_t victims[VICTIMS_MAX], victim_count; /* segments, ascending */
	uint32_t from;      /* LOOK: the next segment; PAYLOADS: the next victim */
	uint64_t at;        /* place in the table that is walked over */
	uint64_t yields_of; /* a task that has more runs of yields than there was room for */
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

static uint32_t here(const struct task_segment *s)
{
	return s ? s->live_count - s->moved : 0;
}

/* ---- look ---- */

/* Numbers [first, end) are of one record; `copies` runs of the segment have part of it: an event has a number for each of its queues. Adds
 * its payloads, and those of them that are needed. */
static void count_payloads(const struct task_segment *s, uint32_t first, uint32_t end, uint32_t copies, uint32_t *total, uint32_t *needed)
{
	uint32_t items = (end - first) / copies;
	if (copies == 1 || items * copies != end - first) { /* an event has as many for each queue */
		*total += end - first;
		*needed += segment_count_live(s, first, end - first);
		return;
	}
	*total += items;
	for (uint32_t i = 0; i < items; i++) {
		bool live = false;
		for (uint32_t k = 0; k < copies && !live; k++)
			live = segment_is_live(s, first + k * items + i);
		*needed += live;
	}
}

static bool payloads_sparse(const struct task_segment *s)
{
	uint32_t total = 0, needed = 0, run = 0;
	for (uint32_t first = 0, end; s->offsets && first < s->count; first = end) {
		for (end = first + 1; end < s->count && s->offsets[end] == s->offsets[first];)
			end++;
		while (run + 1 < s->run_count && s->runs[run + 1].first <= first)
			run++;
		uint32_t last = run;
		while (last + 1 < s->run_count && s->runs[last + 1].first < end)
			last++;
		count_payloads(s, first, end, last - run + 1, &total, &needed);
	}
	return (uint64_t)needed * SPARSE_DIVISOR < total;
}

/* Was it found dense, and is nearly all of that still there? */
static bool still_dense(uint32_t dense, uint32_t count)
{
	return dense > 0 && count > dense - dense / SPARSE_DIVISOR;
}

static bool is_sparse(struct task_segment *s, struct pinned *p, uint64_t bytes, bool pressed, uint32_t *looks)
{
	if (here(s) == 0 && !p)
		return false; /* it can go as it is */
	if ((here(s) > 0 && still_dense(s->dense_live, s->live_count)) || (p && still_dense(p->dense, p->count)))
		return false;
	bool few = !p || p->count <= PINS_FEW || pressed;
	if (!few || (p && p->count * (p->bytes / p->ever) * SPARSE_DIVISOR >= bytes)) {
		p->dense = few ? p->count : 0; /* how hard pressed the disk is can change */
		return false;
	}
	if (here(s) == 0)
		return true;
	if ((uint64_t)here(s) * SPARSE_DIVISOR >= s->count)
		return false;
	*looks += s->count;
	if (payloads_sparse(s))
		return true;
	s->dense_live = s->live_count;
	return false;
}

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
	bool pressed = stats->disk_free_bytes < stats->segment_bytes_on_disk;
	uint32_t id, looks = 0;
	while ((id = next_held(t, c->from)) != 0 && c->victim_count < VICTIMS_MAX) {
		if (looks >= LOOKS_MAX)
			return false;
		c->from = id + 1;
		looks++;
		uint64_t bytes = log_sealed_bytes(log, id);
		if (bytes > 0 && c->reclaim.budget > 0) {
			looks += reclaim_consider(&c->reclaim, id, bytes, segment_by_id(t, id), pinned_find(t, id));
			continue;
		}
		if (bytes == 0 || (c->below ? id >= c->below || !tasks_segment_live(t, id)
					    : !is_sparse(segment_by_id(t, id), pinned_find(t, id), bytes, pressed, &looks)))
			continue;
		c->victims[c->victim_count++] = id;
		c->gain += bytes;
	}

	if (c->reclaim.budget > 0)
		c->victim_count = reclaim_choose(&c->reclaim, c->victims, &c->gain);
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

/* Payloads where they were submitted. True: that was the last victim. */
static bool walk_payloads(struct tasks *t, struct compaction *c, uint32_t *looks)
{
	for (; c->from < c->victim_count; c->from++, c->at = 0) {
		const struct task_segment *s = segment_by_id(t, c->victims[c->from]);
		for (; here(s) > 0 && c->at < s->count; c->at++) {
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
	while (*looks < LOOKS_MAX && has_room(c)) {
		const struct hot *h = hots_next(t, &c->at, &task);
		++*looks;
		if (!h)
			return true;
		if (h->final != TASK_UNKNOWN && h->result_addr && is_victim(c, h->result_addr))
			found(c, KEEP_RESULT, h->task, h->result_addr);
		if ((h->has_journal || (h->life && h->life->run_count > 0)) && !find_yields(t, c, h))
			return false;
	}
	return false;
}

static bool walk_packed(const struct tasks *t, struct compaction *c, uint32_t *looks)
{
	for (; *looks < LOOKS_MAX && has_room(c); ++*looks) {
		const uint64_t task = packed_next(t, &c->at);
		if (task == 0)
			return true;

		const uint64_t addr = packed_find(t, task)->result_addr;
		if (addr && is_victim(c, addr))
			found(c, KEEP_RESULT, task, addr);
	}
	return false;
}

static void walk(struct tasks *t, struct compaction *c)
{
	uint32_t looks = 0;
	bool over = true;
	while (over && c->step != STEP_END) {
		over = c->step == STEP_PAYLOADS ? walk_payloads(t, c, &looks)
		       : c->step == STEP_MOVED	? walk_moved(t, c, &looks)
		       : c->step == STEP_OBJECTS ? walk_objects(t, c, &looks)
						: walk_packed(t, c, &looks);
		if (over) {
			c->step++;
			c->at = 0;
		}
	}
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
	if (t->compaction)
		t->compaction = mem_resize(t, t->compaction, sizeof *t->compaction, 0);
}

/* Is what would go worth a walk over all that lives? */
static bool is_worth_it(const struct log_stats *stats, uint64_t gain, bool low)
{
	return gain > 0 && (low || gain * SPARSE_DIVISOR >= stats->segment_bytes_on_disk);
}

uint64_t tasks_held_below(const struct tasks *t, uint32_t segment)
{
	uint64_t held = 0;
	for (uint32_t i = 0; i < t->segment_count && t->segments[i]->id < segment; i++)
		held += here(t->segments[i]);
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
		c->from = 0;
		const bool urgent = c->below || c->reclaim.budget > 0 || log_room(log) != LOG_ROOM_OK;
		c->step = is_worth_it(&stats, c->gain, urgent) ? STEP_PAYLOADS : STEP_END;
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
