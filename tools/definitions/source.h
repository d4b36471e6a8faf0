/* tools/definitions/source.h: reads a definitions file as JSON, from UTF-8 or UTF-16.
 *
 * 1. The text is never in memory as a whole, and the limits are checked before the parser gets a byte. So no input takes memory without
 *    a bound. */
#pragma once

#include "text.h"

/* "-" is standard input. Returns an object, or NULL after a problem. */
json_t *source_load(const char *path, struct problems *problems);
