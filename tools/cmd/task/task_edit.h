/* tools/cmd/task/task_edit.h: what other commands use of task_edit.c. */
#pragma once

#include "tools/cmd/cli.h"

#define RERUN_OPTIONS                                                                                               \
	{ "payload", OPTION_ANY, 'p', "TEXT", NULL, 0, 0, "Run one task with this payload instead of its own" },    \
	{ "file", OPTION_TEXT, 'f', "FILE", NULL, 0, 0, "Read that payload from this file. Use - for standard input" }, \
	{ "allow-truncated", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Accept a payload that looks like the first 64 KiB of the old one" }, \
	{ "force", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Go on although the task could pass a refund, repeat an effect, or only fail again" }

/* `hillock task rerun`, for a command that has RERUN_OPTIONS. An exit code. */
int task_rerun(struct cli *cli);
/* True if one of FILTER_OPTIONS is given. */
bool task_filter_given(const struct cli *cli);
/* `hillock dlq purge` with filters. An exit code. */
int dlq_purge_matching(struct cli *cli, const char *queue, const char *cause);
