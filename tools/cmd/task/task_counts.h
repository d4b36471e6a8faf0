/* tools/cmd/task/task_counts.h: `hillock task ls --counts`: how many tasks a list would have in each state. */
#pragma once

#include "tools/cmd/cli.h"

#define TASK_STATE_CHOICES "scheduled|ready|leased|started|done|failed|cancelled|expired|lost|dead"

/* Outputs a row for each state, or only for that of the filter. Returns a code of the library. */
int task_counts_output(struct cli *cli, const struct hlk_task_filter *filter) MUST_CHECK;
