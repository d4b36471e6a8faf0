/* tools/cmd/moment.h: how the command prints a point in time. Every time names its zone, in a form that --from, --to and --at accept. */
#pragma once

#include "wire/base/base.h"

enum { MOMENT_TEXT = 64 };

/* Writes "2026-12-24 18:00:00.000 +0100 CET", or "2026-12-24 17:00:00.000 UTC". `ms` counts from 1970; 0 or less gives "-".
 * With a `zone` of NULL, or one that this machine does not know, it uses the local zone. A `zone` changes TZ during the call, so only a
 * single-threaded command may pass one. Returns the length. */
int moment_format(char text[MOMENT_TEXT], int64_t ms, const char *zone);

/* Removes the milliseconds and the abbreviation after an offset, for a narrow terminal. Returns the new length. */
size_t moment_shorten(char *text, size_t len);

/* Writes a length of time in its two largest units, as in "45s", "5m02s", "3h10m" or "12d04h". */
void moment_age(char text[MOMENT_TEXT], uint64_t ms);
