/* broker/tasks/dedup/dedup_checkpoint.c: part 27 of the checkpoint: the keys of exclusive.h and the forwards. docs/diskformat.md has the
 * layout. Equal states give equal bytes, and reading trusts no number. */
#include "exclusive.h"

enum { DEDUP_VERSION = 1, KEY_UNIQUE = 1, KEY_PARKED = 2, KEY_CANCELS = 4 };

struct disk_exclusive { struct key_name name; uint64_t first, next, first_deadline_ms, next_deadline_ms, payload, flags; };
struct disk_forward { uint64_t task, whose, review_ms, count; };
_Static_assert(sizeof(struct disk_exclusive) == 64 && sizeof(struct disk_forward) == 32, "on disk");

bool tasks_has_dedup(const struct tasks *t)
{
	return t->dedup && t->dedup->by_task.count + t->dedup->forwards.count > 0;
}

static int by_task(const void *a, const void *b)
{
	const struct map64_slot *x = a;
	const struct map64_slot *y = b;
	if (x->key < y->key)
		return -1;
	return x->key > y->key;
}

static bool is_first(uint64_t task, const void *value)
{
	return ((const struct exclusive *)value)->first == task;
}

static bool is_open_target(uint64_t task, const void *value)
{
	const struct forward *f = value;
	return f->task == task && !f->ended.in;
}

/* Writes the number of the values that `wanted` accepts, and then each of them, ordered by task. */
static void put_sorted(const struct map64 *map, bool (*wanted)(uint64_t task, const void *value),
		       void (*put)(const void *value, struct buf *out), struct buf *out)
{
	struct map64_slot *sorted = malloc(size_mul(size_add(map->count, 1), sizeof *sorted));
	ENSURE(sorted != NULL);

	uint64_t count = 0;
	for (uint32_t i = 0; i < map->cap; i++) {
		const struct map64_slot *slot = &map->slots[i];
		if (slot->key && wanted(slot->key, (const void *)(uintptr_t)slot->value))
			sorted[count++] = *slot;
	}
	qsort(sorted, count, sizeof *sorted, by_task);

	buf_append(out, &count, sizeof count);
	for (uint64_t i = 0; i < count; i++)
		put((const void *)(uintptr_t)sorted[i].value, out);
	free(sorted);
}

static void put_key(const void *value, struct buf *out)
{
	const struct exclusive *k = value;
	struct disk_exclusive d = { k->name, k->first, k->next, k->first_deadline_ms, k->next_deadline_ms, k->payload, 0 };
	d.flags |= k->unique ? KEY_UNIQUE : 0;
	d.flags |= k->parked ? KEY_PARKED : 0;
	d.flags |= k->cancels ? KEY_CANCELS : 0;
	buf_append(out, &d, sizeof d);
}

static void put_forward(const void *value, struct buf *out)
{
	const struct forward *f = value;
	const struct disk_forward d = { f->task, f->whose, f->review_ms, f->end - f->first };
	buf_append(out, &d, sizeof d);
	buf_append(out, f->replaced + f->first, d.count * sizeof *f->replaced);
}

void tasks_dedup_put(const struct tasks *t, struct buf *out)
{
	const uint64_t version = DEDUP_VERSION;
	buf_append(out, &version, sizeof version);
	put_sorted(&t->dedup->by_task, is_first, put_key, out);
	put_sorted(&t->dedup->forwards, is_open_target, put_forward, out);

	for (struct chain_node *n = t->dedup->ended.first; n; n = n->next)
		put_forward(CONTAINER_OF(n, struct forward, ended), out);
}

static bool is_open(const struct tasks *t, uint64_t task)
{
	return task != 0 && after_outcome(t, task) == TASK_READY;
}

static bool waits_only_for(const struct tasks *t, uint64_t task, uint64_t before)
{
	const struct wait *w = wait_find(t, task);
	return w && w->open == 1 && t->edges[w->first].before == before;
}

static bool get_key(struct tasks *t, struct reader *r)
{
	struct disk_exclusive d;
	read_into(r, &d, sizeof d);
	const bool has_unknown_flags = d.flags >= 2 * (uint64_t)KEY_CANCELS; /* the highest flag */
	if (r->failed || has_unknown_flags)
		return false;

	const struct exclusive k = {
		.name = d.name, .first = d.first, .next = d.next, .payload = d.payload,
		.first_deadline_ms = d.first_deadline_ms, .next_deadline_ms = d.next_deadline_ms,
		.unique = (d.flags & KEY_UNIQUE) != 0,
		.parked = (d.flags & KEY_PARKED) != 0,
		.cancels = (d.flags & KEY_CANCELS) != 0,
	};
	if (k.first == 0 || map64_find(&t->dedup->by_task, k.first))
		return false;

	/* Invariants 1 and 3 of exclusive.h. A parked key is not in by_name, so an open task may have the same name. */
	struct hot *first = hot_find(t, k.first);
	if (k.parked) {
		if (!first || (first->final == TASK_UNKNOWN && !k.unique))
			return false;
	} else if (!is_open(t, k.first) || exclusive_find(t, k.name)) {
		return false;
	}

	/* Only debounce and latest-wins keys have a next task, which is blocked behind the first. */
	if (k.next) {
		if (k.parked || k.unique || !first)
			return false;
		if (!waits_only_for(t, k.next, k.first) || map64_find(&t->dedup->by_task, k.next))
			return false;
		first->superseded = true;
	}

	exclusive_add(t, &k);
	return true;
}

static bool get_forward(struct tasks *t, struct reader *r, bool ended)
{
	struct disk_forward d;
	read_into(r, &d, sizeof d);
	const bool is_issued = d.task != 0 && d.task < t->next_task;
	if (r->failed || !is_issued || d.count == 0)
		return false;
	if (is_open(t, d.task) == ended || map64_find(&t->dedup->forwards, d.task))
		return false;

	struct forward *f = forward_new(t, d.task, d.whose);
	f->review_ms = d.review_ms;
	if (ended)
		chain_append(&t->dedup->ended, &f->ended);

	/* The replaced tasks are in ascending order, and older than the task that has replaced them. */
	uint64_t previous = 0;
	for (uint64_t i = 0; i < d.count; i++) {
		uint64_t task = read_u64(r);
		if (task <= previous || task >= d.task || map64_find(&t->dedup->forwards, task))
			return false;
		forward_append(t, f, task);
		previous = task;
	}
	return true;
}

enum err tasks_dedup_get(struct tasks *t, struct span section, char text[256])
{
	struct reader r = { .rest = section };
	bool good = read_u64(&r) == DEDUP_VERSION;
	(void)dedup_of(t);

	for (uint64_t left = read_u64(&r); good && left > 0; left--)
		good = get_key(t, &r);
	for (uint64_t left = good ? read_u64(&r) : 0; good && left > 0; left--)
		good = get_forward(t, &r, false);

	/* The forwards whose task has ended have no count, and fill the rest of the section. */
	while (good && !r.failed && r.rest.len > 0)
		good = get_forward(t, &r, true);
	if (good && !r.failed)
		return ERR_OK;

	(void)snprintf(text, 256, "the checkpoint's section of unique and replaced tasks is invalid at byte %zu",
		       section.len - r.rest.len);
	return ERR_DAMAGED;
}
