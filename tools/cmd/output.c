/* tools/cmd/output.c: tables and JSON on stdout.
 *
 * Invariants:
 * 1. Only this file and table.c write to stdout (help and completion apart), so that -o json is one document and nothing else.
 * 2. No control character of a row reaches a terminal raw: payloads and names come from strangers.
 * 3. A row is printed, or in the table's block, when output_row returns: no list is held in memory. */
#include "output.h"

#include <errno.h>
#include <stdarg.h>

#include "tools/cmd/output/base64.h"
#include "tools/cmd/output/json_text.h"
#include "tools/cmd/output/outlet.h"
#include "tools/cmd/output/shorten.h"
#include "served.h"

void output_init(struct output *out, enum output_format format)
{
	*out = (struct output){ .format = format };
	table_init(&out->table);
}

/* What jansson leaves as it is though a terminal obeys it: DEL, C1 controls, and what turns the text around it. `indent`: behind each
 * line's end. */
static void put_text(const char *text, const char *indent)
{
	size_t len = strlen(text), from = 0, bytes;
	for (size_t i = 0; i < len; i += bytes) {
		uint32_t c = char_read(text + i, len - i, &bytes);
		if (!char_is_control(c))
			continue;
		(void)fwrite(text + from, 1, i - from, outlet_stream());
		if (c == '\n')
			(void)fprintf(outlet_stream(), "\n%s", indent);
		else
			(void)fprintf(outlet_stream(), "\\u%04x", c);
		from = i + bytes;
	}
	(void)fwrite(text + from, 1, len - from, outlet_stream());
}

/* 13 digits keep the milliseconds of a date that is given in seconds. */
static void put_json(const json_t *value, size_t flags, const char *indent)
{
	char *text = json_dumps(value, flags | JSON_REAL_PRECISION(13));
	ENSURE(text != NULL);
	put_text(text, indent);
	free(text);
}

static void flush(struct output *out)
{
	if (fflush(outlet_stream()) != 0 && out->error == 0) /* someone may be reading along */
		out->error = errno;
}

void output_begin(struct output *out, const struct column *columns, uint32_t count)
{
	ENSURE(!out->open);
	out->open = true;
	out->rows = 0;
	if (served)
		output_one(out, NULL, 0, json_array());
	if (out->format == OUTPUT_TABLE)
		table_begin(&out->table, columns, count);
}

void output_row(struct output *out, json_t *row)
{
	ENSURE(row != NULL && out->open);
	out->rows++;
	if (served) {
		served->row(served, row);
		return;
	}
	if (out->format == OUTPUT_JSONL) {
		output_line(out, row);
		return;
	}
	if (out->format == OUTPUT_TABLE) {
		table_row(&out->table, row);
	} else {
		(void)fputs(out->rows == 1 ? "[\n  " : ",\n  ", outlet_stream());
		put_json(row, JSON_INDENT(2), "  ");
	}
	json_decref(row);
	if (ferror(outlet_stream()))
		flush(out);
}

void output_flush(struct output *out)
{
	if (out->open && out->format == OUTPUT_TABLE)
		table_flush(&out->table);
	flush(out);
}

void output_end(struct output *out)
{
	ENSURE(out->open);
	out->open = false;
	if (out->format == OUTPUT_TABLE)
		table_end(&out->table);
	else if (out->format == OUTPUT_JSON && !served)
		(void)fputs(out->rows > 0 ? "\n]\n" : "[]\n", outlet_stream());
}

void output_note(struct output *out, const char *format, ...)
{
	va_list list;
	ENSURE(out->format == OUTPUT_TABLE);
	va_start(list, format);
	(void)vfprintf(outlet_stream(), format, list);
	(void)fputc('\n', outlet_stream());
	va_end(list);
}

void output_one(struct output *out, const struct column *columns, uint32_t count, json_t *object)
{
	ENSURE(object != NULL);
	if (served) {
		json_decref(served->document);
		served->document = json_incref(object);
	} else if (out->format == OUTPUT_TABLE) {
		table_one(&out->table, columns, count, object);
	} else if (out->format == OUTPUT_ID) {
		if (json_object_get(object, "id"))
			(void)fprintf(outlet_stream(), "%lld\n", (long long)json_integer_value(json_object_get(object, "id")));
	} else if (out->format != OUTPUT_RAW) {
		put_json(object, out->format == OUTPUT_JSON ? JSON_INDENT(2) : JSON_COMPACT, "");
		(void)fputc('\n', outlet_stream());
	}
	json_decref(object);
}

void output_line(struct output *out, json_t *object)
{
	put_json(object, JSON_COMPACT, "");
	(void)fputc('\n', outlet_stream());
	flush(out);
	json_decref(object);
}

json_t *output_base64(const uint8_t *data, size_t size)
{
	struct buf text = { 0 };
	base64_encode(span_of(data, size), &text);
	json_t *value = json_stringn_nocheck(size > 0 ? (const char *)text.data : "", text.len);
	buf_free(&text);
	return value;
}

void output_set_bytes(json_t *object, const char *key, const void *data, size_t size)
{
	json_t *value = json_text_is_utf8(span_of(data, size)) ? json_stringn_nocheck(size > 0 ? data : "", size) : NULL;
	if (!value) {
		char flag[300]; /* the key may be the name of a header */
		value = output_base64(data, size);
		(void)snprintf(flag, sizeof flag, "%s_base64", key);
		ENSURE(json_object_set_new(object, flag, json_true()) == 0);
	}
	ENSURE(json_object_set_new(object, key, value) == 0);
}

bool output_broken(const struct output *out)
{
	return out->error != 0;
}

bool output_finish(struct output *out)
{
	if (out->open && out->format == OUTPUT_TABLE)
		table_drop(&out->table);
	out->open = false;
	flush(out);
	if (out->error == 0 && !ferror(outlet_stream()))
		return true;
	if (out->error != EPIPE)
		(void)fprintf(stderr, "hillock: the output could not be written: %s\n", strerror(out->error ? out->error : EIO));
	return false;
}
