/* tools/cmd/task/task_steps.h: the steps, unread messages and cancellation of a task, as `task
 * show` prints them. */
#pragma once

#include "tools/cmd/cli.h"

#define STEPS_OPTION                                                                               \
	{                                                                                          \
		"steps", OPTION_COUNT, 0, "N", NULL, 1, 0,                                         \
		    "Show only the last N steps and unread messages. Default: 50 in a table, all " \
		    "in JSON"                                                                      \
	}

/* Ends the output of cli_task_show, whose object it takes. The command must have STEPS_OPTION.
 * Returns an exit code. */
int task_steps_show(struct cli *cli, json_t *task) MUST_CHECK;
/* Sets what the row itself says about steps: has_steps, and those of running_steps, failing_step,
 * unreached_step, compensation, hold_reason, hold_text and unread_count that apply. */
void task_steps_set_current(json_t *task, const struct hlk_task_row *row);
/* Warns if the task, which has ended, has left messages unread. */
void task_steps_say_unread(struct hlk *c, uint64_t task);
/* True if the task has steps and has been told of a cancellation through its journal. */
bool task_steps_cancelled(struct hlk *c, uint64_t task);
