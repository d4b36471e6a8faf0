/* clientlib/client/worker/stopping.h: the steps of an orderly stop that `hillock work` and `hillock serve` share with hlk_worker_run. */
#pragma once

#include "clientlib/hillock.h"

/* A worker that is idle when it is told to stop waits this long for the broker. With its GOODBYE, it is gone within 5 s. */
enum { IDLE_STOP_MS = 3500 };

/* Tells the broker to send no more calls to the registration. Returns true once none can be on its way any more. */
bool entry_leave(struct hlk *c, uint32_t entry);
