/* broker/blobs/blob_location.h: whether the configured S3 endpoint, bucket and prefix are where this store's blobs were written.
 *
 * A mistyped prefix, or another bucket that exists, looks like a bucket that has lost every object. Until the location is confirmed, a
 * missing object therefore counts as unavailable, and nothing is deleted. One of these confirms it:
 *   - the file `blob_location` in the data directory names it (the file is written upon each confirmation);
 *   - the location has a blob that was written before this start;
 *   - the index has no such blob. */
#pragma once

#include "wire/base/limits.h"
#include "wire/base/span.h"

struct blob_desk;

enum blob_location {
	LOCATION_CONFIRMED, /* also for every backend but S3 */
	LOCATION_CHECKING,  /* the first listing is under way; uploads wait for it */
	LOCATION_UNKNOWN,   /* the listing has failed */
	LOCATION_WRONG,     /* the listing shows none of the blobs; uploads are refused */
};

#define LOCATION_WRONG_TEXT "the S3 location has none of this broker's blobs; check blob_s3_endpoint, blob_s3_bucket and blob_s3_prefix"

void location_open(struct blob_desk *d);
/* The backend has the blob with this number. */
void location_has(struct blob_desk *d, uint64_t number);
/* A listing has ended; `complete` is false if it failed. */
void location_listed(struct blob_desk *d, bool complete);
void location_run(struct blob_desk *d);
/* False if the backend's report that this blob is missing or different must not be believed. */
bool location_proves_loss(const struct blob_desk *d, uint64_t number);
