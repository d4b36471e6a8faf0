/* storage/blob/blob_s3_health.h: which kinds of requests to S3 are failing, and why.
 *
 * 1. A kind starts failing when a request fails twice, times out, or fails and is not retried.
 * 2. It stops when a comparable request succeeds and no other request of the kind is still failing.
 * 3. It also stops when listings recover from an outage that it was part of, because an idle broker may never repeat the request.
 *
 * Call these on the thread that owns the backend, and only for a backend that blob_s3_open made. */
#pragma once

#include "blob.h"

/* S3_KIND_CREDENTIALS stands for the requests to the source of temporary credentials. It is failing while the last of them has failed. */
enum s3_kind { S3_KIND_READ, S3_KIND_WRITE, S3_KIND_LIST, S3_KIND_DELETE, S3_KIND_CREDENTIALS, S3_KINDS };

struct s3_kind_health {
	bool failing;
	uint64_t failures;         /* failed tries that have counted, since the open */
	uint64_t bytes;            /* size of the body of the last one */
	char cause[BLOB_JOB_TEXT]; /* of the last one; contains no secret */
};

struct s3_health {
	struct s3_kind_health kinds[S3_KINDS];
	uint64_t successes;        /* of all kinds, since the open */
	int64_t credentials_expire_s; /* Unix time; 0 with fixed keys, and before the first temporary credentials */
};

void blob_s3_health(struct blob_backend *b, struct s3_health *out);
/* Lists the first keys of the store. If the job ends with ERR_OK, blob_s3_store_is_empty says whether there were none. */
void blob_s3_probe(struct blob_backend *b, struct blob_job *job);
