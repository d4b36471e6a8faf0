/* clientlib/client/worker/time_limit.h: the worker's own clock for the execution limit of a task. It stops a job when the broker cannot. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct hlk;
struct hlk_task;

/* Valid only in a task that has started and has an execution limit. */
struct time_limit {
	int64_t end_ms; /* in a task that was taken away: when it was lost */
	bool extended; /* by hlk_extend */
	bool warned;   /* the task has had "deadline-soon" for this end_ms */
};

void time_limit_start(struct hlk_task *task);               /* only for a task with an execution limit */
void time_limit_extend(struct hlk_task *task, uint32_t ms); /* the limit is now `ms` from now; 0: no change */
void time_limit_up(struct hlk_task *task);                  /* after a reconnect: repeats an extension, which may have been lost */
/* The broker has added `ms` to the limit. */
void time_limit_postpone(struct hlk_task *task, uint32_t ms);
void time_limit_timers(struct hlk *c);
