/* broker/tasks/task_object.c: objects of the tasks that have more to say than their number: leased, delayed, expiring, failed, dead,
 * retained. In the flow: apply and lease -> HOT. Owns the slabs, the pages by number, lists and heaps over them.
 *
 * Invariants
 *  1. A hot object is in `hots` from hot_new to hot_free. Only hots_pack moves it, so only its page, its list and its heap may keep its
 *     address from one turn to the next.
 *  2. It is in at most one list and at most one heap; heap_index tells where in the heap.
 *  3. Where its payload is live, the special bit for it is set.
 *  4. A slab of objects, or pages, that are all free is given back, but for one of each: memory follows what is there.
 *  5. Nothing on disk follows the order of the pages: hots_sorted orders by number. */
#include "life.h"
#include "steps/journal.h"
#include "wire/base/heap.h"

enum { SLAB_HOTS = 256, HOT_PAGE = 8, SLAB_PAGES = 63, PAGE_SLAB_BYTES = 4096 };
_Static_assert(SLAB_HOTS <= UINT8_MAX + 1, "place_in_slab");

/* Lists of slabs. */
#define PUSH(head, slab, next, prev)                \
	do {                                        \
		(slab)->prev = NULL;                \
		(slab)->next = (head);              \
		if (head)                           \
			(head)->prev = (slab);      \
		(head) = (slab);                    \
	} while (0)
#define TAKE_OUT(head, slab, next, prev)                                         \
	do {                                                                     \
		*((slab)->prev ? &(slab)->prev->next : &(head)) = (slab)->next; \
		if ((slab)->next)                                                \
			(slab)->next->prev = (slab)->prev;                       \
	} while (0)

struct hot_slab {
	struct hot_slab *next, *prev;           /* all of them */
	struct hot_slab *room_next, *room_prev; /* those with free objects, the last that got one first */
	struct hot *free;
	uint32_t used;
	struct hot hots[SLAB_HOTS];
};

struct hot_page {
	_Alignas(64) struct hot *at[HOT_PAGE];
};

struct hot_page_slab {
	struct hot_page_slab *next, *prev, *room_next, *room_prev;
	struct hot_page *free; /* linked by their first slot */
	uint32_t used;
	struct hot_page pages[SLAB_PAGES];
};
_Static_assert(sizeof(struct hot_page_slab) == PAGE_SLAB_BYTES, "a page finds its slab by its address");

void tasks_on_growth(struct tasks *t, void (*grows)(void *ctx), void *ctx)
{
	t->grows = grows;
	t->grows_ctx = ctx;
}

void *mem_resize(struct tasks *t, void *old, size_t old_size, size_t new_size)
{
	t->memory = t->memory - old_size + new_size;
	if (t->grows && new_size > old_size)
		t->grows(t->grows_ctx);
	if (new_size == 0) {
		free(old);
		return NULL;
	}
	void *fresh = realloc(old, new_size);
	ENSURE(fresh != NULL);
	return fresh;
}

/* ---- pages ---- */

static struct hot_page *page_of(const struct tasks *t, uint64_t task)
{
	struct map64_slot *slot = map64_find(&t->hots.pages, task / HOT_PAGE + 1);
	return slot ? (struct hot_page *)(uintptr_t)slot->value : NULL;
}

static void page_slab_add(struct tasks *t)
{
	struct hots *hots = &t->hots;
	struct hot_page_slab *slab = aligned_alloc(PAGE_SLAB_BYTES, sizeof *slab);
	ENSURE(slab != NULL);
	t->memory += sizeof *slab;
	slab->free = NULL;
	slab->used = 0;
	for (uint32_t i = SLAB_PAGES; i-- > 0;) {
		slab->pages[i].at[0] = (void *)slab->free;
		slab->free = &slab->pages[i];
	}
	PUSH(hots->slabs, slab, next, prev);
	PUSH(hots->room, slab, room_next, room_prev);
	hots->empty++;
}

static void page_give_back(struct tasks *t, struct hot_page *page)
{
	struct hots *hots = &t->hots;
	struct hot_page_slab *slab = (struct hot_page_slab *)((uintptr_t)page & ~(uintptr_t)(PAGE_SLAB_BYTES - 1));
	bool listed = slab->free != NULL;
	page->at[0] = (void *)slab->free;
	slab->free = page;
	slab->used--;
	if (slab->used == 0 && hots->empty > 0) {
		if (listed)
			TAKE_OUT(hots->room, slab, room_next, room_prev);
		TAKE_OUT(hots->slabs, slab, next, prev);
		t->memory -= sizeof *slab;
		free(slab);
		return;
	}
	hots->empty += slab->used == 0;
	if (hots->room == slab)
		return;
	if (listed)
		TAKE_OUT(hots->room, slab, room_next, room_prev);
	PUSH(hots->room, slab, room_next, room_prev);
}

static struct hot_page *page_make(struct tasks *t, uint64_t task)
{
	struct hots *hots = &t->hots;
	if (!hots->room)
		page_slab_add(t);
	struct hot_page_slab *slab = hots->room;
	struct hot_page *page = slab->free;
	slab->free = (void *)page->at[0];
	hots->empty -= slab->used++ == 0;
	if (!slab->free)
		TAKE_OUT(hots->room, slab, room_next, room_prev);
	*page = (struct hot_page){ { NULL } };
	map64_add(&hots->pages, task / HOT_PAGE + 1, (uint64_t)(uintptr_t)page, &t->memory);
	return page;
}

static void page_put(struct tasks *t, struct hot *h)
{
	struct hot_page *page = page_of(t, h->task);
	if (!page)
		page = page_make(t, h->task);
	ENSURE(page->at[h->task % HOT_PAGE] == NULL);
	page->at[h->task % HOT_PAGE] = h;
	t->hots.count++;
}

static void page_remove(struct tasks *t, uint64_t task)
{
	struct map64_slot *slot = map64_find(&t->hots.pages, task / HOT_PAGE + 1);
	ENSURE(slot != NULL);
	struct hot_page *page = (struct hot_page *)(uintptr_t)slot->value;
	ENSURE(page->at[task % HOT_PAGE] != NULL);
	page->at[task % HOT_PAGE] = NULL;
	t->hots.count--;
	for (uint32_t i = 0; i < HOT_PAGE; i++)
		if (page->at[i])
			return;
	map64_remove(&t->hots.pages, slot);
	page_give_back(t, page);
}

static void pages_free(struct tasks *t)
{
	while (t->hots.slabs) {
		struct hot_page_slab *next = t->hots.slabs->next;
		t->memory -= sizeof *next;
		free(t->hots.slabs);
		t->hots.slabs = next;
	}
	map64_free(&t->hots.pages, &t->memory);
	t->hots.room = NULL;
	t->hots.count = t->hots.empty = 0;
}

struct hot *hot_find(const struct tasks *t, uint64_t task)
{
	const struct hot_page *page = page_of(t, task);
	return page ? page->at[task % HOT_PAGE] : NULL;
}

struct hot *hots_next(const struct tasks *t, uint64_t *at, uint64_t *task)
{
	const struct map64 *pages = &t->hots.pages;
	for (; *at < (uint64_t)pages->cap * HOT_PAGE; ++*at) {
		const struct map64_slot *slot = &pages->slots[*at / HOT_PAGE];
		struct hot *h = slot->key ? ((struct hot_page *)(uintptr_t)slot->value)->at[*at % HOT_PAGE] : NULL;
		if (h) {
			*task = (slot->key - 1) * HOT_PAGE + *at % HOT_PAGE;
			++*at;
			return h;
		}
	}
	return NULL;
}

/* ---- objects ---- */

static void slab_add(struct tasks *t)
{
	struct hot_slab *slab = aligned_alloc(64, sizeof *slab);
	ENSURE(slab != NULL);
	t->memory += sizeof *slab;
	if (t->grows)
		t->grows(t->grows_ctx);
	slab->free = NULL;
	slab->used = 0;
	for (uint32_t i = SLAB_HOTS; i-- > 0;) {
		slab->hots[i].task = 0;
		slab->hots[i].place_in_slab = (uint8_t)i;
		slab->hots[i].next = slab->free;
		slab->free = &slab->hots[i];
	}
	PUSH(t->slabs, slab, next, prev);
	PUSH(t->slab_room, slab, room_next, room_prev);
	t->slabs_empty++;
	t->slab_count++;
}

/* It is not in the list of those with room. */
static void slab_free(struct tasks *t, struct hot_slab *slab)
{
	TAKE_OUT(t->slabs, slab, next, prev);
	t->slab_count--;
	t->memory -= sizeof *slab;
	free(slab);
}

/* Some slab has room. */
static inline struct hot *slab_take(struct tasks *t)
{
	struct hot_slab *slab = t->slab_room;
	struct hot *h = slab->free;
	slab->free = h->next;
	t->slabs_empty -= slab->used++ == 0;
	if (!slab->free)
		TAKE_OUT(t->slab_room, slab, room_next, room_prev);
	return h;
}

static void slab_give_back(struct tasks *t, struct hot *h)
{
	struct hot_slab *slab = (struct hot_slab *)(void *)((uint8_t *)(h - h->place_in_slab) - offsetof(struct hot_slab, hots));
	bool listed = slab->free != NULL;
	h->next = slab->free;
	slab->free = h;
	slab->used--;
	if (slab->used == 0 && t->slabs_empty > 0) {
		if (listed)
			TAKE_OUT(t->slab_room, slab, room_next, room_prev);
		slab_free(t, slab);
		return;
	}
	t->slabs_empty += slab->used == 0;
	if (t->slab_room == slab)
		return;
	if (listed)
		TAKE_OUT(t->slab_room, slab, room_next, room_prev);
	PUSH(t->slab_room, slab, room_next, room_prev);
}

struct hot *hot_make(struct tasks *t, uint64_t task, uint32_t class)
{
	if (t->slab_room == NULL)
		slab_add(t);
	struct hot *h = slab_take(t);
	uint32_t options = class_options(class);
	const uint8_t place = h->place_in_slab;
	hot_clear(h);
	h->task = task;
	h->class = class;
	h->state = TASK_READY;
	h->place_in_slab = place;
	if (options < OPTIONS_MAX) {
		ENSURE(options < t->options_count);
		h->retention_ms = t->options[options].retention_ms;
		h->max_attempts = t->options[options].max_attempts;
	}
	page_put(t, h);
	return h;
}

struct hot *hot_new(struct tasks *t, uint64_t task, uint32_t class)
{
	segment_set_special(t, task);
	return hot_make(t, task, class);
}

struct hot *task_object(struct tasks *t, uint64_t task)
{
	uint32_t class;
	struct hot *h;
	bool open = task_open(t, task, &class, &h);
	ENSURE(open);
	if (!h) {
		h = hot_new(t, task, class);
		h->place = t->begun ? PLACE_FRESH : PLACE_NONE;
	}
	return h;
}

void hot_free(struct tasks *t, struct hot *h)
{
	ENSURE(h->place == PLACE_NONE || h->place == PLACE_FRESH);
	ENSURE(h->heap_index == 0);
	ENSURE(h->holder == NULL);
	life_free(t, h);
	if (h->has_journal)
		journal_free(t, h);
	page_remove(t, h->task);
	h->task = 0;
	slab_give_back(t, h);
}

/* Not in the object: few tasks have more than their class says, and those know it from their segment. */
static const struct segment_extra *hot_extra(struct tasks *t, const struct hot *h)
{
	uint32_t index;
	struct task_segment *s = class_extra(h->class) ? segment_of(t, h->task, &index) : NULL;
	return s ? segment_extra(s, index) : NULL;
}

uint32_t hot_slot(struct tasks *t, const struct hot *h)
{
	const struct segment_extra *extra = hot_extra(t, h);
	return extra ? lane_class_slot(t, lane_class_by_hash(t, extra->lane)) : 0;
}

uint64_t hot_order(struct tasks *t, const struct hot *h)
{
	const struct segment_extra *extra = hot_extra(t, h);
	return extra ? extra->order : 0;
}

bool hot_is_plain(const struct hot *h)
{
	return h->final == TASK_UNKNOWN && h->ready_ms == 0 && h->expires_ms == 0 && h->failed == 0 &&
	       h->attempts == 0 && h->result_addr == 0 && !h->cancel_noted && !h->fixed && !h->blocked && !h->counted && !h->has_journal &&
	       !life_is_durable(h->life) && !(h->life && h->life->lease);
}

bool hot_is_kept(const struct hot *h)
{
	return h->final != TASK_UNKNOWN && h->final != TASK_DEAD;
}

void hot_push_back(struct hot_list *list, struct hot *h)
{
	h->prev = list->last;
	h->next = NULL;
	if (list->last)
		list->last->next = h;
	else
		list->first = h;
	list->last = h;
}

void hot_push_front(struct hot_list *list, struct hot *h)
{
	h->next = list->first;
	h->prev = NULL;
	if (list->first)
		list->first->prev = h;
	else
		list->last = h;
	list->first = h;
}

void hot_insert_after(struct hot_list *list, struct hot *before, struct hot *h)
{
	if (!before) {
		hot_push_front(list, h);
		return;
	}
	h->prev = before;
	h->next = before->next;
	before->next = h;
	if (h->next)
		h->next->prev = h;
	else
		list->last = h;
}

void hot_unlink(struct hot_list *list, struct hot *h)
{
	ENSURE(h->prev ? h->prev->next == h : list->first == h);
	ENSURE(h->next ? h->next->prev == h : list->last == h);
	if (h->prev)
		h->prev->next = h->next;
	else
		list->first = h->next;
	if (h->next)
		h->next->prev = h->prev;
	else
		list->last = h->prev;
	h->prev = h->next = NULL;
}

void hots_free(struct tasks *t)
{
	uint64_t at = 0, task;
	for (struct hot *h; (h = hots_next(t, &at, &task)) != NULL;)
		life_free(t, h);
	while (t->slabs)
		slab_free(t, t->slabs);
	t->slab_room = NULL;
	t->slabs_empty = 0;
	pages_free(t);
	map64_free(&t->children, &t->memory);
	map64_free(&t->subjects.holders, &t->memory);
	map64_free(&t->subjects.erasing, NULL);
	buf_free(&t->subjects.proposed);
	heap_free(t, &t->timers);
}

/* ---- packing: without it, one object that stays would keep a whole slab ---- */

static struct heap *heap_of(struct tasks *t, const struct hot *h)
{
	if (h->heap_index == 0)
		return NULL;
	return hot_is_kept(h) ? retained_heap(h) : h->final == TASK_DEAD ? &t->begin.dead : &t->timers;
}

static bool is_in_list(const struct hot *h)
{
	return h->place != PLACE_NONE && h->place != PLACE_FRESH && h->place != PLACE_LIMBO;
}

/* A list points to its ends. An object does not know where those pointers are. */
static bool can_move(struct tasks *t, const struct hot *h)
{
	const struct heap *heap = heap_of(t, h);
	const bool ends_list = is_in_list(h) && !(h->prev && h->next);
	const bool knows_heap = !heap || (h->heap_index <= heap->count && heap->items[h->heap_index - 1].hot == h);

	return !ends_list && knows_heap;
}

static void move_object(struct tasks *t, struct hot *from, struct hot *to)
{
	const uint8_t place = to->place_in_slab;
	memcpy(to, from, sizeof *to);
	to->place_in_slab = place;
	from->task = 0;

	page_of(t, to->task)->at[to->task % HOT_PAGE] = to;
	if (is_in_list(to))
		to->prev->next = to->next->prev = to;

	struct heap *heap = heap_of(t, to);
	if (heap)
		heap->items[to->heap_index - 1].hot = to;
}

/* Moves what it can into other slabs, and frees this one if that was everything. */
static void slab_evacuate(struct tasks *t, struct hot_slab *slab)
{
	TAKE_OUT(t->slab_room, slab, room_next, room_prev);
	t->slabs_empty -= slab->used == 0;

	for (struct hot *h = slab->hots; h < slab->hots + SLAB_HOTS && slab->used > 0 && t->slab_room; h++) {
		if (h->task == 0 || !can_move(t, h))
			continue;
		move_object(t, h, slab_take(t));
		h->next = slab->free;
		slab->free = h;
		slab->used--;
	}

	if (slab->used == 0)
		slab_free(t, slab);
	else
		PUSH(t->slab_room, slab, room_next, room_prev);
}

static bool has_much_room(const struct tasks *t)
{
	const uint64_t room = (uint64_t)t->slab_count * SLAB_HOTS - t->hots.count;
	return room > t->hots.count / 4 + 2 * SLAB_HOTS;
}

bool hots_pack(struct tasks *t)
{
	enum { SLABS_MAX = 32 };
	const uint32_t before = t->slab_count;

	/* The first slab with room is the one that is filled. So the second is emptied, and one that cannot be is filled next. */
	for (uint32_t i = 0; i < SLABS_MAX && has_much_room(t); i++)
		slab_evacuate(t, t->slab_room->room_next);
	return t->slab_count < before && has_much_room(t);
}

/* ---- heaps: by due time, then by number, so that equal times have one order ---- */

void heap_free(struct tasks *t, struct heap *heap)
{
	(void)mem_resize(t, heap->items, heap->cap * sizeof *heap->items, 0);
}

void heap_shrink(struct tasks *t, struct heap *heap)
{
	uint32_t cap = heap->cap;
	while (cap > 1024 && heap->count <= cap / 4)
		cap /= 2;
	if (cap == heap->cap)
		return;

	heap->items = mem_resize(t, heap->items, heap->cap * sizeof *heap->items, cap * sizeof *heap->items);
	heap->cap = cap;
}

static bool heap_before(const void *x, const void *y)
{
	const struct heap_item *a = x, *b = y;
	return a->due != b->due ? a->due < b->due : a->hot->task < b->hot->task;
}

void heap_set(struct tasks *t, struct heap *heap, struct hot *h, uint64_t due)
{
	uint32_t position = heap->count > 0 ? h->heap_index : 0;
	if (due == NEVER && position == 0)
		return;
	ENSURE(position == 0 || (position <= heap->count && heap->items[position - 1].hot == h));

	const struct heap_kind kind = {
		.item_size = sizeof *heap->items, .arity = 2, .before = heap_before, .tracked = true,
		.owner_offset = offsetof(struct heap_item, hot), .position_offset = offsetof(struct hot, heap_index),
	};
	if (due == NEVER) {
		heap_remove(&kind, heap->items, heap->count--, position - 1);
		return;
	}

	if (position == 0) {
		if (heap->count == heap->cap) {
			uint32_t cap = heap->cap ? heap->cap * 2 : 64;
			heap->items = mem_resize(t, heap->items, heap->cap * sizeof *heap->items, cap * sizeof *heap->items);
			heap->cap = cap;
		}
		position = ++heap->count;
	}
	heap_sift(&kind, heap->items, heap->count, position - 1, &(struct heap_item){ due, h });
}

static int by_key(const void *a, const void *b)
{
	const struct map64_slot *x = a, *y = b;
	return x->key < y->key ? -1 : x->key > y->key;
}

struct map64_slot *slots_sorted(const struct map64 *m)
{
	struct map64_slot *sorted = malloc(size_mul(size_add(m->count, 1), sizeof *sorted));
	ENSURE(sorted != NULL);
	for (uint32_t i = 0, n = 0; i < m->cap; i++)
		if (m->slots[i].key)
			sorted[n++] = m->slots[i];

	qsort(sorted, m->count, sizeof *sorted, by_key);
	return sorted;
}

struct hot **hots_sorted(const struct tasks *t, bool (*keep)(const struct hot *h), uint32_t *count)
{
	struct hot **out = malloc(size_mul(size_add(t->hots.count, 1), sizeof(struct hot *)));
	ENSURE(out != NULL);
	uint32_t n = 0;

	/* Sorting the pages is much quicker than sorting the objects, where each comparison misses the cache. */
	struct map64_slot *pages = slots_sorted(&t->hots.pages);
	for (uint32_t i = 0; i < t->hots.pages.count; i++) {
		const struct hot_page *page = (struct hot_page *)(uintptr_t)pages[i].value;
		for (uint32_t k = 0; k < HOT_PAGE; k++)
			if (page->at[k] && keep(page->at[k]))
				out[n++] = page->at[k];
	}
	free(pages);

	*count = n;
	return out;
}
