/* tools/gateway/rxon/rxon_python.c: parses a result as Python programs write it. See rxon_text.h.
 *
 * A worker cannot repair a result that is refused, and its task would run again without a cause. */
#include "rxon_text.h"

static bool has_at(struct span text, size_t at, const char *word)
{
	return text.len - at >= strlen(word) && memcmp(text.data + at, word, strlen(word)) == 0;
}

/* The code of the \uXXXX at `at`, or -1. */
static long escape_at(struct span text, size_t at)
{
	char digits[5] = "";
	if (text.len - at < 6 || !has_at(text, at, "\\u"))
		return -1;
	memcpy(digits, text.data + at + 2, 4);
	return strspn(digits, "0123456789abcdefABCDEF") == 4 ? strtol(digits, NULL, 16) : -1;
}

static void nonfinite_to_null(struct span text, struct buf *out)
{
	size_t copied = 0;
	bool quoted = false;
	for (size_t at = 0; at < text.len; at++) {
		size_t len = quoted ? 0 : has_at(text, at, "NaN") ? 3 : has_at(text, at, "Infinity") ? 8 : has_at(text, at, "-Infinity") ? 9 : 0;
		quoted ^= text.data[at] == '"';
		at += quoted && text.data[at] == '\\';
		if (len == 0)
			continue;
		buf_append(out, text.data + copied, at - copied);
		rxon_put(out, "null");
		copied = at + len;
		at = copied - 1;
	}
	buf_append(out, text.data + copied, text.len - copied);
}

/* JSON allows half a surrogate pair, and \u0000 in a name. jansson does not. */
static void mask_escapes(struct buf *text)
{
	struct span all = buf_span(text);
	for (size_t at = 0; at < all.len; at++) {
		long code = escape_at(all, at);
		if (code >= 0xd800 && code < 0xdc00 && escape_at(all, at + 6) / 0x400 == 0xdc00 / 0x400)
			at += 6;
		else if (code == 0 || (code >= 0xd800 && code < 0xe000))
			memcpy(text->data + at + 2, "fffd", 4);
		at += all.data[at] == '\\';
	}
}

json_t *rxon_parse_result(struct buf *text, json_error_t *error)
{
	json_t *value = rxon_parse(buf_span(text), error);
	if (value || text->len == 0)
		return value;
	struct buf copy = { 0 };
	nonfinite_to_null(buf_span(text), &copy);
	text->len = 0;
	buf_append(text, copy.data, copy.len);
	mask_escapes(&copy);
	value = rxon_parse(buf_span(&copy), error);
	buf_free(&copy);
	return value;
}
