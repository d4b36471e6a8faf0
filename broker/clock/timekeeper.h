/* broker/clock/timekeeper.h: the log's time and the date in a cluster, where no single wall clock is trusted. See docs/adr/0027.
 *
 *   state of a peer -> timekeeper_hear -> the log's time, for a takeover;  the wall clocks of the voters -> the date, for every turn
 *
 * It does no I/O. `now_ms` is always this node's monotonic clock.
 *
 * Invariants
 *  1. The log's time passes from node to node as a monotonic reading. A delayed message makes it late, never early.
 *  2. Wall clocks set the log's time only if no reachable node has kept it: after all of them were restarted.
 *  3. While a majority of the voters' clocks agree, the other clocks change neither the time nor the date. */
#pragma once

#include "storage/raft/members.h"

enum { CLOCK_OFF_MS = 5000 }; /* wall clocks that differ by more than this disagree */

/* The clock readings in a peer's state message. */
struct time_report {
	uint64_t id, wall_ms;
	uint64_t time_ms, term; /* the log's time, and the term of the leader that it continues from. Term 0: not known */
	bool leads;             /* the peer is that leader */
	/* A leader of version 0.2.0 sends no time. The receiver derives it from the wall clock and the last REC_CLOCK that it has applied. */
	bool derived;
	uint64_t index, own_index; /* for that: the entries applied by the sender and by the receiver */
};

struct timekeeper {
	uint32_t fresh_ms; /* how long a report of a wall clock counts; set by the owner */
	uint64_t term;     /* as in time_report */
	int64_t offset_ms; /* the log's time minus now_ms */
	struct { uint64_t term, at_ms, index; int64_t offset_ms; } last; /* a leader's report that a second one must confirm */
	struct peer_clock { uint64_t id, at_ms; int64_t offset_ms; } clocks[2 * RAFT_MEMBERS_MAX]; /* wall clocks, minus now_ms */
	bool outvoted;     /* the date does not come from this node's wall clock */
};

/* The voters, and this node's clocks at one moment. */
struct time_view { const struct raft_members *members; uint64_t id, now_ms, wall_ms; };

void timekeeper_hear(struct timekeeper *k, uint64_t now_ms, const struct time_report *report);
/* This node leads in `term`, and its log's time is `time_ms` now. */
void timekeeper_lead(struct timekeeper *k, uint64_t now_ms, uint64_t term, uint64_t time_ms);
/* The log's time, or 0 if it is not known. */
uint64_t timekeeper_time(const struct timekeeper *k, uint64_t now_ms);
/* The date. `expected_ms` is the date that follows from the log's time; it stands in for each voter that is not heard. */
uint64_t timekeeper_date(struct timekeeper *k, const struct time_view *view, uint64_t expected_ms);
/* The date if the log's time is not known. `last_ms` is the date of the log's last entry. Of two candidates it takes the earlier. */
uint64_t timekeeper_date_after_outage(const struct timekeeper *k, const struct time_view *view, uint64_t last_ms);
