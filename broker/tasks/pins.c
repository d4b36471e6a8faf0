/* broker/tasks/pins.c: what is needed of each segment of the log besides the payloads that were submitted there: results, last words of
 * dead letters, yields, and payloads that compaction has moved there.
 *
 *   apply -> PINS -> tasks_segment_live: may the log delete it?  tasks_compact: would moving them free it?
 *
 * Invariants
 *  1. A segment is listed while something in it is pinned.
 *  2. What it weighs is volatile: a checkpoint does not know how large a payload is, or a yield. After a start it is guessed. */
#include "tasks_impl.h"

/* Where it is, or would be. */
static uint32_t pinned_position(const struct tasks *t, uint32_t id)
{
	uint32_t low = 0, high = t->pinned_count;
	if (high > 0 && t->pinned[high - 1].id <= id) /* nearly always the newest */
		return high - (t->pinned[high - 1].id == id);
	while (low < high) {
		uint32_t middle = low + (high - low) / 2;
		if (t->pinned[middle].id < id)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

struct pinned *pinned_find(const struct tasks *t, uint32_t id)
{
	uint32_t i = pinned_position(t, id);
	return i < t->pinned_count && t->pinned[i].id == id ? &t->pinned[i] : NULL;
}

const struct pinned *pinned_from(const struct tasks *t, uint32_t id)
{
	uint32_t i = pinned_position(t, id);
	return i < t->pinned_count ? &t->pinned[i] : NULL;
}

static void pinned_resize(struct tasks *t, uint32_t cap)
{
	t->pinned = mem_resize(t, t->pinned, t->pinned_cap * sizeof *t->pinned, cap * sizeof *t->pinned);
	t->pinned_cap = cap;
}

static struct pinned *add(struct tasks *t, uint64_t addr, uint64_t bytes)
{
	uint32_t id = log_addr_segment(addr), i = pinned_position(t, id);
	if (i == t->pinned_count || t->pinned[i].id != id) {
		if (t->pinned_count == t->pinned_cap)
			pinned_resize(t, t->pinned_cap ? t->pinned_cap * 2 : 16);
		memmove(&t->pinned[i + 1], &t->pinned[i], (t->pinned_count - i) * sizeof *t->pinned);
		t->pinned[i] = (struct pinned){ .id = id };
		t->pinned_count++;
	}
	t->pinned[i].count++;
	t->pinned[i].ever++;
	t->pinned[i].weighed++;
	t->pinned[i].bytes += bytes;
	return &t->pinned[i];
}

void pin_add(struct tasks *t, uint64_t addr, uint64_t bytes)
{
	(void)add(t, addr, bytes);
}

static uint64_t result_bytes(const struct hot *h) { return (uint64_t)PIN_BYTES + h->result_size; }

void pin_add_new_result(struct tasks *t, const struct hot *h)
{
	add(t, h->result_addr, result_bytes(h))->new_bytes += result_bytes(h);
}

void pin_add_copied_result(struct tasks *t, const struct hot *h, uint64_t record_bytes)
{
	add(t, h->result_addr, h->final == TASK_DONE ? result_bytes(h) : record_bytes)->copies++; /* as pin_drop_result counts it */
}

void pin_grow(struct tasks *t, uint64_t addr, uint64_t bytes)
{
	struct pinned *p = pinned_find(t, log_addr_segment(addr));
	ENSURE(p != NULL);
	p->bytes += bytes;
}

static void drop(struct tasks *t, struct pinned *p)
{
	ENSURE(p && p->count > 0);
	if (--p->count > 0)
		return;
	uint32_t i = (uint32_t)(p - t->pinned);
	memmove(p, p + 1, (t->pinned_count - i - 1) * sizeof *p);
	t->pinned_count--;
}

void pin_drop(struct tasks *t, uint64_t addr)
{
	drop(t, pinned_find(t, log_addr_segment(addr)));
}

void pin_drop_result(struct tasks *t, const struct hot *h)
{
	struct pinned *p = pinned_find(t, log_addr_segment(h->result_addr));
	ENSURE(p != NULL);
	p->new_bytes -= MIN_OF(p->new_bytes, result_bytes(h));

	/* Large results that have expired must not make the remaining ones look large. A failure also has log lines, whose size only its
	 * record knows. */
	if (h->final == TASK_DONE) {
		p->weighed--;
		p->bytes -= MIN_OF(p->bytes, result_bytes(h));
	}
	drop(t, p);
}

uint64_t pinned_bytes(const struct pinned *p)
{
	return p->count * (p->bytes / p->weighed);
}

void pins_free(struct tasks *t)
{
	pinned_resize(t, 0);
	t->pinned_count = 0;
}
