/* tools/cmd/task/task_dependents.h: `hillock task retry --dependents`. */
#pragma once

#include "tools/cmd/cli.h"

/* Retries each task with its dependents. The count of a row includes them. It appends the ids of those that stay cancelled to the array
 * `left`, and warns of each. */
int tasks_retry_dependents(struct cli *cli, const uint64_t *tasks, size_t count, json_t *left, hlk_deed_fn *each, void *ctx) MUST_CHECK;
