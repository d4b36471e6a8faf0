/* broker/state/types_schema.c: the schema of a type, whichever language it is in. */
#include "types_impl.h"

#include "broker/refusals/refuse.h"

enum err type_schema_compile(const struct type_schema *before, struct span bytes, struct span root, struct type_schema **out,
			     char text[256])
{
	struct type_schema s = { 0 };
	bool json = schema_is_json(bytes);
	char why[256];
	if (root.len == 0 && before && json == (before->json != NULL))
		root = before->root;
	enum err e = json ? json_schema_compile(bytes, root, &s.json, why) : schema_compile(bytes, root, &s.flat, why);
	if (e != ERR_OK && !json && (bytes.len < 8 || memcmp(bytes.data + 4, "BFBS", 4) != 0))
		return refuse_with(text, e, "invalid schema: %.180s; a JSON Schema must start with {", why);
	if (e != ERR_OK)
		return refuse_with(text, e, "invalid schema: %.240s", why);
	s.bytes = json ? json_schema_bytes(s.json) : schema_bytes(s.flat);
	s.root = json ? json_schema_root(s.json) : schema_root(s.flat);
	*out = malloc(sizeof s);
	ENSURE(*out != NULL);
	**out = s;
	return ERR_OK;
}

void type_schema_free(struct type_schema *s)
{
	if (!s)
		return;
	schema_free(s->flat);
	json_schema_free(s->json);
	free(s);
}

struct type_info type_spec_modernize(const struct type *type, const struct type_info *spec, struct buf *room)
{
	struct type_info modern = *spec;
	bool keeps_root = spec->root.len == 0 && type && type->schema && type->schema->json;
	if (json_schema_modernize(spec->schema, keeps_root ? type->schema->root : spec->root, room))
		modern.schema = buf_span(room);
	return modern;
}

enum err type_schema_usable(const struct type_schema *before, const struct type_schema *s, char text[256])
{
	const char *flaw = s && s->json ? json_schema_flaw(s->json) : NULL;
	if (flaw)
		return refuse_with(text, ERR_INVALID_INPUT, "invalid schema: %.240s", flaw);
	return before && before->json && s && s->json ? json_schema_diff_new(before->json, s->json, NULL, text) : ERR_OK;
}

uint64_t type_schema_fingerprint(const struct type_schema *s, struct span name)
{
	return s->json ? schema_text_fingerprint(s->bytes, s->root, name) : schema_fingerprint(s->flat, name);
}

enum err type_schema_diff(const struct type_schema *before, const struct type_schema *after, struct buf *lines, char text[256])
{
	static const char line[] = "! one schema is for FlatBuffers, the other for JSON\n";
	if (before->json && after->json)
		return json_schema_diff(before->json, after->json, lines, text);
	if (before->flat && after->flat)
		return schema_diff(before->flat, after->flat, lines, text);
	if (lines)
		buf_append(lines, line, strlen(line));
	return refuse_with(text, ERR_INCOMPATIBLE, "%.*s", (int)strlen(line) - 3, line + 2);
}

uint64_t type_looks(const struct type *type, size_t bytes)
{
	return type_verifies(type) && type->schema->json ? 3 * (uint64_t)bytes : 0;
}

enum err type_verify(const struct type *type, struct span payload, char text[256])
{
	const struct type_schema *s = type->schema;
	return s->json ? json_schema_verify(s->json, payload, text) : schema_verify(s->flat, payload, text);
}
