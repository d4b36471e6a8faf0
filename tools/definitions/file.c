/* tools/definitions/file.c: see file.h. */
#include "file.h"

#include "check.h"
#include "source.h"
#include "tools/cmd/cli.h"
#include "wire/base/nearest.h"

enum { FILE_VERSION = 1, LINE_COLUMNS = 140 };

/* ---- JSON to definitions ---- */

/* A file may use the usual name of an option, such as "namespace" or "attempt_timeout". This renames such keys to the released names. */
static bool resolve_aliases(json_t *object, struct problems *problems)
{
	const char *key;
	json_t *value;
	void *next;
	json_object_foreach_safe(object, next, key, value) {
		char dashed[32];
		(void)snprintf(dashed, sizeof dashed, "%s", key);
		for (char *c = dashed; (c = strchr(c, '_'));)
			*c = '-';
		const char *alias = option_alias(dashed);
		if (!alias || !choice_has("vnet|vnets|execution|close", alias))
			continue;
		if (json_object_get(object, alias))
			return problem(problems, "\"%s\" and \"%s\" are two names of one field; remove one of them", key, alias);
		ENSURE(json_object_set(object, alias, value) == 0 && json_object_del(object, key) == 0);
	}
	return true;
}

static json_t *read_one(enum def_kind kind, json_t *object, const char *vnet, struct problems *problems)
{
	struct def def;
	json_t *canonical = NULL;
	if (!json_is_object(object)) {
		(void)problem(problems, "expected an object, got %s", text_quote(object).text);
		return NULL;
	}
	def_init(&def, kind);
	if (vnet)
		def.vnet = span_str(vnet);
	bool good = resolve_aliases(object, problems) && def_read(&def, object, problems) && def_check(&def, problems);
	if (good && json_is_array(json_object_get(object, "vnets")) && def.access.vnet_count == 0)
		good = problem(problems, "vnets: a principal needs at least one namespace. To keep it out of all, set \"disabled\": true");
	if (good && vnet && !span_eq(def.vnet, span_str(vnet)))
		good = problem(problems, "vnet: this run is limited to namespace %s", text_quote_bytes(span_str(vnet)).text);
	if (good)
		canonical = def_write(&def);
	ENSURE(canonical || !good); /* it was JSON before */
	def_free(&def);
	return canonical;
}

static void read_section(enum def_kind kind, const json_t *list, struct defs *out, struct problems *problems)
{
	const char *section = def_section(kind);
	if (!json_is_array(list)) {
		(void)problem(problems, "%s: expected a list of objects, got %s", section, text_quote(list).text);
		return;
	}
	if (out->vnet && !def_in_vnet(kind)) {
		if (json_array_size(list) > 0)
			(void)problem(problems,
				"%s belong to the whole broker, but this run is limited to namespace %s by the file, --namespace, HILLOCK_VNET or the context",
				section, text_quote_bytes(span_str(out->vnet)).text);
		return;
	}
	json_t *indexes = json_object();
	out->of[kind] = json_object();
	for (size_t i = 0; i < json_array_size(list); i++) {
		json_t *object = json_array_get(list, i), *name = json_object_get(object, "name");
		(void)snprintf(problems->place, sizeof problems->place, "%s[%zu]%s%s", section, i, name ? " " : "", name ? text_quote(name).text : "");
		json_t *canonical = read_one(kind, object, out->vnet, problems);
		if (!canonical)
			continue;
		struct def_key key = def_key(kind, canonical);
		const json_t *earlier = json_object_get(indexes, key.text);
		if (earlier)
			(void)problem(problems, "duplicate of %s[%lld]: %s", section, json_integer_value(earlier), def_label(kind, canonical).text);
		cli_set(indexes, key.text, cli_integer(i));
		cli_set(out->of[kind], key.text, canonical);
	}
	problems->place[0] = '\0';
	json_decref(indexes);
}

static void check_section_name(const char *name, struct problems *problems)
{
	struct nearest nearest = { .word = name };
	if (strcmp(name, "version") == 0 || strcmp(name, "vnet") == 0)
		return;
	for (enum def_kind kind = 0; kind < DEF_KINDS; kind++) {
		if (strcmp(name, def_section(kind)) == 0)
			return;
		nearest_try(&nearest, def_section(kind), def_section(kind));
	}
	struct quoted quoted = text_quote_bytes(span_str(name));
	if (nearest.best)
		(void)problem(problems, "unknown section %s; did you mean \"%s\"?", quoted.text, nearest.best);
	else
		(void)problem(problems, "unknown section %s; expected types, queues, bindings, subscriptions, schedules, principals, rules or blocks",
			      quoted.text);
}

/* null counts as absent. */
static json_t *member(const json_t *root, const char *name)
{
	json_t *value = json_object_get(root, name);
	return json_is_null(value) ? NULL : value;
}

static bool read_header(json_t *root, json_t *memory, struct defs *out, struct problems *problems)
{
	if (!resolve_aliases(root, problems))
		return false;
	const json_t *version = member(root, "version"), *named = member(root, "vnet");
	struct span vnet;
	if (version && json_number_value(version) != FILE_VERSION)
		return problem(problems, "version: this hillock reads version %d, got %s", FILE_VERSION, text_quote(version).text);
	if (!named)
		return true;
	if (!text_from_json(named, memory, &vnet) || !def_vnet_ok(vnet))
		return problem(problems, "vnet: expected a name without / and *, got %s", text_quote(named).text);
	if (out->vnet && !span_eq(vnet, span_str(out->vnet)))
		return problem(problems, "the file is for namespace %s, but --namespace, HILLOCK_VNET or the context selects %s",
			text_quote(named).text,
			       text_quote_bytes(span_str(out->vnet)).text);
	out->vnet = (const char *)text_keep(memory, vnet).data;
	return true;
}

/* A relative token_file is beside the definitions file. */
static void resolve_token_files(const char *path, json_t *principals)
{
	const char *key, *slash = strrchr(path, '/');
	json_t *object;
	json_object_foreach(principals, key, object) {
		const char *file = cli_text(object, "token_file");
		json_t *resolved = slash && file[0] && file[0] != '/' ? json_sprintf("%.*s%s", (int)(slash + 1 - path), path, file) : NULL;
		if (resolved)
			cli_set(object, "token_file", resolved);
	}
}

bool file_read(const char *path, const char *vnet, json_t *memory, struct defs *out, struct problems *problems)
{
	json_t *root = source_load(path, problems);
	*out = (struct defs){ .vnet = vnet };
	if (root && read_header(root, memory, out, problems)) {
		for (void *at = json_object_iter(root); at; at = json_object_iter_next(root, at))
			check_section_name(json_object_iter_key(at), problems);
		for (enum def_kind kind = 0; kind < DEF_KINDS; kind++)
			if (member(root, def_section(kind)))
				read_section(kind, member(root, def_section(kind)), out, problems);
		resolve_token_files(path, out->of[DEF_PRINCIPAL]);
	}
	json_decref(root);
	return problems->count == 0;
}

/* ---- writing ---- */

static void put(struct buf *out, const char *text)
{
	buf_append(out, text, strlen(text));
}

/* One line for each definition, so that a diff shows which one changed. A long one gets a line for each field. */
static void write_one(const json_t *object, struct buf *out)
{
	struct buf text = { NULL, 0, 0 };
	text_dump(&text, object, 0);
	if (text.len + strlen("    ,") > LINE_COLUMNS) {
		text.len = 0;
		text_dump(&text, object, JSON_INDENT(2));
	}
	put(out, "    ");
	for (size_t i = 0; i < text.len; i++) {
		buf_append(out, &text.data[i], 1);
		if (text.data[i] == '\n')
			put(out, "    ");
	}
	buf_free(&text);
}

static void write_section(const char *name, const json_t *list, struct buf *out)
{
	put(out, ",\n  \"");
	put(out, name);
	put(out, "\": [");
	for (size_t i = 0; i < json_array_size(list); i++) {
		put(out, i > 0 ? ",\n" : "\n");
		write_one(json_array_get(list, i), out);
	}
	put(out, json_array_size(list) > 0 ? "\n  ]" : "]");
}

static json_t *sorted_list(const struct defs *defs, enum def_kind kind)
{
	json_t *list = json_array();
	const char **keys = defs_sorted(defs->of[kind]);
	for (const char **key = keys; *key; key++) {
		json_t *object = json_copy(json_object_get(defs->of[kind], *key));
		if (defs->vnet)
			(void)json_object_del(object, "vnet");
		(void)json_array_append_new(list, object);
	}
	free(keys);
	return list;
}

void file_write(const struct defs *defs, bool one_line, struct buf *out)
{
	json_t *root = json_pack("{siss*}", "version", FILE_VERSION, "vnet", defs->vnet);
	ENSURE(root != NULL);
	if (!one_line) {
		text_dump(out, root, JSON_INDENT(2));
		out->len -= strlen("\n}");
	}
	for (enum def_kind kind = 0; kind < DEF_KINDS; kind++) {
		if (!defs->of[kind])
			continue;
		json_t *list = sorted_list(defs, kind);
		if (!one_line)
			write_section(def_section(kind), list, out);
		cli_set(root, def_section(kind), list);
	}
	if (one_line)
		text_dump(out, root, JSON_COMPACT);
	put(out, one_line ? "\n" : "\n}\n");
	json_decref(root);
}
