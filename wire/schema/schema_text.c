/* wire/schema/schema_text.c: what is known of a JSON Schema without a parser: that it is one, and its fingerprint. The client library
 * has this much. */
#include "schema_impl.h"

enum { NESTING_MAX = 2048 };

struct span schema_without_bom(struct span bytes)
{
	return bytes.len >= 3 && memcmp(bytes.data, "\xef\xbb\xbf", 3) == 0 ? span_sub(bytes, 3, bytes.len - 3) : bytes;
}

static bool among(uint8_t c, const char *set)
{
	return c && strchr(set, c);
}

/* A bracket, a string with its quotes, or a word; empty at the end. */
static struct span token(struct reader *r)
{
	while (r->rest.len && among(r->rest.data[0], " \t\r\n,:"))
		(void)read_u8(r);
	const struct span s = r->rest;
	size_t len = 1;
	if (s.len == 0)
		return s;
	if (s.data[0] == '"') {
		while (len < s.len && s.data[len] != '"')
			len += s.data[len] == '\\' ? 2 : 1;
		len++;
	} else if (!among(s.data[0], "{}[]")) {
		while (len < s.len && !among(s.data[len], " \t\r\n,]}"))
			len++;
	}
	return read_bytes(r, MIN_OF(len, s.len));
}

static bool is(struct span word, const char *text)
{
	return span_eq(word, span_str(text));
}

bool schema_is_json(struct span bytes)
{
	struct reader r = { .rest = schema_without_bom(bytes) };
	if (bytes.len >= 8 && is(span_sub(bytes, 4, 4), "BFBS") && bytes.data[3] == 0)
		return false;
	return is(token(&r), "{") || (bytes.len >= 2 && is(span_sub(bytes, 0, 2), "\xff\xfe")); /* UTF-16 is refused as JSON */
}

/* Of the value that begins with `first`. The members of an object are added up, so that their order does not count. */
static uint64_t hash_value(struct reader *r, struct span first, size_t depth)
{
	uint64_t sum = schema_hash(first, span_of(NULL, 0));
	bool object = is(first, "{");
	if ((!object && !is(first, "[")) || depth == NESTING_MAX)
		return sum;
	for (struct span next = token(r); next.len && !among(next.data[0], "]}"); next = token(r)) {
		struct span value = object ? token(r) : next;
		uint64_t part = hash_value(r, value, depth + 1);
		bool comment = is(next, "\"title\"") || is(next, "\"description\"") || is(next, "\"$comment\"");
		if (!object)
			sum = schema_hash(span_of(&sum, sizeof sum), span_of(&part, sizeof part));
		else if (!comment || !value.len || value.data[0] != '"')
			sum += schema_hash(next, span_of(&part, sizeof part));
	}
	return sum;
}

uint64_t schema_text_fingerprint(struct span bytes, struct span root, struct span type_name)
{
	struct reader r = { .rest = schema_without_bom(bytes) };
	uint64_t whole = hash_value(&r, token(&r), 0);
	whole = schema_hash(root.len ? root : span_str("#"), span_of(&whole, sizeof whole));
	return schema_hash(type_name, span_of(&whole, sizeof whole));
}
