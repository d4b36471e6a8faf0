/* broker/tasks/results/packed.c: the table of packed results. See packed.h. */
#include "packed.h"

#include "broker/tasks/lease/lease.h"

#include "broker/tasks/life.h"

enum { PAGE_TASKS = 64, SPARSE_DIVISOR = 8 };

/* The rows of neighbouring tasks. A row is appended, and its place is reused only when the page is resized. */
struct packed_page {
	uint64_t present; /* a bit for each task */
	uint8_t count, used, cap;
	uint8_t place[PAGE_TASKS];
	struct packed_row rows[];
};

static uint64_t page_key(uint64_t task) { return task / PAGE_TASKS + 1; }
static uint64_t task_bit(uint64_t task) { return 1ull << task % PAGE_TASKS; }
static uint64_t lowest_task(uint64_t key, uint64_t bits) { return (key - 1) * PAGE_TASKS + (uint64_t)__builtin_ctzll(bits); }
static size_t page_bytes(uint32_t cap) { return sizeof(struct packed_page) + cap * sizeof(struct packed_row); }
static struct packed_page *page_in(const struct map64_slot *slot) { return (struct packed_page *)(uintptr_t)slot->value; }

static struct packed_page *page_new(struct tasks *t, uint32_t cap)
{
	struct packed_page *page = mem_resize(t, NULL, 0, page_bytes(cap));
	page->present = page->count = page->used = 0;
	page->cap = (uint8_t)cap;
	return page;
}

static void page_free(struct tasks *t, struct packed_page *page)
{
	(void)mem_resize(t, page, page_bytes(page->cap), 0);
}

static struct packed_row *page_append(struct packed_page *page, uint64_t task)
{
	ENSURE(page->used < page->cap && !(page->present & task_bit(task)));
	page->present |= task_bit(task);
	page->place[task % PAGE_TASKS] = page->used;
	page->count++;
	return &page->rows[page->used++];
}

static void page_resize(struct tasks *t, struct map64_slot *slot, uint32_t cap)
{
	struct packed_page *old = page_in(slot), *page = page_new(t, cap);
	for (uint64_t bits = old->present; bits != 0; bits &= bits - 1) {
		const uint64_t task = lowest_task(slot->key, bits);
		*page_append(page, task) = old->rows[old->place[task % PAGE_TASKS]];
	}

	page_free(t, old);
	slot->value = (uintptr_t)page;
}

static struct packed_page *page_with_room(struct tasks *t, uint64_t task)
{
	struct map64_slot *slot = map64_find(&t->packed.pages, page_key(task));
	if (!slot) {
		struct packed_page *page = page_new(t, 1);
		map64_add(&t->packed.pages, page_key(task), (uintptr_t)page, &t->memory);
		return page;
	}

	if (page_in(slot)->used == page_in(slot)->cap)
		page_resize(t, slot, MIN_OF(4u * page_in(slot)->count, (uint32_t)PAGE_TASKS));
	return page_in(slot);
}

/* ---- rows ---- */

static bool has_options_of_class(const struct tasks *t, const struct hot *h)
{
	const uint32_t id = class_options(h->class);
	return id < OPTIONS_MAX && !h->fixed && t->options[id].retention_ms == h->retention_ms && t->options[id].max_attempts == h->max_attempts;
}

bool packed_fits(const struct tasks *t, const struct hot *h)
{
	const struct life *l = h->life;
	const bool is_plain_success = h->final == TASK_DONE && h->code == ERR_OK && h->failed == 0 && !h->counted && !h->cancel_noted;
	const bool has_details = h->has_journal || h->has_steps || h->ready_ms || h->expires_ms ||
				 (l && (life_is_durable(l) || l->phase || l->progress || l->progress_size));

	const int64_t leased_before = h->leased_ms ? (int64_t)(h->settled_ms - h->leased_ms) : 0;
	const bool numbers_fit = h->attempts <= UINT8_MAX && h->acquired <= UINT8_MAX && leased_before == (int32_t)leased_before;

	return is_plain_success && !has_details && numbers_fit && has_options_of_class(t, h);
}

void packed_add(struct tasks *t, const struct hot *h)
{
	*page_append(page_with_room(t, h->task), h->task) = (struct packed_row){
		.result_addr = h->result_addr, .settled_ms = h->settled_ms, .owner = h->owner, .shelf = h->shelf,
		.class = h->class, .result_size = h->result_size, .app_code = h->app_code, .started_after = h->started_after,
		.leased_before = (int32_t)(h->settled_ms - h->leased_ms), .was_leased = h->leased_ms != 0,
		.attempts = (uint8_t)h->attempts, .acquired = (uint8_t)h->acquired,
	};
	t->packed.count++;
}

void packed_remove(struct tasks *t, uint64_t task)
{
	struct map64_slot *slot = map64_find(&t->packed.pages, page_key(task));
	ENSURE(slot && page_in(slot)->present & task_bit(task));
	struct packed_page *page = page_in(slot);
	page->present &= ~task_bit(task);
	page->count--;
	t->packed.count--;

	if (page->count == 0) {
		page_free(t, page);
		map64_remove(&t->packed.pages, slot);
	} else if (page->count <= page->cap / SPARSE_DIVISOR) {
		page_resize(t, slot, page->count);
	}
}

struct packed_row *packed_find(const struct tasks *t, uint64_t task)
{
	struct packed_page *page = ids_get(&t->packed.pages, page_key(task));
	return page && page->present & task_bit(task) ? &page->rows[page->place[task % PAGE_TASKS]] : NULL;
}

struct hot *packed_expand(const struct tasks *t, uint64_t task, struct hot *copy)
{
	const struct packed_row *row = packed_find(t, task);
	if (!row)
		return NULL;

	hot_clear(copy);
	copy->task = task;
	copy->packed = true;
	copy->state = copy->final = TASK_DONE;
	copy->class = row->class;
	copy->retention_ms = t->options[class_options(row->class)].retention_ms;
	copy->max_attempts = t->options[class_options(row->class)].max_attempts;

	copy->result_addr = row->result_addr;
	copy->result_size = row->result_size;
	copy->app_code = row->app_code;
	copy->owner = row->owner;
	copy->shelf = row->shelf;

	copy->attempts = row->attempts;
	copy->settled_ms = row->settled_ms;
	lease_unpack(copy, row->acquired, row->was_leased ? row->settled_ms - (uint64_t)row->leased_before : 0, row->started_after);
	return copy;
}

struct hot *task_find(const struct tasks *t, uint64_t task, struct hot *copy)
{
	struct hot *h = hot_find(t, task);
	return h ? h : packed_expand(t, task, copy);
}

bool task_has_details(const struct tasks *t, uint64_t task)
{
	return hot_find(t, task) || packed_find(t, task);
}

void packed_free(struct tasks *t)
{
	for (uint32_t i = 0; i < t->packed.pages.cap; i++)
		if (t->packed.pages.slots[i].key)
			page_free(t, page_in(&t->packed.pages.slots[i]));
	map64_free(&t->packed.pages, &t->memory);
}

/* ---- walks ---- */

uint64_t packed_next(const struct tasks *t, uint64_t *at)
{
	for (; *at / PAGE_TASKS < t->packed.pages.cap; *at += PAGE_TASKS - *at % PAGE_TASKS) {
		const struct map64_slot *slot = &t->packed.pages.slots[*at / PAGE_TASKS];
		const uint64_t ahead = slot->key ? page_in(slot)->present & ~(task_bit(*at) - 1) : 0;
		if (ahead == 0)
			continue;

		const uint64_t task = lowest_task(slot->key, ahead);
		*at += task % PAGE_TASKS - *at % PAGE_TASKS + 1;
		return task;
	}
	return 0;
}

struct packed_walk packed_walk_begin(const struct tasks *t)
{
	struct packed_walk walk = { .pages = slots_sorted(&t->packed.pages), .count = t->packed.pages.count };
	for (uint32_t i = 0; i < walk.count; i++)
		walk.pages[i].value = page_in(&walk.pages[i])->present;
	return walk;
}

uint64_t packed_walk_next(struct packed_walk *walk)
{
	if (walk->at == walk->count) {
		free(walk->pages);
		walk->pages = NULL;
		return 0;
	}

	struct map64_slot *page = &walk->pages[walk->at];
	const uint64_t task = lowest_task(page->key, page->value);
	page->value &= page->value - 1;
	walk->at += page->value == 0;
	return task;
}
