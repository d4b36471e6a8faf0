/* tools/cmd/output/base64.h: base64 with the standard alphabet and padding (RFC 4648). Both functions append to `out`. */
#pragma once

#include "wire/base/span.h"

static inline size_t base64_size(size_t bytes) { return (bytes + 2) / 3 * 4; }
void base64_encode(struct span bytes, struct buf *out);
/* False if the text is invalid. White space is skipped, because base64(1) wraps its lines. */
bool base64_decode(struct span text, struct buf *out);
