/* broker/tasks/segment/sparse.c: see sparse.h. */
#include "sparse.h"

#include "reclaim.h"

enum { SPARSE_DIVISOR = 8, NEW_DIVISOR = 8, COPIES_FEW = 1024 };

/* ---- one segment ---- */

/* Numbers [first, end) are of one record; `copies` runs of the segment have part of it: an event has a number for each of its queues. Adds
 * its payloads, and those of them that are needed. */
static void count_payloads(const struct task_segment *s, uint32_t first, uint32_t end, uint32_t copies, uint32_t *total, uint32_t *needed)
{
	uint32_t items = (end - first) / copies;
	if (copies == 1 || items * copies != end - first) { /* an event has as many for each queue */
		*total += end - first;
		*needed += segment_count_live(s, first, end - first);
		return;
	}
	*total += items;
	for (uint32_t i = 0; i < items; i++) {
		bool live = false;
		for (uint32_t k = 0; k < copies && !live; k++)
			live = segment_is_live(s, first + k * items + i);
		*needed += live;
	}
}

static bool payloads_sparse(const struct task_segment *s)
{
	uint32_t total = 0, needed = 0, run = 0;
	for (uint32_t first = 0, end; s->offsets && first < s->count; first = end) {
		for (end = first + 1; end < s->count && s->offsets[end] == s->offsets[first];)
			end++;
		while (run + 1 < s->run_count && s->runs[run + 1].first <= first)
			run++;
		uint32_t last = run;
		while (last + 1 < s->run_count && s->runs[last + 1].first < end)
			last++;
		count_payloads(s, first, end, last - run + 1, &total, &needed);
	}
	return (uint64_t)needed * SPARSE_DIVISOR < total;
}

/* Was it found dense, and is nearly all of that still there? */
static bool still_dense(uint32_t dense, uint32_t count)
{
	return dense > 0 && count > dense - dense / SPARSE_DIVISOR;
}

static bool has_few_payloads(struct task_segment *s, uint32_t *looks)
{
	if (still_dense(s->dense_live, s->live_count) || (uint64_t)payload_count(s) * SPARSE_DIVISOR >= s->count)
		return false;

	*looks += s->count;
	if (payloads_sparse(s))
		return true;
	s->dense_live = s->live_count;
	return false;
}

static bool is_sparse(const struct reclaim_candidate *c)
{
	return (uint64_t)c->cost * SPARSE_DIVISOR < c->bytes;
}

uint32_t sparse_consider(struct tasks *t, struct reclaim *r, uint64_t bytes, bool pressed, struct task_segment *s, struct pinned *p)
{
	const uint32_t payloads = payload_count(s), pins = p ? p->count : 0;
	if ((payloads == 0 && !p) || (p && still_dense(p->dense, pins)))
		return 0;

	/* The payloads' share includes their padding, so adding it would keep segments that are sparse. */
	const uint64_t payload_share = payloads > 0 ? bytes * payloads / s->count : 0;
	const uint64_t pin_cost = p ? pinned_bytes(p) : 0, cost = MAX_OF(pin_cost, payload_share);
	const struct reclaim_candidate candidate = { .id = p ? p->id : s->id, .bytes = capped(bytes), .cost = capped(cost), .pins = pins };

	const bool has_new_results = p && p->new_bytes * NEW_DIVISOR >= cost;
	const bool has_many_copies = p && MIN_OF(p->copies, pins) > COPIES_FEW;
	if (has_many_copies && !has_new_results && !pressed)
		return 0;

	if (!is_sparse(&candidate)) {
		if (!has_new_results || pin_cost + payload_share > bytes / 2)
			return 0;

		if (p->seen != pins) { /* they may be expiring, which is cheaper than a copy */
			p->seen = pins;
			t->sparse.waits = true;
			return 0;
		}
	}

	uint32_t looks = 0;
	if (payloads == 0 || has_few_payloads(s, &looks))
		reclaim_add(r, candidate);
	return looks;
}

/* ---- all of them ---- */

static uint32_t count_sparse(const struct reclaim *r)
{
	uint32_t count = 0;
	while (count < r->count && is_sparse(&r->best[count]))
		count++;
	return count;
}

/* Waits one more round for the candidates. Returns how many of them the wait has paid for. */
static uint32_t earn(struct sparse_pace *pace, const struct reclaim *r)
{
	const uint64_t earned = pace->earned + SPARSE_COPIES_PER_ROUND;
	uint64_t pins = 0;
	uint32_t paid = 0;
	for (uint32_t i = 0; i < r->count; i++) {
		pins += r->best[i].pins;
		paid += pins <= earned;
	}

	pace->earned = MIN_OF(earned, pins);
	pace->waits = pace->waits || paid < r->count;
	return paid;
}

uint32_t sparse_choose(struct tasks *t, const struct reclaim *r, bool pressed, uint32_t *ids, uint64_t *gain)
{
	const uint32_t count = pressed ? count_sparse(r) : earn(&t->sparse, r);
	reclaim_take(r, count, ids, gain);
	return count;
}

void sparse_spend(struct tasks *t, uint64_t pins)
{
	t->sparse.earned -= MIN_OF(t->sparse.earned, pins);
}

bool sparse_waits(const struct tasks *t)
{
	return t->sparse.waits;
}
