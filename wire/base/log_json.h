/* wire/base/log_json.h: one line of a JSON log, the same for the broker and the gateway.
 *
 *   {"time":"2026-11-21T06:40:00.123Z","level":"info","module":"session","event":"lost","message":"...","fields":{"leases":3}}
 *
 * Invariants:
 *  1. Whatever the input, the line is one valid JSON object in printable ASCII. Invalid UTF-8 becomes U+FFFD.
 *  2. It has at most LOG_JSON_BYTES, which a pipe takes in one piece. A text that does not fit ends in "...".
 *  3. Nothing here allocates or locks, so a signal handler or a failed invariant can write a line. */
#pragma once

#include "span.h"

enum { LOG_JSON_BYTES = 4096, LOG_TIME_BYTES = 32 };

struct log_json {
	size_t len;
	char data[LOG_JSON_BYTES];
};

/* Writes milliseconds since 1970 as "2026-11-21T06:40:00.123Z". */
void log_time(uint64_t wall_ms, char out[LOG_TIME_BYTES]);

void log_json_begin(struct log_json *l, uint64_t wall_ms, const char *level, const char *module, const char *event, struct span message);
/* These add a member to "fields", if there is space for it. */
void log_json_text(struct log_json *l, struct span key, struct span value);
void log_json_number(struct log_json *l, struct span key, uint64_t value);
/* Closes the object and adds the newline. The line is l->data, with l->len bytes. */
void log_json_end(struct log_json *l);
