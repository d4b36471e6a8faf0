/* tools/cmd/work/job_batch.h: `hillock work --batch`: one run of a program for several tasks.
 *
 *   "COUNT\n", then "SIZE JSON\n" payload for each task -> program -> "STATUS SIZE\n" bytes for each task, in the same order
 *
 * With --lines, the program gets one line for each payload and prints one line for each result. */
#pragma once

#include "clientlib/hillock.h"
#include "wire/base/span.h"

struct job;

/* The tasks in a slot. job.task is one of them: the one that lines on descriptor 3 refer to. */
struct job_batch {
	struct hlk_task **tasks; /* room for --batch tasks; NULL without --batch */
	uint32_t count;
	struct buf input;        /* all that the program reads */
};

struct job_counts { uint32_t settled, failed; }; /* `settled` includes `failed`, but not tasks that were requeued */

/* Puts the tasks into a free slot, as job_prepare does. It fails the tasks whose payload the program cannot get, and counts them.
 * If none is left, the slot stays free. */
struct job_counts job_batch_prepare(struct job *job, struct hlk *c, struct hlk_task *const *tasks, size_t count);
/* Whether every task is cancelled or has lost its lease. */
bool job_batch_unwanted(const struct job *job);
/* Makes `id` the task that lines on descriptor 3 refer to. Returns false if it is not in the batch. */
bool job_batch_select(struct job *job, uint64_t id);

enum job_answers { ANSWERS_PARTIAL, ANSWERS_COMPLETE, ANSWERS_INVALID };
/* Checks the program's output so far. */
enum job_answers job_batch_answers(const struct job *job);
/* As job_settle. Unless the crew is quiet, it prints a message for each failure. */
struct job_counts job_batch_settle(struct job *job);
