/* broker/tasks/topics_taken.c: ids of events that are kept, so that one that is published again is not kept twice, also after a restart.
 *
 *   publish -> topics_taken? -> propose with what is kept -> log ... commit -> apply -> TAKEN
 *
 * Events that nobody keeps are not here: who subscribes to them has no place in the log either.
 *
 * Invariants
 *  1. Ids of a publisher count on. A page has a bit for each of TAKEN_IDS neighbours, so a publisher has few pages, whatever it publishes
 *     between two events that are kept.
 *  2. Of a publisher at most TAKEN_PAGES_OF pages are kept: a new one takes the place of the one so many pages away. That is more than a
 *     client may have without an answer.
 *  3. Of all publishers at most TAKEN_PAGES: the one that was added to longest ago goes first, unless its vnet has few. Looking
 *     changes nothing. */
#include "broker/state/hash.h"
#include "tasks_impl.h"
#include "topics.h"
#include "broker/records/topics_record.h"
#include "wire/base/chain.h"
#include "wire/base/hash_table.h"

enum { TAKEN_PAGES = 16384, TAKEN_PAGES_OF = 32, TAKEN_IDS = 1024 };

struct page { /* in a checkpoint: the first four */
	uint64_t vnet, hi, number;         /* ids from number * TAKEN_IDS on */
	uint64_t bits[TAKEN_IDS / 64];
	struct hash_node in_table;
	struct chain_node in_age;
};
enum { PAGE_STORED = offsetof(struct page, in_table) };
_Static_assert(PAGE_STORED == 152, "on disk");

struct taken {
	uint64_t seed;                  /* of the table: clients choose their ids */
	struct map64 portions;
	struct chain by_age;            /* by the last addition, oldest first */
	struct hash_table table;
	struct page pages[TAKEN_PAGES]; /* memory that is not used is not there */
};

/* ---- pages ---- */

static uint64_t vnet_hash(struct span vnet)
{
	static const struct hash_key open = { { 0, 0 } }; /* only operators name vnets */
	return bytes_hash_keyed(vnet, &open, 0);
}

static uint64_t page_hash(const struct taken *w, uint64_t vnet, uint64_t hi, uint64_t number)
{
	const uint64_t key[3] = { vnet, hi, number % TAKEN_PAGES_OF };
	return bytes_hash(span_of(key, sizeof key), w->seed);
}

/* The page with this number, or the one whose place it would take. */
static struct page *page_find(struct taken *w, uint64_t vnet, uint64_t hi, uint64_t number)
{
	uint64_t hash = page_hash(w, vnet, hi, number);
	for (struct hash_node *at = NULL; (at = hash_table_find(&w->table, hash, at)) != NULL;) {
		struct page *p = CONTAINER_OF(at, struct page, in_table);
		if (p->hi == hi && p->vnet == vnet && p->number % TAKEN_PAGES_OF == number % TAKEN_PAGES_OF)
			return p;
	}
	return NULL;
}

static struct page *page_new(struct taken *w, uint64_t vnet, uint64_t hi, uint64_t number)
{
	bool full = w->table.count == TAKEN_PAGES;
	struct page *p = full ? CONTAINER_OF(w->by_age.first, struct page, in_age) : &w->pages[w->table.count];
	while (full && portion_spared(&w->portions, p->vnet | 1, TAKEN_PAGES)) {
		chain_append(&w->by_age, &p->in_age);
		p = CONTAINER_OF(w->by_age.first, struct page, in_age);
	}
	if (full) {
		hash_table_remove(&w->table, &p->in_table);
		chain_leave(&p->in_age);
		portion_give(&w->portions, p->vnet | 1, 1);
	}
	portion_take(&w->portions, vnet | 1, 1, NULL);
	*p = (struct page){ .vnet = vnet, .hi = hi, .number = number };
	hash_table_add(&w->table, &p->in_table, page_hash(w, vnet, hi, number));
	chain_append(&w->by_age, &p->in_age);
	return p;
}

static struct taken *taken_of(struct tasks *t)
{
	if (t->taken)
		return t->taken;
	t->taken = calloc(1, sizeof *t->taken);
	ENSURE(t->taken != NULL);
	t->taken->seed = t->config.seed;
	return t->taken;
}

void taken_free(struct tasks *t)
{
	if (!t->taken)
		return;

	map64_free(&t->taken->portions, NULL);
	hash_table_free(&t->taken->table);
	free(t->taken);
}

static void add(struct taken *w, uint64_t vnet, struct event_id id, uint32_t count)
{
	struct page *p = NULL;
	for (; count > 0; count--, id.lo++) {
		uint64_t number = id.lo / TAKEN_IDS;
		if (!p || p->number != number) {
			p = page_find(w, vnet, id.hi, number);
			if (!p)
				p = page_new(w, vnet, id.hi, number);
			chain_append(&w->by_age, &p->in_age);
		}
		if (p->number != number) {
			p->number = number;
			memset(p->bits, 0, sizeof p->bits);
		}
		p->bits[id.lo % TAKEN_IDS / 64] |= 1ull << (id.lo % 64);
	}
}

uint32_t topics_taken(const struct tasks *t, struct span vnet, struct event_id id, uint32_t count, bool *taken)
{
	const struct page *p = NULL;
	uint64_t hash = vnet_hash(vnet);
	*taken = false;
	for (uint32_t i = 0; t->taken && i < count; i++) {
		uint64_t lo = id.lo + i, number = lo / TAKEN_IDS;
		if (i == 0 || lo % TAKEN_IDS == 0)
			p = page_find(t->taken, hash, id.hi, number);
		bool known = p && p->number == number && p->bits[lo % TAKEN_IDS / 64] >> (lo % 64) & 1;
		if (i == 0)
			*taken = known;
		if (known != *taken)
			return i;
	}
	return count;
}

/* ---- records ---- */

bool topics_propose_taken(struct log *log, struct span vnet, struct event_id id, uint32_t count)
{
	const struct rec_taken rec = { .version = REC_VERSION, .vnet_size = (uint8_t)vnet.len, .count = count, .id_hi = id.hi, .id_lo = id.lo };
	uint64_t addr;
	uint8_t *body = log_append(log, REC_TAKEN, sizeof rec + vnet.len, &addr);
	if (!body)
		return false;
	memcpy(body, &rec, sizeof rec);
	if (vnet.len > 0)
		memcpy(body + sizeof rec, vnet.data, vnet.len);
	return true;
}

void apply_taken(struct tasks *t, const struct log_record *record, struct applied *out)
{
	struct taken_view v;
	enum err e = rec_taken_read(record->body, &v);
	ENSURE(e == ERR_OK);
	out->origin = APPLIED_PUBLISH;
	add(taken_of(t), vnet_hash(v.vnet), (struct event_id){ v.fixed.id_hi, v.fixed.id_lo }, v.fixed.count);
}

/* ---- checkpoint ---- */

void topics_taken_put(const struct tasks *t, struct buf *out)
{
	const struct taken *w = t->taken;
	const uint32_t head[2] = { w ? w->table.count : 0, 0 };
	buf_append(out, head, sizeof head);
	for (struct chain_node *at = w ? w->by_age.first : NULL; at; at = at->next)
		buf_append(out, CONTAINER_OF(at, struct page, in_age), PAGE_STORED);
}

bool topics_taken_any(const struct tasks *t)
{
	return t->taken != NULL;
}

enum err topics_taken_get(struct tasks *t, struct span section, char text[256])
{
	struct reader r = { .rest = section };
	uint32_t head[2];
	read_into(&r, head, sizeof head);
	bool good = !r.failed && head[0] <= TAKEN_PAGES && r.rest.len == (size_t)head[0] * PAGE_STORED;
	for (uint32_t i = 0; good && i < head[0]; i++) {
		struct page x = { 0 };
		read_into(&r, &x, PAGE_STORED);
		good = !page_find(taken_of(t), x.vnet, x.hi, x.number);
		if (good)
			memcpy(page_new(t->taken, x.vnet, x.hi, x.number)->bits, x.bits, sizeof x.bits);
	}
	if (good)
		return ERR_OK;
	(void)snprintf(text, 256, "the checkpoint's section of event ids is invalid at byte %zu", section.len - r.rest.len);
	return ERR_DAMAGED;
}
