/* broker/work/batch.h: sends tasks to the worker that is already collecting a batch of their type and flow key (Entry.batch). */
#pragma once

#include "outlet.h"

/* Chooses the worker for `run` in a queue that has batch workers, and shortens the run to what that worker's batch still takes.
 * `head` is the TaskHead of the run. */
struct consumer *batch_choose(struct shard *s, struct outlet *o, struct span head, struct ready_run *run);
/* Call after batch_choose with the tasks that were sent. */
void batch_sent(struct shard *s, uint64_t first_task, uint32_t count);
/* The task whose flow key should fill an open batch next (peek_terms.preferred), or 0. */
uint64_t batch_preferred(struct shard *s, const struct outlet *o);
