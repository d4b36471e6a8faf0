/* broker/tasks/finished/listing.c: one page of the tasks in memory, for a search in either direction. See tasks_listing in finished.h.
 *
 * Tasks that have a payload are found through their segments. Other finished tasks are in the table of recent outcomes, or retained. */
#include "listed.h"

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
	uint32_t i = p->count < p->l->limit ? p->count++ : p->count - 1;
	for (; i > 0 && (p->out[i - 1] < task) == p->l->descending; i--)
		p->out[i] = p->out[i - 1];
	p->out[i] = task;
	if (p->count == p->l->limit)
		cut_at(p, following(p, p->out[p->count - 1]));
}

static bool fits(const struct page *p, uint32_t queue, uint8_t state)
{
	return (p->l->queue == 0 || p->l->queue == queue) && (p->l->state == TASK_UNKNOWN || p->l->state == state);
}

/* A result that is kept for a submitter that waits can outlast its row in the history. */
static bool is_unmatchable(const struct page *p, const struct hot *h)
{
	struct task_view v;
	return tasks_show(p->t, h->task, &v) && (v.addr == 0 || h->retention_ms == RETENTION_DEFAULT_MS) && (v.result_addr || v.yields);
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
	const struct hot *h = hot_find(p->t, task);
	const struct recent *r = &p->t->recent[task & p->t->recent_mask];
	if (h)
		return fits_object(p, h);

	const bool lists_outcomes = p->l->state != TASK_UNKNOWN && !p->l->unmatchable;
	const bool has_wanted_outcome = r->task == task && r->state == p->l->state;
	return lists_outcomes && has_wanted_outcome && recent_is_listed(p->t, r, p->l->queue);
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
	if (!l->by_head || !s->offsets || !wants_finished(l) || (l->state == TASK_UNKNOWN && p->t->queues[class_queue(class) - 1]->kept == 0))
		return false;
	if (first < l->archived_from)
		return true;
	bool successes = l->state == TASK_UNKNOWN || l->state == TASK_DONE, failures = l->state != TASK_DONE;
	return (successes && !archive_wants_success(p->t, class, NULL)) ||
	       (failures && archive_span_ms(p->t, class_queue(class), TASK_FAILED) == 0);
}

static uint32_t run_at(const struct task_segment *s, uint32_t index)
{
	uint32_t low = 0, high = s->run_count;
	while (high - low > 1) {
		uint32_t middle = low + (high - low) / 2;
		*(s->runs[middle].first <= index ? &low : &high) = middle;
	}
	return low;
}

/* Looks at the ids from `task` to the end of its run. Returns the id to go on from. */
static uint64_t walk_run(struct page *p, const struct task_segment *s, uint64_t task, uint32_t *steps)
{
	uint32_t run = run_at(s, (uint32_t)(task - s->base)), class = s->runs[run].class;
	uint64_t first = s->base + s->runs[run].first, end = s->base + (run + 1 < s->run_count ? s->runs[run + 1].first : s->count);
	bool ours = class != 0 && (p->l->queue == 0 || p->l->queue == class_queue(class));
	bool finished = ours && looks_at_finished(p, s, class, first), ready = fits(p, class_queue(class), TASK_READY);
	for (; ours && task >= first && task < end; task = following(p, task), ++*steps) {
		uint32_t index = (uint32_t)(task - s->base);
		uint64_t live = s->live[index / 64], special = s->special[index / 64], bit = 1ull << index % 64;
		if (*steps >= STEPS_MAX || !in_range(p, task))
			return task;
		if (!finished && (ready ? live : live & special) == 0) /* to the end of this word */
			task = p->l->descending ? task - index % 64 : task + (63 - index % 64);
		else if (!(live & bit) ? finished && fits_finished(p, task) : special & bit ? fits_object(p, hot_find(p->t, task)) : ready)
			add(p, task);
	}
	return p->l->descending ? first - 1 : end;
}

static void walk_segments(struct page *p)
{
	const struct tasks *t = p->t;
	uint64_t task = p->l->descending ? p->high : p->low;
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
	uint64_t task = p->high, candidates = (uint64_t)t->retained.count + t->inputs.count + t->recent_mask;
	for (uint32_t steps = 0; steps < STEPS_MAX && in_range(p, task); steps++)
		consider(p, task--);
	if (!in_range(p, task))
		return;
	if (candidates > SCAN_MAX && task - p->low <= DENSE_FACTOR * candidates) { /* more pages cost less than one look at all of them */
		cut_at(p, task);
		return;
	}
	for (uint32_t i = 0; p->l->state != TASK_UNKNOWN && i <= t->recent_mask; i++) {
		const struct recent *r = &t->recent[(task - i) & t->recent_mask];
		if (r->task <= task && r->task >= p->low && fits(p, r->queue, r->state) && !hot_find(t, r->task))
			consider(p, r->task);
	}
	for (uint32_t i = 0; retained_shelf(t, i); i++) {
		const struct heap *shelf = retained_shelf(t, i);
		for (uint32_t k = shelf->count; k-- > 0;)
			if (shelf->items[k].hot->task <= task && fits_object(p, shelf->items[k].hot))
				consider(p, shelf->items[k].hot->task);
	}
}

uint32_t tasks_listing(struct tasks *t, const struct task_listing *l, uint64_t *out, uint64_t *next)
{
	if (l->limit == 0 || (!l->descending && !l->by_head))
		return tasks_list(t, l->queue, l->state, l->cursor, l->limit, out, next);
	struct page p = { .t = t, .l = l, .low = 1, .high = tasks_newest(t), .out = out };
	if (l->descending && l->cursor)
		p.high = MIN_OF(p.high, l->cursor);
	else if (l->cursor)
		p.low = l->cursor;
	if (!l->unmatchable)
		walk_segments(&p);
	if (!l->by_head && wants_finished(l))
		walk_finished(&p);
	*next = !p.cut ? 0 : l->descending ? p.low - 1 : p.high + 1;
	return p.count;
}
