/* tools/gateway/rxon/rxon_outline.c: reads the top level of a JSON object that is too large to keep. See rxon_text.h. */
#include <ctype.h>

#include "rxon_text.h"

enum { STRING_MAX = 512, OUTLINE_MAX = 16 << 10 };

static void keep(struct outline *o, uint8_t c)
{
	if (o->text.len < OUTLINE_MAX)
		buf_append(&o->text, &c, 1);
}

static void add_quoted(struct outline *o, uint8_t c)
{
	bool ends = c == '"' && !o->escaped;
	o->escaped = c == '\\' && !o->escaped;
	o->quoted = !ends;
	if (o->depth > 1)
		return;
	if (ends && o->text.len - o->string_at > STRING_MAX)
		o->text.len = o->string_at;
	if (ends || o->text.len - o->string_at <= STRING_MAX)
		keep(o, c);
}

void outline_add(struct outline *o, struct span bytes)
{
	for (size_t i = 0; i < bytes.len; i++) {
		uint8_t c = bytes.data[i];
		if (o->quoted) {
			add_quoted(o, c);
			continue;
		}
		if (isspace(c))
			continue;
		o->depth -= o->depth > 0 && (c == '}' || c == ']');
		o->extra |= o->depth == 0 && c != '}' && (c != '{' || o->text.len > 0);
		if (o->depth <= 1)
			keep(o, c);
		o->depth += c == '{' || c == '[';
		o->quoted = c == '"';
		o->string_at = o->text.len;
	}
}
