/* clientlib/client/worker/give_back.h: returns tasks that have not started to their queues, in their order. Private; the command uses it.
 *
 * 1. A Release without a delay puts its task at the front of its priority. So the task that was delivered last must be released first.
 * 2. A Release with a delay of 0 and the class CANCELLED is logged, and the broker sorts its task in. At-most-once tasks go this way. A
 *    broker of version 0.4.0 or older appends such tasks, so they are released in the order of their delivery. */
#pragma once

#include <stdbool.h>

struct entry;
struct hlk;
struct hlk_task;
struct task_ref;

/* For tasks that are given back at different times, or were interrupted. It costs a log record. */
void give_back_sorted(struct hlk_task *task);
/* For a task that has not begun. An at-most-once task is given back sorted. */
int give_back_unstarted(struct hlk_task *task);
/* For a task whose handler the library has interrupted. An at-most-once task fails instead, because a part of it has run. */
int give_back_interrupted(struct hlk_task *task);
/* For tasks that are given back in the order of their delivery. */
void give_back_task(struct hlk_task *task);
void give_back_delivery(struct hlk *c, const struct task_ref *ref, bool at_most_once); /* of which no task was made */
/* All tasks of the registration that no handler has got. */
void worker_give_back(struct hlk *c, const struct entry *e);
/* At a close. The broker would count a Start that was asked for as a run, so GOODBYE alone cannot return such a task. */
void give_back_asked(struct hlk *c);
