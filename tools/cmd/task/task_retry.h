/* tools/cmd/task/task_retry.h: what `hillock task retry` and `task rerun` do for tasks with steps. */
#pragma once

#include "tools/cmd/cli.h"

/* As hlk_tasks_do with HLK_DEED_RETRY, with the options --from, --pass and --force. It overwrites
 * `tasks`. With --from, it appends the names of the steps that will run again to the array `steps`.
 * With `is_bulk`, it warns of each task that a redrive would leave alone. `left` is NULL, or with
 * --dependents as in task_dependents.h. */
int tasks_retry(struct cli *cli, uint64_t *tasks, size_t count, bool is_bulk, json_t *steps,
		json_t *left, hlk_deed_fn *each, void *ctx) MUST_CHECK;

enum { REPAIR_TEXT_BYTES = 640 };
/* Returns the text of a refusal, and adds how to override it if its reason allows that. The result may be in `room`. */
const char *repair_text(const char *text, const char *reason, bool takes_force, char room[REPAIR_TEXT_BYTES]);
