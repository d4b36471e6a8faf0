/* broker/tasks/edit/forget.h: removes the keys and groups of a namespace that has left the cell. Both records need store format 4.
 *
 * Each function sets *records to 0 if there is nothing left to propose, and returns ERR_RESOURCE_EXHAUSTED if the batch is full. */
#pragma once

#include "broker/tasks/tasks.h"

/* All idempotency keys that were submitted with this task_head.scope. */
enum err tasks_propose_forget_keys(struct tasks *t, struct log *log, uint64_t whose, uint32_t *records) MUST_CHECK;
bool tasks_groups_are_scarce(const struct tasks *t); /* three quarters of groups_max are in use */
/* Forgets all but the name of a group whose members have ended, one of them by a cancellation, and which has no open callback. Any other
 * group is left alone. It needs FORMAT_RETIRE. */
enum err tasks_propose_retire_group(struct tasks *t, struct log *log, struct span name, uint32_t *records) MUST_CHECK;
/* Cancels the group, which is then forgotten as soon as its members have ended. */
enum err tasks_propose_forget_group(struct tasks *t, struct log *log, struct span name, uint32_t *records) MUST_CHECK;
