/* tools/gateway/rxon/rxon_start.h: rule 7.13 of the protocol for a task that another program runs. */
#pragma once

#include "clientlib/hillock.h"

enum clearance { CLEARANCE_GIVEN, CLEARANCE_PENDING, CLEARANCE_DENIED /* release the task */ };

/* May a worker get the task? Reports its Start if the broker must acknowledge that first, so call it only when a poll is waiting. */
enum clearance rxon_clearance(struct hlk_task *task);
/* Releases a task that has reached no worker. Its expiry still holds, even if the broker has acknowledged its Start. */
void rxon_release_unrun(struct hlk_task *task);
