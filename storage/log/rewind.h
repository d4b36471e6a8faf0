/* storage/log/rewind.h: a start on a store whose history may have gone further than its log: a restored backup, a recovered member, or
 * a log that has lost its end. Every counter that names something skips far ahead, so that no id is issued twice. See docs/adr/0025.
 *
 *   file "backup", or accepted loss -> config.rewound and the term skip -> one checkpoint -> the file is removed -> clients are served
 *
 * 1. The skip is in that checkpoint and in no record. A start that ends before the file is removed skips again.
 * 2. A skip depends on the clock or on randomness, so two starts on copies of one backup issue different ids. */
#pragma once

#include "log.h"

/* Where a counter continues. `next` is the first value that this copy has not used, and the result stays below `limit`. The window is
 * 1/64 of what is left, rounded down to a power of two. The counter skips half a window, then advances to `position` modulo the window. */
static inline uint64_t rewind_skip(uint64_t next, uint64_t limit, uint64_t position)
{
	enum { WINDOW_SHARE = 64, WINDOW_MIN = 2048 };
	uint64_t share = (limit - MIN_OF(next, limit)) / WINDOW_SHARE, window = WINDOW_MIN;
	while (window <= share / 2)
		window *= 2;
	uint64_t least = next + window / 2;
	return least + (position - least) % window;
}

/* The position for a start at wall_ms on a log that ends at log_ms. It advances with the clock, faster than a broker issues ids. If the
 * clock is not plausible, it is `random`. */
uint64_t rewind_position(uint64_t wall_ms, uint64_t log_ms, uint64_t random);

/* Makes the next start on this directory skip. */
enum err rewind_mark(struct io *io, char text[256]) MUST_CHECK;
/* Marks a directory that is a copy, unless it belongs to a member or has no store. If the caller is not `certain`, it counts as a copy
 * only if it lacks the file "reserve", which `hillock backup` leaves out. */
enum err rewind_mark_copy(struct io *io, bool certain, char text[256]) MUST_CHECK;
/* Skips in the state machine, and returns the term in which the log continues. The caller writes the checkpoint. */
uint64_t rewind_state(struct log *log, uint64_t term);
