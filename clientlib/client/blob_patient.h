/* clientlib/client/blob_patient.h: uploads of results, which wait out a full or failing blob store. Private; `hillock work` uses it. */
#pragma once

#include "clientlib/hillock.h"

/* Like hlk_blob_put, but starts again after a retryable error, until it is cancelled. The source must not be a stream. */
int blob_put_patiently(struct hlk *c, const struct hlk_blob_source *source, hlk_blob_fn *fn, void *ctx, uint32_t *transfer_out);
