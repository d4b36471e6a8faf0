/* broker/tasks/segment/segment.h: what is kept in memory about the tasks of one log segment. tasks_impl.h declares its functions. */
#pragma once

#include "broker/tasks/tasks.h"

enum {
	OPTIONS_BITS = 10,
	OPTIONS_MAX = (1 << OPTIONS_BITS) - 1, /* this id says: look in the hot object */
	CLASS_EXTRA = 1 << OPTIONS_BITS,       /* of a class: the segment knows more, see struct segment_extra */
	PRIORITY_SHIFT = OPTIONS_BITS + 1,
};

/* What equal tasks share, in one word: queue << 16 | priority << 11 | extra << 10 | options. */
static inline uint32_t class_make(uint32_t queue, uint32_t priority, uint32_t options, bool extra)
{
	return queue << 16 | priority << PRIORITY_SHIFT | (extra ? CLASS_EXTRA : 0) | options;
}
static inline uint32_t class_queue(uint32_t c) { return c >> 16; }
static inline uint8_t class_priority(uint32_t c) { return c >> PRIORITY_SHIFT & LIMIT_PRIORITY; }
static inline bool class_extra(uint32_t c) { return c & CLASS_EXTRA; }
static inline uint32_t class_options(uint32_t c) { return c & OPTIONS_MAX; }

struct options {
	uint64_t retention_ms;
	uint32_t max_attempts;
};

/* What reclaim.c remembers about the payloads or the pins of one segment. It is not durable. */
struct burden {
	uint32_t seen;     /* how many were needed at the last look */
	uint32_t weighed;  /* how many were needed when `bytes` was determined */
	uint32_t bytes;    /* that they take in the segment; UINT32_MAX if they cannot be copied */
	uint32_t overhead; /* the most that a copy has added to one of them */
};

struct segment_run {
	uint32_t first, class; /* from index `first` on until the next run */
};

/* What tasks with a requirement, an ordering key or a principal have besides: at 24 bytes for each stretch of equal ones. */
struct segment_extra {
	uint64_t order;       /* hash of the ordering key, 0 = none */
	uint64_t lane;        /* hash of the lane class, 0 = the plain one */
	uint32_t first, count;
};

struct task_segment {
	uint64_t base;        /* number of the first task */
	uint32_t id, count, cap;
	uint32_t *offsets;    /* of the records, in units of 8 bytes; NULL once everything that lives has moved away */
	uint64_t *live;       /* bit: the payload is needed */
	uint64_t *special;    /* bit: has a hot object */
	struct segment_run *runs;
	uint32_t run_count, run_cap;
	struct segment_extra *extras; /* ascending, disjoint */
	uint32_t extra_count, extra_cap, extra_hint;
	struct owner_run *owners;     /* ascending, disjoint; most tasks are in none */
	uint32_t owner_count, owner_cap;
	struct segment_flows *flows;  /* flow/runs.c; NULL = no task has a flow key or a cost */
	uint32_t live_count;
	uint32_t moved;       /* how many of the live ones are elsewhere */
	bool indexed;         /* an index file has offsets and runs */
	bool inline_content;  /* restored from the checkpoint with offsets and runs: the index adds nothing */
	bool closed;          /* a later segment exists: no more tasks come */
	uint32_t dense_live;  /* (v) so many lived when it was last found not to be worth moving; 0 = not looked at */
	struct burden burden;
};
