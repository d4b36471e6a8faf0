/* storage/blob/blob_s3_object.h: uses the S3 backend to write or read one object with a name of the caller's choice, such as a backup. */
#pragma once

#include "blob.h"

enum { S3_OBJECT_KEY_MAX = 1024 };

/* Call it in place of blob_s3_start. Every blob_key then stands for the object `key`. An open accepts any size, reads verify no digest,
 * and an abandoned writer never deletes the object. */
int blob_s3_start_object(struct blob_backend *b, const char *key, char text[256]) MUST_CHECK;
/* True while a writer exists. An abandoned writer exists until it has aborted its multipart upload, or has failed to. */
bool blob_s3_has_writers(struct blob_backend *b);
