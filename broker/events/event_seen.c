/* broker/events/event_seen.c: see event_seen.h. In the flow: publish -> SEEN -> match.
 *
 * 1. Runs of one hi lie in one chain of the hash table; none overlap, and neighbours that touch are joined.
 * 2. Memory is bounded: a new run takes the place of an old one. */
#include "event_seen.h"

#include "broker/state/portion.h"
#include "wire/base/hash_table.h"

struct run {
	uint64_t hi, from, to;      /* from <= id < to */
	uint64_t whose;
	struct hash_node in_table;
	uint32_t older, newer;      /* by touch: 1 + index */
};
struct seen {
	uint64_t seed;
	struct map64 portions;
	uint32_t used, oldest, newest;
	uint32_t free;              /* by newer */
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

static void age_unlink(struct seen *w, uint32_t id)
{
	struct run *r = &w->runs[id - 1];
	*(r->older ? &w->runs[r->older - 1].newer : &w->oldest) = r->newer;
	*(r->newer ? &w->runs[r->newer - 1].older : &w->newest) = r->older;
}

static void age_push(struct seen *w, uint32_t id)
{
	struct run *r = &w->runs[id - 1];
	r->older = w->newest;
	r->newer = 0;
	*(w->newest ? &w->runs[w->newest - 1].newer : &w->oldest) = id;
	w->newest = id;
}

static void run_drop(struct seen *w, uint32_t id)
{
	struct run *r = &w->runs[id - 1];
	hash_table_remove(&w->by_hi, &r->in_table);
	portion_give(&w->portions, r->whose, 1);
	age_unlink(w, id);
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

static uint32_t run_take(struct seen *w)
{
	uint32_t id = w->free;
	if (id) {
		w->free = w->runs[id - 1].newer;
		return id;
	}
	if (w->used < SEEN_RUNS)
		return ++w->used;
	for (id = w->oldest; portion_spared(&w->portions, w->runs[id - 1].whose, SEEN_RUNS); id = w->oldest) {
		age_unlink(w, id);
		age_push(w, id);
	}
	run_drop(w, id);
	return id;
}

void seen_add(struct seen *w, uint64_t tenant, uint64_t hi, uint64_t lo, uint32_t count)
{
	uint32_t before = 0, behind = 0, of = 0, last = 0;
	for (struct hash_node *at = NULL; (at = hash_table_find(&w->by_hi, hash_of(w, hi), at)) != NULL;) {
		const struct run *r = CONTAINER_OF(at, struct run, in_table);
		if (r->hi != hi)
			continue;
		uint32_t id = (uint32_t)(r - w->runs) + 1;
		of++;
		last = id; /* the chain is newest first: this one was made earliest */
		if (r->to == lo)
			before = id;
		else if (r->from == lo + count)
			behind = id;
	}
	if (before) {
		struct run *r = &w->runs[before - 1];
		r->to = lo + count;
		if (behind) { /* the gap between the two is filled */
			r->to = w->runs[behind - 1].to;
			run_drop(w, behind);
			w->runs[behind - 1].newer = w->free;
			w->free = behind;
		}
		age_unlink(w, before);
		age_push(w, before);
		return;
	}
	if (of >= SEEN_RUNS_OF)
		run_drop(w, last);
	uint32_t id = of >= SEEN_RUNS_OF ? last : run_take(w);
	w->runs[id - 1] = (struct run){ .hi = hi, .from = lo, .to = lo + count, .whose = tenant | 1 };
	portion_take(&w->portions, tenant | 1, 1, NULL);
	hash_table_add(&w->by_hi, &w->runs[id - 1].in_table, hash_of(w, hi));
	age_push(w, id);
}
