/* clientlib/client/worker/report_backlog.h: flow control for progress and log lines, which are not acknowledged. Private; the tools use
 * it. */
#pragma once

#include <stdbool.h>

struct hlk;

/* Whether so much is waiting to be sent that a source of many lines should pause. Only for clients that run in an event loop. */
bool report_backlogged(const struct hlk *c);
