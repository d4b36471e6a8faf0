/* broker/tasks/limits/queue_bytes.h: about how many bytes of payloads each queue keeps (ADR 112).
 *
 * Memory has no size for a waiting task. So each queue has a list of lots: consecutive tasks of it, with their count and their bytes. A
 * task that goes takes the average of its lot along. A lot is small, or its tasks are of about one size, which bounds the error.
 *
 * 1. A task counts from its acceptance until its payload is dropped. A blob counts with its content, for each task that names it.
 * 2. The lots of a queue ascend by their first task. Empty ones mean nothing, and the last one is not empty.
 * 3. They follow from the log alone, but nothing depends on them: they are an optional part of the checkpoint. */
#pragma once

#include "broker/tasks/tasks.h"

/* Of the task machine. `sizes` has one size for each task. The blobs of these tasks are held already. */
void queue_bytes_add(struct tasks *t, uint32_t queue, uint64_t first_task, const uint32_t *sizes, uint32_t count, bool are_blobs);
void queue_bytes_drop(struct tasks *t, uint32_t queue, uint64_t task);
/* Before the replay: if the lots do not have the live tasks, replaces them by the space that those take in the log. */
void queue_bytes_complete(struct tasks *t, struct log *log);
void queue_bytes_free(struct tasks *t);

/* The sum of its lots. */
uint64_t queue_bytes_of(const struct tasks *t, uint32_t queue);

/* The part of the checkpoint. One that cannot be read counts as absent. */
void queue_bytes_put(const struct tasks *t, struct buf *out);
void queue_bytes_get(struct tasks *t, struct span section);
