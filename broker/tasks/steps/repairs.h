/* broker/tasks/steps/repairs.h: which finished tasks must not simply run again, and the records of a repair. ADR 95 has the design.
 *
 * A *hold* is a stored fact that makes a retry harmful. The leader asks for it before it proposes. Only the unique key is checked again
 * by apply, because a submission that is on its way can take it. */
#pragma once

#include "broker/tasks/tasks.h"
#include "wire/base/cause.h"
#include "wire/base/map64.h"

enum hold_strength {
	HOLD_NONE,
	HOLD_IN_BULK,      /* a redrive skips the task, and a retry of it alone is accepted */
	HOLD_UNLESS_FORCED,
	HOLD_ALWAYS,
};

struct repair_hold {
	enum hold_strength strength;
	enum reason reason;
	uint64_t other;   /* the task that the reason is about; 0 = none */
	const char *text; /* static. It continues "the task cannot be retried: " */
};

/* Reads what the next two need from the log: the error of a cancelled task, and the waits of its parent. Without it they may hold more.
 * ERR_AGAIN: that is being read. */
enum err repair_prepare(struct tasks *t, struct log *log, uint64_t task) MUST_CHECK;
/* The strongest hold that memory knows of. A task that cannot be retried has none. */
struct repair_hold repair_hold_of(struct tasks *t, uint64_t task);
/* The same for a retry that is no reset, and so may keep a cancellation. */
struct repair_hold repair_hold_of_retry(struct tasks *t, uint64_t task);
/* The same, but it also reads the error of a dead letter. ERR_AGAIN: that is being read. */
enum err repair_hold_read(struct tasks *t, struct log *log, uint64_t task, struct repair_hold *out) MUST_CHECK;
/* Of an open task that waits for a time, which a retry would cut short. */
struct repair_hold repair_hold_of_waiting(struct tasks *t, uint64_t task);

/* A task that has failed while it was being cancelled stays cancelled when it is retried, or it would go forward instead of compensating.
 * The exception is an error with the reason cancelled_after_failure, so call repair_prepare first. */
bool repair_keeps_cancellation(const struct tasks *t, uint64_t task);
/* In apply, which knows no error: redrive_task, and a cancellation that the task has not finished is in force again. */
bool repair_redrive_cancelled(struct tasks *t, uint64_t task, uint64_t now_ms);

/* ERR_OK if the task has stopped at this unreached step, or waits for newer code because of it. Else ERR_WRONG_STATE, or ERR_AGAIN. */
enum err repair_check_pass(struct tasks *t, struct log *log, uint64_t task, struct span step) MUST_CHECK;

/* The tasks of one bulk redrive. Start with zeros, and free it with map64_free(&keys, NULL). */
struct repair_batch {
	struct map64 keys;   /* their unique keys */
	bool needs_format_6; /* its record must check those again, or keep a cancellation */
};
/* Adds a dead letter. ERR_WRONG_STATE: it has a hold, or the key of another task of the batch. ERR_AGAIN as above. */
enum err repair_batch_add(struct tasks *t, struct log *log, struct repair_batch *batch, uint64_t task) MUST_CHECK;

/* Of any task, also an open one. */
enum compensation steps_compensation(const struct tasks *t, uint64_t task);
bool steps_can_reset(struct tasks *t, uint64_t task); /* it has steps, and can be retried */
/* The broker's own record of it, since a worker can store any id in a Child entry. */
bool steps_is_child_of(const struct tasks *t, uint64_t parent, uint64_t task);
/* The task that the parent's journal knows as `child`: its latest rerun, or else the child itself. */
uint64_t steps_stand_in(const struct tasks *t, uint64_t parent, uint64_t child);

/* ---- proposals. Each appends one record with the origin APPLIED_ADMIN, whose `affected` is 1 if it has changed the task. ---- */

/* As tasks_propose_retry, but the task may then go forward past its compensation, and its cancellation ends. */
enum err steps_propose_forced_retry(struct tasks *t, struct log *log, uint64_t task, uint32_t *records, char text[256]) MUST_CHECK;

struct reset {
	struct span step;
	struct u64s children; /* the tasks that new children will replace */
	bool is_forced;       /* also cancels those that are open */
};
/* Retries a finished task from a step. */
enum err steps_propose_reset(struct tasks *t, struct log *log, uint64_t task, struct reset reset, uint64_t now_ms,
			     char text[256]) MUST_CHECK;

/* Notes that a rerun of this task replaces its children. Nobody waits for the record. */
enum err steps_propose_disown(struct tasks *t, struct log *log, uint64_t parent, struct u64s children, char text[256]) MUST_CHECK;
