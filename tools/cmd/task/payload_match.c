/* tools/cmd/task/payload_match.c: see payload_match.h. */
#include "payload_match.h"

enum { BYTES_BEFORE = 24, BYTES_AFTER = 60 };
enum { UNIT_BYTES = 6 }; /* of a UTF-16 unit in JSON: a backslash, a u and four digits */

/* Moves `at` back to the start of the UTF-8 character that it is in. In binary data, it moves by at most three bytes. */
static size_t character_start(struct span bytes, size_t at)
{
	for (int steps = 0; steps < 3 && at > 0 && at < bytes.len && (bytes.data[at] & 0xc0) == 0x80; steps++)
		at--;
	return at;
}

struct span payload_start(struct span payload, size_t size)
{
	return span_of(payload.data, character_start(payload, MIN_OF(size, payload.len)));
}

static uint8_t lower(uint8_t c)
{
	return c >= 'A' && c <= 'Z' ? (uint8_t)(c - 'A' + 'a') : c;
}

/* ---- JSON's escapes ---- */

static bool read_unit(struct span bytes, size_t at, uint32_t *unit)
{
	static const char digits[] = "0123456789abcdef";
	if (at + UNIT_BYTES > bytes.len || bytes.data[at] != '\\' || bytes.data[at + 1] != 'u')
		return false;

	*unit = 0;
	for (size_t i = at + 2; i < at + UNIT_BYTES; i++) {
		const char *digit = memchr(digits, lower(bytes.data[i]), sizeof digits - 1);
		if (!digit)
			return false;
		*unit = *unit << 4 | (uint32_t)(digit - digits);
	}
	return true;
}

static void append_utf8(struct buf *out, uint32_t character)
{
	static const uint8_t first_bytes[] = { 0x00, 0xc0, 0xe0, 0xf0 };
	const uint32_t following = (uint32_t)(character >= 0x80) + (character >= 0x800) + (character >= 0x10000);

	*buf_extend(out, 1) = (uint8_t)(first_bytes[following] | character >> 6 * following);
	for (uint32_t i = following; i-- > 0;)
		*buf_extend(out, 1) = (uint8_t)(0x80 | (character >> 6 * i & 0x3f));
}

/* Appends what the backslash at `at` stands for, and returns the length of the escape. One that JSON lacks stays as it is. */
static size_t resolve_escape(struct span bytes, size_t at, struct buf *out)
{
	static const char letters[] = "\"\\/bfnrt", meanings[] = "\"\\/\b\f\n\r\t";
	uint32_t high = 0;
	uint32_t low = 0;

	const bool is_unit = read_unit(bytes, at, &high);
	if (is_unit && (high & 0xf800) != 0xd800) {
		append_utf8(out, high);
		return UNIT_BYTES;
	}

	const bool is_pair = is_unit && high < 0xdc00 && read_unit(bytes, at + UNIT_BYTES, &low) && (low & 0xfc00) == 0xdc00;
	if (is_pair) {
		append_utf8(out, 0x10000 + ((high & 0x3ff) << 10 | (low & 0x3ff)));
		return 2 * (size_t)UNIT_BYTES;
	}

	const char *letter = at + 1 < bytes.len ? memchr(letters, bytes.data[at + 1], sizeof letters - 1) : NULL;
	buf_append(out, letter ? &meanings[letter - letters] : "\\", 1);
	return letter ? 2 : 1;
}

static void resolve_escapes(struct span bytes, struct buf *out)
{
	for (size_t at = 0; at < bytes.len;) {
		const uint8_t *backslash = memchr(bytes.data + at, '\\', bytes.len - at);
		const size_t plain = backslash ? (size_t)(backslash - bytes.data) - at : bytes.len - at;
		buf_append(out, bytes.data + at, plain);
		at += plain;
		if (backslash)
			at += resolve_escape(bytes, at, out);
	}
}

/* ---- the search ---- */

static struct buf lowered(struct span bytes)
{
	struct buf copy = { NULL, 0, 0 };
	buf_append(&copy, bytes.data, bytes.len);
	for (size_t i = 0; i < copy.len; i++)
		copy.data[i] = lower(copy.data[i]);
	return copy;
}

static bool find(struct span bytes, struct span text, struct buf *excerpt)
{
	if (text.len == 0 || bytes.len < text.len)
		return false;

	struct buf haystack = lowered(bytes);
	struct buf needle = lowered(text);
	const uint8_t *found = memmem(haystack.data, haystack.len, needle.data, needle.len);
	const bool is_found = found != NULL;
	const size_t at = is_found ? (size_t)(found - haystack.data) : 0;
	buf_free(&haystack);
	buf_free(&needle);
	if (!is_found)
		return false;

	const size_t from = character_start(bytes, at - MIN_OF(at, (size_t)BYTES_BEFORE));
	const size_t to = character_start(bytes, MIN_OF(bytes.len, at + text.len + BYTES_AFTER));
	excerpt->len = 0;
	buf_append(excerpt, bytes.data + from, to - from);
	return true;
}

bool payload_match(struct span payload, struct span text, struct buf *excerpt)
{
	if (find(payload, text, excerpt))
		return true;
	if (payload.len == 0 || !memchr(payload.data, '\\', payload.len))
		return false;

	struct buf resolved = { NULL, 0, 0 };
	resolve_escapes(payload, &resolved);
	const bool is_found = find(buf_span(&resolved), text, excerpt);
	buf_free(&resolved);
	return is_found;
}
