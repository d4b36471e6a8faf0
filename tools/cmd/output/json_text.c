/* tools/cmd/output/json_text.c: see json_text.h. */
#include "json_text.h"

#include <endian.h>
#include <limits.h>
#include <stdio.h>

enum { WORD_BYTES = 8, SHORT_ESCAPE_BYTES = 2, LONG_ESCAPE_BYTES = 6, SLICE_BYTES = 4096 };
#define EACH_BYTE(byte) (0x0101010101010101u * (uint64_t)(byte))

/* The first byte is the lowest. */
static uint64_t word_at(struct span bytes, size_t at)
{
	uint64_t word;
	memcpy(&word, bytes.data + at, sizeof word);
	return le64toh(word);
}

/* ---- UTF-8 ---- */

/* Of the character at `at`, or 0 if it is invalid. RFC 3629, section 4, has the ranges. */
static size_t character_size(struct span bytes, size_t at)
{
	const uint8_t first = bytes.data[at];
	if (first < 0x80)
		return 1;

	const size_t size = first >= 0xf0 ? 4 : first >= 0xe0 ? 3 : 2;
	if (first < 0xc2 || first > 0xf4 || size > bytes.len - at)
		return 0;

	const uint8_t second_min = first == 0xe0 ? 0xa0 : first == 0xf0 ? 0x90 : 0x80;
	const uint8_t second_max = first == 0xed ? 0x9f : first == 0xf4 ? 0x8f : 0xbf;
	bool is_valid = bytes.data[at + 1] >= second_min && bytes.data[at + 1] <= second_max;
	for (size_t i = 2; i < size; i++)
		is_valid = is_valid && (bytes.data[at + i] & 0xc0) == 0x80;
	return is_valid ? size : 0;
}

bool json_text_is_utf8(struct span bytes)
{
	size_t size = 1;
	for (size_t at = 0; at < bytes.len && size > 0; at += size) {
		const bool is_ascii = at + WORD_BYTES <= bytes.len && !(word_at(bytes, at) & EACH_BYTE(0x80));
		size = is_ascii ? WORD_BYTES : character_size(bytes, at);
	}
	return size > 0;
}

/* ---- strings ---- */

/* The top bit of each byte that is below the limit, which is at most 128. No sum carries into the next byte. */
static uint64_t bytes_below(uint64_t word, uint8_t limit)
{
	return ~(((word & EACH_BYTE(0x7f)) + EACH_BYTE(0x80 - limit)) | word) & EACH_BYTE(0x80);
}

static uint64_t quotes_and_backslashes(uint64_t word)
{
	return bytes_below(word ^ EACH_BYTE('"'), 1) | bytes_below(word ^ EACH_BYTE('\\'), 1);
}

/* Writes the byte or its escape, and returns the size of that. */
static inline size_t write_byte(uint8_t byte, uint8_t to[LONG_ESCAPE_BYTES])
{
	static const uint8_t letters[' '] = { ['\b'] = 'b', ['\f'] = 'f', ['\n'] = 'n', ['\r'] = 'r', ['\t'] = 't' };
	if (byte >= ' ' && byte != '"' && byte != '\\') {
		to[0] = byte;
		return 1;
	}

	to[0] = '\\';
	to[1] = byte < ' ' ? letters[byte] : byte;
	if (to[1] != 0)
		return SHORT_ESCAPE_BYTES;

	memcpy(to + 1, (const char[]){ 'u', '0', '0', "01"[byte >> 4], "0123456789ABCDEF"[byte & 15] }, LONG_ESCAPE_BYTES - 1);
	return LONG_ESCAPE_BYTES;
}

static void escape_slice(struct span text, struct buf *out)
{
	buf_reserve(out, text.len * LONG_ESCAPE_BYTES);
	uint8_t *to = out->data + out->len;
	size_t at = 0;

	/* A whole word is copied, and what follows its first special byte is written over. */
	while (at + WORD_BYTES <= text.len) {
		const uint64_t word = word_at(text, at), special = bytes_below(word, ' ') | quotes_and_backslashes(word);
		memcpy(to, text.data + at, WORD_BYTES);
		if (!special) {
			at += WORD_BYTES;
			to += WORD_BYTES;
			continue;
		}

		const size_t plain = (size_t)__builtin_ctzll(special) / CHAR_BIT;
		to += plain + write_byte(text.data[at + plain], to + plain);
		at += plain + 1;
	}

	while (at < text.len)
		to += write_byte(text.data[at++], to);
	out->len = (size_t)(to - out->data);
}

void json_text_escape(struct span text, struct buf *out)
{
	for (size_t at = 0; at < text.len; at += SLICE_BYTES)
		escape_slice(span_sub(text, at, MIN_OF(text.len - at, (size_t)SLICE_BYTES)), out);
}

size_t json_text_escaped_size(struct span text)
{
	uint8_t unused[LONG_ESCAPE_BYTES];
	size_t size = 0;
	for (size_t at = 0; at < text.len;) {
		const bool has_no_controls = at + WORD_BYTES <= text.len && !bytes_below(word_at(text, at), ' ');
		if (has_no_controls) {
			const uint64_t escapes = (quotes_and_backslashes(word_at(text, at)) >> 7) * EACH_BYTE(1) >> 56; /* sums the bytes */
			size += WORD_BYTES + (size_t)escapes;
			at += WORD_BYTES;
		} else {
			size += write_byte(text.data[at++], unused);
		}
	}
	return size;
}

static void append_string(struct span text, struct buf *out)
{
	buf_append(out, "\"", 1);
	json_text_escape(text, out);
	buf_append(out, "\"", 1);
}

/* ---- values ---- */

size_t json_text_append_object(const json_t *object, const char *key, struct buf *out)
{
	json_t *members = (json_t *)(uintptr_t)object; /* Jansson's iterators only read it */
	void *const first = json_object_iter(members);
	const void *wanted = key ? json_object_iter_at(members, key) : NULL;
	size_t position = 0;

	buf_append(out, "{", 1);
	for (void *at = first; at; at = json_object_iter_next(members, at)) {
		buf_append(out, ",", at != first);
		append_string(span_of(json_object_iter_key(at), json_object_iter_key_len(at)), out);
		buf_append(out, ":", 1);
		position = at == wanted ? out->len : position;
		json_text_append(json_object_iter_value(at), out);
	}
	buf_append(out, "}", 1);
	return position;
}

static void append_array(const json_t *array, struct buf *out)
{
	buf_append(out, "[", 1);
	for (size_t i = 0; i < json_array_size(array); i++) {
		buf_append(out, ",", i > 0);
		json_text_append(json_array_get(array, i), out);
	}
	buf_append(out, "]", 1);
}

static void append_scalar(const json_t *value, struct buf *out)
{
	char text[64];
	size_t size;
	if (json_is_real(value))
		size = json_dumpb(value, text, sizeof text, JSON_ENCODE_ANY);
	else if (json_is_integer(value))
		size = (size_t)snprintf(text, sizeof text, "%" JSON_INTEGER_FORMAT, json_integer_value(value));
	else
		size = (size_t)(stpcpy(text, json_is_null(value) ? "null" : json_is_true(value) ? "true" : "false") - text);

	ENSURE(size > 0 && size < sizeof text);
	buf_append(out, text, size);
}

void json_text_append(const json_t *value, struct buf *out)
{
	ENSURE(value != NULL);
	if (json_is_object(value))
		(void)json_text_append_object(value, NULL, out);
	else if (json_is_array(value))
		append_array(value, out);
	else if (json_is_string(value))
		append_string(span_of(json_string_value(value), json_string_length(value)), out);
	else
		append_scalar(value, out);
}
