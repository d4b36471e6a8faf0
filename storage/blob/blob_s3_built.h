/* storage/blob/blob_s3_built.h: whether this build has the S3 backend, or blob_s3_none.c in its place. */
#pragma once

#include <stdbool.h>

bool blob_s3_built(void); /* if not, blob_s3_open fails */
