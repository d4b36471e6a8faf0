/* tools/definitions/field.c: reads and writes the JSON form of each type of field. See field.h. */
#include "field.h"

#include <inttypes.h>

#include "key_limits.h"
#include "tools/cmd/cli.h"
#include "wire/base/nearest.h"
#include "wire/base/rate.h"
#include "wire/schema/schema.h"

_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "a narrow number is the first bytes of a wide one");

void field_set_number(const struct field *field, struct def *def, uint64_t number)
{
	memcpy((char *)def + field->at, &number, field->size);
}

static uint64_t get_number(const struct field *field, const struct def *def)
{
	uint64_t number = 0;
	memcpy(&number, (const char *)def + field->at, field->size);
	return number;
}

/* Empty beyond the last one. */
static struct span choice_at(const char *choices, uint64_t index)
{
	for (; index > 0 && *choices; index--)
		choices += strcspn(choices, "|") + (strchr(choices, '|') != NULL);
	return span_of(choices, strcspn(choices, "|"));
}

static enum unit_kind limit_unit(uint32_t limit)
{
	return strstr(access_limit_name(limit), "bytes") ? UNIT_SIZE : UNIT_COUNT;
}

static enum unit_kind field_unit(const struct field *field)
{
	return field->type == FIELD_DURATION ? UNIT_MS : field->type == FIELD_SIZE ? UNIT_SIZE : UNIT_COUNT;
}

/* ---- reading ---- */

struct reading { const char *name; struct def *def; struct problems *problems; };

static bool expected(const struct reading *r, const char *what, const json_t *value)
{
	return problem(r->problems, "%s: expected %s, got %s", r->name, what, text_quote(value).text);
}

/* NULL unless it is a string without NUL. */
static const char *word_of(const json_t *value)
{
	const char *text = json_string_value(value);
	return text && strlen(text) == json_string_length(value) ? text : NULL;
}

static bool read_text(const struct reading *r, const json_t *value, uint64_t max, struct span *out)
{
	if (!text_from_json(value, r->def->memory, out))
		return expected(r, text_is_base64_json(value) ? "valid base64" : "a string", value);
	return out->len <= max || problem(r->problems, "%s: %zu bytes are over the limit of %" PRIu64, r->name, out->len, max);
}

static bool read_number(const struct reading *r, const json_t *value, enum unit_kind unit, uint64_t max, uint64_t *out)
{
	char why[UNITS_WHY];
	double real = json_number_value(value);
	bool whole = json_is_integer(value) || (json_is_real(value) && real >= 0 && real < 0x1p53 && real == (double)(uint64_t)real);
	if (word_of(value)) {
		if (!units_parse(unit, word_of(value), out, why))
			return problem(r->problems, "%s: %s: %s", r->name, text_quote(value).text, why);
	} else if (!whole || real < 0 || (unit == UNIT_MS && real > 0)) {
		return expected(r, unit == UNIT_MS ? "a duration with a unit, such as \"30s\"" : "a whole number of 0 or more", value);
	} else {
		*out = json_is_integer(value) ? (uint64_t)json_integer_value(value) : (uint64_t)real;
	}
	return *out <= max || problem(r->problems, "%s: %s is over the limit of %" PRIu64, r->name, text_quote(value).text, max);
}

static bool read_choice(const struct reading *r, const json_t *value, const char *choices, uint64_t *out)
{
	for (*out = 0; choice_at(choices, *out).len > 0; ++*out)
		if (span_eq(choice_at(choices, *out), span_str(word_of(value))))
			return true;
	return problem(r->problems, "%s: expected one of the strings %s, got %s", r->name, choices, text_quote(value).text);
}

/* `out` gets the count and the period. */
static bool read_rate(const struct reading *r, const json_t *value, int64_t out[2])
{
	char why[UNITS_WHY];
	const char *text = word_of(value) ? word_of(value) : json_is_number(value) && json_number_value(value) == 0 ? "0" : "";
	return rate_parse(text, &out[0], &out[1], why) || problem(r->problems, "%s: %s: %s", r->name, text_quote(value).text, why);
}

static bool has_shape(const struct reading *r, const json_t *value, json_type type, size_t max)
{
	size_t size = json_array_size(value) + json_object_size(value);
	if (json_typeof(value) != type)
		return expected(r, type == JSON_ARRAY ? "a list" : "an object", value);
	return size <= max || problem(r->problems, "%s: %zu entries are over the limit of %zu", r->name, size, max);
}

static bool read_texts(const struct reading *r, const struct field *field, const json_t *value)
{
	struct span *texts = (struct span *)(void *)((char *)r->def + field->at);
	uint32_t *count = (uint32_t *)(void *)((char *)r->def + field->count_at);
	if (!has_shape(r, value, JSON_ARRAY, field->size / sizeof *texts))
		return false;
	for (*count = 0; *count < json_array_size(value); ++*count)
		if (!read_text(r, json_array_get(value, *count), field->max, &texts[*count]))
			return false;
	return true;
}

static bool read_uids(const struct reading *r, const json_t *value)
{
	struct access_info *access = &r->def->access;
	uint64_t uid = 0;
	if (!has_shape(r, value, JSON_ARRAY, ACCESS_UIDS))
		return false;
	while (access->uid_count < json_array_size(value)) {
		if (!read_number(r, json_array_get(value, access->uid_count), UNIT_COUNT, UINT32_MAX, &uid))
			return false;
		access->uids[access->uid_count++] = (uint32_t)uid;
	}
	return true;
}

static bool read_limit(const struct reading *r, const char *name, const json_t *value)
{
	struct access_info *access = &r->def->access;
	struct nearest nearest = { .word = name };
	uint32_t limit = access_limit_find(span_str(name));
	for (uint32_t i = 0; limit == ACCESS_LIMITS && i < ACCESS_LIMITS; i++)
		nearest_try(&nearest, access_limit_name(i), access_limit_name(i));
	if (limit == ACCESS_LIMITS)
		return problem(r->problems, "%s: unknown limit%s%s", r->name, nearest.best ? "; did you mean " : "", nearest.best ? nearest.best : "");
	access->limit_mask |= 1u << limit;
	if (span_eq(span_str(word_of(value)), span_str("none")))
		return true;
	uint64_t max = limit == ACCESS_LIMIT_QUEUE_PERMILLE ? 1000 : ACCESS_LIMIT_INHERIT - 1;
	if (!read_number(r, value, limit_unit(limit), max, &access->limits[limit]))
		return false;
	return access->limits[limit] > 0 || expected(r, "a number above 0, or \"none\" for no limit", value);
}

static bool read_weight(const struct reading *r, const char *pattern, const json_t *value)
{
	uint64_t weight = 0;
	if (!read_number(r, value, UNIT_COUNT, DEF_WEIGHT_MAX, &weight))
		return false;
	if (weight > 0)
		r->def->weights[r->def->weight_count++] = (struct def_weight){ span_str(pattern), (uint32_t)weight };
	return true;
}

static bool read_header(const struct reading *r, const char *name, const json_t *value)
{
	struct task_header *header = &r->def->task.headers[r->def->task.header_count++];
	header->name = span_str(name);
	return read_text(r, value, LIMIT_TEXT_BYTES, &header->value);
}

static bool read_map(const struct reading *r, const json_t *value, size_t max,
		     bool (*read_member)(const struct reading *r, const char *key, const json_t *value))
{
	const char *key;
	json_t *member;
	char name[256];
	bool good = true;
	if (!has_shape(r, value, JSON_OBJECT, max))
		return false;
	json_object_foreach((json_t *)(uintptr_t)value, key, member) {
		(void)snprintf(name, sizeof name, "%s.%s", r->name, text_quote_bytes(span_str(key)).text);
		good = (json_is_null(member) || read_member(&(struct reading){ name, r->def, r->problems }, key, member)) && good;
	}
	return good;
}

/* A list of verbs, or one string as `hillock acl add` takes it. */
static bool read_verbs(const struct reading *r, const json_t *value, uint64_t *out)
{
	size_t count = json_is_array(value) ? json_array_size(value) : 1;
	for (size_t i = 0; i < count; i++) {
		const json_t *verb = json_is_array(value) ? json_array_get(value, i) : value;
		uint32_t bits = word_of(verb) ? access_verbs_parse(word_of(verb)) : 0;
		if (bits == 0)
			return expected(r, "submit, serve, publish, subscribe, call, see, monitor, control, admin, use or *", verb);
		*out |= bits;
	}
	return count > 0 || expected(r, "at least one verb", value);
}

static bool read_schema(const struct reading *r, const struct field *field, const json_t *value)
{
	struct span *schema = &r->def->type.schema;
	struct buf text = { NULL, 0, 0 };
	if (!json_is_object(value) && !json_is_string(value))
		return expected(r, "a JSON Schema, or {\"base64\": \"...\"} with a .bfbs file", value);
	if (!json_is_object(value) || text_is_base64_json(value))
		return read_text(r, value, field->max, schema);
	text_dump(&text, value, JSON_COMPACT);
	*schema = text_keep(r->def->memory, buf_span(&text));
	buf_free(&text);
	return true;
}

static bool read_scalar(const struct reading *r, const struct field *field, const json_t *value, uint64_t *out)
{
	const char *word = word_of(value);
	switch ((int)field->type) {
	case FIELD_FLAG:
		*out = json_is_true(value);
		return json_is_boolean(value) || expected(r, "true or false", value);
	case FIELD_CHOICE: return read_choice(r, value, field->choices, out);
	case FIELD_VERBS: return read_verbs(r, value, out);
	case FIELD_FINGERPRINT:
		if (!word || strlen(word) != 16 || strspn(word, "0123456789abcdefABCDEF") != 16)
			return expected(r, "a string of 16 hexadecimal digits", value);
		*out = strtoull(word, NULL, 16);
		return true;
	default: return read_number(r, value, field_unit(field), field->max, out);
	}
}

bool field_read(const struct field *field, const json_t *value, struct def *def, struct problems *problems)
{
	const struct reading r = { field->name, def, problems };
	struct span *text = (struct span *)(void *)((char *)def + (field->type == FIELD_TEXT ? field->at : 0));
	uint64_t number = 0;
	switch ((int)field->type) {
	case FIELD_TEXT: return read_text(&r, value, field->max, text) && (text->len > 0 || !field->required || expected(&r, "a name", value));
	case FIELD_TEXTS: return read_texts(&r, field, value);
	case FIELD_SCHEMA: return read_schema(&r, field, value);
	case FIELD_WEIGHTS: return read_map(&r, value, DEF_WEIGHTS, read_weight);
	case FIELD_KEY_LIMITS:
		def->key_limits = key_limits_read(value, problems);
		return def->key_limits && json_array_append_new(def->memory, def->key_limits) == 0;
	case FIELD_HEADERS: return read_map(&r, value, LIMIT_HEADERS, read_header);
	case FIELD_LIMITS: return read_map(&r, value, SIZE_MAX, read_limit);
	case FIELD_UIDS: return read_uids(&r, value);
	case FIELD_RATE: return read_rate(&r, value, (int64_t *)(void *)((char *)def + field->at));
	default:
		if (!read_scalar(&r, field, value, &number))
			return false;
		field_set_number(field, def, number);
		return true;
	}
}

/* ---- writing ---- */

static json_t *write_number(enum unit_kind unit, uint64_t number)
{
	char text[32];
	if (unit != UNIT_MS && number <= (uint64_t)1 << 53 && (unit == UNIT_COUNT || number == 0 || number % 1024 != 0))
		return cli_integer(number); /* jq and Helm would round a larger one */
	units_format(unit, number, text);
	return json_string(text);
}

/* NULL if the count is not set. */
static json_t *write_rate(const void *count_and_period)
{
	int64_t rate[2];
	char text[RATE_TEXT];
	memcpy(rate, count_and_period, sizeof rate);
	rate_format(rate[0], rate[1], text);
	return rate[0] < 0 ? NULL : json_string(text);
}

/* A JSON Schema is nested as an object if that keeps its fingerprint, which depends on how numbers and escapes are spelled. */
static json_t *write_schema(struct span schema)
{
	struct span source = schema_without_bom(schema), none = span_of(NULL, 0);
	struct buf again = { NULL, 0, 0 };
	if (!schema_is_json(schema))
		return text_to_base64_json(schema);
	json_t *object = json_loadb((const char *)source.data, source.len, JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL, NULL);
	if (object)
		text_dump(&again, object, JSON_COMPACT);
	bool same = object && !text_is_base64_json(object) &&
		    schema_text_fingerprint(buf_span(&again), none, none) == schema_text_fingerprint(source, none, none);
	buf_free(&again);
	if (same)
		return object;
	json_decref(object);
	return text_to_json(source);
}

static json_t *write_verbs(uint32_t verbs)
{
	json_t *list = json_array();
	if ((verbs & ACCESS_ALL) == ACCESS_ALL) {
		(void)json_array_append_new(list, json_string("*"));
		verbs &= ~(uint32_t)ACCESS_ALL;
	}
	for (uint32_t verb = 0; verb < 32; verb++)
		if (verbs >> verb & 1)
			(void)json_array_append_new(list, json_string(access_verb_name(verb)));
	return list;
}

/* False if the key is repeated or is not text. Takes the value. */
static bool put_member(json_t *map, struct span key, json_t *value)
{
	json_t *name = text_to_json(key);
	bool fits = json_is_string(name) && !json_object_get(map, json_string_value(name));
	if (fits)
		cli_set(map, json_string_value(name), json_incref(value));
	json_decref(value);
	json_decref(name);
	return fits;
}

/* Takes the map. */
static json_t *sorted_map(json_t *map)
{
	json_t *sorted = json_object();
	const char **keys = defs_sorted(map);
	for (const char **key = keys; *key; key++)
		cli_set(sorted, *key, json_incref(json_object_get(map, *key)));
	free(keys);
	json_decref(map);
	return sorted;
}

static json_t *write_map(enum field_type type, const struct def *def, bool *fits)
{
	const struct access_info *access = &def->access;
	json_t *map = json_object();
	for (uint32_t i = 0; type == FIELD_WEIGHTS && i < def->weight_count; i++)
		*fits = put_member(map, def->weights[i].pattern, json_integer(def->weights[i].weight)) && *fits;
	for (uint32_t i = 0; type == FIELD_HEADERS && i < def->task.header_count; i++)
		*fits = put_member(map, def->task.headers[i].name, text_to_json(def->task.headers[i].value)) && *fits;
	for (uint32_t i = 0; type == FIELD_LIMITS && i < ACCESS_LIMITS; i++)
		if (access->limit_mask >> i & 1)
			cli_set(map, access_limit_name(i), access->limits[i] ? write_number(limit_unit(i), access->limits[i]) : json_string("none"));
	return sorted_map(map);
}

static json_t *write_list(const struct field *field, const struct def *def)
{
	json_t *list = json_array();
	uint32_t count = def->access.uid_count;
	if (field->type == FIELD_TEXTS)
		memcpy(&count, (const char *)def + field->count_at, sizeof count);
	for (uint32_t i = 0; i < count; i++)
		(void)json_array_append_new(list, field->type == FIELD_UIDS ? json_integer(def->access.uids[i]) :
					    text_to_json(((const struct span *)(const void *)((const char *)def + field->at))[i]));
	return list;
}

/* NULL for the default. */
static json_t *write_scalar(const struct field *field, uint64_t number, bool *fits)
{
	if (number == field->initial && !field->required)
		return NULL;
	switch ((int)field->type) {
	case FIELD_FLAG: return json_boolean(number);
	case FIELD_VERBS: return write_verbs((uint32_t)number);
	case FIELD_FINGERPRINT: return json_sprintf("%016" PRIx64, number);
	case FIELD_CHOICE:
		*fits = choice_at(field->choices, number).len > 0;
		return text_to_json(choice_at(field->choices, number));
	default: return write_number(field_unit(field), number);
	}
}

bool field_write(const struct field *field, const struct def *def, json_t *object)
{
	struct span text;
	json_t *value;
	bool fits = true;
	switch ((int)field->type) {
	case FIELD_TEXT:
	case FIELD_SCHEMA:
		memcpy(&text, (const char *)def + field->at, sizeof text);
		if (text.len > 0)
			cli_set(object, field->name, field->type == FIELD_TEXT ? text_to_json(text) : write_schema(text));
		return true;
	case FIELD_TEXTS:
	case FIELD_UIDS: value = write_list(field, def); break;
	case FIELD_WEIGHTS:
	case FIELD_HEADERS:
	case FIELD_LIMITS: value = write_map(field->type, def, &fits); break;
	case FIELD_KEY_LIMITS: value = json_incref(def->key_limits); break;
	case FIELD_RATE: value = write_rate((const char *)def + field->at); break;
	default: value = write_scalar(field, get_number(field, def), &fits);
	}
	bool empty = (json_is_array(value) || json_is_object(value)) && json_array_size(value) + json_object_size(value) == 0;
	if (value && !empty)
		cli_set(object, field->name, value);
	else
		json_decref(value);
	return fits;
}
