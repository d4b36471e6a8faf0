/* tools/cmd/output/shorten.h: measures and shortens UTF-8 text by its width on the screen. A Chinese character takes two columns, and an
 * accent none. Every cut leaves an ellipsis, and falls between two characters. */
#pragma once

#include "wire/base/span.h"

/* The next character of UTF-8 text; *bytes: its length. */
uint32_t char_read(const char *text, size_t len, size_t *bytes);
size_t text_width(struct span text);

/* These append a text that is wider than `room` to `out`, in at most `room` columns. `room` is at least 1. */

/* Keeps the start. */
void shorten_end(struct span text, size_t room, struct buf *out);
/* Keeps the places at which the name differs from the others in `names`, then its start and its end. */
void shorten_name(struct span name, const struct span *names, size_t count, size_t room, struct buf *out);

/* Takes the next line of at most `room` columns from *rest, ending at a space if possible. It takes at least one character. */
struct span wrap_line(struct span *rest, size_t room);
