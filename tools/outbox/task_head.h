/* tools/outbox/task_head.h: turns the options of a row into the head of its task. */
#pragma once

#include "batch.h"

/* The head of the last row. The next row shares it, and a frame, if it has the same type and options. Start with zeros. */
struct row_head {
	struct hlk_head *head;
	const struct row *row;
	json_t *options;
	const char *own_key;    /* the application's idempotency key, or NULL */
	const char *lasting;    /* NULL, or key_must_last holds for that key with a header of this name, which may be empty */
	const char *queue;      /* NULL: that of its type */
	uint64_t own_window_ms; /* of that key; 0: the queue's */
	int64_t window_ms;      /* of the head */
};

/* `window_ms` replaces the window in the options, unless it is longer than a task's own can be.
 * Returns false, with *error, if the library refuses the options. */
bool row_head_set(struct row_head *h, const struct row *row, int64_t window_ms, struct hlk_error *error) MUST_CHECK;
void row_head_clear(struct row_head *h);
