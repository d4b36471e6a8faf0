/* broker/permit/own_task.h: the answer for a principal that asks about a task that it may not see. */
#pragma once

#include "broker/session/session.h"

/* ERR_PERMISSION if the principal submitted this task and could still do so: told "no such task", it would submit the task
 * again. ERR_NOT_FOUND otherwise, as for a task that does not exist. ERR_AGAIN: the task's record is being read. */
enum err own_task_refusal(const struct session *session, uint64_t task) MUST_CHECK;
