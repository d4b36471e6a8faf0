/* storage/io/stint.h: whether the ring or the thread makes the next synced write. docs/adr/0016 says why.
 *
 * The ring is quicker until its writes wait for a tick. A disk that is slow now and then is so for the thread, too: only the
 * difference between the two counts. Begins as zeros. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum {
	STINT_SLOW_NS = 900 * 1000, /* the shortest tick of a kernel is a millisecond */
	STINT_MIN = 8,
	STINT_MAX = 4096,
	STINT_IDLE_NS = 300 * 1000, /* longer than a client needs to answer a confirm */
	STINT_SMALL_BYTES = 8192,
};

struct stint {
	uint32_t left, length;      /* writes that the thread has still to make, and got last */
	uint64_t since;             /* writes of the ring since then */
	int64_t ring_ns, thread_ns; /* running means */
	uint64_t slept_ns;          /* the loop adds its sleeps; counted from the last start or end of a write */
};

/* Ends a write, or a pause between two. Its length says something only if the loop has slept for most of it. A busy loop is itself late
 * to start a write and to see its end, and the thread would then only compete with it for a core. */
static inline bool stint_loop_has_waited(struct stint *s, uint64_t ns)
{
	const bool has_waited = s->slept_ns > ns / 2;
	s->slept_ns = 0;
	return has_waited;
}

/* A small write after a pause is part of a light load. That does not miss the time of two wake-ups, but a write that waits for a tick
 * would be its slowest. So the thread makes this write and the next, which usually has the task's result. */
static inline void stint_begin_write(struct stint *s, uint64_t idle_ns, uint64_t bytes)
{
	if (stint_loop_has_waited(s, idle_ns) && idle_ns >= STINT_IDLE_NS && bytes <= STINT_SMALL_BYTES && s->left < 2)
		s->left = 2;
}

static inline void stint_thread_wrote(struct stint *s, int64_t ns)
{
	s->left--;
	s->slept_ns = 0;
	s->thread_ns += (ns - s->thread_ns) / (s->thread_ns == 0 ? 1 : 32);
	s->ring_ns = s->thread_ns; /* it begins its next turn as an equal */
}

/* The sooner the ring falls behind again, the longer the thread has the writes. */
static inline void stint_ring_wrote(struct stint *s, int64_t ns)
{
	if (!stint_loop_has_waited(s, (uint64_t)ns) && ns >= STINT_SLOW_NS)
		return;

	s->since++;
	s->ring_ns += (ns - s->ring_ns) / 16;
	if (ns < STINT_SLOW_NS)
		return;
	s->thread_ns -= s->thread_ns / 128; /* it may have met the disk in a bad hour */
	if (s->ring_ns <= s->thread_ns + s->thread_ns / 2)
		return;
	s->length = s->since > 2ull * STINT_MIN ? STINT_MIN : s->length < STINT_MAX / 2 ? 2 * s->length + STINT_MIN : STINT_MAX;
	s->left = s->length;
	s->since = 0;
}
