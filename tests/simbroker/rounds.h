/* tests/simbroker/rounds.h: runs that are started by their messages, continue in rounds, close their inboxes, and are reset. A sender
 * numbers its messages, and each run ends with the set of those that it has received.
 *
 *  R1  Each confirmed message is received by exactly one run.
 *  R2  A journal has its messages in order, and none that an earlier round has received. A closed inbox has no unread one.
 *  R3  A run does not start while an earlier one of its key is still at work. */
#pragma once

#include "link.h"
#include "wire/msg/steps.h"

enum { ROUND_MESSAGES = 160, ROUND_KEYS = 2 };
#define ROUNDS_TYPE "sim.rounds.Run"

struct round_run {
	uint64_t id;
	uint32_t key;
	bool has_reported, was_rejected, ended;
};

struct rounds {
	struct scene *scene;
	struct round_run runs[ROUND_MESSAGES + 1]; /* the last message may start one before it is confirmed */
	uint32_t run_count, confirmed;
	uint64_t receivers[ROUND_MESSAGES];
};

struct round_run *rounds_run(struct rounds *r, uint64_t id, uint32_t key); /* found or made */
void rounds_worker_start(struct rounds *r);
