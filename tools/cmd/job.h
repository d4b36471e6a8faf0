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
#include "tools/cmd/work/guard.h"
#include "tools/cmd/work/job_about.h"
#include "tools/cmd/work/job_batch.h"
#include "tools/cmd/work/job_events.h"
#include "job_files.h"

enum { JOB_PIPES = GUARD_FDS, JOB_READ_BYTES = 4096, JOB_RESULT_BYTES = 64 << 20, JOB_TAIL = 1024, JOB_KILL_AFTER_MS = 5000 };
enum { JOB_ANSWER_LINE = 32 }; /* the longest "STATUS SIZE" line of a kept program */

#define JOB_STOPPED_TEXT "its worker stopped, and an at-most-once task is not delivered again"

/* Why the command was told to end, when it was not its own decision. */
enum job_stop { JOB_RUNS, JOB_CANCELLED, JOB_LEASE_LOST, JOB_OVERTIME, JOB_TOO_BIG, JOB_ABANDONED, JOB_GARBLED, JOB_UNDELIVERED };

/* With --keep: a program between two tasks. pid 0: there is none. */
struct job_kept { int pid, fds[JOB_PIPES]; };

/* What a slot remembers from one program to the next. */
struct job_slot {
	struct job_batch batch;
	uint32_t failed_starts; /* consecutive new programs that ended before they read anything */
	uint64_t start_ns;      /* after such a failure the next program does not start before this time */
	int trace_file;         /* holds the trace of the current task (TRACE_FILE_VARIABLE); 0: not created yet */
	bool traced;            /* that file is not empty */
};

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
	struct job_events reports;
	bool paused;
	bool awaits_start;        /* the broker has not yet answered the Start of its tasks */
	bool selected;            /* with --batch: the program has named `task` on descriptor 3 */
	uint64_t pause_key_ms;    /* from a pause-key line on descriptor 3; 0: there was none */
	size_t written;           /* of the payload */
	struct buf result;
	char tail[JOB_TAIL];      /* the end of standard error */
	size_t tail_len;
	char cause[256];          /* the error text of JOB_UNDELIVERED */
	size_t late;              /* bytes of standard output that came after the command's end */
	bool said;                /* something, since job.told_ns */
	uint64_t told_ns;         /* when the broker last heard of it that the program is alive; 0: never */
	enum job_stop stop;
	uint64_t limit_ns, kill_ns, killed_ns; /* when to stop, when to kill; when it was killed; 0: never */
	uint64_t begun_ns;        /* when the program got its task; only hillock work sets it */
	uint64_t ended_ns;        /* when the command had ended and its output was read */
	bool exited, gone;        /* the command; all of its group */
	int status;               /* of waitpid */

	struct job_kept kept;
	struct job_slot slot;
	bool reused, taken;       /* the program has done a task before; it has read some of this one */
	bool input_broken;        /* it has closed its standard input */
	size_t sent;              /* bytes of this task that were written to the program */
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
/* The two halves of job_settle. `status` is as from waitpid, and `text` is the error text for a failure. */
void job_finish(struct job *job, char *text, size_t size);
int job_settle_task(struct job *job, struct hlk_task *task, int status, struct span result, char *text, size_t size);
/* Whether a task that ends with this status goes back to its queue without losing an attempt. */
bool job_requeues(const struct job *job, const struct hlk_task *task, int status);
/* Prints why an attempt did not succeed, unless the crew is quiet. `text` is NULL if the task was requeued. */
void job_say_outcome(const struct job *job, uint64_t id, uint32_t attempt, int code, const char *text);
/* The tasks of a slot that is not free: its batch, or job->task alone. */
struct hlk_task *const *job_tasks(const struct job *job, uint32_t *count);

/* Closes the pipes and frees the buffers of a job whose program is gone, or has not started. */
void job_close(struct job *job);
/* Reads from one of the job's pipes, and closes it at end-of-file. Returns 0 if nothing is there now. */
size_t job_read(struct job *job, int *fd, void *data, size_t size);
/* The number of unread bytes in a pipe, from either end; 0 for fd -1. */
size_t job_pipe_bytes(int fd);

/* ---- job_keep.c ---- */

/* Deals with what an idle program has written since its last answer, so that it does not count for the next task. May end the program. */
void job_keep_tidy(struct job *job);
/* Whether the program has read at least one byte of its task. */
bool job_keep_taken(struct job *job);
/* Call when job_step has returned true. Returns true if the program ended without reading the task and a new program is to get it. The job
 * is then as after job_prepare, with its files ready. */
bool job_keep_retry(struct job *job, uint64_t now_ns) MUST_CHECK;
/* Reads the line "STATUS SIZE" at the start of `text`, which must not be empty. *len includes the line end. */
enum job_answers job_answer_line(struct span text, uint64_t *status, uint64_t *size, size_t *len);
/* Frames the task for a program that has just been given the slot. Takes `about`. */
void job_keep_ask(struct job *job, json_t *about);
/* Looks at its output. True: it has answered, and goes on. Else it has to end as any other. */
bool job_keep_step(struct job *job, uint64_t now_ns) MUST_CHECK;
/* The task is over: a program that goes on moves to job->kept. */
void job_keep_rest(struct job *job);
/* Kills that one, if there is any. */
void job_keep_end(struct job *job);
