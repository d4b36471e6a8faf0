/* clientlib/client/admin/find.h: lists of tasks that are only shown or counted. Private. */
#pragma once

#include "clientlib/client/admin/ask.h"

/* Like hlk_task_find, but the broker does not read large payloads to verify their records. So a damaged task may be listed or left out
 * wrongly: never change what this finds. */
int find_for_display(struct hlk *c, const struct hlk_task_filter *filter, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each,
		     void *ctx) MUST_CHECK;
/* Like find_for_display, which leaves the history out of a list that has neither a filter nor an order. A filter that every type matches
 * is no substitute, because the broker then skips the finished tasks whose type it no longer knows. Ignores `filter->cause`. */
int find_with_history(struct hlk *c, const struct hlk_task_filter *filter, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each,
		      void *ctx) MUST_CHECK;
