/* broker/state/blob_holders.h: from a blob back to the tasks that hold it. A walk over all that hold any: for rare questions. */
#pragma once

#include "blob_index.h"

/* Does one of them fit? */
bool blobs_any_holder(const struct blobs *x, const struct blob *b, bool (*fits)(const void *ctx, uint64_t task), const void *ctx);
