/* broker/clock/timekeeper.c: follows the log's time from leader to leader, and finds the date by majority. See timekeeper.h. */
#include "timekeeper.h"

enum { AGREE_MS = 100, APART_MS = 20 }; /* a report confirms another if it differs by no more, and has arrived at least so much later */

static uint64_t distance(uint64_t a, uint64_t b) { return a > b ? a - b : b - a; }

/* ---- the log's time ---- */

/* Reports that were held up together arrive together, so they do not confirm each other. */
static bool confirms_last(struct timekeeper *k, uint64_t now_ms, const struct time_report *r, int64_t offset_ms)
{
	bool agrees = k->last.term == r->term && distance(now_ms + (uint64_t)k->last.offset_ms, r->time_ms) <= AGREE_MS;
	if (agrees && (now_ms < k->last.at_ms + APART_MS || (r->derived && r->own_index < k->last.index)))
		return false;
	k->last.term = r->term;
	k->last.at_ms = now_ms;
	k->last.index = r->index;
	k->last.offset_ms = offset_ms;
	return agrees;
}

static void note_clock(struct timekeeper *k, uint64_t now_ms, const struct time_report *r)
{
	struct peer_clock *slot = k->clocks;
	for (struct peer_clock *c = k->clocks; c < k->clocks + COUNT_OF(k->clocks) && slot->id != r->id; c++)
		if (c->id == r->id || c->at_ms < slot->at_ms)
			slot = c;
	*slot = (struct peer_clock){ r->id, now_ms, (int64_t)(r->wall_ms - now_ms) };
}

void timekeeper_hear(struct timekeeper *k, uint64_t now_ms, const struct time_report *report)
{
	int64_t offset_ms = (int64_t)(report->time_ms - now_ms);
	note_clock(k, now_ms, report);
	if (report->term == 0 || report->term < k->term)
		return;
	/* An earlier time from the same leader is a delayed message, unless it is repeated: then the monotonic clocks have drifted. */
	bool confirmed = report->leads && confirms_last(k, now_ms, report, offset_ms);
	bool newer = report->term > k->term || (report->leads && offset_ms > k->offset_ms);
	if (confirmed || (newer && !report->derived))
		timekeeper_lead(k, now_ms, report->term, report->time_ms);
}

void timekeeper_lead(struct timekeeper *k, uint64_t now_ms, uint64_t term, uint64_t time_ms)
{
	k->term = term;
	k->offset_ms = (int64_t)(time_ms - now_ms);
}

uint64_t timekeeper_time(const struct timekeeper *k, uint64_t now_ms)
{
	return k->term ? now_ms + (uint64_t)k->offset_ms : 0;
}

/* ---- the date ---- */

struct ballot { uint64_t dates[RAFT_MEMBERS_MAX + 1]; uint32_t count, voters; }; /* latest first */

static void ballot_add(struct ballot *b, uint64_t date_ms)
{
	ENSURE(b->count < COUNT_OF(b->dates));
	uint32_t i = b->count++;
	for (; i > 0 && b->dates[i - 1] < date_ms; i--)
		b->dates[i] = b->dates[i - 1];
	b->dates[i] = date_ms;
}

/* The wall clocks of the voters that are heard. */
static struct ballot ballot_of(const struct timekeeper *k, const struct time_view *v)
{
	struct ballot b = { .count = 0 };
	for (const struct raft_member *m = v->members->at; m < v->members->at + v->members->count; m++) {
		const struct peer_clock *c = k->clocks, *end = c + COUNT_OF(k->clocks);
		if (!m->votes)
			continue;
		b.voters++;
		while (m->id != v->id && c < end && c->id != m->id)
			c++;
		if (m->id == v->id)
			ballot_add(&b, v->wall_ms);
		else if (c < end && v->now_ms < c->at_ms + k->fresh_ms)
			ballot_add(&b, v->now_ms + (uint64_t)c->offset_ms);
	}
	return b;
}

uint64_t timekeeper_date(struct timekeeper *k, const struct time_view *view, uint64_t expected_ms)
{
	struct ballot b = ballot_of(k, view);
	while (b.count < (b.voters | 1))
		ballot_add(&b, expected_ms);
	uint64_t median = b.dates[b.count / 2];
	/* Two thresholds, or a clock that is off by just that much would move the date back and forth. */
	k->outvoted = distance(view->wall_ms, median) > (k->outvoted ? CLOCK_OFF_MS / 2 : CLOCK_OFF_MS);
	if (!k->outvoted)
		return view->wall_ms;
	return distance(expected_ms, median) <= CLOCK_OFF_MS / 2 ? expected_ms : median; /* a report is late by a varying amount */
}

uint64_t timekeeper_date_after_outage(const struct timekeeper *k, const struct time_view *view, uint64_t last_ms)
{
	const struct ballot b = ballot_of(k, view);
	uint32_t majority = b.voters / 2 + 1, early = 0;
	if (b.count == 0)
		return last_ms;
	while (early < b.count && b.dates[b.count - 1 - early] + CLOCK_OFF_MS < last_ms)
		early++;
	/* The latest date that a majority has reached. A minority that shows a date before the last entry yields to a clock nearer to it. */
	uint32_t i = MIN_OF(majority, b.count) - 1;
	while (i > 0 && i >= b.count - early && early < majority && distance(b.dates[i - 1], last_ms) <= distance(b.dates[i], last_ms))
		i--;
	uint64_t date_ms = b.dates[i];
	return distance(view->wall_ms, date_ms) <= CLOCK_OFF_MS ? view->wall_ms : date_ms;
}
