/* broker/tasks/stranded.h: callbacks of groups whose missing members may have been lost when history was rewound.
 *
 * A backup can hold a callback that expects ten members, and only four of them. The other six may be lost or may still be submitted, and
 * the broker cannot tell which. So it waits STRANDED_MS for activity in the group, then cancels the callback. */
#pragma once

#include "tasks.h"

enum { STRANDED_MS = 10 * 60 * 1000 };

/* Proposes to cancel such callbacks, a limited number at a time. Returns how long to wait before the next call, or 0 if none is left. */
uint64_t tasks_cancel_stranded(struct tasks *t, struct log *log, uint64_t now_ms);
