/* broker/typeindex/type_store.c: brings the index of task types over a restart: in the checkpoint, or by reading the tasks' records again.
 *
 * The section, version 1: struct section_head; u64 mixed_from[queues]; the entries in the order of their first use, each {u32 name size,
 * u32 resolved size, name, resolved}; the runs of `old`, then those of `applied` (struct type_run, `entry` counting from 0). */
#include "type_index_impl.h"

enum { SECTION_VERSION = 1, LEARN_STEPS = 8192, READ_TRIES = 8 };

struct section_head {
	uint32_t version, queues, entries, runs;
	uint64_t old_below, learned_below;
};
_Static_assert(sizeof(struct section_head) == 32, "on disk");

/* ---- from the log ---- */

void type_index_restored(struct type_index *x)
{
	x->old_below = tasks_newest(x->tasks) + 1;
	x->learned_below = x->old_below;
	for (uint32_t queue = 1; queue <= tasks_queue_count(x->tasks); queue++)
		if (tasks_mixed_from(x->tasks, queue) != UINT64_MAX)
			x->learned_below = 1;
}

void type_index_want(struct type_index *x)
{
	x->wanted = true;
}

bool type_index_is_needed(struct type_index *x)
{
	return x->wanted || type_rules_exist(x);
}

bool type_index_pending(struct type_index *x)
{
	return x->learned_below < x->old_below && type_index_is_needed(x);
}

/* Sets *entry to the type of the record at `addr`, or to NULL if that is gone or damaged. Otherwise says when to try again. */
static enum compacting read_entry(struct type_index *x, struct log *log, uint64_t addr, struct type_entry **entry)
{
	struct log_record record;
	struct submit_record submitted;
	struct task_type type;
	enum err e = log_fetch(log, addr, &record);
	if (e == ERR_AGAIN || e == ERR_RESOURCE_EXHAUSTED)
		return COMPACT_WAITS;
	if (e == ERR_IO && ++x->read_errors < READ_TRIES)
		return COMPACT_MORE;
	/* The count stays at its limit, so further I/O errors are not retried until a read has another outcome. */
	x->read_errors = e == ERR_IO ? READ_TRIES : 0;

	const bool opened = e == ERR_OK && submit_record_reopen(&record, &submitted) == ERR_OK;
	const bool known = opened && type_of_head(x, submitted.head, &type);
	*entry = known ? type_entry_for(x, type) : NULL;
	return COMPACT_REST;
}

enum compacting type_index_learn(struct type_index *x, struct log *log)
{
	struct type_entry *entry = NULL;
	uint64_t addr = 0;
	for (uint32_t step = 0; x->learned_below < x->old_below; step++) {
		const uint64_t task = x->learned_below;
		const uint64_t next = tasks_skip_unmixed(x->tasks, task);
		struct task_view view;
		if (step == LEARN_STEPS)
			return COMPACT_MORE;

		if (next == task && tasks_show(x->tasks, task, &view) && view.addr != 0) {
			/* The tasks of one record have the same type, so the record is read only for the first. */
			enum compacting state = view.addr == addr ? COMPACT_REST : read_entry(x, log, view.addr, &entry);
			if (state != COMPACT_REST)
				return state;
			addr = view.addr;
			if (entry)
				type_runs_add(x, &x->old, task, 1, entry);
		}

		x->learned_below = MIN_OF(MAX_OF(next, task + 1), x->old_below);
	}
	return COMPACT_REST;
}

/* ---- the record ---- */

bool type_index_is_stored(const struct type_index *x)
{
	return x->stored;
}

bool type_index_wants_storing(struct type_index *x)
{
	return !x->stored && !x->proposed && type_index_is_needed(x);
}

void type_index_propose(struct type_index *x, struct log *log)
{
	const uint8_t record[8] = { 1 }; /* its version, and nothing else */
	uint64_t addr;
	uint8_t *body = log_append(log, REC_TYPE_INDEX, sizeof record, &addr);
	if (body)
		memcpy(body, record, sizeof record);
	x->proposed = body != NULL;
}

void type_index_apply(struct type_index *x)
{
	x->stored = true;
}

/* ---- the checkpoint ---- */

/* Appends the runs to `out`, and the entries that `numbers` (id -> number in the section) does not have yet to `entries`. */
static void put_runs(const struct type_index *x, const struct type_runs *runs, struct map64 *numbers, struct buf *entries, struct buf *out)
{
	for (uint32_t i = 0; i < runs->count; i++) {
		struct type_run run = runs->at[i];
		if (run.count == 0)
			continue;
		if (!map64_find(numbers, run.entry)) {
			const struct type_entry *entry = ids_get(&x->by_id, run.entry);
			const uint32_t sizes[2] = { (uint32_t)entry->type.name.len, (uint32_t)entry->type.resolved.len };
			buf_append(entries, sizes, sizeof sizes);
			buf_append(entries, entry->text, (size_t)sizes[0] + sizes[1]);
			map64_add(numbers, run.entry, numbers->count, NULL);
		}
		run.entry = (uint32_t)map64_find(numbers, run.entry)->value;
		buf_append(out, &run, sizeof run);
	}
}

void type_index_put(const struct type_index *x, struct buf *out)
{
	struct map64 numbers = { NULL, 0, 0 };
	struct buf entries = { NULL, 0, 0 };
	struct buf runs = { NULL, 0, 0 };

	uint32_t queues = tasks_queue_count(x->tasks);
	while (queues > 0 && tasks_mixed_from(x->tasks, queues) == 0) /* among them those that are only proposed */
		queues--;

	put_runs(x, &x->old, &numbers, &entries, &runs);
	put_runs(x, &x->applied, &numbers, &entries, &runs);

	const struct section_head head = {
		.version = SECTION_VERSION, .queues = queues, .entries = numbers.count,
		.runs = (uint32_t)(runs.len / sizeof(struct type_run)),
		.old_below = x->old_below, .learned_below = x->learned_below,
	};
	buf_append(out, &head, sizeof head);
	for (uint32_t queue = 1; queue <= queues; queue++) {
		uint64_t from = tasks_mixed_from(x->tasks, queue);
		buf_append(out, &from, sizeof from);
	}
	buf_append(out, entries.data, entries.len);
	buf_append(out, runs.data, runs.len);

	map64_free(&numbers, NULL);
	buf_free(&entries);
	buf_free(&runs);
}

static bool name_size_ok(uint32_t size)
{
	return size > 0 && size <= LIMIT_NAME_BYTES;
}

static bool get_types(struct reader *r, uint32_t count, struct buf *types)
{
	for (uint32_t i = 0; i < count; i++) {
		const uint32_t name_size = read_u32(r);
		const uint32_t resolved_size = read_u32(r);
		struct task_type type;
		type.name = read_bytes(r, name_size);
		type.resolved = read_bytes(r, resolved_size);
		if (r->failed || !name_size_ok(name_size) || !name_size_ok(resolved_size))
			return false;
		buf_append(types, &type, sizeof type);
	}
	return true;
}

static bool get_runs(struct type_index *x, struct reader *r, const struct section_head *head, const struct task_type *types)
{
	const uint64_t next_task = tasks_newest(x->tasks) + 1;
	uint64_t end = 1; /* of the previous run: runs ascend and do not overlap */
	for (uint32_t i = 0; i < head->runs; i++) {
		struct type_run run;
		read_into(r, &run, sizeof run);
		if (r->failed || run.entry >= head->entries || run.count == 0)
			return false;

		const bool old = run.first < x->old_below;
		const uint64_t below = old ? x->learned_below : next_task;
		const bool in_range = run.first >= end && run.first < below && run.count <= below - run.first;
		if (!in_range)
			return false;

		end = run.first + run.count;
		type_runs_add(x, old ? &x->old : &x->applied, run.first, run.count,
			      type_entry_for(x, types[run.entry]));
	}
	return true;
}

static bool head_fits(const struct type_index *x, const struct section_head *head)
{
	if (head->version != SECTION_VERSION || head->queues > tasks_queue_count(x->tasks))
		return false;
	return head->learned_below <= head->old_below && head->old_below <= tasks_newest(x->tasks) + 1;
}

enum err type_index_get(struct type_index *x, struct span section, char text[256])
{
	struct reader r = { .rest = section };
	struct section_head head;
	struct buf types = { NULL, 0, 0 };

	read_into(&r, &head, sizeof head);
	bool fits = !r.failed && head_fits(x, &head);
	if (fits) {
		x->stored = true;
		x->old_below = head.old_below;
		x->learned_below = head.learned_below;
	}

	for (uint32_t queue = 1; fits && queue <= head.queues; queue++)
		tasks_set_mixed_from(x->tasks, queue, read_u64(&r));
	fits = fits && get_types(&r, head.entries, &types) && get_runs(x, &r, &head, (const void *)types.data);
	buf_free(&types);

	if (fits && !r.failed && r.rest.len == 0)
		return ERR_OK;
	(void)snprintf(text, 256, "the checkpoint's section of task types is invalid at byte %zu",
		       section.len - r.rest.len);
	return ERR_DAMAGED;
}
