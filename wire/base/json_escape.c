/* wire/base/json_escape.c: see json_escape.h. */
#include "json_escape.h"

enum { UTF8_REPLACEMENT = 0xfffd, UNIT_BYTES = 6 };

/* Decodes the character at `*at`, and advances. A byte that does not begin a valid sequence is one UTF8_REPLACEMENT. */
static uint32_t utf8_next(struct span text, size_t *at)
{
	static const uint32_t lowest[] = { 0, 0x80, 0x800, 0x10000 };
	uint32_t c = text.data[(*at)++];
	if (c < 0x80)
		return c;
	size_t more = c >= 0xf0 ? 3 : c >= 0xe0 ? 2 : 1;
	if (c < 0xc0 || c >= 0xf8 || more > text.len - *at)
		return UTF8_REPLACEMENT;
	c &= 0x3fU >> more;
	for (size_t i = 0; i < more; i++) {
		if ((text.data[*at + i] & 0xc0) != 0x80)
			return UTF8_REPLACEMENT;
		c = c << 6 | (text.data[*at + i] & 0x3fU);
	}
	if (c < lowest[more] || c > 0x10ffff || (c >= 0xd800 && c <= 0xdfff))
		return UTF8_REPLACEMENT;
	*at += more;
	return c;
}

/* Writes one UTF-16 code unit as \uXXXX. */
static void put_unit(char *out, uint32_t unit)
{
	const uint8_t bytes[2] = { (uint8_t)(unit >> 8), (uint8_t)unit };
	out[0] = '\\';
	out[1] = 'u';
	hex_print(bytes, sizeof bytes, out + 2);
}

struct span json_escape_next(struct span text, size_t *at, enum json_escape_mode mode, char scratch[JSON_ESCAPE_BYTES])
{
	size_t from = *at;
	uint32_t c = mode == JSON_FROM_LATIN1 ? text.data[(*at)++] : utf8_next(text, at);
	if (c == '"' || c == '\\')
		return span_of(c == '"' ? "\\\"" : "\\\\", 2);

	bool printable_ascii = c >= 0x20 && c < 0x7f;
	bool printable_utf8 = c >= 0xa0 && c != 0x2028 && c != 0x2029 && c != UTF8_REPLACEMENT;
	if (printable_ascii || (printable_utf8 && mode == JSON_KEEP_UTF8))
		return span_sub(text, from, *at - from);

	if (c <= 0xffff) {
		put_unit(scratch, c);
		return span_of(scratch, UNIT_BYTES);
	}
	put_unit(scratch, 0xd800 + ((c - 0x10000) >> 10));
	put_unit(scratch + UNIT_BYTES, 0xdc00 + (c & 0x3ff));
	return span_of(scratch, 2 * (size_t)UNIT_BYTES);
}
