/* clientlib/client/steps/unreached.h: the stored steps that this delivery has not called yet, and what follows from them. That is rule 9
 * of "How a library replays" in docs/protocol.md. Private.
 *
 * A handler is one branch. So nothing else can reach those steps, and a step is judged as soon as it is about to start. */
#pragma once

#include "journal.h"

#define MARKER_PREFIX "patched:" /* a Run whose name begins so is a version marker */

struct replay;

enum unreached_sort { UNREACHED_ANY, UNREACHED_MARKED, UNREACHED_FINISHED, UNREACHED_DROPPED, UNREACHED_WORK, UNREACHED_SORTS };

struct unreached {
	bool is_strict, has_warned;
	bool is_passing;    /* `pass` was in the way, so unreached finished steps only cause a warning */
	bool fits_markers;  /* the journal cannot be that of newer code, or an operator has said to go on */
	bool is_after_true; /* a marker was true, and no Run or Child has been called since */
	uint8_t hand_backs; /* as in the reply */
	uint32_t true_markers; /* that the handler has asked for */
	const struct journal_step *pass; /* the step that an operator lets this delivery pass, or NULL */
	uint32_t reached_began; /* the latest position at which a reached step of an earlier delivery began */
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

/* Before a step without an entry starts or is cancelled. Returns HLK_SUSPENDED if it has handed the task back to wait for newer code. */
int unreached_check_markers(struct replay *r);
/* Before a step starts. `step` is NULL for a Continue. It may warn, or stop the delivery and return the code. */
int unreached_check_start(struct replay *r, const struct journal_step *step, enum step_kind kind);
/* The handler has succeeded. Stops the delivery if it has left out a compensation. */
void unreached_check_return(struct replay *r);

static inline bool step_is_marker(const struct journal_step *step)
{
	return strncmp(step->name, MARKER_PREFIX, strlen(MARKER_PREFIX)) == 0;
}

static inline bool step_is_true_marker(const struct journal_step *step)
{
	return step_is_marker(step) && strcmp(journal_text(&step->history.value), "true") == 0;
}
