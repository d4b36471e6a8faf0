/* clientlib/client/steps/hooks.h: what the rest of the client calls for durable steps. Private.
 *
 *   attempts.c, waits.c, children.c, rounds.c, versions.c (the public functions) -> call.c (one call) ->
 *   replay.c (one delivery) -> journal.c (the entries, by name)
 *   send.c, replay.c -> exchange.c (requests and blobs that a handler waits for) */
#pragma once

#include "clientlib/client/client.h"

/* ---- replay.c, for a task whose `steps` is not NULL ---- */
/* The handler is about to settle the task with this verb. If the steps do not allow that, this settles it first. */
void steps_overrule(struct hlk_task *task, enum report_verb verb);
/* The handler has returned. Settles the task if that is still open, and frees its steps. */
void steps_finish(struct hlk_task *task);

/* ---- exchange.c ---- */
/* Takes the answer to a request of steps. False: the correlation belongs to something else. */
bool steps_reply(struct hlk *c, uint32_t correlation, const struct msg_reply *reply);
void steps_down(struct hlk *c); /* the connection is gone, so its requests are sent again */

/* ---- running.c ---- */
void steps_timers(struct hlk *c); /* while worker.running_due_ms is not 0 */
void running_down(struct hlk *c); /* the connection is gone, so the names are sent again */

/* ---- report.c ---- */
/* Settles the task with a Release that suspends it. `waits` is a struct step_suspend and its lines.
 */
void report_suspend(struct hlk_task *task, struct span waits);
