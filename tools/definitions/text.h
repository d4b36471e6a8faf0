/* tools/definitions/text.h: bytes as JSON values, JSON values as text, and the list of problems that a command reports. */
#pragma once

#include <jansson.h>

#include "wire/base/span.h"

/* A JSON string if the bytes are UTF-8 without NUL, otherwise {"base64": "..."}. */
json_t *text_to_json(struct span bytes);
json_t *text_to_base64_json(struct span bytes);
bool text_is_base64_json(const json_t *value);
/* The reverse of both. The result borrows from `value`, or from a string that is appended to the array `memory`. */
bool text_from_json(const json_t *value, json_t *memory, struct span *out) MUST_CHECK;
/* A NUL-terminated copy that lives as long as the array `memory`. */
struct span text_keep(json_t *memory, struct span bytes);

/* Appends JSON text. Fractions keep their short form: 0.1, not 0.10000000000000001. */
void text_dump(struct buf *out, const json_t *value, size_t flags);
/* For messages: ASCII, with quotes, shortened if long. */
struct quoted { char text[200]; };
struct quoted text_quote(const json_t *value);
struct quoted text_quote_bytes(struct span bytes);

/* Problems go to stderr as they are found, so that one run shows many of them. */
struct problems {
	const char *file;
	char place[512]; /* the object that is being checked, or "" */
	uint32_t count;
};
enum { PROBLEMS_SHOWN = 50 };
/* Returns false. With NULL it reports nothing. */
bool problem(struct problems *problems, const char *format, ...) PRINTF_LIKE(2, 3);
