/* tools/cmd/work/job_events.h: the lines that a program writes to descriptor 3 (HILLOCK_FD): progress, log lines and yields. */
#pragma once

#include "wire/base/span.h"

struct job;

struct job_events {
	struct buf text;  /* read from the pipe and not reported yet */
	size_t scanned;   /* so many bytes at the start of `text` contain no newline */
	size_t left;      /* after job_events_seal: bytes in the pipe that still belong to this task */
	uint64_t next_ns; /* if not 0: nothing is read or reported before this time, so the program waits */
	bool sealed;
	bool discarding;  /* the task will not end as done, and the remaining lines are not reported */
};

/* Reads the pipe and reports complete lines. A yield that can never be delivered ends the job with JOB_UNDELIVERED. */
void job_events_step(struct job *job, uint64_t now_ns);
/* Call when the program has finished the task. Later bytes are not read for this task. */
void job_events_seal(struct job *job);
/* Whether all lines up to the seal have been dealt with. */
bool job_events_done(const struct job *job);
