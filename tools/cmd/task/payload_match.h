/* tools/cmd/task/payload_match.h: finds a text in a payload, and cuts out the parts of a payload that a list shows. */
#pragma once

#include "wire/base/span.h"

/* Looks for `text`, which is not empty, and ignores the case of A to Z. It also looks with JSON's escapes resolved, because most encoders
 * write "Zürich" as "Z\u00fcrich". If it is found, `excerpt` is replaced by the first match with its surroundings. */
bool payload_match(struct span payload, struct span text, struct buf *excerpt);
/* At most `size` bytes from the start, without a split UTF-8 character. */
struct span payload_start(struct span payload, size_t size);
