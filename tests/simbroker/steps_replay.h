/* tests/simbroker/steps_replay.h: what one delivery of a run has read of its journal, and what it
 * does next. */
#pragma once

#include "steps.h"

struct replay {
	struct steps *steps;
	struct steps_run *run;
	uint64_t lease;                       /* epoch and attempt */
	uint32_t entries, arrivals;           /* read so far */
	uint64_t outcomes[PLAN_MAX + 1];      /* 0 = none */
	uint64_t wakes_ns[PLAN_MAX];          /* of a Sleep that is Scheduled */
	uint32_t message_entry[PLAN_MAX];     /* the entry number of each message */
	uint32_t messages, taken, child_ends; /* a bit for each */
	bool cancel,
	    cancelled; /* the journal has a Cancel, and a step that has ended as Cancelled */
};

struct action {
	enum { ACTION_READ, ACTION_RECORD, ACTION_SUBMIT, ACTION_REPORT } what;
	uint32_t step;
	uint64_t outcome;    /* that the record stores; 0 = none */
	uint8_t verb, flags; /* of the report */
	struct buf bytes;    /* the entry, or the bytes of the report */
};

void replay_read(struct replay *r, struct span entries);
/* The journal has been read to its end. `messages` were confirmed before the request. */
void replay_check_messages(const struct replay *r, uint32_t messages);
/* Fills in an action whose bytes are empty. */
void replay_next(struct replay *r, struct action *out);
void replay_child_submitted(struct replay *r, uint64_t child,
			    struct action *action); /* turns it into the record of that child */
void replay_stored(const struct replay *r, const struct action *action);
