/* tools/cmd/task/history_reach.h: finds out which finished tasks a search has not covered, because the history does not keep them.
 *
 * A search for any state reports one time, which holds only for the outcomes that the history keeps. A search for one state reports that
 * state's own time, which is the present if it is not kept. */
#pragma once

#include "tools/cmd/cli.h"

/* Call it after a search with this filter, which began at `began_ms` of clock_ms() and has reported `from_ms`. Returns "successes" or
 * "failures", "unknown" if the broker does not answer, or NULL if `from_ms` holds for all that was asked for. */
const char *history_omits(struct hlk *c, const struct hlk_task_filter *filter, uint64_t from_ms, uint64_t began_ms);
