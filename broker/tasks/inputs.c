/* broker/tasks/inputs.c: results that outlast their retention because a later task still has to read them.
 *
 *   retention over, or too many results -> INPUTS keep_or_forget -> t->inputs ... time passes -> INPUTS review -> task_forget
 *
 * A *reader* of a task is a task that comes after it, or the callback of its group. A reader needs its inputs for as long as it can
 * run: while it is open, is a dead letter, or can be retried by hand. Nothing happens when a reader ends. Instead each input is reviewed
 * from time to time, so the end of a callback costs the same whatever the size of its group.
 *
 * Invariants
 *  1. To the rest of apply an input looks as if it had been forgotten on time: it is not in t->retained, has no payload (so it cannot
 *     be retried), and has no reference to any blob. A node of version 0.2.0, which does forget it, therefore decides every record alike.
 *  2. t->readers has entries only for tasks that are kept or can run, so a task that is retried by hand keeps its readers. It may name
 *     readers that are gone.
 *  3. There are at most rules.retained_max inputs, and twice as many links in t->readers. */
#include "after.h"
#include "broker/state/sort.h"
#include "steps/journal.h"

#include "broker/state/blob_index.h"

enum { REVIEW_MIN_MS = 1 << 10, REVIEW_MAX_MS = 1 << 19, LINK_VERB = 0xff };

struct readers {
	uint32_t count, cap;
	uint64_t tasks[];
};

static size_t readers_bytes(uint32_t cap)
{
	return sizeof(struct readers) + cap * sizeof(uint64_t);
}

static struct readers *readers_in(const struct map64_slot *slot)
{
	return slot ? (struct readers *)(uintptr_t)slot->value : NULL;
}

bool inputs_can_run(struct tasks *t, uint64_t task)
{
	uint32_t index;
	const struct task_segment *s = segment_of(t, task, &index);
	return s && segment_is_live(s, index);
}

/* Drops readers that are gone from the end of the list. True if one is left. */
static bool readers_trim(struct tasks *t, struct readers *r)
{
	for (; r && r->count > 0 && !inputs_can_run(t, r->tasks[r->count - 1]); r->count--)
		t->reader_links--;
	return r && r->count > 0;
}

static void readers_append(struct tasks *t, uint64_t input, uint64_t reader)
{
	struct map64_slot *slot = map64_find(&t->readers, input);
	struct readers *r = readers_in(slot);
	uint32_t count = r ? r->count : 0;
	if (!r || count == r->cap) {
		uint32_t cap = MAX_OF(2 * count, 1u);
		r = mem_resize(t, r, r ? readers_bytes(count) : 0, readers_bytes(cap));
		r->cap = cap;
		if (slot)
			slot->value = (uintptr_t)r;
		else
			map64_add(&t->readers, input, (uintptr_t)r, &t->memory);
	}
	r->tasks[count] = reader;
	r->count = count + 1;
	t->reader_links++;
}

static bool is_kept(const struct tasks *t, uint64_t task)
{
	HOT_COPY(copy);
	const struct hot *h = task_find(t, task, &copy);
	return h && hot_is_kept(h);
}

static bool may_have_readers(struct tasks *t, uint64_t task)
{
	return task != 0 && (is_kept(t, task) || inputs_can_run(t, task));
}

/* A dead letter may stay for ever, so only the first half of the links is open to tasks that are not kept. */
void inputs_link(struct tasks *t, uint64_t input, uint64_t reader)
{
	if (!may_have_readers(t, input))
		return;
	(void)readers_trim(t, readers_in(map64_find(&t->readers, input)));
	if (t->reader_links < (is_kept(t, input) ? 2 : 1) * t->rules.retained_max)
		readers_append(t, input, reader);
}

struct u64s inputs_readers(const struct tasks *t, uint64_t input)
{
	const struct readers *r = readers_in(map64_find(&t->readers, input));
	return (struct u64s){ r ? r->tasks : NULL, r ? r->count : 0 };
}

void inputs_unlink(struct tasks *t, uint64_t task)
{
	struct map64_slot *slot = map64_find(&t->readers, task);
	struct readers *r = readers_in(slot);
	if (!r)
		return;
	t->reader_links -= r->count;
	map64_remove(&t->readers, slot);
	(void)mem_resize(t, r, readers_bytes(r->cap), 0);
}

/* A group without a callback may never get one. Its results must not count against a limit of their owner, nor crowd out other inputs. */
static bool awaits_callback(const struct tasks *t, const struct group *g, const struct hot *h)
{
	bool active = g->open > 0 || t->time_ms < ms_after(g->touched_ms, RETENTION_DEFAULT_MS);
	return active && !g->ended && h->owner == 0 && t->time_ms < ms_after(h->settled_ms, GROUP_IDLE_MS) &&
	       t->inputs.count < t->rules.retained_max / 4;
}

static bool is_needed(struct tasks *t, const struct hot *h)
{
	const struct group *g = group_of(t, h->task);
	if (g && (g->callback ? inputs_can_run(t, g->callback) : awaits_callback(t, g, h)))
		return true;
	return readers_trim(t, readers_in(map64_find(&t->readers, h->task)));
}

/* Within a quarter of its age. Times are multiples of a power of two, so that one entry of the log reviews many inputs. */
static uint64_t next_review(const struct tasks *t, const struct hot *h)
{
	uint64_t step = REVIEW_MIN_MS;
	while (step < REVIEW_MAX_MS && 8 * step <= ms_between(h->settled_ms, t->time_ms))
		step *= 2;
	return (t->time_ms / step + 1) * step;
}

void inputs_keep_or_forget(struct tasks *t, uint64_t task)
{
	HOT_COPY(copy);
	struct hot *h = task_find(t, task, &copy);
	if (t->groups.count + t->readers.count == 0 || !is_needed(t, h)) {
		task_forget(t, h);
		return;
	}

	h = task_unpack(t, task);
	archive_forgotten(t, h);
	retained_remove(t, h);
	task_drop_payload(t, h->task);
	blobs_drop_task(t->blobs, BLOB_OF_YIELD, h->task, t->time_ms);
	if (h->has_journal)
		journal_free(t, h);
	h->spared_blob = blobs_spare_result(t->blobs, h->task, t->time_ms);
	retained_add(t, &t->inputs, h, next_review(t, h));

	const uint64_t surplus = retained_surplus(t, &t->inputs);
	if (surplus)
		task_forget(t, hot_find(t, surplus));
}

void inputs_review(struct tasks *t)
{
	for (uint32_t left = FORGET_MAX; left > 0 && retained_due(t, &t->inputs); left--) {
		struct hot *h = hot_find(t, retained_due(t, &t->inputs));
		if (is_needed(t, h))
			retained_postpone(t, h, next_review(t, h));
		else
			task_forget(t, h);
	}
}

/* ---- checkpoint ----
 * Version 0.2.0 must be able to read it, so each link is written as a struct recent of the reader, in the state UNKNOWN. That version
 * makes no use of such an entry, and the real entries, which come later, replace it. */

void inputs_put_links(const struct tasks *t, struct buf *out)
{
	struct buf keys = { NULL, 0, 0 };
	for (uint32_t i = 0; i < t->readers.cap; i++)
		if (t->readers.slots[i].key)
			buf_append(&keys, &t->readers.slots[i].key, sizeof(uint64_t));
	uint64_t *inputs = (uint64_t *)(void *)keys.data;
	if (inputs)
		qsort(inputs, t->readers.count, sizeof *inputs, by_u64);
	for (uint32_t i = 0; inputs && i < t->readers.count; i++) {
		const struct readers *r = readers_in(map64_find(&t->readers, inputs[i]));
		for (uint32_t k = 0; k < r->count; k++) {
			const struct recent link = { .task = r->tasks[k], .settled_ms = inputs[i], .verb = LINK_VERB };
			buf_append(out, &link, sizeof link);
		}
	}
	buf_free(&keys);
}

bool inputs_get_link(struct tasks *t, const struct recent *link)
{
	if (link->state != TASK_UNKNOWN || link->verb != LINK_VERB)
		return false;
	if (may_have_readers(t, link->settled_ms))
		readers_append(t, link->settled_ms, link->task);
	return true;
}

void inputs_free(struct tasks *t)
{
	for (uint32_t i = 0; i < t->readers.cap; i++) {
		struct readers *r = t->readers.slots[i].key ? readers_in(&t->readers.slots[i]) : NULL;
		if (r)
			(void)mem_resize(t, r, readers_bytes(r->cap), 0);
	}
	map64_free(&t->readers, &t->memory);
}
