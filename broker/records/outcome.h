/* broker/records/outcome.h: how an attempt or a task ends, as the task machine works with it. settle.c converts it to and from the log.
 *
 * A new fact gets a field here and in a new version of the record. It does not get a second meaning of a stored field. */
#pragma once

#include "wire/msg/msg.h"

enum outcome_kind {
	OUTCOME_NONE, /* not decided yet; never stored */

	/* The task stays open. */
	OUTCOME_READY,     /* it is delivered again at once */
	OUTCOME_DELAYED,   /* the same, from not_before_ms on */
	OUTCOME_SUSPENDED, /* its steps wait until not_before_ms, or for what its text names (struct step_suspend) */

	/* It ends in the state of the same name. */
	OUTCOME_DONE,
	OUTCOME_FAILED,
	OUTCOME_CANCELLED,
	OUTCOME_EXPIRED,
	OUTCOME_LOST,
	OUTCOME_DEAD,
	OUTCOME_SUPERSEDED, /* it ends as CANCELLED, and the next task with its key replaces it */

	/* The attempt goes on. */
	OUTCOME_CANCEL_REQUESTED,       /* its worker has until cancel_by_ms to confirm that */
	OUTCOME_COMPENSATION_REQUESTED, /* the same for a task with steps, which has all the time that it needs */

	OUTCOME_KINDS,
};

struct outcome {
	uint64_t task;
	union {                         /* by kind; otherwise 0 */
		uint64_t not_before_ms; /* DELAYED, SUSPENDED */
		uint64_t started_ms;    /* DONE, if the history wants it: only the leader has seen the start */
		uint64_t cancel_by_ms;  /* CANCEL_REQUESTED */
	};
	uint32_t attempt, epoch;        /* the lease's token; 0 if the task had no lease */
	uint32_t size;                  /* of the result or the error text */
	uint32_t app_code;
	uint32_t holder;                /* the number of the lease's holder within the epoch */
	uint16_t code;                  /* enum err */
	uint8_t kind;                   /* enum outcome_kind */
	uint8_t verb;                   /* enum report_verb: what the worker has reported. REPORT_FAIL counts a failed attempt, whoever says it */
	bool worker_lost;               /* that failure is the loss of its worker */
};

/* The task's state after the outcome. A request to cancel leaves it with its worker. */
static inline enum task_state outcome_state(const struct outcome *outcome)
{
	static const uint8_t states[OUTCOME_KINDS] = {
		[OUTCOME_NONE] = TASK_UNKNOWN,
		[OUTCOME_READY] = TASK_READY,
		[OUTCOME_DELAYED] = TASK_SCHEDULED,
		[OUTCOME_SUSPENDED] = TASK_SCHEDULED,
		[OUTCOME_DONE] = TASK_DONE,
		[OUTCOME_FAILED] = TASK_FAILED,
		[OUTCOME_CANCELLED] = TASK_CANCELLED,
		[OUTCOME_EXPIRED] = TASK_EXPIRED,
		[OUTCOME_LOST] = TASK_LOST,
		[OUTCOME_DEAD] = TASK_DEAD,
		[OUTCOME_SUPERSEDED] = TASK_CANCELLED,
		[OUTCOME_CANCEL_REQUESTED] = TASK_LEASED,
		[OUTCOME_COMPENSATION_REQUESTED] = TASK_LEASED,
	};
	return (enum task_state)states[outcome->kind];
}

/* The usual way to reach a state. */
static inline enum outcome_kind outcome_kind_of(enum task_state state)
{
	static const uint8_t kinds[TASK_STATES] = {
		[TASK_READY] = OUTCOME_READY,
		[TASK_SCHEDULED] = OUTCOME_DELAYED,
		[TASK_LEASED] = OUTCOME_CANCEL_REQUESTED,
		[TASK_DONE] = OUTCOME_DONE,
		[TASK_FAILED] = OUTCOME_FAILED,
		[TASK_CANCELLED] = OUTCOME_CANCELLED,
		[TASK_EXPIRED] = OUTCOME_EXPIRED,
		[TASK_LOST] = OUTCOME_LOST,
		[TASK_DEAD] = OUTCOME_DEAD,
	};
	return state < TASK_STATES ? (enum outcome_kind)kinds[state] : OUTCOME_NONE;
}
