/* tools/cmd/task/task_options.h: how `task show` and `schedule show` print the options that a task is submitted with. */
#pragma once

#include "tools/cmd/cli.h"

/* Adds a field for each option that is set. Type, queue, key, priority, max_attempts, parent and groups are left to the caller.
 * `options` may be NULL. */
void task_options_set(json_t *object, const struct hlk_submit_options *options);
/* Appends the values of all headers that have the name of header `first`, joined with commas as in HTTP. */
void task_headers_join(const struct hlk_header *headers, size_t count, size_t first, struct buf *out);

/* The rows of a table for these fields. */
#define TASK_OPTION_FIELDS \
	{ "headers", "headers", COLUMN_TEXT }, \
	{ "dedup", "deduplication", COLUMN_TEXT }, \
	{ "dedup_key", "deduplication key", COLUMN_TEXT }, \
	PLAIN_TASK_OPTION_FIELDS, \
	{ "redelivery", "redelivery", COLUMN_TEXT }, \
	{ "fingerprint", "fingerprint", COLUMN_TEXT }, \
	{ "after", "comes after", COLUMN_TEXT }, \
	{ "on_failure", "on failure", COLUMN_TEXT }

/* begin generated: task options (tools/generate.py) */
#define PLAIN_TASK_OPTION_FIELDS \
	{ "key_window_ms", "key window", COLUMN_DURATION }, \
	{ "order_key", "ordering key", COLUMN_TEXT }, \
	{ "flow_key", "flow key", COLUMN_TEXT }, \
	{ "cost", "cost", COLUMN_NUMBER }, \
	{ "debounce_max_ms", "debounce limit", COLUMN_DURATION }, \
	{ "delay_ms", "delay", COLUMN_DURATION }, \
	{ "expires_after_ms", "expires after", COLUMN_DURATION }, \
	{ "execution_ms", "attempt timeout", COLUMN_DURATION }, \
	{ "close_ms", "total timeout", COLUMN_DURATION }, \
	{ "heartbeat_ms", "heartbeat", COLUMN_DURATION }, \
	{ "retention_ms", "retention", COLUMN_DURATION }, \
	{ "requirements", "requirements", COLUMN_TEXT }, \
	{ "hot", "hot", COLUMN_TEXT }, \
	{ "sticky", "sticky key", COLUMN_TEXT }, \
	{ "fail_fast", "fail fast", COLUMN_TEXT }, \
	{ "group_size", "group size", COLUMN_NUMBER }, \
	{ "trace", "trace", COLUMN_TEXT }, \
	{ "correlation", "correlation", COLUMN_TEXT }
/* end generated */
