/* tools/cmd/job.h: one task, or one call, in the hands of one command and whatever processes that starts.
 *
 * The payload goes to its standard input, its standard output is the result, the end of its standard error the error
 * text; lines on the descriptor HILLOCK_FD are progress, log lines and yields. A job is driven by poll alone: job_fds says what
 * it waits for, job_step does what can be done now.
 *
 *   job_start -> runs -> the command has ended: its status and its output count -> its session is empty -> job_settle */
#pragma once

#include <jansson.h>
#include <poll.h>

#include "clientlib/hillock.h"
#include "wire/base/span.h"
#include "guard.h"
#include "job_files.h"

enum { JOB_PIPES = GUARD_FDS, JOB_LINES = 2 << 20, JOB_TAIL = 1024, JOB_KILL_AFTER_MS = 5000 };

/* Why the command was told to end, when it was not its own decision. */
enum job_stop { JOB_RUNS, JOB_CANCELLED, JOB_LEASE_LOST, JOB_OVERTIME, JOB_TOO_BIG, JOB_ABANDONED, JOB_GARBLED };

/* With --keep: a program between two tasks. pid 0: there is none. */
struct job_kept { int pid, fds[JOB_PIPES]; };

struct job {
	struct crew *crew;     /* whose slot it is */
	struct hlk_task *task; /* one of the two; both NULL: the slot is free */
	struct hlk_call *call;
	const uint8_t *payload;
	size_t payload_size;
	struct job_files files;
	const struct hlk_payload *uploaded; /* the result is up: it, and not standard output, is what completes the task */
	size_t result_max;
	int pid;                  /* of the command, and of its session; 0: it has not begun */
	int input, output, error, events; /* our ends; -1 once closed */
	struct buf lines;         /* of HILLOCK_FD, not yet said */
	bool paused;
	size_t written;           /* of the payload */
	struct buf result;
	char tail[JOB_TAIL];      /* the end of standard error */
	size_t tail_len;
	bool said;                /* something, since job.told_ns */
	uint64_t told_ns;         /* when the broker last heard of it that the program is alive; 0: never */
	enum job_stop stop;
	uint64_t limit_ns, kill_ns, killed_ns; /* when to stop, when to kill; when it was killed; 0: never */
	uint64_t ended_ns;        /* when the command had ended and its output was read */
	bool exited, gone;        /* the command; all of its group */
	int status;               /* of waitpid */

	struct job_kept kept;
	struct buf line;          /* what is left to write in front of the payload */
	bool mapped, answered;    /* the payload is a file in memory; `result` is the whole answer, without its line */
	uint8_t answer;           /* its status */
};

/* Starts the crew's command under /bin/sh for the task. False, with errno, where no process could be made. */
bool job_start(struct job *job, struct hlk_task *task) MUST_CHECK;
/* Before: the slot is taken for the task while its files are made ready. */
void job_prepare(struct job *job, struct hlk_task *task);
bool job_prepared(const struct job *job); /* false: it is being made ready, and there is no process yet */
/* The same for a call. */
bool job_start_call(struct job *job, struct hlk_call *call) MUST_CHECK;
/* What the guard says of it. */
void job_news(struct job *job, const struct guard_news *news);
/* Fills JOB_PIPES entries; unused ones have fd -1. */
void job_fds(const struct job *job, struct pollfd *fds);
/* Reads and writes what is due, and ends what has to end. True once the command has ended, everything it wrote is read, and
 * nothing is left of its session. */
bool job_step(struct job *job, const struct pollfd *fds, uint64_t now_ns) MUST_CHECK;
/* Asks the session to end; it is killed when it has not after so long, 0: at once. The first reason stays. */
void job_end(struct job *job, enum job_stop why, uint64_t now_ns, uint64_t kill_after_ms);
/* Stops and continues the session, and says so to the broker. */
void job_pause(struct job *job, bool pause);
/* The next moment job_step must run although no descriptor is ready; 0: none. */
uint64_t job_due_ns(const struct job *job);
/* Settles the task, or answers the call, by how the command ended and frees the slot. Returns the error code it was settled
 * with: HLK_OK when complete; `text` says how it ended otherwise. */
int job_settle(struct job *job, char *text, size_t size);

/* ---- job_keep.c ---- */

/* Frames the task for a program that has just been given the slot. Takes `about`. */
void job_keep_ask(struct job *job, json_t *about);
/* Looks at its output. True: it has answered, and goes on. Else it has to end as any other. */
bool job_keep_step(struct job *job, uint64_t now_ns) MUST_CHECK;
/* The task is over: a program that goes on moves to job->kept. */
void job_keep_rest(struct job *job);
/* Kills that one, if there is any. */
void job_keep_end(struct job *job);
