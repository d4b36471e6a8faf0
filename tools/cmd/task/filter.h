/* tools/cmd/task/filter.h: the options that choose among tasks. */
#pragma once

#include "tools/cmd/cli.h"

#define FILTER_NAMES "type|code|text|key|group|from|to|header|worker|flow-key"
#define FILTER_OPTIONS                                                                                                           \
	{ "type", OPTION_TEXT, 0, "TYPE", NULL, 0, 0, "Select only tasks of this type. NAME* matches a prefix" },                        \
	{ "code", OPTION_TEXT, 0, "CODE", NULL, 0, 0, "Select only tasks that ended with this error code, such as DEPENDENCY" },           \
	{ "text", OPTION_TEXT, 0, "TEXT", NULL, 0, 0, "Select only tasks whose failure reason contains this text" },                   \
	{ "key", OPTION_TEXT, 0, "KEY", NULL, 0, 0, "Select only tasks with this idempotency key" },                                    \
	{ "group", OPTION_TEXT, 0, "NAME", NULL, 0, 0, "Select only members of this group" },                                           \
	{ "from", OPTION_TEXT, 0, "TIME", NULL, 0, 0, \
	  "Select only tasks submitted since this time: 2026-12-24T17:00Z, seconds since 1970, or an age such as 2h" }, \
	{ "to", OPTION_TEXT, 0, "TIME", NULL, 0, 0, "Select only tasks submitted before this time, written as for --from" }, \
	{ "header", OPTION_TEXT, 0, "NAME=VALUE", NULL, 0, 0, "Select only tasks with this header" }, \
	{ "worker", OPTION_TEXT, 0, "NAME", NULL, 0, 0, "Select only tasks that this worker holds, has completed, or has failed" }, \
	{ "flow-key", OPTION_TEXT, 0, "KEY", NULL, 0, 0, "Select only tasks with this flow key" }
/* A further filter, for the commands on dead letters. */
#define CAUSE_OPTION { "cause", OPTION_TEXT, 0, "ID", NULL, 0, 0, "Select only dead letters with this cause, from hillock dlq ls --causes" }

#define FILTER_UNREACHED "these namespaces were not searched, because they are paused or belong to another cell: %s"

/* Sets all but queue and state. CLI_OK or CLI_USAGE. */
int filter_read(const struct cli *cli, struct hlk_task_filter *filter) MUST_CHECK;
/* The same without the class. */
int filter_read_texts(const struct cli *cli, struct hlk_task_filter *filter) MUST_CHECK;
/* Reads CAUSE_OPTION, which the command must have. CLI_OK or CLI_USAGE. */
int filter_read_cause(const struct cli *cli, const char **cause) MUST_CHECK;
/* Finds a page of tasks to change, by verified records. A damaged one must not keep the others from their repair: the command then names
 * that task, and selects this page by the heads of its records. Returns a code of the library. */
int filter_find_for_change(struct hlk *c, const struct hlk_task_filter *filter, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each,
			   void *ctx) MUST_CHECK;
/* Reads the option `name`, a time or an age, as milliseconds since 1970, if it is given. CLI_OK or CLI_USAGE. */
int filter_moment(const struct cli *cli, const char *name, uint64_t *ms) MUST_CHECK;
