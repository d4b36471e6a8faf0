/* clientlib/client/worker/unsettled.h: tasks and calls whose handlers have returned without ending them. Private.
 *
 * A handler may end them later, from another callback, so the library cannot fail them. But under hlk_worker_run, one that is still open
 * while the client runs and expects no callback has most likely been forgotten. It holds its credit for ever, so the program gets one
 * warning for each registration. */
#pragma once

struct hlk;
struct hlk_call;
struct hlk_task;

void unsettled_task(struct hlk_task *task); /* its handler has returned */
void unsettled_call(struct hlk_call *call); /* the same */
void unsettled_timers(struct hlk *c);       /* gives the warnings that are due */
