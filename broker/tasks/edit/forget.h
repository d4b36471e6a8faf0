/* broker/tasks/edit/forget.h: removes the keys and groups of a namespace that has left the cell. Both records need store format 4.
 *
 * Each function sets *records to 0 if there is nothing left to propose, and returns ERR_RESOURCE_EXHAUSTED if the batch is full. */
#pragma once

#include "broker/tasks/tasks.h"

/* All idempotency keys that were submitted with this task_head.scope. */
enum err tasks_propose_forget_keys(struct tasks *t, struct log *log, uint64_t whose, uint32_t *records) MUST_CHECK;
bool tasks_groups_are_scarce(const struct tasks *t); /* three quarters of groups_max are in use */
/* Closes the group, which is then forgotten as soon as its members have ended. They are not cancelled. */
enum err tasks_propose_forget_group(struct tasks *t, struct log *log, struct span name, uint32_t *records) MUST_CHECK;
