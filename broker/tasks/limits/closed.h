/* broker/tasks/limits/closed.h: queues that an operator has closed to new tasks, and their part of the checkpoint.
 *
 * A closed queue refuses a task only if its sender still has it and can send it again. So it accepts:
 *  1. the tasks of schedules and durable subscriptions, which would otherwise be lost;
 *  2. the children of a running task of a closed queue, which could otherwise not drain;
 *  3. a duplicate of an open unique task, which adds no task.
 * A retry or a redrive adds no task either. Only propose looks at the flag, so applying a submission does not depend on it. */
#pragma once

#include "broker/tasks/tasks.h"

/* Closing needs FORMAT_CLOSED. Opening a queue that is open makes no record. */
enum err tasks_propose_close(struct tasks *t, struct log *log, struct span name, bool closed, uint32_t *records, char text[256]) MUST_CHECK;

/* The part of the checkpoint, which is written only if a queue is closed. Read it behind the task state. */
bool closed_queues_exist(const struct tasks *t);
void closed_queues_put(const struct tasks *t, struct buf *out);
enum err closed_queues_get(struct tasks *t, struct span section, char text[256]) MUST_CHECK;
