/* clientlib/client/worker/stuck.h: handlers that do not return after their task was lost, under hlk_worker_run and hlk_worker_run_pool.
 *
 * C cannot stop such a handler, and a program may rely on the number of its threads, so they are not replaced.
 *
 * 1. A registration is stuck while one of its handlers is still running STUCK_MS after the loss of its task. The broker is told.
 * 2. It is halted while no thread is left for its tasks. Then it has no credit, and holds no task that has not started. */
#pragma once

struct hlk;
struct hlk_task;

void stuck_watch(struct hlk_task *task); /* the task has just been lost */
void stuck_timers(struct hlk *c);
