/* clientlib/client/blob_patient.h: uploads that wait out a failing blob store or a slow cluster. Private; the tools use it. */
#pragma once

#include "clientlib/hillock.h"

/* Like hlk_blob_put, but starts again after a retryable error, until it is cancelled. The source must not be a stream. */
int blob_put_patiently(struct hlk *c, const struct hlk_blob_source *source, hlk_blob_fn *fn, void *ctx, uint32_t *transfer_out);

/* Changes whenever the broker reports that it is copying, between its nodes, a payload that was too large for a frame. */
uint64_t blob_spill_notices(const struct hlk *c);
