/* broker/tasks/age.c: since when tasks are ready. All of it is volatile, and decides nothing.
 *
 * A task that merely waits has no room for a time. But numbers ascend with time, so marks (number, time) date all of them.
 *
 * 1. Marks are thinned with age: they make a task older than it is by at most a 32nd.
 * 2. Tasks of the checkpoint are before the first mark. They count as old as the first such task of their queue, whose record is read. */
#include "broker/records/heads.h"
#include "flow/hooks.h"

enum { PRECISION = 32, DATED_A_TURN = 128 };

static void marks_thin(struct ages *a, uint64_t now_ms)
{
	uint32_t kept = 1;
	for (uint32_t i = 1; i < a->count; i++)
		if (i + 1 == a->count || a->marks[i + 1].ms - a->marks[kept - 1].ms > (now_ms - a->marks[i + 1].ms) / PRECISION)
			a->marks[kept++] = a->marks[i];
	a->count = MIN_OF(kept, AGE_MARKS - 1u); /* a century takes fewer */
}

void age_mark(struct tasks *t)
{
	struct ages *a = &t->ages;
	if (a->count > 0 && a->marks[a->count - 1].task == t->next_task)
		a->count--;
	if (a->count == AGE_MARKS)
		marks_thin(a, t->time_ms);
	a->marks[a->count++] = (struct age_mark){ t->next_task, t->time_ms };
}

uint64_t age_since(const struct tasks *t, const struct queue *q, uint64_t task)
{
	const struct ages *a = &t->ages;
	if (a->count == 0 || task < a->marks[0].task)
		return q->dated.ms && task < a->restored.task ? q->dated.ms : a->restored.ms;
	uint32_t low = a->count - 1, high = a->count;
	for (uint32_t step = 1; a->marks[low].task > task; step *= 2) { /* most are young */
		high = low;
		low -= MIN_OF(low, step);
	}
	while (high - low > 1) {
		uint32_t middle = low + (high - low) / 2;
		*(a->marks[middle].task <= task ? &low : &high) = middle;
	}
	return a->marks[low].ms;
}

typedef bool front_fn(void *ctx, uint32_t slot, uint64_t task);

static bool lane_fronts(struct tasks *t, struct lane *lane, uint32_t slot, front_fn *each, void *ctx)
{
	uint64_t first;
	uint32_t count;
	for (; lane; lane = lane->passed) {
		if (lane->returned.first && !each(ctx, slot, lane->returned.first->task))
			return false;
		if (fresh_front(t, &lane->fresh, &first, &count) && !each(ctx, slot, first))
			return false;
	}
	return true;
}

static void queue_fronts(struct tasks *t, const struct queue *q, front_fn *each, void *ctx)
{
	for (uint32_t mask = q->ready > 0 ? q->lane_mask : 0; mask != 0; mask &= mask - 1) {
		uint32_t priority = (uint32_t)__builtin_ctz(mask);
		for (uint32_t word = 0; word < q->slot_words; word++)
			for (uint64_t bits = lane_row(q, priority)[word]; bits != 0; bits &= bits - 1) {
				uint32_t slot = word * 64 + (uint32_t)__builtin_ctzll(bits);
				uint64_t keyed = q->flow ? flow_front(q, slot, priority) : 0;
				if (!lane_fronts(t, q->slots[slot].lanes[priority], slot, each, ctx) || (keyed && !each(ctx, slot, keyed)))
					return;
			}
	}
}

void tasks_each_front(struct tasks *t, uint32_t queue, front_fn *each, void *ctx)
{
	queue_fronts(t, t->queues[queue - 1], each, ctx);
}

struct oldest { const struct tasks *t; struct age_mark mark; };

static bool take_older(void *ctx, uint32_t slot, uint64_t task)
{
	struct oldest *oldest = ctx;
	const struct hot *h = hot_find(oldest->t, task);
	(void)slot;
	if (h && h->since_ms)
		oldest->mark.ms = MIN_OF(oldest->mark.ms, h->since_ms);
	else
		oldest->mark.task = MIN_OF(oldest->mark.task, task);
	return true;
}

/* Of the tasks in front of their lanes: the earliest time of those that have one, the lowest number of the others. NEVER: none. */
static struct age_mark fronts(struct tasks *t, const struct queue *q)
{
	struct oldest oldest = { t, { NEVER, NEVER } };
	queue_fronts(t, q, take_older, &oldest);
	return oldest.mark;
}

uint64_t tasks_oldest_ready_ms(struct tasks *t, uint32_t queue, uint64_t now_ms)
{
	const struct queue *q = queue_at(t, queue);
	if (!q)
		return 0;
	const struct age_mark oldest = fronts(t, q);
	uint64_t since_ms = oldest.task == NEVER ? NEVER : age_since(t, q, oldest.task);
	return ms_between(MIN_OF(since_ms, oldest.ms), now_ms);
}

/* False: its record is being read. One that cannot be read is left to whoever needs its payload. */
static bool date_front(struct tasks *t, struct log *log, struct queue *q)
{
	uint64_t task = fronts(t, q).task, addr;
	uint32_t item;
	struct submission submitted;
	if (task >= t->ages.restored.task || task == q->dated.task || !task_locate(t, task, &addr, &item))
		return true;
	enum err e = submission_fetch(log, task, addr, item, &submitted);
	if (e == ERR_AGAIN || e == ERR_RESOURCE_EXHAUSTED)
		return false;
	q->dated.task = task;
	if (e == ERR_OK)
		q->dated.ms = submitted.submitted_ms;
	return true;
}

enum compacting tasks_date(struct tasks *t, struct log *log)
{
	struct ages *a = &t->ages;
	if (t->segment_count == 0 || t->segments[0]->base >= a->restored.task)
		return COMPACT_REST;
	for (uint32_t n = 0; a->dating < t->queue_count; a->dating++, n++) {
		if (n == DATED_A_TURN)
			return COMPACT_MORE;
		if (!date_front(t, log, t->queues[a->dating]))
			return COMPACT_WAITS;
	}
	a->dating = 0;
	return COMPACT_REST;
}

const struct task_times *tasks_times(const struct tasks *t)
{
	return &t->times;
}

struct queue_waits tasks_queue_waits(const struct tasks *t, uint32_t queue)
{
	ENSURE(queue > 0 && queue <= t->queue_count);
	return t->queues[queue - 1]->waits;
}
