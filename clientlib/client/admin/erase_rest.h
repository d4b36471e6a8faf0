/* clientlib/client/admin/erase_rest.h: completes an erasure by filter in a cluster, for the command. Private. */
#pragma once

#include "wire/base/base.h"

struct hlk;
struct hlk_task_filter;

/* Is the client connected to a cluster? Its other nodes may have finished tasks that the leader's history lacks. */
bool erase_has_rest(const struct hlk *c);
/* Has each node erase those of these tasks that match. Their number is not known. */
int erase_rest(struct hlk *c, const struct hlk_task_filter *filter) MUST_CHECK;
