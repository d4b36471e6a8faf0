/* broker/tasks/finished/listing.c: one page of the tasks in memory, for a search in either direction. See tasks_listing in finished.h.
 *
 * Tasks that have a payload are found through their segments. Other finished tasks are in the table of recent outcomes, or retained. */
#include "broker/tasks/life.h"

#include "broker/tasks/results/packed.h"

enum { STEPS_MAX = 1 << 15, SCAN_MAX = 1 << 18, DENSE_FACTOR = 8 };

struct page {
	struct tasks *t;
	const struct task_listing *l;
	uint64_t low, high; /* the ids that this page can have, inclusive. They close in as the page fills up or the work runs out */
	uint64_t *out;
	uint32_t count;
	bool cut;           /* there may be more beyond them */
};

static bool in_range(const struct page *p, uint64_t task)
{
	return task >= p->low && task <= p->high;
}

/* The page ends before this id. */
static void cut_at(struct page *p, uint64_t task)
{
	if (p->l->descending)
		p->low = task + 1;
	else
		p->high = task - 1;
	p->cut = true;
	while (p->count > 0 && !in_range(p, p->out[p->count - 1]))
		p->count--;
}

static uint64_t following(const struct page *p, uint64_t task)
{
	return p->l->descending ? task - 1 : task + 1;
}

static void add(struct page *p, uint64_t task)
{
	/* A full page gives up its last id. The others stay sorted. */
	if (p->count < p->l->limit)
		p->count++;
	uint32_t i = p->count - 1;
	for (; i > 0 && (p->out[i - 1] < task) == p->l->descending; i--)
		p->out[i] = p->out[i - 1];
	p->out[i] = task;

	if (p->count == p->l->limit)
		cut_at(p, following(p, p->out[p->count - 1]));
}

static bool fits_queue(const struct page *p, uint32_t queue)
{
	return p->l->queue == 0 || p->l->queue == queue;
}

static bool fits(const struct page *p, uint32_t queue, uint8_t state)
{
	return fits_queue(p, queue) && (p->l->state == TASK_UNKNOWN || p->l->state == state);
}

/* A result that is kept for a submitter that waits can outlast its row in the history. */
static bool is_unmatchable(const struct page *p, const struct hot *h)
{
	struct task_view v;
	if (!tasks_show(p->t, h->task, &v))
		return false;

	const bool has_output = v.result_addr || v.yields;
	return has_output && (v.addr == 0 || retention_may_be_default(h->retention_ms));
}

static bool fits_object(const struct page *p, const struct hot *h)
{
	if (p->l->unmatchable && !is_unmatchable(p, h))
		return false;
	return fits(p, class_queue(h->class), h->final != TASK_UNKNOWN ? h->final : h->state);
}

/* For a task without a payload. As in tasks_list, a task of which only the outcome is remembered is listed only under its state. */
static bool fits_finished(const struct page *p, uint64_t task)
{
	HOT_COPY(copy);
	const struct hot *h = task_find(p->t, task, &copy);
	const struct recent *r = &p->t->recent[task & p->t->recent_mask];
	if (h)
		return fits_object(p, h);

	const bool lists_outcomes = p->l->state != TASK_UNKNOWN && !p->l->unmatchable;
	const bool has_wanted_outcome = r->task == task && r->state == p->l->state;
	return lists_outcomes && has_wanted_outcome && recent_is_listed(p->t, r, p->l->queue, p->l->skips_scratch);
}

static bool wants_finished(const struct task_listing *l)
{
	return l->state == TASK_UNKNOWN || (l->state >= TASK_DONE && l->state != TASK_DEAD);
}

/* ---- through the segments ---- */

/* Must the finished tasks of this run be looked at, although they have no payload? */
static bool looks_at_finished(const struct page *p, const struct task_segment *s, uint32_t class, uint64_t first)
{
	const struct task_listing *l = p->l;
	if (!l->by_head || !s->offsets || !wants_finished(l))
		return false;
	if (l->state == TASK_UNKNOWN && p->t->queues[class_queue(class) - 1]->kept == 0)
		return false;
	if (first < l->archived_from)
		return true;

	/* From archived_from on, only the tasks that the history does not keep are listed here. */
	const bool wants_successes = l->state == TASK_UNKNOWN || l->state == TASK_DONE;
	const bool wants_failures = l->state != TASK_DONE;
	if (wants_successes && !archive_wants_success(p->t, class, NULL))
		return true;
	return wants_failures && archive_span_ms(p->t, class_queue(class), TASK_FAILED) == 0;
}

static uint32_t run_at(const struct task_segment *s, uint32_t index)
{
	uint32_t low = 0;
	uint32_t high = s->run_count;
	while (high - low > 1) {
		uint32_t middle = low + (high - low) / 2;
		if (s->runs[middle].first <= index)
			low = middle;
		else
			high = middle;
	}
	return low;
}

/* Looks at the ids from `task` to the end of its run. Returns the id to go on from. */
static uint64_t walk_run(struct page *p, const struct task_segment *s, uint64_t task, uint32_t *steps)
{
	const uint32_t run = run_at(s, (uint32_t)(task - s->base));
	const uint32_t class = s->runs[run].class;
	const uint64_t first = s->base + s->runs[run].first;
	const uint64_t end = s->base + (run + 1 < s->run_count ? s->runs[run + 1].first : s->count);

	const bool ours = class != 0 && fits_queue(p, class_queue(class));
	const bool lists_finished = ours && looks_at_finished(p, s, class, first);
	const bool lists_ready = fits(p, class_queue(class), TASK_READY);

	for (; ours && task >= first && task < end; task = following(p, task), ++*steps) {
		const uint32_t index = (uint32_t)(task - s->base);
		const uint64_t live = s->live[index / 64];
		const uint64_t special = s->special[index / 64];
		const uint64_t bit = 1ull << index % 64;
		if (*steps >= STEPS_MAX || !in_range(p, task))
			return task;

		/* If no task of this word of the bitmaps can match, skip to its end. */
		const uint64_t candidates = lists_ready ? live : live & special;
		if (!lists_finished && candidates == 0) {
			task = p->l->descending ? task - index % 64 : task + (63 - index % 64);
			continue;
		}

		bool matches;
		if (!(live & bit))
			matches = lists_finished && fits_finished(p, task);
		else if (special & bit)
			matches = fits_object(p, hot_find(p->t, task));
		else
			matches = lists_ready; /* a live task without an object is ready */
		if (matches)
			add(p, task);
	}
	return p->l->descending ? first - 1 : end;
}

static void walk_segments(struct page *p)
{
	const struct tasks *t = p->t;
	uint64_t task = p->l->descending ? p->high : p->low;

	/* An id that is in no segment leads to the nearest one that is, or to 0, which is out of range. */
	for (uint32_t steps = 0; in_range(p, task); steps += 2) {
		uint32_t i = segment_position(t, task);
		const struct task_segment *s = i < t->segment_count ? t->segments[i] : NULL;
		if (steps >= STEPS_MAX)
			cut_at(p, task);
		else if (s && task >= s->base)
			task = walk_run(p, s, task, &steps);
		else if (p->l->descending)
			task = i > 0 ? t->segments[i - 1]->base + t->segments[i - 1]->count - 1 : 0;
		else
			task = s ? s->base : 0;
	}
}

/* ---- finished tasks without a payload, newest first ---- */

static void consider(struct page *p, uint64_t task)
{
	if (in_range(p, task) && fits_finished(p, task) && !tasks_has_payload(p->t, task))
		add(p, task);
}

static void walk_finished(struct page *p)
{
	const struct tasks *t = p->t;
	const uint64_t candidates = (uint64_t)t->retained.count + t->inputs.count + t->recent_mask;
	uint64_t task = p->high;
	for (uint32_t steps = 0; steps < STEPS_MAX && in_range(p, task); steps++)
		consider(p, task--);
	if (!in_range(p, task))
		return;

	/* More pages cost less than one look at all of the candidates. */
	if (candidates > SCAN_MAX && task - p->low <= DENSE_FACTOR * candidates) {
		cut_at(p, task);
		return;
	}

	for (uint32_t i = 0; p->l->state != TASK_UNKNOWN && i <= t->recent_mask; i++) {
		const struct recent *r = &t->recent[(task - i) & t->recent_mask];
		const bool is_ahead = r->task <= task && r->task >= p->low;
		if (is_ahead && fits(p, r->queue, r->state) && !task_has_details(t, r->task))
			consider(p, r->task);
	}

	for (uint32_t i = 0; retained_shelf(t, i); i++) {
		const struct heap *shelf = retained_shelf(t, i);
		for (uint32_t k = shelf->count; k-- > 0;) {
			const struct hot *h = shelf->items[k].hot;
			if (h->task <= task && fits_object(p, h))
				consider(p, h->task);
		}
	}

	const bool wants_successes = p->l->state == TASK_UNKNOWN || p->l->state == TASK_DONE;
	for (uint64_t at = 0, packed; wants_successes && (packed = packed_next(t, &at)) != 0;)
		if (packed <= task)
			consider(p, packed);
}

uint32_t tasks_listing(struct tasks *t, const struct task_listing *l, uint64_t *out, uint64_t *next)
{
	if (l->limit == 0 || (!l->descending && !l->by_head))
		return list_ascending(t, l->queue, l->state, l->skips_scratch, l->cursor, l->limit, out, next);

	struct page p = { .t = t, .l = l, .low = 1, .high = tasks_newest(t), .out = out };
	if (l->descending && l->cursor)
		p.high = MIN_OF(p.high, l->cursor);
	else if (l->cursor)
		p.low = l->cursor;

	if (!l->unmatchable)
		walk_segments(&p);
	if (!l->by_head && wants_finished(l))
		walk_finished(&p);

	if (p.cut)
		*next = l->descending ? p.low - 1 : p.high + 1;
	else
		*next = 0;
	return p.count;
}
