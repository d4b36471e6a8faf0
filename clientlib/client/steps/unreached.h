/* clientlib/client/steps/unreached.h: the stored steps that this delivery has not called yet, and what follows from them. That is rule 9
 * of "How a library replays" in docs/protocol.md. Private.
 *
 * A handler is one branch. So nothing else can reach those steps, and a step is judged as soon as it is about to start. */
#pragma once

#include "journal.h"

#define MARKER_PREFIX "patched:" /* a Run whose name begins so is a version marker */

struct replay;

enum unreached_sort { UNREACHED_ANY, UNREACHED_MARKED, UNREACHED_FINISHED, UNREACHED_DROPPED, UNREACHED_SORTS };

struct unreached {
	bool is_strict, has_warned;
	uint32_t calls; /* of steps, so far */
	uint32_t cancelled_began; /* the latest history.first of a reached step with a Cancelled outcome; 0: none */
	uint32_t count[UNREACHED_SORTS];
};

/* After the first read of the journal. */
void unreached_load(struct replay *r);
/* The handler has called this step. */
void unreached_reach(struct replay *r, struct journal_step *step);
/* For a reached step. If it is cancelled, it has passed no check, so changed code may go on from it. */
void unreached_note_outcome(struct replay *r, const struct journal_step *step);
/* The unreached step of this sort that began first, or NULL. */
const struct journal_step *unreached_first(const struct replay *r, enum unreached_sort sort);

/* Before a step starts. `step` is NULL for a Continue. It may warn, or stop the delivery and return the code. */
int unreached_check_start(struct replay *r, const struct journal_step *step, enum step_kind kind);
/* The handler has succeeded. Stops the delivery if it has left out a compensation. */
void unreached_check_return(struct replay *r);

static inline bool step_is_marker(const struct journal_step *step)
{
	return strncmp(step->name, MARKER_PREFIX, strlen(MARKER_PREFIX)) == 0;
}
