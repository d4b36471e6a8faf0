/* tools/cmd/output/json_text.h: writes compact JSON, byte for byte as Jansson does.
 *
 * Jansson decodes each character of a string to check it, and again to write it. These functions take eight plain bytes at a time. */
#pragma once

#include <jansson.h>

#include "wire/base/span.h"

bool json_text_is_utf8(struct span bytes); /* true if json_stringn accepts them */

/* The content of a string, without its quotes. The text may be any part of valid UTF-8. */
void json_text_escape(struct span text, struct buf *out);
size_t json_text_escaped_size(struct span text);

/* Appends what json_dumps writes with JSON_COMPACT and JSON_ENCODE_ANY. The value must not contain itself. */
void json_text_append(const json_t *value, struct buf *out);
/* The same for an object. Returns the position in `out` at which the value of its member `key` begins, or 0 if it has none. */
size_t json_text_append_object(const json_t *object, const char *key, struct buf *out);
