/* broker/work/companions/companions.h: delivers the tasks of a SUBMIT with idempotency keys together, although each has its own record.
 *
 * The choice of a worker, the lease and the credit cost more than a small task's frame. So the tasks behind a chosen one, its companions,
 * share those steps with it, as the tasks of one record do. Each still gets its own DELIVER, since its head has its key. */
#pragma once

#include "broker/work/outlet.h"

enum { COMPANIONS_MAX = 31 };

struct companions {
	uint32_t count;
	size_t bytes; /* of their payloads */
	struct companion { struct span head, payload; } at[COMPANIONS_MAX]; /* borrowed from the log for this turn */
};

/* Right after tasks_peek has shown the one task of `first`: finds at most `most` companions, and lets tasks_lease take them too. */
void companions_find(struct shard *s, const struct log_record *first, uint32_t most, struct companions *out);
/* Writes their frames. `first` is the frame of the chosen task. With `is_last`, they are on their last attempt unless their sender
 * retries them. */
void companions_send(struct conn *c, const struct companions *all, const struct msg_deliver *first, bool is_last);
