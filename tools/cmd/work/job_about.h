/* tools/cmd/work/job_about.h: a task as JSON, for a worker that does not use a library. job_start.c has the code. */
#pragma once

#include "tools/cmd/cli.h"

/* The JSON object that describes a task to a program. */
json_t *job_about(const struct hlk_task *task);
