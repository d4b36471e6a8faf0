/* tests/simbroker/absences.h: a run in which leaders keep crashing and freezing, one worker is dead, and one returns as late as it may.
 *
 * W1 the late worker keeps its tasks. It stays away from every short leader, and from the others for almost claim_wait in all. Each
 *    WELCOME gives it the whole time again, also one from a leader that has just been cut off
 * W2 the queue of the dead worker runs again under the second leader that serves for more than three heartbeats */
#pragma once

#include "run.h"

enum { ABSENCES_EVERY = 17 }; /* one in so many seeds of a cluster ends with such a run */

void absences_run(const struct sim_options *options, struct sim_result *result);
