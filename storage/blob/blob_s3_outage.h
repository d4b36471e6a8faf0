/* storage/blob/blob_s3_outage.h: what the broker needs from the S3 backend to get uploads through an outage or a shortage of memory.
 *
 * Call these on the thread that owns the backend, and only for a backend that blob_s3_open made. */
#pragma once

#include "blob.h"

static inline bool blob_backend_is_s3(const struct blob_backend *b) { return strcmp(b->v->name, "s3") == 0; }

/* After an open that ended with NOT_FOUND: true if the bucket has no object of this store at all. */
static inline bool blob_s3_store_is_empty(const struct blob_job *open) { return open->got == 0; }

/* From now on the writer's requests are retried until they succeed or the writer is abandoned. Errors that a retry cannot cure, such as
 * an upload that S3 no longer knows, still fail its jobs. */
void blob_s3_keep_trying(struct blob_writer *w);
/* True while a request of some writer is being retried, or has made no progress for half a second. */
bool blob_s3_writes_fail(struct blob_backend *b);
/* True while some writer waits for memory that other writers hold. */
bool blob_s3_writers_wait(struct blob_backend *b);
