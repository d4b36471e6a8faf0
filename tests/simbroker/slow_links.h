/* tests/simbroker/slow_links.h: a run in which nothing fails, batches are large, and each node can send only 30 to 100 Mbit/s.
 *
 * L1 the leader stays and never loses its lease       L2 a small task is confirmed soon, whatever else is under way
 * L3 a client that waits for a blob hears of it       L4 the links are used well, and no client is disconnected */
#pragma once

#include "run.h"

enum { SLOW_LINKS_EVERY = 25 }; /* one in so many seeds of a cluster ends with such a run */

void slow_links_run(const struct sim_options *options, struct sim_result *result);
