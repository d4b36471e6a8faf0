/* broker/tasks/peek/behind.h: lets one lease take tasks of several records. tasks_peek shows only those of one. */
#pragma once

#include "broker/tasks/tasks.h"

/* Right after tasks_peek has shown one task: how many tasks with the next numbers it would show next, one by one, `most` at most. `addrs`
 * gets their records. It counts only tasks that have never been delivered, in a queue with one lane and without flow control, and that
 * have the options of the first one and no state of their own. */
uint32_t tasks_peek_behind(struct tasks *t, uint32_t most, uint64_t *addrs);
/* Lets tasks_lease take the first `count` of those too. */
void tasks_peek_extend(struct tasks *t, uint32_t count);
