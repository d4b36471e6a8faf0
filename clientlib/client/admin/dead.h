/* clientlib/client/admin/dead.h: the search for the dead letters of one cause. Private. */
#pragma once

#include "clientlib/client/client.h"

/* hlk_task_find for a filter with a cause. */
int find_by_cause(struct hlk *c, const struct hlk_task_filter *filter, bool for_change, uint32_t limit, uint64_t *cursor,
		  hlk_task_row_fn *each, void *ctx);
