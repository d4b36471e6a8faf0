/* tools/definitions/def.c: the fields of each kind of definition, and what identifies a definition. See def.h. */
#include "def.h"

#include "field.h"
#include "wire/base/nearest.h"
#include "wire/schema/schema.h"

#define AT(member) .at = offsetof(struct def, member), .size = sizeof((struct def *)0)->member
#define NAME(name_, member, max_) { name_, FIELD_TEXT, AT(member), .max = (max_), .required = true }
#define TEXT(name_, member, max_) { name_, FIELD_TEXT, AT(member), .max = (max_) }
#define TEXTS(name_, member, count, max_) { name_, FIELD_TEXTS, AT(member), .max = (max_), .count_at = offsetof(struct def, count) }
#define SETTING(member, initial_, kind, wire, min, max_, option, key, title, values, help) \
	QUEUE_SETTING_OWN_##kind({ key, FIELD_##kind, AT(settings.member), .max = (max_), .choices = (values), .initial = UINT64_MAX },)
#define DURATION(name_, member) { name_, FIELD_DURATION, AT(member), .max = UINT64_MAX }
#define VNET { "vnet", FIELD_TEXT, AT(vnet), .max = VNET_BYTES }

static const struct field type_fields[] = {
	NAME("name", name, LIMIT_NAME_BYTES),
	{ "policy", FIELD_CHOICE, AT(type.policy), .choices = "open|fingerprint|verify" },
	{ "answers", FIELD_CHOICE, AT(type.answers), .choices = "either|one|stream" },
	TEXT("parent", type.parent, LIMIT_NAME_BYTES),
	TEXTS("aliases", type.aliases, type.alias_count, LIMIT_NAME_BYTES),
	TEXT("root", type.root, LIMIT_NAME_BYTES),
	{ "schema", FIELD_SCHEMA, AT(type.schema), .max = SCHEMA_BYTES_MAX },
	{ 0 },
};

static const struct field queue_fields[] = {
	NAME("name", name, LIMIT_NAME_BYTES),
	VNET,
	QUEUE_SETTINGS(SETTING)
	{ "weights", FIELD_WEIGHTS, AT(weights) },
	{ "key_limits", FIELD_KEY_LIMITS, .at = offsetof(struct def, key_limits) },
	{ "paused", FIELD_FLAG, AT(paused) },
	{ 0 },
};

static const struct field binding_fields[] = {
	NAME("pattern", pattern, LIMIT_NAME_BYTES), VNET, NAME("queue", queue, LIMIT_NAME_BYTES), { 0 },
};

static const struct field subscription_fields[] = {
	NAME("queue", queue, LIMIT_NAME_BYTES), VNET, NAME("pattern", pattern, LIMIT_NAME_BYTES), { 0 },
};

static const struct field schedule_fields[] = {
	NAME("name", name, LIMIT_NAME_BYTES),
	VNET,
	TEXT("cron", schedule.cron, LIMIT_NAME_BYTES),
	DURATION("every", schedule.every_ms),
	TEXT("at", at, LIMIT_NAME_BYTES),
	TEXT("timezone", schedule.zone_name, LIMIT_NAME_BYTES),
	{ "overlap", FIELD_CHOICE, AT(schedule.overlap), .choices = "allow|skip|replace" },
	{ "misfire", FIELD_CHOICE, AT(schedule.misfire), .choices = "skip|run-once|run-all", .initial = DEF_UNSET },
	{ "paused", FIELD_FLAG, AT(paused) },
	NAME("type", task.type, LIMIT_NAME_BYTES),
	/* begin generated: task options (tools/generate.py) */
	TEXT("queue", task.queue, LIMIT_NAME_BYTES),
	{ "priority", FIELD_COUNT, AT(task.priority), .max = LIMIT_PRIORITY, .initial = 4 },
	{ "max_attempts", FIELD_COUNT, AT(task.max_attempts), .max = UINT16_MAX },
	DURATION("expires", task.expires_ms),
	DURATION("retention", task.retention_ms),
	DURATION("delay", task.delay_ms),
	DURATION("execution", task.execution_ms),
	DURATION("heartbeat", task.heartbeat_ms),
	DURATION("close", task.close_ms),
	{ "redelivery", FIELD_CHOICE, AT(task.redelivery), .choices = "default|never|safe" },
	TEXT("require", task.requirements, LIMIT_PREDICATE_BYTES),
	TEXT("order_key", task.order_key, LIMIT_KEY_BYTES),
	TEXT("hot", task.hot, LIMIT_NAME_BYTES),
	TEXT("sticky", task.sticky, LIMIT_KEY_BYTES),
	TEXT("flow_key", task.flow_key, LIMIT_KEY_BYTES),
	{ "cost", FIELD_COUNT, AT(task.cost), .max = UINT32_MAX },
	TEXT("unique", unique, LIMIT_KEY_BYTES),
	TEXT("debounce", debounce, LIMIT_KEY_BYTES),
	DURATION("debounce_max", task.debounce_max_ms),
	TEXT("latest", latest, LIMIT_KEY_BYTES),
	{ "cancel_running", FIELD_FLAG, AT(cancel_running) },
	TEXT("trace", task.trace, LIMIT_NAME_BYTES),
	TEXT("correlation", task.correlation, LIMIT_NAME_BYTES),
	{ "fail_fast", FIELD_FLAG, AT(task.fail_fast) },
	/* end generated */
	{ "want_result", FIELD_FLAG, AT(task.want_result) },
	{ "want_updates", FIELD_FLAG, AT(task.want_updates) },
	{ "headers", FIELD_HEADERS, AT(task.headers) },
	{ "fingerprint", FIELD_FINGERPRINT, AT(task.fingerprint) },
	{ "payload_kind", FIELD_CHOICE, AT(task.payload), .choices = "inline|blob|reference" },
	TEXT("payload", schedule.payload, SCHEDULE_BYTES_MAX),
	{ 0 },
};

static const struct field principal_fields[] = {
	NAME("name", access.name, PRINCIPAL_BYTES),
	TEXTS("vnets", access.vnets, access.vnet_count, VNET_BYTES),
	TEXTS("certificates", access.certificates, access.certificate_count, LIMIT_NAME_BYTES),
	{ "uids", FIELD_UIDS, AT(access.uids) },
	TEXTS("claims", access.claims, access.claim_count, LIMIT_NAME_BYTES),
	TEXT("token_file", token_file, LIMIT_TEXT_BYTES),
	{ "disabled", FIELD_FLAG, AT(access.disabled) },
	{ "limits", FIELD_LIMITS, AT(access.limits) },
	{ 0 },
};

static const struct field rule_fields[] = {
	{ "effect", FIELD_CHOICE, AT(access.deny), .choices = "allow|deny", .required = true },
	NAME("principal", access.name, PRINCIPAL_BYTES),
	{ "verbs", FIELD_VERBS, AT(access.verbs), .required = true },
	NAME("target", access.target, LIMIT_NAME_BYTES),
	VNET,
	{ 0 },
};

static const struct field block_fields[] = {
	NAME("pattern", pattern, LIMIT_NAME_BYTES), TEXT("reason", reason, LIMIT_REASON_BYTES), { 0 },
};

static const struct kind {
	const char *section, *noun;
	const struct field *fields;
	const char *identity[5];
} kinds[DEF_KINDS] = {
	[DEF_TYPE] = { "types", "type", type_fields, { "name" } },
	[DEF_QUEUE] = { "queues", "queue", queue_fields, { "vnet", "name" } },
	[DEF_BINDING] = { "bindings", "binding", binding_fields, { "vnet", "pattern" } },
	[DEF_SUBSCRIPTION] = { "subscriptions", "subscription", subscription_fields, { "vnet", "queue", "pattern" } },
	[DEF_SCHEDULE] = { "schedules", "schedule", schedule_fields, { "vnet", "name" } },
	[DEF_PRINCIPAL] = { "principals", "principal", principal_fields, { "name" } },
	[DEF_RULE] = { "rules", "rule", rule_fields, { "principal", "vnet", "verbs", "target" } },
	[DEF_BLOCK] = { "blocks", "block", block_fields, { "pattern" } },
};

const char *def_section(enum def_kind kind)
{
	return kinds[kind].section;
}

const char *def_noun(enum def_kind kind)
{
	return kinds[kind].noun;
}

void def_init(struct def *def, enum def_kind kind)
{
	*def = (struct def){ .kind = kind, .memory = json_array(), .vnet = span_str("default"), .settings = QUEUE_SETTINGS_UNSET };
	for (const struct field *field = kinds[kind].fields; field->name; field++)
		if (field->initial)
			field_set_number(field, def, field->initial);
}

void def_free(struct def *def)
{
	json_decref(def->memory);
}

struct task_head def_task(const struct def *def)
{
	struct task_head head = def->task;
	head.dedup_key = def->unique.len ? def->unique : def->debounce.len ? def->debounce : def->latest;
	head.dedup = def->unique.len ? DEDUP_UNIQUE : def->debounce.len ? DEDUP_DEBOUNCE : DEDUP_NONE;
	if (def->latest.len)
		head.dedup = def->cancel_running ? DEDUP_LATEST_CANCEL : DEDUP_LATEST;
	return head;
}

void def_take_dedup(struct def *def)
{
	uint8_t mode = def->task.dedup;
	if (mode != DEDUP_NONE)
		*(mode == DEDUP_UNIQUE ? &def->unique : mode == DEDUP_DEBOUNCE ? &def->debounce : &def->latest) = def->task.dedup_key;
	def->cancel_running = mode == DEDUP_LATEST_CANCEL;
}

static bool unknown_field(const struct def *def, const char *name, struct problems *problems)
{
	struct nearest nearest = { .word = name };
	for (const struct field *field = kinds[def->kind].fields; field->name; field++)
		nearest_try(&nearest, field->name, field->name);
	struct quoted quoted = text_quote_bytes(span_str(name));
	if (nearest.best)
		return problem(problems, "unknown field %s; did you mean \"%s\"?", quoted.text, nearest.best);
	if (def->kind == DEF_PRINCIPAL && strcmp(name, "admin") == 0)
		return problem(problems, "unknown field \"admin\"; an administrator is a principal with a rule that allows it the verbs [\"*\"]");
	return problem(problems, "unknown field %s", quoted.text);
}

bool def_read(struct def *def, const json_t *object, struct problems *problems)
{
	const char *name;
	json_t *value;
	bool good = true;
	json_object_foreach((json_t *)(uintptr_t)object, name, value) {
		const struct field *field = kinds[def->kind].fields;
		while (field->name && strcmp(field->name, name) != 0)
			field++;
		if (!field->name)
			good = unknown_field(def, name, problems);
		else if (!json_is_null(value))
			good = field_read(field, value, def, problems) && good;
	}
	for (const struct field *field = kinds[def->kind].fields; field->name; field++) {
		value = field->required ? json_object_get(object, field->name) : json_true();
		if (!value || json_is_null(value))
			good = problem(problems, "the field \"%s\" is missing", field->name);
	}
	return good;
}

void def_load(struct def *def, enum def_kind kind, const json_t *object)
{
	def_init(def, kind);
	bool complete = def_read(def, object, NULL);
	(void)complete; /* a broker can hold a value that a file may not have; it is then compared as JSON only */
}

json_t *def_write(const struct def *def)
{
	json_t *object = json_object();
	for (const struct field *field = kinds[def->kind].fields; field->name; field++)
		if (!field_write(field, def, object)) {
			json_decref(object);
			return NULL;
		}
	if (def->kind != DEF_RULE && span_eq(def->vnet, span_str("default")))
		(void)json_object_del(object, "vnet");
	return object;
}

const char *def_vnet(enum def_kind kind, const json_t *object)
{
	return !def_in_vnet(kind) ? NULL : json_object_get(object, "vnet") ? cli_text(object, "vnet") : "default";
}

/* Parts end with \1, so that a name sorts before the longer names that start with it. A part that is not a string starts with \2. */
struct def_key def_key(enum def_kind kind, const json_t *object)
{
	struct def_key key;
	struct buf text = { NULL, 0, 0 };
	for (const char *const *field = kinds[kind].identity; *field; field++) {
		const json_t *value = json_object_get(object, *field);
		const char *plain = value ? json_string_value(value) : "default";
		buf_append(&text, plain ? plain : "\2", plain ? strlen(plain) : 1);
		if (!plain)
			text_dump(&text, value, JSON_COMPACT);
		buf_append(&text, "\1", 1);
	}
	(void)snprintf(key.text, sizeof key.text, "%.*s", (int)text.len, (const char *)text.data);
	buf_free(&text);
	return key;
}

struct def_key def_name_key(const char *name)
{
	struct def_key key;
	(void)snprintf(key.text, sizeof key.text, "%s\1", name);
	return key;
}

struct def_key def_queue_key(const char *vnet, const char *name)
{
	struct def_key key;
	(void)snprintf(key.text, sizeof key.text, "%s\1%s\1", vnet, name);
	return key;
}

struct def_label def_label(enum def_kind kind, const json_t *object)
{
	struct def_label label;
	struct buf text = { NULL, 0, 0 };
	const json_t *vnet = json_object_get(object, "vnet");
	for (const char *const *field = kinds[kind].identity; *field; field++) {
		if (strcmp(*field, "vnet") == 0)
			continue;
		buf_append(&text, " ", 1);
		text_dump(&text, json_object_get(object, *field), JSON_ENSURE_ASCII | JSON_COMPACT);
	}
	(void)snprintf(label.text, sizeof label.text, "%s%.*s%s%.130s", kinds[kind].noun, (int)MIN_OF(text.len, 340u), (const char *)text.data,
		       vnet ? " in namespace " : "", vnet ? text_quote(vnet).text : "");
	buf_free(&text);
	return label;
}

bool def_identifies(enum def_kind kind, const char *field)
{
	for (const char *const *name = kinds[kind].identity; *name; name++)
		if (strcmp(*name, field) == 0)
			return true;
	return false;
}

void defs_free(struct defs *defs)
{
	for (enum def_kind kind = 0; kind < DEF_KINDS; kind++)
		json_decref(defs->of[kind]);
}

static int compare_keys(const void *a, const void *b)
{
	return strcmp(*(const char *const *)a, *(const char *const *)b);
}

const char **defs_sorted(json_t *map)
{
	const char **keys = calloc(json_object_size(map) + 1, sizeof *keys);
	size_t count = 0;
	ENSURE(keys != NULL);
	for (void *at = json_object_iter(map); at; at = json_object_iter_next(map, at))
		keys[count++] = json_object_iter_key(at);
	qsort(keys, count, sizeof *keys, compare_keys);
	return keys;
}
