/* tools/cmd/task/task_retry.h: what `hillock task retry` does for tasks with steps. */
#pragma once

#include "tools/cmd/cli.h"

/* As hlk_tasks_do with HLK_DEED_RETRY, with the options --from and --force. It overwrites `tasks`.
 * With --from, it appends the names of the steps that will run again to the array `steps`. */
int tasks_retry(struct cli *cli, uint64_t *tasks, size_t count, json_t *steps, hlk_deed_fn *each,
		void *ctx) MUST_CHECK;
