/* broker/tasks/results/reported.h: questions about tasks that a worker has reported, and whose settlement is not applied yet. */
#pragma once

#include "broker/tasks/tasks.h"

/* Could another task, a key or a limit be waiting for the end of this task? In doubt, the answer is yes. */
bool tasks_end_is_needed(struct tasks *t, uint64_t task);

/* Has the holder reported all its tasks, and was the oldest of them delivered at `since_ms` or later? */
bool tasks_holder_was_quick(const struct holder *holder, uint64_t since_ms);
