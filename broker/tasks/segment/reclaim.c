/* broker/tasks/segment/reclaim.c: see reclaim.h. */
#include "reclaim.h"

enum {
	OVERHEAD_GUESS = 64, /* about the least that a copy adds; a guess that is too high would never be corrected */
	GAIN_PARTS = 8,
	RESTING_PARTS = 64,
};

/* Only the offsets of records are known. So a record is taken to reach to the next one with tasks, and its tasks to be equally large. */
static uint64_t payload_bytes(const struct task_segment *s, uint64_t segment_bytes)
{
	uint64_t sum = 0;
	for (uint32_t first = 0, end; first < s->count; first = end) {
		for (end = first + 1; end < s->count && s->offsets[end] == s->offsets[first];)
			end++;

		const uint64_t from = (uint64_t)s->offsets[first] * 8, to = end < s->count ? (uint64_t)s->offsets[end] * 8 : segment_bytes;
		sum += (to - from) * segment_count_live(s, first, end - first) / (end - first);
	}

	/* The live bits include the payloads that have been copied already. */
	return sum * payload_count(s) / s->live_count;
}

/* True if nearly as many are needed as at the last look. */
static bool is_resting(struct burden *b, uint32_t count)
{
	const bool resting = b->seen >= count && b->seen - count <= count / RESTING_PARTS;
	b->seen = count;
	return resting;
}

static uint64_t cost_of(const struct burden *b)
{
	return b->bytes + (uint64_t)b->weighed * MAX_OF(b->overhead, (uint32_t)OVERHEAD_GUESS);
}

static bool is_cheaper(struct reclaim_candidate a, struct reclaim_candidate b)
{
	return (uint64_t)a.cost * b.bytes < (uint64_t)b.cost * a.bytes;
}

void reclaim_add(struct reclaim *r, struct reclaim_candidate candidate)
{
	if (r->count == RECLAIM_SEGMENTS_MAX && !is_cheaper(candidate, r->best[r->count - 1]))
		return;
	r->count += r->count < RECLAIM_SEGMENTS_MAX;

	uint32_t at = r->count - 1;
	for (; at > 0 && is_cheaper(candidate, r->best[at - 1]); at--)
		r->best[at] = r->best[at - 1];
	r->best[at] = candidate;
}

uint32_t reclaim_consider(struct reclaim *r, uint32_t id, uint64_t bytes, struct task_segment *s, struct pinned *p)
{
	const uint32_t payloads = payload_count(s);
	const bool payloads_rest = payloads == 0 || is_resting(&s->burden, payloads), pins_rest = !p || is_resting(&p->burden, p->count);
	if (!payloads_rest || !pins_rest || (payloads == 0 && !p))
		return 0;

	/* After a start, the sizes of pins are guesses. At most, they have filled the segment. */
	const uint64_t pins_most = p ? bytes * p->count / p->ever : 0;
	uint32_t looks = 0;

	if (payloads > 0 && s->burden.weighed != payloads) {
		s->burden.weighed = payloads;
		s->burden.bytes = capped(payload_bytes(s, bytes));
		looks = s->count;
	}
	if (p && p->burden.weighed != p->count) {
		p->burden.weighed = p->count;
		p->burden.bytes = capped(MIN_OF(pinned_bytes(p), pins_most));
	}

	const uint64_t cost = (payloads > 0 ? cost_of(&s->burden) : 0) + (p ? cost_of(&p->burden) : 0);
	const uint64_t cost_max = r->urgent ? bytes - bytes / GAIN_PARTS : bytes / 2;
	if (cost <= cost_max && cost <= r->budget)
		reclaim_add(r, (struct reclaim_candidate){ .id = id, .bytes = capped(bytes), .cost = capped(cost),
							   .worst_cost = capped(MAX_OF(cost, pins_most)) });
	return looks;
}

static int by_number(const void *a, const void *b)
{
	const uint32_t x = *(const uint32_t *)a, y = *(const uint32_t *)b;
	return (x > y) - (x < y);
}

void reclaim_take(const struct reclaim *r, uint32_t count, uint32_t *ids, uint64_t *gain)
{
	for (uint32_t i = 0; i < count; i++) {
		ids[i] = r->best[i].id;
		*gain += r->best[i].bytes;
	}
	qsort(ids, count, sizeof *ids, by_number);
}

/* A round that exceeds the budget may free nothing, and the costs are estimates. So only a single segment may use over half of it. */
uint32_t reclaim_choose(const struct reclaim *r, uint32_t *ids, uint64_t *gain)
{
	uint64_t planned = 0, freed = 0;
	uint32_t count = 0;
	for (; count < r->count && (count == 0 || planned + r->best[count].worst_cost <= r->budget / 2); count++) {
		planned += r->best[count].worst_cost;
		freed += r->best[count].bytes - r->best[count].cost;
	}
	if (freed < r->least_gain)
		return 0;

	reclaim_take(r, count, ids, gain);
	return count;
}

void reclaim_note_overhead(struct reclaim *r, struct task_segment *s, uint32_t overhead)
{
	if (payload_count(s) == 0 || overhead <= s->burden.overhead)
		return;

	const uint64_t planned = cost_of(&s->burden);
	s->burden.overhead = overhead;
	r->misjudged = r->misjudged || cost_of(&s->burden) > planned + planned / GAIN_PARTS;
}

void reclaim_note_failure(struct task_segment *s, struct pinned *p)
{
	if (s)
		s->burden.bytes = UINT32_MAX;
	if (p)
		p->burden.bytes = UINT32_MAX;
}
