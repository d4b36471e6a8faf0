/* tools/cmd/work/inherit.h: passes a task's id, priority and flow key to its program, and from there to the tasks that the program
 * submits. */
#pragma once

#include "tools/cmd/cli.h"
#include "wire/base/limits.h"

#define CONTEXT_VARIABLE "HILLOCK_TASK_CONTEXT"

enum { CONTEXT_BYTES = 64 + LIMIT_KEY_BYTES };

/* Writes the value of CONTEXT_VARIABLE for a task. Without `parent`, submissions take only the flow key and the priority from it. */
const char *inherit_context(const struct hlk_task *task, bool parent, char out[CONTEXT_BYTES]);
/* Completes the options of `hillock submit` from CONTEXT_VARIABLE. Call it when the command is connected. */
void inherit_apply(const struct cli *cli, struct hlk_submit_options *options);
