/* tools/cmd/type.c: `hillock type`: the registry of types: schemas, policies, aliases, parents.
 *
 * Data flow: a schema file -> register, diff; a payload file -> check; rows -> output. */
#include "commands.h"

#include <errno.h>

#include "wire/base/file_fault.h"
#include "wire/base/params.h"
#include "wire/schema/schema_json.h"
#include "served.h"
#include "removal.h"

static json_t *hex(uint64_t value)
{
	char text[24];
	(void)snprintf(text, sizeof text, "%016llx", (unsigned long long)value);
	return json_string(text);
}

static json_t *type_json(const struct hlk_type_row *row)
{
	json_t *object = json_object(), *aliases = json_array(), *fingerprints = json_array();
	char joined[1024] = "";
	size_t at = 0;
	for (size_t i = 0; i < row->alias_count; i++) {
		(void)json_array_append_new(aliases, json_string(row->aliases[i]));
		if (at < sizeof joined)
			at += (size_t)snprintf(joined + at, sizeof joined - at, "%s%s", at ? " " : "", row->aliases[i]);
	}
	for (size_t i = 0; i < row->fingerprint_count; i++)
		(void)json_array_append_new(fingerprints, hex(row->fingerprints[i]));
	cli_set(object, "name", json_string(row->name));
	cli_set(object, "policy", json_string(row->policy));
	cli_set(object, "root", json_string(row->root));
	cli_set(object, "answers", json_string(row->answers));
	cli_set(object, "parent", json_string(row->parent));
	cli_set(object, "aliases", aliases);
	cli_set(object, "alias_list", json_string(joined));
	cli_set(object, "fingerprint", row->fingerprint_count ? hex(row->fingerprints[0]) : json_string(""));
	cli_set(object, "fingerprints", fingerprints);
	cli_set(object, "known", cli_integer(row->fingerprint_count));
	cli_set(object, "schema_bytes", cli_integer(row->schema_size));
	cli_set(object, "registered_ms", cli_integer(row->registered_ms));
	cli_set(object, "changed_ms", cli_integer(row->changed_ms));
	return object;
}

static const struct column columns[] = {
	{ "name", "NAME", COLUMN_TEXT }, { "policy", "POLICY", COLUMN_TEXT },
	{ "fingerprint", "FINGERPRINT", COLUMN_ID | COLUMN_SECONDARY }, { "known", "KNOWN", COLUMN_NUMBER | COLUMN_MINOR },
	{ "parent", "PARENT", COLUMN_TEXT | COLUMN_MINOR }, { "alias_list", "ALIASES", COLUMN_TEXT | COLUMN_MINOR },
};
static const struct column fields[] = {
	{ "name", "name", COLUMN_TEXT },
	{ "policy", "policy", COLUMN_TEXT },
	{ "language", "schema language", COLUMN_TEXT },
	{ "root", "root", COLUMN_TEXT },
	{ "answers", "answers of calls", COLUMN_TEXT },
	{ "parent", "parent", COLUMN_TEXT },
	{ "alias_list", "aliases", COLUMN_TEXT },
	{ "fingerprint", "fingerprint", COLUMN_TEXT },
	{ "known", "known fingerprints", COLUMN_NUMBER },
	{ "schema_bytes", "schema bytes", COLUMN_NUMBER },
	{ "registered_ms", "registered", COLUMN_TIME },
	{ "changed_ms", "changed", COLUMN_TIME },
};

static void type_row(const struct hlk_type_row *row, void *ctx)
{
	output_row(&((struct cli *)ctx)->out, type_json(row));
}

static void comment_add(struct span place, struct span title, struct span text, void *ctx)
{
	json_t *comment = json_object();
	output_set_bytes(comment, "of", place.data, place.len);
	output_set_bytes(comment, "title", title.len ? (const char *)title.data : "", title.len);
	output_set_bytes(comment, "text", text.len ? (const char *)text.data : "", text.len);
	(void)json_array_append_new(ctx, comment);
}

/* A row for each line of each. */
static void comments_print(struct cli *cli, const json_t *comments)
{
	static const struct column titles[] = { { "of", "OF", COLUMN_TEXT }, { "line", "COMMENT", COLUMN_WRAPPED } };
	static const char *const parts[] = { "title", "text" };
	(void)printf("\n");
	output_begin(&cli->out, titles, COUNT_OF(titles));
	for (size_t i = 0; i < json_array_size(comments); i++) {
		const json_t *comment = json_array_get(comments, i);
		const char *of = json_string_value(json_object_get(comment, "of"));
		for (size_t k = 0; k < COUNT_OF(parts); k++) {
			const char *line = json_string_value(json_object_get(comment, parts[k]));
			for (; *(line += strspn(line, "\r\n")); line += strcspn(line, "\r\n"), of = " ")
				output_row(&cli->out, json_pack("{ssss%}", "of", of, "line", line, strcspn(line, "\r\n")));
		}
	}
	output_end(&cli->out);
}

/* Returns the language of the schema. */
static const char *schema_read(struct span bytes, struct span root, struct buf *text, json_t *comments)
{
	struct schema *flat;
	struct json_schema *json;
	char why[256];
	if (schema_is_json(bytes) && json_schema_compile(bytes, root, &json, why) == ERR_OK) {
		json_schema_describe(json, text);
		json_schema_comments(json, comment_add, comments);
		json_schema_free(json);
		return "json-schema";
	}
	if (bytes.len == 0 || schema_compile(bytes, root, &flat, why) != ERR_OK)
		return "";
	schema_describe(flat, text);
	schema_comments(flat, comment_add, comments);
	schema_free(flat);
	return "flatbuffers";
}

/* Then what the schema says and its comments, where people read it. */
static void type_one(const struct hlk_type_row *row, void *ctx)
{
	struct cli *cli = ctx;
	struct buf text = { NULL, 0, 0 };
	struct span bytes = span_of(row->schema, row->schema_size), source = schema_without_bom(bytes);
	json_t *object = type_json(row), *comments = json_array();
	cli_set(object, "language", json_string(schema_read(bytes, span_str(row->root), &text, comments)));
	cli_set(object, "describes", json_stringn(text.len ? (const char *)text.data : "", text.len));
	cli_set(object, "comments", json_incref(comments));
	if (schema_is_json(bytes))
		output_set_bytes(object, "schema", source.data, source.len);
	output_one(&cli->out, fields, COUNT_OF(fields), object);
	if (cli->out.format == OUTPUT_TABLE && text.len > 0)
		(void)printf("\n%.*s", (int)text.len, (const char *)text.data);
	if (cli->out.format == OUTPUT_TABLE && json_array_size(comments) > 0)
		comments_print(cli, comments);
	json_decref(comments);
	buf_free(&text);
}

/* A whole file of at most `max` bytes. CLI_OK, or the exit code after a message. */
/* `advice` is appended to the error about more than `max` bytes. */
static int file_read(const struct cli *cli, const char *file, size_t max, const char *advice, struct buf *out)
{
	if (served) {
		buf_append(out, served->body.data, served->body.len);
		return out->len <= max ? CLI_OK : cli_usage(cli, "the body has over %zu bytes%s", max, advice);
	}
	FILE *input = strcmp(file, "-") == 0 ? stdin : fopen(file, "re");
	if (!input)
		return cli_usage(cli, "%s: %s", file, strerror(errno));
	size_t got;
	do {
		buf_reserve(out, 64 << 10);
		got = fread(out->data + out->len, 1, out->cap - out->len, input);
		out->len += got;
	} while (got > 0 && out->len <= max);
	bool bad = ferror(input) != 0;
	if (input != stdin)
		(void)fclose(input);
	if (bad)
		return cli_usage(cli, "cannot read %s", file);
	return out->len <= max ? CLI_OK : cli_usage(cli, "%s has over %zu bytes%s", file, max, advice);
}

/* An empty schema would mean "keep the registered one". Over HTTP, that is how a request without a body changes only the settings. */
static int schema_file_read(const struct cli *cli, const char *option, const char *file, struct buf *out)
{
	int code = file_read(cli, file, SCHEMA_BYTES_MAX, "", out);
	if (code == CLI_OK && !served && content_is_blank(buf_span(out)))
		return cli_usage(cli, "%s%s: %s", option, strcmp(file, "-") == 0 ? "- (standard input)" : file, FILE_IS_EMPTY);
	return code;
}

static int register_run(struct cli *cli)
{
	const struct args *args = &cli->args;
	const char *file = args_text(args, "schema");
	struct hlk_type_spec spec = { .root = args_text(args, "root"), .policy = args_text(args, "policy"),
				      .alias = args_text(args, "alias"), .parent = args_text(args, "parent"),
				      .answers = args_text(args, "answers") };
	struct buf schema = { NULL, 0, 0 };
	int code = file || served ? schema_file_read(cli, "--schema ", file, &schema) : CLI_OK;
	spec.schema = schema.data;
	spec.schema_size = schema.len;
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code == CLI_OK) {
		int e = hlk_type_register(cli->client, args->plain[0], &spec);
		if (e == HLK_OK)
			e = hlk_type_show(cli->client, args->plain[0], type_one, cli);
		code = e == HLK_OK ? CLI_OK : cli_failed(cli, e, "type %s", args->plain[0]);
	}
	buf_free(&schema);
	return code;
}

static int ls_run(struct cli *cli)
{
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	output_begin(&cli->out, columns, COUNT_OF(columns));
	code = hlk_type_list(cli->client, type_row, cli);
	if (code != HLK_OK)
		return cli_failed(cli, code, "type ls");
	output_end(&cli->out);
	return CLI_OK;
}

static const struct column function_fields[] = {
	{ "name", "name", COLUMN_TEXT }, { "signature", "signature", COLUMN_TEXT }, { "doc", "doc", COLUMN_TEXT },
	{ "codec", "codec", COLUMN_TEXT }, { "arg_defaults", "defaults", COLUMN_ID }, { "enum_members", "enums", COLUMN_ID },
};

/* What the first of its workers says of a function. */
static void function_row(const struct hlk_entry_row *row, void *ctx)
{
	struct buf params = { NULL, 0, 0 };
	struct param_value value;
	char why[128];
	if (json_object_size(ctx) > 0 || params_parse(span_str(row->params), &params, why) != ERR_OK)
		return;
	output_set_bytes(ctx, "name", row->service, strlen(row->service));
	for (size_t i = 1; i < COUNT_OF(function_fields); i++)
		if (params_find(buf_span(&params), span_str(function_fields[i].key), &value) && value.kind == PARAM_STRING)
			output_set_bytes(ctx, function_fields[i].key, value.string.data, value.string.len);
	buf_free(&params);
}

/* A worker stores a function's description in the type NAME.description, as a JSON object in the $comment of its schema. */
static void function_stored(const struct hlk_type_row *row, void *ctx)
{
	json_t *schema = row->schema_size ? json_loadb(row->schema, row->schema_size, 0, NULL) : NULL;
	const char *comment = json_string_value(json_object_get(schema, "$comment"));
	json_t *description = comment ? json_loads(comment, 0, NULL) : NULL;
	for (size_t i = 0; json_object_get(description, "signature") && i < COUNT_OF(function_fields); i++) {
		json_t *value = json_object_get(description, function_fields[i].key);
		if (json_is_string(value))
			cli_set(ctx, function_fields[i].key, json_incref(value));
	}
	json_decref(description);
	json_decref(schema);
}

/* Adds the stored description to that of a worker, which leaves out what does not fit into its parameters. */
static void function_complete(struct cli *cli, const char *name, json_t *function)
{
	char type[LIMIT_NAME_BYTES + 1];
	json_t *stored = json_object();
	if ((size_t)snprintf(type, sizeof type, "%s.description", name) < sizeof type)
		(void)hlk_type_show(cli->client, type, function_stored, stored);
	if (json_object_size(function) == 0 || json_equal(json_object_get(function, "signature"), json_object_get(stored, "signature")))
		(void)json_object_update_missing(function, stored);
	json_decref(stored);

	/* These two are JSON texts, which a table shows as they are. */
	static const char *const objects[] = { "arg_defaults", "enum_members" };
	for (size_t i = 0; i < COUNT_OF(objects) && (served || cli->out.format != OUTPUT_TABLE); i++) {
		json_t *object = json_loads(cli_text(function, objects[i]), JSON_ALLOW_NUL, NULL);
		if (object)
			cli_set(function, objects[i], object);
	}
}

static int show_run(struct cli *cli)
{
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	const char *name = cli->args.plain[0];
	code = hlk_type_show(cli->client, name, type_one, cli);
	if (code == HLK_NOT_FOUND || code == HLK_PERMISSION) {
		json_t *function = json_object();
		(void)hlk_directory_list(cli->client, name, "has(function) && has(signature)", function_row, function);
		function_complete(cli, name, function);
		if (json_object_size(function) > 0) {
			output_one(&cli->out, function_fields, COUNT_OF(function_fields), function);
			return CLI_OK;
		}
		json_decref(function);
		code = hlk_type_show(cli->client, name, type_one, cli); /* the client keeps the words of its last answer only */
	}
	return code == HLK_OK ? CLI_OK : cli_failed(cli, code, "type %s", name);
}

static int check_run(struct cli *cli)
{
	const char *name = cli->args.plain[0], *file = served ? "the body" : cli->args.plain[1];
	struct buf payload = { NULL, 0, 0 };
	int code = file_read(cli, file, (size_t)LIMIT_META_BYTES / 2 - 4096,
			     ", the limit of type check. Submit it instead: a type with the policy verify is validated up to payload_max",
			     &payload);
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code == CLI_OK) {
		int e = hlk_type_check(cli->client, name, payload.data, payload.len);
		code = e == HLK_OK ? CLI_OK : cli_failed_at(cli, e, "%s", file);
	}
	buf_free(&payload);
	if (code == CLI_OK)
		cli_say("%s is a valid %s", file, name);
	return code;
}

static int diff_run(struct cli *cli)
{
	const char *name = cli->args.plain[0], *file = served ? "the body" : cli->args.plain[1];
	struct buf schema = { NULL, 0, 0 };
	int code = schema_file_read(cli, "", file, &schema);
	if (code == CLI_OK)
		code = cli_connect(cli);
	if (code == CLI_OK) {
		int e = hlk_type_diff(cli->client, name, schema.data, schema.len, args_text(&cli->args, "root"));
		code = e == HLK_OK ? CLI_OK : cli_failed_at(cli, e, "%s", file);
	}
	buf_free(&schema);
	if (code == CLI_OK)
		cli_say("%s is compatible with the registered schema of %s", file, name);
	return code;
}

static int rm_run(struct cli *cli)
{
	int code = cli_connect(cli);
	if (code != CLI_OK)
		return code;
	code = hlk_type_remove(cli->client, cli->args.plain[0]);
	return removal_succeeded(cli, code) ? CLI_OK : cli_failed(cli, code, "type %s", cli->args.plain[0]);
}

static const struct option register_options[] = {
	{ "schema", OPTION_TEXT, 0, "FILE", NULL, 0, 0,
	  "Schema file: a JSON Schema, or a .bfbs file from flatc -b --schema --bfbs-builtins --bfbs-comments" },
	{ "root", OPTION_TEXT, 0, "NAME", NULL, 0, 0,
	  "Table or definition that describes a payload. Default: root_type, or the whole JSON Schema" },
	{ "policy", OPTION_CHOICE, 0, "open|fingerprint|verify", NULL, 0, 0,
	  "How payloads are checked: not at all, by their fingerprint, or against the schema. Default: unchanged, or open for a new type" },
	{ "answers", OPTION_CHOICE, 0, "one|stream", NULL, 0, 0,
	  "Whether calls get one answer or a stream. You cannot change this later. Default: both are allowed" },
	{ "alias", OPTION_TEXT, 0, "NAME", NULL, 0, 0, "Additional name, for clients that still use an old one" },
	{ "parent", OPTION_TEXT, 0, "TYPE", NULL, 0, 0, "Parent type. Subscribers of the parent can also receive this type" },
	{ 0 },
};
static const struct option diff_options[] = {
	{ "root", OPTION_TEXT, 0, "NAME", NULL, 0, 0, "Table or definition that describes a payload. Default: the registered root" },
	{ 0 },
};

const struct command type_register_command = {
	"type", "register", "NAME", 1, 1, "Register a type, or change some of its settings",
	"A new schema replaces the old one only if no existing program would break. You may append or deprecate fields, add enum values "
	"and union members, and widen bounds. Any other change is refused, and the error names the field.",
	"hillock type register video.Transcode --schema video.bfbs --root Transcode --policy verify\t"
	"Validate FlatBuffers payloads from now on\n"
	"hillock type register shop.Order --schema order.json --policy verify\tValidate JSON payloads\n"
	"hillock type register video.Transcode --alias transcode\tKeep an old name working",
	register_options, register_run,
};
const struct command type_ls_command = {
	"type", "ls", "", 0, 0, "List registered types", NULL, "hillock type ls\tList all types", NULL, ls_run,
};
const struct command type_show_command = {
	"type", "show", "NAME", 1, 1, "Show a type and its schema",
	"For a function that is not registered as a type, the command shows the signature and docstring that its worker declares.",
	"hillock type show video.Transcode\tShow its policy, names, fingerprint, fields and comments\n"
	"hillock type show video.Transcode -o json | jq -r .fingerprint\tGet the value for submit --fingerprint", NULL, show_run,
};
const struct command type_check_command = {
	"type", "check", "NAME FILE", 2, 2, "Validate a payload against a type's schema",
	"FILE can have up to 520192 bytes (508 KiB). To validate a larger payload, submit it. If the type has the policy verify, the "
	"broker validates up to payload_max (default 1 MiB). A valid payload becomes a task. If it must not run, add --delay 1h and "
	"cancel it.",
	"hillock type check video.Transcode job.bin\tFind the invalid field, if there is one", NULL, check_run,
};
const struct command type_diff_command = {
	"type", "diff", "NAME FILE", 2, 2, "Check whether a schema is compatible with the registered one", NULL,
	"hillock type diff video.Transcode new.bfbs\tList what would break", diff_options, diff_run,
};
const struct command type_rm_command = {
	"type", "rm", "NAME", 1, 1, "Remove a type with all its names, or remove one alias", NULL,
	"hillock type rm transcode\tRemove an alias, and keep the type", removal_options, rm_run,
};
