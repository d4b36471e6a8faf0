/* tools/gateway/api/openapi_schema.c: turns the types and fields of openapi.h into the schemas of OpenAPI 3.0. */
#include "openapi.h"

#include <ctype.h>

#include "tools/cmd/cli.h"
#include "wire/base/err.h"

json_t *openapi_words(const char *text, const char *separators)
{
	json_t *words = json_array();
	for (size_t size; text && *text; text += size + (text[size] != '\0')) {
		size = strcspn(text, separators);
		(void)json_array_append_new(words, json_stringn(text, size));
	}
	return words;
}

/* Not `enum`: a generated client would reject a value that a later release adds. */
static json_t *known_values(json_t *values) { return json_pack("{ssso}", "type", "string", "x-extensible-enum", values); }

static json_t *error_codes(void)
{
	json_t *names = json_array();
#define X(name, number, retryable, text) (void)json_array_append_new(names, json_string(#name));
	ERR_LIST(X)
#undef X
	return known_values(names);
}

static json_t *either(const char *types)
{
	json_t *words = openapi_words(types, "|"), *all = json_array();
	for (size_t i = 0; i < json_array_size(words); i++)
		(void)json_array_append_new(all, openapi_schema(json_string_value(json_array_get(words, i))));
	json_decref(words);
	return json_pack("{so}", "anyOf", all);
}

json_t *openapi_schema(const char *type)
{
	if (strchr(type, '|'))
		return either(type);
	if (type[0] == '[')
		return json_pack("{ssso}", "type", "array", "items", openapi_schema(type + 2));
	if (type[0] == '{')
		return json_pack("{ssso}", "type", "object", "additionalProperties", openapi_schema(type + 2));
	if (type[0] == '=')
		return known_values(openapi_words(type + 1, ","));
	if (type[0] == '~') {
		json_t *schema = openapi_schema(type + 1);
		cli_set(schema, "nullable", json_true());
		return schema;
	}
	if (isupper((uint8_t)type[0]))
		return json_pack("{ss+}", "$ref", "#/components/schemas/", type);
	if (strcmp(type, "code") == 0)
		return openapi_schema("ErrorCode");
	if (strcmp(type, "payload") == 0)
		return either("string|BlobReference|ExternalReference");
	if (strcmp(type, "any") == 0)
		return json_object();
	if (strcmp(type, "binary") == 0)
		return json_pack("{ssss}", "type", "string", "format", "binary");
	if (strcmp(type, "integer") == 0)
		return json_pack("{ssss}", "type", "integer", "format", "int64");
	return json_pack("{ss}", "type", strcmp(type, "text") == 0 ? "string" : type);
}

static json_t *described(json_t *schema, const char *description)
{
	if (json_object_get(schema, "$ref")) /* OpenAPI 3.0 ignores keywords beside it */
		schema = json_pack("{s[o]}", "allOf", schema);
	const json_t *values = json_object_get(schema, "x-extensible-enum");
	struct buf text = { 0 };
	buf_append(&text, description, strlen(description));
	for (size_t i = 0; i < json_array_size(values); i++) {
		const char *before = i == 0 ? " Known values: " : ", ", *value = json_string_value(json_array_get(values, i));
		buf_append(&text, before, strlen(before));
		buf_append(&text, value, strlen(value));
	}
	buf_append(&text, ".", values != NULL);
	cli_set(schema, "description", json_stringn((const char *)text.data, text.len));
	buf_free(&text);
	return schema;
}

static void field_add(json_t *schema, const struct openapi_field *field)
{
	char name[64], flag[80];
	(void)snprintf(name, sizeof name, "%.*s", (int)strcspn(field->name, "?"), field->name);
	json_t *properties = json_object_get(schema, "properties");
	cli_set(properties, name, described(openapi_schema(field->type), field->description));
	if (!strchr(field->name, '?'))
		(void)json_array_append_new(json_object_get(schema, "required"), json_string(name));
	if (!choice_has("text|~text|payload", field->type))
		return;
	(void)snprintf(flag, sizeof flag, "%s_base64", name);
	cli_set(properties, flag, json_pack("{ssso}", "type", "boolean", "description",
					    json_sprintf("True if `%s` is in base64, because its bytes are not UTF-8.", name)));
}

static void fields_add(json_t *schema, const char *name)
{
	const struct openapi_field *field = openapi_fields;
	while (field->name && (field->type || strcmp(field->name, name) != 0))
		field++;
	ENSURE(field->name != NULL);
	while ((++field)->type) {
		if (field->name[0] == '+')
			fields_add(schema, field->type);
		else if (field->name[0] == '*')
			cli_set(schema, "additionalProperties", described(openapi_schema(field->type), field->description));
		else
			field_add(schema, field);
	}
}

json_t *openapi_components(void)
{
	json_t *all = json_pack("{so}", "ErrorCode", described(error_codes(), "The class of an error, or OK."));
	for (const struct openapi_field *head = openapi_fields; head->name; head++) {
		if (head->type)
			continue;
		json_t *schema = json_pack("{sssss[]s{}}", "type", "object", "description", head->description, "required", "properties");
		fields_add(schema, head->name);
		if (json_array_size(json_object_get(schema, "required")) == 0)
			(void)json_object_del(schema, "required");
		cli_set(all, head->name, schema);
	}
	return all;
}
