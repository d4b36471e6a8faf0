/* broker/tasks/segment/stretch.c: tells the log which records the reader of a task will want next, so that it reads no others ahead.
 *
 * Tasks leave a queue by priority, and then in the order of the log. So whoever reads a task goes on with the live tasks of the same queue
 * and priority. The history reads finished tasks, and goes on with finished ones too.
 *
 * Small records of others are read along. Skipping them would cost a read for each task, and their own readers may be close behind. Memory
 * has no sizes, so a record counts as large if the next submission is far away. A wrong answer costs only time. */
#include "broker/tasks/tasks_impl.h"

enum { RECORDS_SEARCHED = 4096 }; /* for the beginning of the next stretch */

struct reader_kind {
	uint32_t lane;    /* queue and priority */
	bool wants_live;
};

static const struct task_segment *segment_with_id(const struct tasks *t, uint32_t id)
{
	uint32_t low = 0, high = t->segment_count;
	while (low < high) {
		const uint32_t middle = low + (high - low) / 2;
		if (t->segments[middle]->id < id)
			low = middle + 1;
		else
			high = middle;
	}
	return low < t->segment_count && t->segments[low]->id == id ? t->segments[low] : NULL;
}

/* Here and below, a record is named by the index of its first task. */
static uint32_t next_record(const struct task_segment *s, uint32_t record)
{
	const bool has_one_task = record + 1 == s->count || s->offsets[record + 1] != s->offsets[record];
	return has_one_task ? record + 1 : segment_first_from(s, record, s->offsets[record] + 1);
}

static uint64_t address_of(const struct task_segment *s, uint32_t record)
{
	return (uint64_t)s->id << 32 | s->offsets[record];
}

/* Nothing tells where the last one ends. */
static bool is_large(const struct task_segment *s, uint32_t record, uint32_t next)
{
	return next == s->count || s->offsets[next] - s->offsets[record] >= LOG_SKIP_BYTES / 8;
}

static bool is_wanted(const struct task_segment *s, uint32_t record, uint32_t next, struct reader_kind reader)
{
	if (segment_class(s, record) >> PRIORITY_SHIFT != reader.lane)
		return false;
	return !reader.wants_live || segment_count_live(s, record, next - record) > 0;
}

static uint64_t next_wanted(const struct task_segment *s, uint32_t record, struct reader_kind reader)
{
	for (uint32_t searched = 0; record < s->count && searched < RECORDS_SEARCHED; searched++) {
		const uint32_t next = next_record(s, record);
		if (is_wanted(s, record, next, reader))
			return address_of(s, record);
		record = next;
	}
	return 0;
}

struct log_stretch tasks_stretch(const struct tasks *t, uint64_t addr, uint64_t limit)
{
	const struct log_stretch unknown = { 0 };
	const struct task_segment *s = segment_with_id(t, log_addr_segment(addr));
	if (!s || !s->offsets || s->run_count == 0)
		return unknown;

	uint32_t last = segment_first_from(s, 0, (uint32_t)addr);
	if (last == s->count || address_of(s, last) != addr)
		return unknown;

	uint32_t record = next_record(s, last);
	const struct reader_kind reader = { segment_class(s, last) >> PRIORITY_SHIFT, segment_count_live(s, last, record - last) > 0 };
	bool follows_large = is_large(s, last, record);
	while (record < s->count && address_of(s, record) < limit) {
		const uint32_t next = next_record(s, record);
		const bool large = is_large(s, record, next);
		if ((follows_large || large) && !is_wanted(s, record, next, reader))
			return (struct log_stretch){ .last = address_of(s, last), .end = address_of(s, record), .next = next_wanted(s, next, reader) };

		follows_large = large;
		last = record;
		record = next;
	}
	return unknown;
}
