/* tools/gateway/rxon/rxon_params.c: turns the resources in a worker's registration into the parameters that `--require` matches.
 *
 * The first value of a name counts. A value that cannot become a parameter is named in a warning. */
#include <ctype.h>

#include "rxon_text.h"
#include "wire/base/params.h"

enum { NESTING_MAX = 3, ATTEMPTS_MAX = 4 * LIMIT_PARAMS, WARNING_NAMES_MAX = 8, NAME_ROOM = LIMIT_PARAM_NAME_BYTES + 2 };

struct params {
	struct buf text, packed, attempt, dropped;
	uint32_t attempts, dropped_count;
};

/* Parameters hold no control characters. They often come from a program's output, such as "A100\n": those at either end are removed,
 * and the others become spaces. */
static void put_string(struct buf *out, const json_t *value)
{
	const uint8_t *at = (const uint8_t *)json_string_value(value), *end = at + json_string_length(value);
	while (at < end && iscntrl(*at))
		at++;
	while (at < end && iscntrl(end[-1]))
		end--;
	rxon_put(out, "\"");
	for (; at < end && out->len < 2 * (size_t)LIMIT_PARAMS_BYTES; at++) {
		rxon_put(out, *at == '"' || *at == '\\' ? "\\" : "");
		buf_append(out, iscntrl(*at) ? (const uint8_t *)" " : at, 1);
	}
	rxon_put(out, "\"");
}

/* Lists hold only strings, so a number or a boolean in a list is quoted. */
static void put_scalar(struct buf *out, const json_t *value, bool quoted)
{
	char number[32];
	if (json_is_string(value)) {
		put_string(out, value);
		return;
	}
	(void)snprintf(number, sizeof number, "%.15g", json_number_value(value));
	rxon_put(out, quoted ? "\"" : "");
	rxon_put(out, json_is_number(value) ? number : json_is_true(value) ? "true" : json_is_false(value) ? "false" : "");
	rxon_put(out, quoted ? "\"" : "");
}

static void put_value(struct buf *out, const json_t *value)
{
	if (!json_is_array(value)) {
		put_scalar(out, value, false);
		return;
	}
	rxon_put(out, "[");
	for (size_t i = 0; i < json_array_size(value) && out->len < 2 * (size_t)LIMIT_PARAMS_BYTES; i++) {
		const json_t *item = json_array_get(value, i);
		rxon_put(out, i ? "," : "");
		put_scalar(out, json_is_object(item) ? json_object_get(item, "name") : item, true);
	}
	rxon_put(out, "]");
}

/* PREFIX.KEY, with `_` for each character that a name cannot hold. A name that is too long stays too long. */
static void name_join(char name[NAME_ROOM], const char *prefix, const char *key)
{
	const char *between = prefix[0] ? "." : isalpha((uint8_t)key[0]) || key[0] == '_' ? "" : "_";
	(void)snprintf(name, NAME_ROOM, "%s%s%s", prefix, between, key);
	for (char *c = name; *c; c++)
		if (!isalnum((uint8_t)*c) && *c != '.' && *c != '-')
			*c = '_';
}

static void drop(struct params *p, const char *name)
{
	if (p->dropped_count++ >= WARNING_NAMES_MAX)
		return;
	rxon_put(&p->dropped, p->dropped.len ? ", " : "");
	rxon_put(&p->dropped, name);
}

static void add(struct params *p, const char *name, const json_t *value)
{
	struct param_value known;
	char why[128];
	size_t before = p->text.len;
	if (!value || json_is_null(value) || params_find(buf_span(&p->packed), span_str(name), &known))
		return;
	if (json_is_object(value) || p->attempts++ >= ATTEMPTS_MAX) {
		drop(p, name);
		return;
	}
	rxon_put(&p->text, before ? ", " : "");
	rxon_put(&p->text, name);
	rxon_put(&p->text, "=");
	put_value(&p->text, value);
	p->attempt.len = 0;
	if (params_parse(buf_span(&p->text), &p->attempt, why) != ERR_OK || params_are_brokers(buf_span(&p->attempt))) {
		p->text.len = before;
		drop(p, name);
		return;
	}
	p->packed.len = 0;
	buf_append(&p->packed, p->attempt.data, p->attempt.len);
}

/* Adds the members that are nested exactly `depth` objects deep. Shallow members are added first, so they have room first. */
static void add_members(struct params *p, const char *prefix, json_t *object, int depth, bool deepest) // NOLINT(misc-no-recursion)
{
	for (void *i = json_object_iter(object); i; i = json_object_iter_next(object, i)) {
		json_t *value = json_object_iter_value(i);
		char name[NAME_ROOM];
		name_join(name, prefix, json_object_iter_key(i));
		if (depth > 0)
			add_members(p, name, value, depth - 1, deepest);
		else if (deepest || !json_is_object(value))
			add(p, name, value);
	}
}

static json_t *member(const json_t *object, const char *key) { return json_object_get(object, key); }

/* A device is named by its type. Of several devices with one type, the first counts. */
static void add_device(struct params *p, const json_t *device, json_t *types_seen)
{
	char type[NAME_ROOM], name[NAME_ROOM];
	name_join(type, "", cli_text(device, "type"));
	for (char *c = type; *c; c++)
		*c = (char)tolower((uint8_t)*c);
	if (!cli_text(device, "type")[0] || json_object_get(types_seen, type))
		return;
	(void)json_object_set_new(types_seen, type, json_true());
	add(p, type, json_is_string(member(device, "model")) ? member(device, "model") : json_true());
	name_join(name, type, "memory_gb");
	add(p, name, member(device, "memory_gb"));
	add_members(p, type, member(device, "properties"), 0, true);
}

static char *text_take(struct buf *text)
{
	buf_append(text, "", 1);
	char *copy = strdup((const char *)text->data);
	ENSURE(copy != NULL);
	buf_free(text);
	return copy;
}

char *rxon_params_read(const json_t *registration, char warning[PARAMS_WARNING])
{
	struct params p = { 0 };
	const json_t *resources = member(registration, "resources"), *devices = member(resources, "devices");
	const json_t *gpu = member(resources, "gpu_info");
	for (size_t i = json_array_size(devices); i-- > 0;)
		if (strcasecmp(cli_text(json_array_get(devices, i), "type"), "gpu") == 0)
			gpu = json_array_get(devices, i);
	add(&p, "gpu", member(gpu, "model"));
	add(&p, "vram_gb", member(gpu, "vram_gb"));
	add(&p, "vram_gb", member(member(gpu, "properties"), "vram_gb"));
	add(&p, "vram_gb", member(member(gpu, "properties"), "memory_gb"));
	add(&p, "cpu_cores", member(resources, "cpu_cores"));
	add(&p, "worker_type", member(registration, "worker_type"));
	add(&p, "models", member(registration, "installed_models"));
	add(&p, "models", member(registration, "installed_artifacts"));
	json_t *properties = member(resources, "properties"), *extra = member(member(registration, "capabilities"), "extra");
	add_members(&p, "", properties, 0, false);
	add_members(&p, "", extra, 0, false);
	add(&p, "vram_gb", member(gpu, "memory_gb"));
	add(&p, "ram_gb", member(resources, "ram_gb"));
	add_members(&p, "software", member(registration, "installed_software"), 0, true);
	for (int depth = 1; depth <= NESTING_MAX; depth++) {
		add_members(&p, "", properties, depth, depth == NESTING_MAX);
		add_members(&p, "", extra, depth, depth == NESTING_MAX);
	}
	add(&p, "max_concurrent_tasks", member(resources, "max_concurrent_tasks"));
	json_t *types_seen = json_object();
	for (size_t i = 0; i < json_array_size(devices); i++)
		add_device(&p, json_array_get(devices, i), types_seen);
	json_decref(types_seen);
	warning[0] = 0;
	if (p.dropped_count > 0)
		(void)snprintf(warning, PARAMS_WARNING, "--require cannot match these resources: %.*s%s. A worker has at most %d parameters in %d "
			       "bytes, with names of up to %d bytes that do not begin with \"" PARAMS_BROKER "\"", (int)p.dropped.len,
			       (const char *)p.dropped.data, p.dropped_count > WARNING_NAMES_MAX ? " and more" : "", LIMIT_PARAMS, LIMIT_PARAMS_BYTES,
			       LIMIT_PARAM_NAME_BYTES);
	buf_free(&p.packed);
	buf_free(&p.attempt);
	buf_free(&p.dropped);
	return text_take(&p.text);
}
