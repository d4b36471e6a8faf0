/* broker/blobs/blob_location.h: whether the configured S3 endpoint, bucket and prefix are where this store's blobs were written.
 *
 * A mistyped prefix, or another bucket that exists, looks like a bucket that has lost every object. Until the location is confirmed, a
 * missing object therefore counts as unavailable, and nothing is deleted. One of these confirms it:
 *   - the file `blob_location` in the data directory names it (the file is written upon each confirmation);
 *   - the location has a blob that was written before this start;
 *   - the index has no such blob.
 *
 * Even a confirmed location that has no object at all, while the index has several blobs, counts as unavailable: a service that has
 * started without its volume looks like that. */
#pragma once

#include "wire/base/err.h"
#include "wire/base/span.h"

struct blob_desk;
struct blob_job;

enum blob_location {
	LOCATION_CONFIRMED, /* also for every backend but S3 */
	LOCATION_CHECKING,  /* the first listing is under way; uploads wait for it */
	LOCATION_UNKNOWN,   /* the credentials may not list the bucket */
	LOCATION_WRONG,     /* the listing has failed, or shows none of the blobs; uploads are refused */
};

#define LOCATION_FILE "blob_location"
#define LOCATION_WRONG_TEXT "the existing blobs were not found in S3; check blob_s3_endpoint, blob_s3_bucket and blob_s3_prefix"

void location_open(struct blob_desk *d);
/* The backend has the blob with this number. */
void location_has(struct blob_desk *d, uint64_t number);
/* A listing has ended with this code. */
void location_listed(struct blob_desk *d, enum err code);
void location_run(struct blob_desk *d);
/* True if finding no object at all counts as an outage rather than a loss. */
bool location_cannot_be_empty(const struct blob_desk *d);
/* The result of an open, with NOT_FOUND turned into UNAVAILABLE where the whole location is empty. */
enum err location_open_result(const struct blob_desk *d, const struct blob_job *job, enum err code);
/* False if the backend's report that this blob is missing or different must not be believed. */
bool location_proves_loss(const struct blob_desk *d, uint64_t number);
/* Why the backend has given no presigned URL, by its code. */
const char *location_url_fault(enum err code);
