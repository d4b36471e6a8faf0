/* tests/simbroker/slow_disks.h: a run in which the leader's disk is slow or hangs, and the leader may then crash.
 *
 * D1 confirms do not wait for that disk     D2 a leader whose disk stays behind is replaced, and one with a short stall is not
 * D3 no confirmed task is lost, although the leader crashes with entries that it has applied and never synced
 * cluster_check.c bounds the memory for those entries (K12). */
#pragma once

#include "run.h"

enum { SLOW_DISKS_EVERY = 13 }; /* one in so many seeds of a cluster ends with such a run */

void slow_disks_run(const struct sim_options *options, struct sim_result *result);
