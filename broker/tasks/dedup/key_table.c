/* broker/tasks/dedup/key_table.c: see key_table.h. */
#include "key_table.h"

#include "broker/tasks/tasks_impl.h"
#include "wire/base/prefetch.h"

enum { ROWS = 256, CHUNK_BUCKETS = 2048, ROWS_PER_BUCKET = 3, SPLITS_AHEAD = 32 };
enum column { COLUMN_TASK, COLUMN_TIME, COLUMN_SIZE, COLUMN_OWNER, COLUMNS };

/* A row is referred to by its block's id * ROWS + its position. Ids start at 1, so 0 ends a chain. */
struct row {
	struct key_name name;
	uint32_t crc, next;
};

struct block {
	struct block *next, *next_spent;
	uint64_t *words; /* the columns, one after the other; 64 bits wide until the block is full */
	uint64_t base[COLUMNS];
	uint8_t bits[COLUMNS];
	uint32_t id;
	uint16_t first, count; /* rows below `first` have left the ring */
	uint32_t ring;
	struct row rows[ROWS];
};

/* Each row of the chain sets two bits of `marks`. Most keys are new, and these bits usually show that without a cache miss for each row. */
struct bucket {
	uint32_t first;
	uint16_t marks;
} __attribute__((packed));

struct ring {
	struct block *first, *last; /* none of them is without a row that is still in the ring */
	uint64_t count;
};

/* Gives out small numbers from 1 on, and keeps a value for each. A free slot holds the next free number. */
struct slots {
	struct slot { uint64_t value, count; bool forgotten; } *at;
	uint32_t used, cap, free;
};

struct key_table {
	struct tasks *t;
	uint64_t seed, count, chained; /* chained: rows in chains, which includes those that have left their ring */
	uint64_t forgotten;            /* rows of forgotten owners that are in a ring, and in `count` */
	struct ring rings[KEY_RINGS];
	struct block *spent;           /* blocks for key_table_sweep */
	struct chain snapshots;
	struct slots blocks;           /* value: the block */
	struct slots owners;           /* value: whose; count: its keys */
	struct map64 owner_numbers;
	struct bucket **chunks;
	uint32_t chunk_cap, buckets;
};

/* ---- numbers for blocks and owners ---- */

static uint32_t slot_take(struct tasks *t, struct slots *s, uint64_t value)
{
	uint32_t number = s->free ? s->free : ++s->used;
	if (s->free) {
		s->free = (uint32_t)s->at[number].value;
	} else if (number >= s->cap) {
		uint32_t cap = s->cap + s->cap / 4 + 16;
		s->at = mem_resize(t, s->at, s->cap * sizeof *s->at, cap * sizeof *s->at);
		s->cap = cap;
	}
	s->at[number] = (struct slot){ .value = value };
	return number;
}

static void slot_give(struct slots *s, uint32_t number)
{
	s->at[number] = (struct slot){ .value = s->free };
	s->free = number;
}

/* A map has no key 0. The owners that a broker uses are odd. */
static uint64_t owner_key(uint64_t whose)
{
	return whose ? whose : UINT64_MAX - 1;
}

static uint32_t owner_take(struct key_table *k, const struct key_entry *e)
{
	if (e->ring == KEY_RING_GROUPS)
		return 0;
	const struct map64_slot *known = map64_find(&k->owner_numbers, owner_key(e->whose));
	uint32_t number = known ? (uint32_t)known->value : slot_take(k->t, &k->owners, e->whose);
	if (!known)
		map64_add(&k->owner_numbers, owner_key(e->whose), number, &k->t->memory);
	k->owners.at[number].count++;
	return number;
}

static void owner_give(struct key_table *k, uint32_t number)
{
	if (number == 0 || --k->owners.at[number].count > 0)
		return;
	map64_remove(&k->owner_numbers, map64_find(&k->owner_numbers, owner_key(k->owners.at[number].value)));
	slot_give(&k->owners, number);
}

bool key_table_has_owner(const struct key_table *k, uint64_t whose)
{
	return map64_find(&k->owner_numbers, owner_key(whose)) != NULL;
}

uint64_t key_table_owned(const struct key_table *k, uint64_t whose)
{
	const struct map64_slot *known = whose ? map64_find(&k->owner_numbers, whose) : NULL;
	return known ? k->owners.at[known->value].count : 0;
}

uint64_t key_table_most_owned(const struct key_table *k)
{
	uint64_t most = 0;
	for (uint32_t number = 1; number <= k->owners.used; number++)
		if (k->owners.at[number].value != 0 && !k->owners.at[number].forgotten)
			most = MAX_OF(most, k->owners.at[number].count);
	return most;
}

/* ---- columns ---- */

/* The words that the columns in front of this one take. */
static size_t words_before(const struct block *b, enum column column)
{
	size_t bits = 0;
	for (uint32_t c = 0; c < column; c++)
		bits += b->bits[c];
	return bits * (ROWS / 64);
}

static uint64_t cell(const struct block *b, enum column column, uint32_t row)
{
	uint32_t bits = b->bits[column], at = row * bits, shift = at % 64;
	if (bits == 0)
		return b->base[column];
	const uint64_t *word = b->words + words_before(b, column) + at / 64;
	uint64_t value = word[0] >> shift | (shift + bits > 64 ? word[1] << (64 - shift) : 0);
	return b->base[column] + (value & UINT64_MAX >> (64 - bits));
}

static void block_pack(struct tasks *t, struct block *b)
{
	uint64_t *wide = b->words;
	for (size_t c = 0; c < COLUMNS; c++) {
		uint64_t low = UINT64_MAX, high = 0;
		for (size_t row = 0; row < ROWS; row++) {
			low = MIN_OF(low, wide[c * ROWS + row]);
			high = MAX_OF(high, wide[c * ROWS + row]);
		}
		b->base[c] = low;
		b->bits[c] = (uint8_t)(64 - __builtin_clzll((high - low) | 1) - (high == low));
	}
	size_t bytes = words_before(b, COLUMNS) * sizeof *wide;
	b->words = mem_resize(t, NULL, 0, bytes);
	if (b->words)
		memset(b->words, 0, bytes);
	for (size_t c = 0; b->words && c < COLUMNS; c++) {
		uint64_t *words = b->words + words_before(b, (enum column)c);
		for (uint32_t row = 0, bits = b->bits[c]; bits > 0 && row < ROWS; row++) {
			uint64_t value = wide[c * ROWS + row] - b->base[c];
			uint32_t at = row * bits, shift = at % 64;
			words[at / 64] |= value << shift;
			if (shift + bits > 64)
				words[at / 64 + 1] |= value >> (64 - shift);
		}
	}
	(void)mem_resize(t, wide, sizeof *wide * COLUMNS * ROWS, 0);
}

/* The upper half of a payload sum has its flags in the top three bits. Rotated to the bottom, they do not widen the column. */
static uint32_t rotate(uint32_t value, uint32_t left)
{
	return value << left | value >> (32 - left);
}

static struct key_entry entry_of(const struct slot *owners, const struct block *b, uint32_t row)
{
	uint64_t owner = cell(b, COLUMN_OWNER, row);
	return (struct key_entry){
		.name = b->rows[row].name, .time_ms = cell(b, COLUMN_TIME, row), .task = cell(b, COLUMN_TASK, row),
		.whose = owner ? owners[owner].value : 0, .ring = b->ring,
		.payload = (uint64_t)rotate((uint32_t)cell(b, COLUMN_SIZE, row), 32 - 3) << 32 | b->rows[row].crc,
	};
}

static bool is_forgotten(const struct slot *owners, const struct block *b, uint32_t row)
{
	const uint64_t owner = cell(b, COLUMN_OWNER, row);
	return owner != 0 && owners[owner].forgotten;
}

/* How many of these rows are forgotten. One turn may pass over all rows of a ring, so this avoids `cell`, which is slower. */
static uint32_t count_forgotten(const struct slot *owners, const struct block *b, uint32_t from, uint32_t to)
{
	const uint32_t bits = b->bits[COLUMN_OWNER];
	uint32_t count = 0;
	owners += b->base[COLUMN_OWNER];
	if (bits == 0)
		return owners->forgotten ? to - from : 0;
	const uint64_t *words = b->words + words_before(b, COLUMN_OWNER), mask = UINT64_MAX >> (64 - bits);
	for (uint32_t at = from * bits; at < to * bits; at += bits) {
		const uint32_t shift = at % 64;
		const uint64_t value = words[at / 64] >> shift | (shift + bits > 64 ? words[at / 64 + 1] << (64 - shift) : 0);
		count += owners[value & mask].forgotten;
	}
	return count;
}

/* ---- the hash table ---- */

static struct block *block_of(const struct key_table *k, uint32_t ref)
{
	return (struct block *)(uintptr_t)k->blocks.at[ref / ROWS].value;
}

static struct row *row_of(const struct key_table *k, uint32_t ref)
{
	return &block_of(k, ref)->rows[ref % ROWS];
}

static struct bucket *bucket_at(const struct key_table *k, uint32_t index)
{
	return &k->chunks[index / CHUNK_BUCKETS][index % CHUNK_BUCKETS];
}

static uint32_t top_bit(uint32_t value)
{
	return 1u << (31 - __builtin_clz(value));
}

static struct bucket *bucket_of(const struct key_table *k, struct key_name name)
{
	uint64_t hash = (name.at[0] ^ k->seed) * 0x9e3779b97f4a7c15u;
	hash = (hash ^ hash >> 32 ^ name.at[1]) * 0xbf58476d1ce4e5b9u;
	uint32_t top = top_bit(k->buckets), index = (uint32_t)(hash >> 32) & (2 * top - 1);
	return bucket_at(k, index < k->buckets ? index : index - top);
}

static uint16_t marks_of(struct key_name name)
{
	return (uint16_t)(1u << name.at[1] % 16 | 1u << name.at[1] / 16 % 16);
}

void key_table_prefetch(const struct key_table *k, struct key_name name)
{
	if (k->buckets > 0)
		prefetch(bucket_of(k, name), sizeof(struct bucket));
}

static void chain_in(struct key_table *k, uint32_t ref)
{
	struct row *row = row_of(k, ref);
	struct bucket *bucket = bucket_of(k, row->name);
	row->next = bucket->first;
	bucket->first = ref;
	bucket->marks |= marks_of(row->name);
}

static void chain_out(struct key_table *k, uint32_t ref)
{
	const struct row *gone = row_of(k, ref);
	struct bucket *bucket = bucket_of(k, gone->name);
	if (bucket->first == ref)
		bucket->first = gone->next;

	bucket->marks = 0;
	for (uint32_t at = bucket->first; at != 0;) {
		struct row *row = row_of(k, at);
		bucket->marks |= marks_of(row->name);
		if (row->next == ref)
			row->next = gone->next;
		at = row->next;
	}
}

/* After the number of buckets has changed: moves the rows of this one to where they belong now. */
static void rechain(struct key_table *k, uint32_t index)
{
	uint32_t ref = bucket_at(k, index)->first;
	*bucket_at(k, index) = (struct bucket){ 0 };
	for (uint32_t next; ref != 0; ref = next) {
		next = row_of(k, ref)->next;
		chain_in(k, ref);
	}
}

/* Loads the chains of the buckets that are split next. Walking them side by side lets the cache misses of their rows overlap. */
static void prefetch_splits(const struct key_table *k, uint32_t first)
{
	uint32_t refs[SPLITS_AHEAD], count = 0;
	for (uint32_t i = 0; i < SPLITS_AHEAD; i++) {
		refs[count] = bucket_at(k, first + i)->first;
		count += refs[count] != 0;
	}

	while (count > 0) {
		for (uint32_t i = 0; i < count; i++)
			prefetch(row_of(k, refs[i]), sizeof(struct row));

		uint32_t left = 0;
		for (uint32_t i = 0; i < count; i++) {
			refs[left] = row_of(k, refs[i])->next;
			left += refs[left] != 0;
		}
		count = left;
	}
}

static void bucket_add(struct key_table *k)
{
	uint32_t index = k->buckets++, chunk = index / CHUNK_BUCKETS;
	if (index >= CHUNK_BUCKETS && index % SPLITS_AHEAD == 0)
		prefetch_splits(k, index - top_bit(index));

	if (chunk == k->chunk_cap) {
		k->chunk_cap = 2 * chunk + 1;
		k->chunks = mem_resize(k->t, k->chunks, chunk * sizeof(void *), k->chunk_cap * sizeof(void *));
	}
	if (index % CHUNK_BUCKETS == 0)
		k->chunks[chunk] = mem_resize(k->t, NULL, 0, CHUNK_BUCKETS * sizeof **k->chunks);
	*bucket_at(k, index) = (struct bucket){ 0 };
	if (index > 0)
		rechain(k, index - top_bit(index));
}

static void bucket_remove(struct key_table *k)
{
	uint32_t index = --k->buckets;
	rechain(k, index);
	if (index % CHUNK_BUCKETS == 0)
		(void)mem_resize(k->t, k->chunks[index / CHUNK_BUCKETS], CHUNK_BUCKETS * sizeof **k->chunks, 0);
}

void key_table_reserve(struct key_table *k, uint64_t count)
{
	while ((uint64_t)k->buckets * ROWS_PER_BUCKET < count)
		bucket_add(k);
}

struct key_entry key_table_find(const struct key_table *k, struct key_name name)
{
	struct key_entry found = { .task = 0 };
	const struct bucket *bucket = k->buckets ? bucket_of(k, name) : NULL;
	if (!bucket || (marks_of(name) & ~bucket->marks) != 0)
		return found;

	for (uint32_t ref = bucket->first; ref != 0; ref = row_of(k, ref)->next) {
		const struct block *b = block_of(k, ref);
		const struct key_name *other = &b->rows[ref % ROWS].name;
		if (other->at[0] != name.at[0] || other->at[1] != name.at[1] || ref % ROWS < b->first || is_forgotten(k->owners.at, b, ref % ROWS))
			continue;
		const struct key_entry e = entry_of(k->owners.at, b, ref % ROWS);
		if (e.task != found.task ? e.task > found.task : e.ring != found.ring ? e.ring > found.ring : e.time_ms > found.time_ms)
			found = e;
	}
	return found;
}

/* ---- rings ---- */

static struct block *block_add(struct key_table *k, uint32_t ring)
{
	struct ring *r = &k->rings[ring];
	(void)key_table_sweep(k, 2); /* so that blocks go faster than they come */
	struct block *b = mem_resize(k->t, NULL, 0, sizeof *b);
	*b = (struct block){ .bits = { 64, 64, 64, 64 }, .id = slot_take(k->t, &k->blocks, (uintptr_t)b), .ring = ring };
	ENSURE(b->id <= UINT32_MAX / ROWS);
	b->words = mem_resize(k->t, NULL, 0, sizeof *b->words * COLUMNS * ROWS);
	*(r->last ? &r->last->next : &r->first) = b;
	r->last = b;
	return b;
}

static void block_free(struct key_table *k, struct block *b)
{
	slot_give(&k->blocks, b->id);
	(void)mem_resize(k->t, b->words, words_before(b, COLUMNS) * sizeof *b->words, 0);
	(void)mem_resize(k->t, b, sizeof *b, 0);
}

void key_table_add(struct key_table *k, const struct key_entry *e)
{
	struct ring *r = &k->rings[e->ring];
	struct block *b = r->last && r->last->count < ROWS ? r->last : block_add(k, e->ring);
	const uint64_t cells[COLUMNS] = { e->task, e->time_ms, rotate((uint32_t)(e->payload >> 32), 3), owner_take(k, e) };
	uint32_t row = b->count++;
	for (size_t c = 0; c < COLUMNS; c++)
		b->words[c * ROWS + row] = cells[c];
	b->rows[row] = (struct row){ e->name, (uint32_t)e->payload, 0 };
	key_table_reserve(k, ++k->chained);
	chain_in(k, b->id * ROWS + row);
	r->count++;
	k->count++;
	if (b->count == ROWS)
		block_pack(k->t, b);
}

uint64_t key_table_count(const struct key_table *k)
{
	return k->count - k->forgotten - k->rings[KEY_RING_GROUPS].count;
}

uint64_t key_table_ring_count(const struct key_table *k, uint32_t ring)
{
	return k->rings[ring].count;
}

uint64_t key_table_front(const struct key_table *k, uint32_t ring)
{
	const struct block *b = k->rings[ring].first;
	return b ? cell(b, COLUMN_TIME, b->first) : UINT64_MAX;
}

/* The rows are all in its first block. */
static void drop_oldest(struct key_table *k, struct ring *r, uint32_t rows)
{
	struct block *b = r->first;
	r->count -= rows;
	k->count -= rows;
	b->first += (uint16_t)rows;
	if (b->first < b->count)
		return;
	r->first = b->next;
	if (!r->first)
		r->last = NULL;
	b->next_spent = k->spent;
	k->spent = b;
}

/* Invariant 5. The numbers of forgotten owners are given back together, when the last such row has left. */
static void drop_forgotten(struct key_table *k, struct ring *r)
{
	for (struct block *b; k->forgotten > 0 && (b = r->first) != NULL && is_forgotten(k->owners.at, b, b->first);) {
		const uint32_t rows = b->first == 0 && count_forgotten(k->owners.at, b, 0, b->count) == b->count ? b->count : 1;
		drop_oldest(k, r, rows);
		k->forgotten -= rows;
		for (uint32_t number = 1; k->forgotten == 0 && number <= k->owners.used; number++)
			if (k->owners.at[number].forgotten)
				slot_give(&k->owners, number);
	}
}

uint64_t key_table_drop(struct key_table *k, uint32_t ring, uint64_t until_ms, uint64_t most)
{
	struct ring *r = &k->rings[ring];
	uint64_t dropped = 0;
	for (; dropped < most && r->first && cell(r->first, COLUMN_TIME, r->first->first) <= until_ms; dropped++) {
		owner_give(k, (uint32_t)cell(r->first, COLUMN_OWNER, r->first->first));
		drop_oldest(k, r, 1);
		drop_forgotten(k, r);
	}
	return dropped;
}

void key_table_forget_owner(struct key_table *k, uint64_t whose)
{
	struct map64_slot *known = map64_find(&k->owner_numbers, owner_key(whose));
	if (!known)
		return;
	k->owners.at[known->value].forgotten = true;
	k->forgotten += k->owners.at[known->value].count;
	map64_remove(&k->owner_numbers, known);
	for (uint32_t ring = 0; ring < KEY_RINGS; ring++)
		drop_forgotten(k, &k->rings[ring]);
}

uint64_t key_table_droppable(const struct key_table *k, uint32_t ring, uint64_t until_ms)
{
	uint64_t count = 0;
	for (const struct block *b = k->rings[ring].first; b && cell(b, COLUMN_TIME, b->count - 1u) <= until_ms; b = b->next)
		count += (uint64_t)b->count - b->first;
	return count;
}

bool key_table_sweep(struct key_table *k, uint32_t blocks)
{
	if (k->snapshots.first)
		return false;
	for (; blocks > 0 && k->spent; blocks--) {
		struct block *b = k->spent;
		k->spent = b->next_spent;
		for (uint32_t row = 0; row < b->count; row++) {
			chain_out(k, b->id * ROWS + row);
			if (--k->chained + ROWS < (uint64_t)(k->buckets - 1) * ROWS_PER_BUCKET / 8 * 7)
				bucket_remove(k);
		}
		block_free(k, b);
	}
	return k->spent != NULL;
}

/* ---- snapshots ---- */

struct key_snapshot {
	struct chain_node of_table;
	struct cursor { const struct block *block; uint64_t left; uint32_t row; } start[KEY_RINGS], at[KEY_RINGS], counting;
	uint64_t forgotten[KEY_RINGS];
	uint32_t counted_rings; /* with the one that `counting` is in */
	bool has_forgotten;
	struct slot owners[]; /* a copy, because the table reuses the numbers */
};

struct key_snapshot *key_snapshot_new(struct key_table *k)
{
	struct key_snapshot *s = calloc(1, sizeof *s + (k->owners.used + 1u) * sizeof *s->owners);
	ENSURE(s != NULL);
	for (uint32_t number = 1; number <= k->owners.used; number++)
		s->owners[number] = k->owners.at[number];
	for (uint32_t ring = 0; ring < KEY_RINGS; ring++) {
		const struct ring *r = &k->rings[ring];
		s->start[ring] = (struct cursor){ r->first, r->count, r->first ? r->first->first : 0 };
	}
	s->has_forgotten = k->forgotten > 0;
	chain_append(&k->snapshots, &s->of_table);
	return s;
}

void key_snapshot_free(struct key_snapshot *s)
{
	chain_leave(&s->of_table);
	free(s);
}

void key_snapshot_rewind(struct key_snapshot *s)
{
	memcpy(s->at, s->start, sizeof s->at);
}

/* Moves the cursor to the next block. Returns the end of its rows in the one that it has left. */
static uint32_t cursor_advance(struct cursor *c)
{
	const uint32_t end = (uint32_t)MIN_OF(c->row + c->left, (uint64_t)ROWS);
	*c = (struct cursor){ c->block->next, c->left - (end - c->row), 0 };
	return end;
}

bool key_snapshot_count_more(struct key_snapshot *s)
{
	while (s->has_forgotten && s->counting.left == 0 && s->counted_rings < KEY_RINGS)
		s->counting = s->start[s->counted_rings++];
	const struct cursor c = s->counting;
	if (c.left > 0)
		s->forgotten[s->counted_rings - 1] += count_forgotten(s->owners, c.block, c.row, cursor_advance(&s->counting));
	return c.left > 0;
}

uint64_t key_snapshot_count(const struct key_snapshot *s, uint32_t ring)
{
	return s->start[ring].left - s->forgotten[ring];
}

bool key_snapshot_each(struct key_snapshot *s, uint32_t ring, void (*each)(void *ctx, const struct key_entry *e), void *ctx)
{
	const struct cursor c = s->at[ring];
	if (c.left == 0)
		return false;
	const uint32_t end = cursor_advance(&s->at[ring]), forgotten = s->has_forgotten ? count_forgotten(s->owners, c.block, c.row, end) : 0;
	for (uint32_t row = c.row, left = end - c.row - forgotten; left > 0; row++) {
		if (forgotten > 0 && is_forgotten(s->owners, c.block, row))
			continue;
		const struct key_entry e = entry_of(s->owners, c.block, row);
		each(ctx, &e);
		left--;
	}
	return true;
}

/* ---- the table as a whole ---- */

struct key_table *key_table_new(struct tasks *t, uint64_t seed)
{
	struct key_table *k = mem_resize(t, NULL, 0, sizeof *k);
	*k = (struct key_table){ .t = t, .seed = seed };
	return k;
}

static void blocks_free(struct key_table *k, struct block *b)
{
	for (struct block *next; b; b = next) {
		next = b->next;
		block_free(k, b);
	}
}

void key_table_free(struct key_table *k)
{
	for (uint32_t ring = 0; ring < KEY_RINGS; ring++)
		blocks_free(k, k->rings[ring].first);
	for (struct block *b; (b = k->spent) != NULL; block_free(k, b))
		k->spent = b->next_spent;
	while (k->snapshots.first)
		chain_leave(k->snapshots.first);
	for (uint32_t chunk = 0; chunk * CHUNK_BUCKETS < k->buckets; chunk++)
		(void)mem_resize(k->t, k->chunks[chunk], CHUNK_BUCKETS * sizeof **k->chunks, 0);
	(void)mem_resize(k->t, k->chunks, k->chunk_cap * sizeof(void *), 0);
	(void)mem_resize(k->t, k->blocks.at, k->blocks.cap * sizeof *k->blocks.at, 0);
	(void)mem_resize(k->t, k->owners.at, k->owners.cap * sizeof *k->owners.at, 0);
	map64_free(&k->owner_numbers, &k->t->memory);
	(void)mem_resize(k->t, k, sizeof *k, 0);
}
