/* wire/base/json_escape.h: escapes text for a JSON string, one character at a time, so that callers can cut it between characters.
 *
 * The result is valid JSON for any input. It has no raw control character (C0, DEL, C1) and no raw U+2028 or U+2029, which some readers
 * take for the end of a line. Nothing here allocates or locks. */
#pragma once

#include "span.h"

enum { JSON_ESCAPE_BYTES = 13 }; /* a surrogate pair, and a terminating zero */

enum json_escape_mode {
	JSON_KEEP_UTF8,   /* UTF-8 in, UTF-8 out. Each byte that does not begin a valid sequence becomes U+FFFD. */
	JSON_TO_ASCII,    /* The same, but everything outside ASCII is escaped. */
	JSON_FROM_LATIN1, /* Each byte is one character. The result is ASCII. */
};

/* Returns the JSON form of the character at `*at`, and advances `*at`. The result points into `text` or into `scratch`. */
struct span json_escape_next(struct span text, size_t *at, enum json_escape_mode mode, char scratch[JSON_ESCAPE_BYTES]);
