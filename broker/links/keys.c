/* broker/links/keys.c: see keys.h. */
#include "keys.h"

static struct span after(struct span s, size_t len) { return span_sub(s, len, s.len - len); }
static bool is_blank(uint8_t c) { return c == ' ' || c == '\t' || c == '\r'; }

static struct span trimmed(struct span key)
{
	if (key.len >= 3 && memcmp(key.data, "\xef\xbb\xbf", 3) == 0)
		key = after(key, 3);
	while (key.len > 0 && (is_blank(key.data[key.len - 1]) || key.data[key.len - 1] == '\n'))
		key.len--;
	return key;
}

/* A key may begin with blanks or line ends, so only the separator's own line is skipped. */
static struct span after_line(struct span s)
{
	while (s.len > 0 && is_blank(s.data[0]))
		s = after(s, 1);
	return after(s, s.len > 0 && s.data[0] == '\n');
}

bool keys_read(struct span file, struct keys *out)
{
	for (out->count = 0; out->count < KEYS_MAX;) {
		const uint8_t *separator = file.len > 0 ? memmem(file.data, file.len, KEYS_SEPARATOR, strlen(KEYS_SEPARATOR)) : NULL;
		size_t len = separator ? (size_t)(separator - file.data) : file.len;
		out->at[out->count++] = trimmed(span_sub(file, 0, len));
		if (!separator)
			return true;
		file = after_line(after(file, len + strlen(KEYS_SEPARATOR)));
	}
	return false;
}
