/* broker/tasks/edit/freeze.h: stops the tasks of a namespace that is paused or belongs to another cell. All of it is volatile.
 *
 * 1. A draining queue delivers nothing. In a frozen one, time does nothing either: no task expires, and no lease ends.
 * 2. After a thaw, workers have the grace period to return with their leases, also with those from before a restart or a move. */
#pragma once

#include "broker/tasks/tasks.h"

enum freeze { FREEZE_NONE, FREEZE_DRAINING, FREEZE_ALL };

/* `of` returns the enum freeze of a namespace. Call this again whenever its answers may have changed. */
void tasks_freeze(struct tasks *t, uint8_t (*of)(void *ctx, struct span vnet), void *ctx, uint64_t now_ms);
bool tasks_is_frozen(const struct tasks *t, uint32_t queue);
/* How many tasks of the namespace are leased. */
uint64_t tasks_leased_in(const struct tasks *t, struct span vnet);
/* May workers that are not back since a takeover hold tasks of the namespace? */
bool tasks_awaits_claims_in(const struct tasks *t, struct span vnet);
/* Logs the leases of frozen queues. Returns true once all of them have been proposed. */
bool tasks_note_frozen(struct tasks *t, struct log *log, uint64_t now_ms);
/* The next task that has an object, such as a result, a dead letter or a lease, in no order. Start with *at = 0. Returns 0 at the end.
 * Tasks may come and go between the calls, and a pass can then miss some. */
uint64_t tasks_next_object(const struct tasks *t, uint64_t *at, uint32_t *queue);
