/* wire/schema/schema_json_text.c: a JSON Schema in words: places, values, rules and comments. */
#include "schema_json_impl.h"

enum { DUMP = JSON_ENCODE_ANY | JSON_COMPACT | JSON_ENSURE_ASCII | JSON_REAL_PRECISION(15), PLACE_MAX = 1024 };

static void put(struct buf *out, const char *text)
{
	buf_append(out, text, strlen(text));
}

static void put_printable(struct buf *out, struct span text)
{
	for (size_t i = 0; i < text.len; i++) {
		char escaped[5] = "\\x";
		hex_print(&text.data[i], 1, escaped + 2);
		if (text.data[i] >= ' ' && text.data[i] <= '~')
			buf_append(out, &text.data[i], 1);
		else
			put(out, escaped);
	}
}

struct js_words js_tail(struct span text)
{
	struct js_words out = { "" };
	struct buf all = { NULL, 0, 0 };
	size_t len = MIN_OF(text.len, sizeof out.at);
	put_printable(&all, span_sub(text, text.len - len, len));
	len = MIN_OF(all.len, sizeof out.at - 1);
	if (len > 0)
		memcpy(out.at, all.data + all.len - len, len);
	if (len < all.len)
		memset(out.at, '.', 3);
	buf_free(&all);
	return out;
}

static int dump_some(const char *data, size_t size, void *ctx)
{
	enum { SHOWN = 64 };
	struct buf *out = ctx;
	put_printable(out, span_of(data, MIN_OF(size, (size_t)SHOWN + 1)));
	if (out->len <= SHOWN)
		return 0;
	out->len = SHOWN;
	put(out, "...");
	return -1;
}

struct js_words js_shown(const json_t *v)
{
	struct buf text = { NULL, 0, 0 };
	(void)json_dump_callback(v, dump_some, &text, DUMP);
	struct js_words out = js_tail(v ? buf_span(&text) : span_str("none"));
	buf_free(&text);
	return out;
}

/* The last steps that fill `room`. */
static void put_place(struct buf *out, const struct js_node *n, size_t room)
{
	char position[16];
	size_t keyword = strnlen(n->keyword, PLACE_MAX), key = n->key ? strnlen(n->key, PLACE_MAX) : 0;
	if (n->parent && keyword + key < room)
		put_place(out, n->parent, room - keyword - key);
	put(out, n->parent ? "/" : "");
	buf_append(out, n->keyword, keyword);
	put(out, n->key ? "/" : "");
	buf_append(out, n->key, key);
	if (n->position >= 0) {
		(void)snprintf(position, sizeof position, "/%d", n->position);
		put(out, position);
	}
}

struct js_words js_place(const struct js_node *n)
{
	struct buf text = { NULL, 0, 0 };
	put_place(&text, n, sizeof(struct js_words));
	struct js_words out = js_tail(buf_span(&text));
	buf_free(&text);
	return out;
}

static int dump_all(const char *data, size_t size, void *ctx)
{
	buf_append(ctx, data, size);
	return 0;
}

static void put_keyword(struct buf *line, const char *name, const json_t *value, const char *note)
{
	put(line, name);
	put(line, " ");
	(void)json_dump_callback(value, dump_all, line, DUMP);
	put(line, note);
	put(line, ", ");
}

void json_schema_describe(const struct json_schema *s, struct buf *out)
{
	struct buf line = { NULL, 0, 0 };
	for (size_t i = 0; i < js_node_count(s); i++) {
		const struct js_node *n = js_node_at(s, i);
		const char *key;
		json_t *value;
		line.len = 0;
		put_place(&line, n, PLACE_MAX);
		put(&line, ": ");
		size_t bare = line.len;
		put(&line, json_is_false(n->source) ? "not allowed, " : "");
		for (size_t k = 0; k < n->rule_count; k++)
			if (!n->rules[k].count || n->rules[k].keyword == KW_REF)
				put_keyword(&line, n->rules[k].name, n->rules[k].value, "");
		json_object_foreach(n->source, key, value) {
			if (!js_understood(key))
				put_keyword(&line, key, value, " (not checked)");
			else if (strcmp(key, "default") == 0 || strcmp(key, "nullable") == 0)
				put_keyword(&line, key, value, "");
		}
		put(&line, line.len == bare && !n->rule_count ? "anything, " : "");
		if (line.len == bare)
			continue;
		put_printable(out, span_of(line.data, line.len - 2));
		put(out, "\n");
	}
	buf_free(&line);
}

void json_schema_comments(const struct json_schema *s, schema_comment_fn *each, void *ctx)
{
	struct buf place = { NULL, 0, 0 };
	for (size_t i = 0; i < js_node_count(s); i++) {
		const struct js_node *n = js_node_at(s, i);
		struct span title = js_string(json_object_get(n->source, "title"));
		struct span text = js_string(json_object_get(n->source, "description"));
		place.len = 0;
		put_place(&place, n, PLACE_MAX);
		if (title.len || text.len)
			each(buf_span(&place), title, text, ctx);
	}
	buf_free(&place);
}
