/* broker/tasks/begin.h: tasks_begin for a member of a cluster, which must not block its loop however large the backlog is.
 *
 *   follower: tasks_prepare, every turn -> elected: tasks_begin_step, once a turn, until it returns true -> tasks_begin
 *
 * Both calls do a bounded amount of work and add it to *looks (broker/session/tenant.h). */
#pragma once

#include "tasks.h"

/* Sets the timers of delayed and expiring tasks ahead of a takeover. This only saves time.
 * Returns true if more work is waiting. Does nothing after the first tasks_begin_step. */
bool tasks_prepare(struct tasks *t, uint64_t now_ms, uint64_t *looks);
/* Builds the next part of the views. Returns true once only tasks_begin is left. No record may be applied between the steps. */
bool tasks_begin_step(struct tasks *t, uint64_t now_ms, uint64_t *looks);
