/* tools/definitions/text.c: see text.h. */
#include "text.h"

#include <stdarg.h>

#include "tools/cmd/cli.h"
#include "tools/cmd/output/base64.h"

json_t *text_to_base64_json(struct span bytes)
{
	return json_pack("{so}", "base64", output_base64(bytes.data, bytes.len));
}

json_t *text_to_json(struct span bytes)
{
	if (bytes.len == 0)
		return json_string("");
	json_t *string = memchr(bytes.data, 0, bytes.len) ? NULL : json_stringn((const char *)bytes.data, bytes.len);
	return string ? string : text_to_base64_json(bytes);
}

bool text_is_base64_json(const json_t *value)
{
	return json_object_size(value) == 1 && json_is_string(json_object_get(value, "base64"));
}

struct span text_keep(json_t *memory, struct span bytes)
{
	json_t *copy = json_stringn_nocheck(bytes.len ? (const char *)bytes.data : "", bytes.len);
	ENSURE(json_array_append_new(memory, copy) == 0);
	return span_of(json_string_value(copy), bytes.len);
}

bool text_from_json(const json_t *value, json_t *memory, struct span *out)
{
	const json_t *string = text_is_base64_json(value) ? json_object_get(value, "base64") : value;
	if (!json_is_string(string))
		return false;
	*out = span_of(json_string_value(string), json_string_length(string));
	if (string == value)
		return true;
	struct buf bytes = { NULL, 0, 0 };
	bool good = base64_decode(*out, &bytes);
	*out = text_keep(memory, buf_span(&bytes));
	buf_free(&bytes);
	return good;
}

static bool needs_17_digits(const json_t *value)
{
	const char *key;
	json_t *member;
	char text[40];
	if (json_is_real(value)) {
		(void)snprintf(text, sizeof text, "%.15g", json_real_value(value));
		return strtod(text, NULL) != json_real_value(value);
	}
	for (size_t i = 0; i < json_array_size(value); i++)
		if (needs_17_digits(json_array_get(value, i)))
			return true;
	json_object_foreach((json_t *)(uintptr_t)value, key, member)
		if (needs_17_digits(member))
			return true;
	return false;
}

static int append(const char *text, size_t size, void *out)
{
	buf_append(out, text, size);
	return 0;
}

static size_t dump_flags(const json_t *value)
{
	return (needs_17_digits(value) ? JSON_REAL_PRECISION(17) : JSON_REAL_PRECISION(15)) | JSON_ENCODE_ANY;
}

void text_dump(struct buf *out, const json_t *value, size_t flags)
{
	ENSURE(json_dump_callback(value, append, out, flags | dump_flags(value)) == 0);
}

enum { SHOWN = 120 };

/* A value can be most of a file, so this stops the dump once it has more than a message shows. */
static int append_start(const char *text, size_t size, void *out)
{
	struct buf *start = out;
	buf_append(start, text, MIN_OF(size, (size_t)SHOWN + 1));
	return start->len > SHOWN ? -1 : 0;
}

struct quoted text_quote(const json_t *value)
{
	struct quoted quoted;
	struct buf text = { NULL, 0, 0 };
	(void)json_dump_callback(value, append_start, &text, JSON_ENSURE_ASCII | dump_flags(value));
	(void)snprintf(quoted.text, sizeof quoted.text, "%.*s%s", (int)MIN_OF(text.len, (size_t)SHOWN), (const char *)text.data,
		       text.len > SHOWN ? "..." : "");
	buf_free(&text);
	return quoted;
}

struct quoted text_quote_bytes(struct span bytes)
{
	json_t *value = text_to_json(bytes);
	struct quoted quoted = text_quote(value);
	json_decref(value);
	return quoted;
}

bool problem(struct problems *problems, const char *format, ...)
{
	char text[1024];
	va_list list;
	if (!problems || problems->count++ >= PROBLEMS_SHOWN)
		return false;
	va_start(list, format);
	(void)vsnprintf(text, sizeof text, format, list);
	va_end(list);
	for (char *c = text; *c; c++) /* parsers quote their input */
		if ((unsigned char)*c < ' ' || (unsigned char)*c > '~')
			*c = '?';
	cli_say("%s: %s%s%s", problems->file, problems->place, problems->place[0] ? ": " : "", text);
	return false;
}
