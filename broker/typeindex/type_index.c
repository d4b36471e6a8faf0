/* broker/typeindex/type_index.c: records the types of arriving tasks, finds them, and drops those of forgotten tasks. See type_index.h. */
#include "type_index_impl.h"

#include "broker/state/hash.h"
#include "broker/state/types.h"

enum { SWEEP_FROM = 256, SWEEP_STEPS = 2 };
/* Fields of TaskHead, by their place in the schema. */
enum { HEAD_TYPE = 0, HEAD_QUEUE = 2, HEAD_SUBJECT_TYPE = 40, HEAD_SUBJECT_QUEUE = 41 };

/* ---- heads ---- */

__attribute__((always_inline)) static inline bool load(struct span bytes, size_t at, void *out, size_t size)
{
	if (at > bytes.len || bytes.len - at < size)
		return false;
	memcpy(out, bytes.data + at, size);
	return true;
}

/* A string field of a TaskHead, or an empty span. task_head_decode would verify all fields again, for every record that is applied. */
__attribute__((always_inline)) static inline struct span head_string(struct span head, size_t field)
{
	const struct span none = { NULL, 0 };
	uint32_t table, distance, size;
	int32_t back;
	uint16_t vtable_size, offset;
	if (!load(head, 0, &table, sizeof table) || !load(head, table, &back, sizeof back))
		return none;
	size_t vtable = (size_t)((int64_t)table - back), slot = 4 + 2 * field;
	if (!load(head, vtable, &vtable_size, sizeof vtable_size) || vtable_size < slot + sizeof offset ||
	    !load(head, vtable + slot, &offset, sizeof offset) || offset == 0 || !load(head, (size_t)table + offset, &distance, sizeof distance))
		return none;
	size_t at = (size_t)table + offset + distance;
	if (!load(head, at, &size, sizeof size) || size > LIMIT_NAME_BYTES || head.len - at - sizeof size < size)
		return none;
	return span_of(head.data + at + sizeof size, size);
}

bool head_has_subject(struct span head)
{
	return head_string(head, HEAD_SUBJECT_TYPE).len > 0;
}

bool type_of_head(const struct type_index *x, struct span head, struct task_type *out)
{
	out->name = head_string(head, HEAD_TYPE);
	if (out->name.len == 0)
		return false;
	out->resolved = types_resolve(x->types, out->name);
	struct span subject = head_string(head, HEAD_SUBJECT_TYPE), queue = head_string(head, HEAD_SUBJECT_QUEUE);
	if (subject.len > 0 && span_eq(out->name, out->resolved)) /* the task's own type is judged through its queue */
		*out = (struct task_type){ queue.len > 0 ? queue : subject, types_resolve(x->types, subject) };
	return true;
}

/* ---- entries ---- */

static bool entry_is(const struct type_entry *entry, struct task_type type)
{
	return entry && span_eq(entry->type.name, type.name) && span_eq(entry->type.resolved, type.resolved);
}

static size_t entry_bytes(struct task_type type)
{
	return sizeof(struct type_entry) + type.name.len + type.resolved.len;
}

struct type_entry *type_entry_for(struct type_index *x, struct task_type type)
{
	if (entry_is(x->last, type))
		return x->last;
	uint64_t hash = bytes_hash(type.name, span_eq(type.name, type.resolved) ? x->seed : bytes_hash(type.resolved, x->seed)) | 1;
	struct type_entry *entry;
	for (; (entry = ids_get(&x->by_hash, hash)) != NULL; hash += 2)
		if (entry_is(entry, type))
			return entry;
	do
		x->last_id++;
	while (x->last_id == 0 || map64_find(&x->by_id, x->last_id));
	entry = calloc(1, entry_bytes(type));
	ENSURE(entry != NULL);
	entry->hash = hash;
	entry->id = x->last_id;
	memcpy(entry->text, type.name.data, type.name.len);
	memcpy(entry->text + type.name.len, type.resolved.data, type.resolved.len);
	entry->type = (struct task_type){ span_of(entry->text, type.name.len), span_of(entry->text + type.name.len, type.resolved.len) };
	map64_add(&x->by_hash, hash, (uintptr_t)entry, &x->memory);
	map64_add(&x->by_id, entry->id, (uintptr_t)entry, &x->memory);
	x->memory += entry_bytes(type);
	return entry;
}

static void entry_release(struct type_index *x, uint32_t id)
{
	struct type_entry *entry = ids_get(&x->by_id, id);
	if (--entry->runs > 0)
		return;
	map64_remove(&x->by_hash, map64_find(&x->by_hash, entry->hash));
	map64_remove(&x->by_id, map64_find(&x->by_id, id));
	x->memory -= entry_bytes(entry->type);
	if (x->last == entry)
		x->last = NULL;
	free(entry);
}

/* ---- runs ---- */

static void runs_resize(struct type_index *x, struct type_runs *runs, uint32_t cap)
{
	runs->at = realloc(runs->at, size_mul(cap, sizeof *runs->at));
	ENSURE(runs->at != NULL);
	x->memory += ((uint64_t)cap - runs->cap) * sizeof *runs->at;
	runs->cap = cap;
}

void type_runs_add(struct type_index *x, struct type_runs *runs, uint64_t first, uint32_t count, struct type_entry *entry)
{
	struct type_run *last = runs->count ? &runs->at[runs->count - 1] : NULL;
	ENSURE(!last || last->first + last->count <= first);
	x->last = entry;
	if (last && last->count > 0 && last->entry == entry->id && last->first + last->count == first &&
	    (uint64_t)last->count + count <= TYPE_RUN_MAX) {
		last->count += count;
		return;
	}
	if (runs->count == runs->cap)
		runs_resize(x, runs, runs->cap + runs->cap / 4 + SWEEP_FROM);
	runs->at[runs->count++] = (struct type_run){ first, count, entry->id };
	entry->runs++;
}

static void runs_compact(struct type_index *x, struct type_runs *runs)
{
	uint32_t kept = 0;
	for (uint32_t i = 0; i < runs->count; i++)
		if (runs->at[i].count > 0)
			runs->at[kept++] = runs->at[i];
	runs->count = kept;
	runs->sweep = 0;
	if (runs->cap > 2 * (kept + SWEEP_FROM))
		runs_resize(x, runs, kept + SWEEP_FROM);
}

/* Checks a few runs for forgotten tasks. It checks runs faster than they are added, so the index stays in proportion to the tasks. */
static void runs_sweep(struct type_index *x, struct type_runs *runs)
{
	for (uint32_t step = 0; step < SWEEP_STEPS && runs->count >= SWEEP_FROM; step++) {
		struct type_run *run = &runs->at[runs->sweep++];
		uint64_t known = tasks_first_known(x->tasks, run->first, run->count);
		run->count -= (uint32_t)(known - run->first);
		run->first = known;
		if (run->count == 0)
			entry_release(x, run->entry);
		if (runs->sweep == runs->count)
			runs_compact(x, runs);
	}
}

static bool on_arrival(void *ctx, const struct arrived *a)
{
	struct type_index *x = ctx;
	struct task_type type;
	/* An alias leads to the queue of its type, so it can be in the queue of its own name only if the head names that queue. */
	if (!a->mixed && span_eq(head_string(a->head, HEAD_TYPE), a->queue_name) && head_string(a->head, HEAD_SUBJECT_TYPE).len == 0 &&
	    (head_string(a->head, HEAD_QUEUE).len == 0 || span_eq(types_resolve(x->types, a->queue_name), a->queue_name)))
		return false;
	if (!type_of_head(x, a->head, &type))
		return true;
	uint32_t before = x->applied.count;
	type_runs_add(x, &x->applied, a->first, a->count, type_entry_for(x, type));
	if (x->applied.count > before) {
		runs_sweep(x, &x->old);
		runs_sweep(x, &x->applied);
	}
	return true;
}

const struct task_type *type_index_find(struct type_index *x, uint64_t task)
{
	struct type_runs *runs = task < x->old_below ? &x->old : &x->applied;
	if (runs->count == 0)
		return NULL;
	if (runs->hint >= runs->count || task - runs->at[runs->hint].first >= runs->at[runs->hint].count) {
		uint32_t low = 0, high = runs->count;
		while (high - low > 1) {
			uint32_t middle = low + (high - low) / 2;
			*(runs->at[middle].first <= task ? &low : &high) = middle;
		}
		runs->hint = low;
	}
	const struct type_run *run = &runs->at[runs->hint];
	const struct type_entry *entry = task - run->first < run->count ? ids_get(&x->by_id, run->entry) : NULL;
	return entry ? &entry->type : NULL;
}

uint64_t type_index_stretch_end(struct type_index *x, uint64_t task)
{
	const struct type_runs *runs = task < x->old_below ? &x->old : &x->applied;
	return type_index_find(x, task) ? runs->at[runs->hint].first + runs->at[runs->hint].count : task + 1;
}

bool type_index_all(struct type_index *x, uint32_t most, bool (*test)(void *ctx, const struct task_type *type), void *ctx)
{
	bool all = x->by_id.count <= most && (x->old_below <= 1 || test(ctx, NULL));
	for (uint32_t i = 0; all && i < x->by_id.cap; i++) {
		const struct type_entry *entry = x->by_id.slots[i].key ? ids_get(&x->by_id, x->by_id.slots[i].key) : NULL;
		all = !entry || test(ctx, &entry->type);
	}
	return all;
}

/* ---- the whole ---- */

struct type_index *type_index_new(struct tasks *tasks, const struct types *types, const struct access *access, uint64_t seed)
{
	struct type_index *x = malloc(sizeof *x);
	ENSURE(x != NULL);
	*x = (struct type_index){ .tasks = tasks, .types = types, .access = access, .seed = seed };
	tasks_on_arrival(tasks, on_arrival, x);
	return x;
}

void type_index_free(struct type_index *x)
{
	for (uint32_t i = 0; i < x->by_id.cap; i++)
		if (x->by_id.slots[i].key != 0)
			free(ids_get(&x->by_id, x->by_id.slots[i].key));
	map64_free(&x->by_hash, NULL);
	map64_free(&x->by_id, NULL);
	free(x->old.at);
	free(x->applied.at);
	free(x);
}

uint64_t type_index_memory(const struct type_index *x)
{
	return x->memory;
}
