/* clientlib/client/admin/find.h: the forms of lookups and searches that only the command needs. Private. */
#pragma once

#include "clientlib/client/admin/ask.h"
#include "clientlib/hillock_tasks.h"

/* Like hlk_task_show, but without the payload, the result and the log, so the broker need not read them. */
int find_by_id(struct hlk *c, uint64_t task, hlk_task_row_fn *each, void *ctx);
/* Like hlk_task_find, for a caller that goes on to change or erase what it finds. The broker verifies each record that decides a match,
 * and refuses the search if its filter needs one that it cannot read. */
int find_for_change(struct hlk *c, const struct hlk_task_filter *filter, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each,
		    void *ctx) MUST_CHECK;
/* Like hlk_task_find, which leaves the history out of a list that has neither a filter nor an order. A filter that every type matches
 * is no substitute, because the broker then skips the finished tasks whose type it no longer knows. Ignores `filter->cause`. */
int find_with_history(struct hlk *c, const struct hlk_task_filter *filter, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each,
		      void *ctx) MUST_CHECK;
