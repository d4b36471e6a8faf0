/* tests/simbroker/fairness.h: a run without faults that checks the bounds of `fair = key` (docs/guides/flow-control.md) at each step.
 *
 * The queue has backlogs with and without a key, an endless supply of one-task keys, a latest-wins task that is replaced all the time,
 * and a parent that waits for its children. One backlog has slow tasks. Some seeds have a rate limit that is scarcer than the workers,
 * and some have workers that take batches. Everything is judged from what the workers receive.
 *
 *  S1  no backlog, and no parent's children, get further ahead of a backlog than what two keys can have under way
 *  S2  each kind of task that waits starts within a few rounds of all keys
 *  S3  a batch that begins with a task of a backlog is filled from that backlog */
#pragma once

#include "run.h"

enum { FAIRNESS_EVERY = 11 }; /* one in so many seeds ends with such a run */

void fairness_run(const struct sim_options *options, struct sim_result *result);
