/* broker/events/event_seen.c: see event_seen.h. In the flow: publish -> SEEN -> match.
 *
 * 1. Runs of one hi lie in one chain of the hash table; none overlap, and neighbours that touch are joined.
 * 2. Memory is bounded: a new run takes the place of an old one. */
#include "event_seen.h"

#include "broker/state/portion.h"
#include "wire/base/chain.h"
#include "wire/base/hash_table.h"

struct run {
	uint64_t hi, from, to;      /* from <= id < to */
	uint64_t whose;
	struct hash_node in_table;
	struct chain_node in_list;  /* by_touch or free */
};
struct seen {
	uint64_t seed;
	struct map64 portions;
	uint32_t used;
	struct chain by_touch, free; /* by_touch: oldest first */
	struct hash_table by_hi;
	struct run runs[SEEN_RUNS];
};

struct seen *seen_new(uint64_t seed)
{
	struct seen *w = calloc(1, sizeof *w);
	ENSURE(w != NULL);
	w->seed = seed;
	return w;
}

void seen_free(struct seen *w)
{
	map64_free(&w->portions, NULL);
	hash_table_free(&w->by_hi);
	free(w);
}

uint32_t seen_count(const struct seen *w)
{
	return w->by_hi.count;
}

static uint64_t hash_of(const struct seen *w, uint64_t hi)
{
	return (hi ^ w->seed) * 0x9e3779b97f4a7c15u >> 40;
}

static void run_drop(struct seen *w, struct run *r)
{
	hash_table_remove(&w->by_hi, &r->in_table);
	portion_give(&w->portions, r->whose, 1);
	chain_append(&w->free, &r->in_list);
}

uint32_t seen_look(struct seen *w, uint64_t hi, uint64_t lo, uint32_t count, bool *seen)
{
	uint64_t end = lo + count;
	*seen = false;
	for (struct hash_node *at = NULL; (at = hash_table_find(&w->by_hi, hash_of(w, hi), at)) != NULL;) {
		const struct run *r = CONTAINER_OF(at, struct run, in_table);
		if (r->hi != hi)
			continue;
		if (lo >= r->from && lo < r->to) {
			*seen = true;
			return (uint32_t)(MIN_OF(end, r->to) - lo);
		}
		if (r->from > lo && r->from < end)
			end = r->from;
	}
	return (uint32_t)(end - lo);
}

static struct run *run_take(struct seen *w)
{
	if (!w->free.last && w->used < SEEN_RUNS)
		return &w->runs[w->used++];

	while (!w->free.last) {
		struct run *oldest = CONTAINER_OF(w->by_touch.first, struct run, in_list);
		if (portion_spared(&w->portions, oldest->whose, SEEN_RUNS))
			chain_append(&w->by_touch, &oldest->in_list);
		else
			run_drop(w, oldest);
	}
	return CONTAINER_OF(w->free.last, struct run, in_list);
}

void seen_add(struct seen *w, uint64_t tenant, uint64_t hi, uint64_t lo, uint32_t count)
{
	struct run *before = NULL, *behind = NULL, *last = NULL;
	uint32_t of = 0;
	for (struct hash_node *at = NULL; (at = hash_table_find(&w->by_hi, hash_of(w, hi), at)) != NULL;) {
		struct run *r = CONTAINER_OF(at, struct run, in_table);
		if (r->hi != hi)
			continue;
		of++;
		last = r; /* the chain is newest first: this one was made earliest */
		if (r->to == lo)
			before = r;
		else if (r->from == lo + count)
			behind = r;
	}
	if (before) {
		before->to = lo + count;
		if (behind) { /* the gap between the two is filled */
			before->to = behind->to;
			run_drop(w, behind);
		}
		chain_append(&w->by_touch, &before->in_list);
		return;
	}
	if (of >= SEEN_RUNS_OF)
		run_drop(w, last);
	struct run *r = run_take(w);
	chain_leave(&r->in_list);
	*r = (struct run){ .hi = hi, .from = lo, .to = lo + count, .whose = tenant | 1 };
	portion_take(&w->portions, tenant | 1, 1, NULL);
	hash_table_add(&w->by_hi, &r->in_table, hash_of(w, hi));
	chain_append(&w->by_touch, &r->in_list);
}
