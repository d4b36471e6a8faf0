/* tools/gateway/rxon/rxon_read.c: what workers say. A field of the wrong kind counts as left out, unless work depends on it. */
#include <ctype.h>
#include <math.h>

#include "rxon_text.h"
#include "wire/base/name.h"

json_t *rxon_parse(struct span text, json_error_t *error)
{
	json_t *value = json_loadb(text.len ? (const char *)text.data : "", text.len,
				   JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL | JSON_DECODE_ANY, error);
	if (!value || !memchr(text.data, 0, text.len))
		return value;

	json_decref(value); /* jansson reads over a zero byte behind a number; others do not */
	if (error)
		(void)snprintf(error->text, sizeof error->text, "it contains a zero byte");
	return NULL;
}

static const char *text_of(const json_t *value)
{
	return json_is_string(value) ? json_string_value(value) : "";
}

static const char *name_of(const json_t *value)
{
	return text_of(json_is_object(value) ? json_object_get(value, "name") : value);
}

/* The next key or value, without blanks around it. *at goes behind the sign that ends it. */
static struct span next_part(struct span text, size_t *at)
{
	size_t from = *at;
	size_t to = from;
	int depth = 0;
	bool quoted = false;

	for (; to < text.len; to++) {
		const uint8_t c = text.data[to];
		const bool is_separator = c == ':' || c == ',' || c == '}';
		if (c == '"') {
			quoted = !quoted;
		} else if (quoted) {
			if (c == '\\')
				to++; /* the escaped character may be a quote */
		} else if (depth == 0 && is_separator) {
			break;
		} else if (c == '{' || c == '[') {
			depth++;
		} else if (c == '}' || c == ']') {
			depth--;
		}
	}
	*at = MIN_OF(to + 1, text.len);

	while (from < to && isspace(text.data[from]))
		from++;
	while (from < to && isspace(text.data[to - 1]))
		to--;
	return span_sub(text, from, to - from);
}

static bool key_is(struct span quoted, const char *key)
{
	if (!memchr(quoted.data, '\\', quoted.len))
		return quoted.len > 1 && span_eq(span_sub(quoted, 1, quoted.len - 2), span_str(key));

	json_t *plain = rxon_parse(quoted, NULL);
	bool same = span_eq(span_of(text_of(plain), json_string_length(plain)), span_str(key));
	json_decref(plain);
	return same;
}

struct span rxon_member(struct span object, const char *key)
{
	const uint8_t *brace = memchr(object.data, '{', object.len);
	size_t at = (size_t)(brace - object.data) + 1;

	/* If a key is repeated, the last value counts, as it does in jansson. */
	struct span found = span_str("");
	while (at < object.len) {
		const struct span name = next_part(object, &at);
		const struct span value = next_part(object, &at);
		if (key_is(name, key))
			found = value;
	}
	return span_eq(found, span_str("null")) ? span_str("") : found;
}

bool rxon_lease_read(const char *text, struct task_ref *out)
{
	char *end, again[LEASE_TEXT];
	out->task = strtoull(text, &end, 10);
	out->attempt = (uint32_t)strtoul(end + (*end == '.'), &end, 10);
	out->epoch = (uint32_t)strtoul(end + (*end == '.'), &end, 10);

	/* Writing it again refuses what strtoul lets pass, such as signs, blanks, overflow and trailing text. */
	rxon_lease_write(*out, again);
	return out->task > 0 && out->attempt > 0 && strcmp(text, again) == 0;
}

bool rxon_is_b3(const char *version)
{
	if (!version || strncmp(version, "1.0b", 4) != 0)
		return false;
	return version[4] >= '1' && version[4] <= '3' && !version[5];
}

/* ---- offers ---- */

static json_t *names_add(json_t *names, const json_t *list)
{
	for (size_t i = 0; i < json_array_size(list) && i < LIMIT_SESSION_ENTRIES; i++) {
		const char *name = name_of(json_array_get(list, i));
		if (name[0] && strlen(name) <= LIMIT_NAME_BYTES)
			(void)json_array_append_new(names, json_string(name));
	}
	return names;
}

static bool replace(json_t **at, json_t *value)
{
	bool changed = !json_equal(*at, value);
	json_decref(*at);
	*at = value;
	return changed;
}

static bool skills_good(const json_t *skills, char why[256])
{
	const bool has_wrong_kind = skills && !json_is_null(skills) && !json_is_array(skills);
	if (has_wrong_kind || json_array_size(skills) > LIMIT_SESSION_ENTRIES) {
		(void)snprintf(why, 256, "supported_skills: expected a list of at most %d", LIMIT_SESSION_ENTRIES);
		return false;
	}

	for (size_t i = 0; i < json_array_size(skills); i++) {
		char text[256];
		if (!name_ok("name", span_str(name_of(json_array_get(skills, i))), text)) {
			(void)snprintf(why, 256, "supported_skills[%zu]: %.200s", i, text);
			return false;
		}
	}
	return true;
}

/* Clients 1.0b1 and 1.0b2 use another name. */
static const json_t *skills_of(const json_t *body)
{
	const json_t *skills = json_object_get(body, "supported_skills");
	const json_t *tasks = json_object_get(body, "supported_tasks");
	const bool has_skills = skills && !json_is_null(skills);
	return tasks && !has_skills ? tasks : skills;
}

/* Empties the offer, and reads what only a registration has: the parameters and the costs. */
static void registration_read(struct offer *o, const json_t *body, const json_t *skills)
{
	const json_t *costs = json_object_get(json_object_get(body, "capabilities"), "cost_per_skill");
	rxon_offer_free(o);

	char warning[PARAMS_WARNING];
	o->params = rxon_params_read(body, warning);
	o->warning = warning[0] ? json_string(warning) : NULL;

	o->costs = json_object_size(costs) ? json_object() : NULL;
	for (size_t i = 0; o->costs && i < json_array_size(skills); i++) {
		const char *name = name_of(json_array_get(skills, i));
		const double millionths = json_number_value(json_object_get(costs, name)) * 1e6;
		const double cost = fmin(fmax(millionths, 0), UINT32_MAX);
		if (cost > 0)
			(void)json_object_set_new(o->costs, name, json_integer(llround(cost)));
	}
}

int rxon_offer_read(struct offer *o, const json_t *body, bool registration, char why[256])
{
	const json_t *skills = skills_of(body);
	const json_t *cache = json_object_get(body, "hot_cache");
	const json_t *hot = json_object_get(body, "hot_skills");
	if (!skills_good(skills, why))
		return -1;

	bool changed = registration;
	if (registration)
		registration_read(o, body, skills);

	/* A busy worker reports no skills, and polls again before it reports more. */
	if (registration || json_array_size(skills) > 0) {
		changed |= replace(&o->skills, names_add(json_array(), skills));
		(void)replace(&o->hash, json_sprintf("%.128s", cli_text(body, "skills_hash")));
	}

	/* An empty list clears the hot names, but a message without a list keeps them. */
	const bool has_list = json_is_array(cache) || json_is_array(hot);
	const bool has_names = json_array_size(cache) + json_array_size(hot) > 0;
	if (has_names || (o->hot && has_list))
		changed |= replace(&o->hot, names_add(names_add(json_array(), cache), hot));
	return changed;
}

bool rxon_offer_stale(const struct offer *o, const json_t *heartbeat)
{
	const char *hash = cli_text(heartbeat, "skills_hash");
	return hash[0] && strncmp(hash, text_of(o->hash), 128) != 0;
}

void rxon_offer_free(struct offer *o)
{
	json_decref(o->skills);
	json_decref(o->hot);
	json_decref(o->costs);
	json_decref(o->hash);
	json_decref(o->warning);
	free(o->params);
	*o = (struct offer){ 0 };
}

/* ---- results and news ---- */

/* RXON's codes end with _ERROR, and Hillock's do not. Workers use both. */
static int class_of(const char *code)
{
	static const struct { const char *code; int class; } classes[] = {
		{ "PERMANENT", HLK_PERMANENT },
		{ "CONTRACT_VIOLATION", HLK_PERMANENT },
		{ "SECURITY", HLK_SECURITY },
		{ "DEPENDENCY", HLK_DEPENDENCY },
		{ "INVALID_INPUT", HLK_INVALID_INPUT },
		{ "TIMEOUT", HLK_TIMEOUT },
		{ "INTEGRITY_MISMATCH", HLK_INTEGRITY_MISMATCH },
		{ "RESOURCE_EXHAUSTED", HLK_RESOURCE_EXHAUSTED },
		{ "LIMIT_EXCEEDED", HLK_RESOURCE_EXHAUSTED },
		{ "INTERNAL", HLK_INTERNAL },
	};

	for (size_t i = 0; i < COUNT_OF(classes); i++) {
		const size_t size = strlen(classes[i].code);
		if (strncmp(code, classes[i].code, size) == 0 && (!code[size] || strcmp(code + size, "_ERROR") == 0))
			return classes[i].class;
	}
	return HLK_TRANSIENT;
}

/* Words and what goes with them, cut between two characters. */
static void line_of(char out[LIMIT_TEXT_BYTES], const char *words, struct span more)
{
	const char *space = more.len ? " " : "";
	const int len = snprintf(out, LIMIT_TEXT_BYTES, "%s%s%.*s", words, space, (int)more.len, (const char *)more.data);
	if (len < LIMIT_TEXT_BYTES)
		return;

	/* The last character may be incomplete, so it is dropped. Its later bytes have the form 10xxxxxx. */
	size_t at = LIMIT_TEXT_BYTES - 2;
	while (((uint8_t)out[at] & 0xc0) == 0x80)
		at--;
	out[at] = 0;
}

static void put_member(struct buf *out, const char *key, struct span value)
{
	if (value.len == 0)
		return;
	rxon_put(out, out->len ? "," : "{");
	rxon_put(out, key);
	buf_append(out, value.data, value.len);
}

static bool has_error(const json_t *body)
{
	const json_t *error = json_object_get(body, "error");
	return json_object_size(error) > 0 || json_string_length(error) > 0;
}

static bool means_failure(const char *status)
{
	static const char *const words[] = { "failure", "failed", "fail", "error" };
	for (size_t i = 0; i < COUNT_OF(words); i++)
		if (strcasecmp(status, words[i]) == 0)
			return true;
	return false;
}

/* Can the status, the error and the metadata be added to the members of `data`, without repeating a key? */
static bool can_join(const json_t *data, bool own_status, bool error)
{
	if (!json_is_object(data))
		return false;
	if (own_status && json_object_get(data, "status"))
		return false;
	if (json_object_get(data, "data_metadata"))
		return false;
	return !error || !json_object_get(data, "error");
}

/* What is said beside the data joins its members; where that cannot be, the data becomes a member itself. */
static void result_of(const json_t *body, struct span text, bool own_status, struct buf *out)
{
	const char *key = rxon_member(text, "data").len > 0 ? "data" : "result";
	const json_t *data = json_object_get(body, key);
	struct span raw = rxon_member(text, key);
	const bool files = json_object_size(json_object_get(body, "data_metadata")) > 0;
	const bool error = has_error(body);
	if (!own_status && !files && !error) {
		buf_append(out, raw.data, raw.len);
		return;
	}

	if (!can_join(data, own_status, error))
		put_member(out, "\"data\":", raw);
	else if (json_object_size(data) > 0)
		buf_append(out, raw.data, raw.len - 1); /* without its closing brace */

	if (own_status)
		put_member(out, "\"status\":", rxon_member(text, "status"));
	if (error)
		put_member(out, "\"error\":", rxon_member(text, "error"));
	if (files)
		put_member(out, "\"data_metadata\":", rxon_member(text, "data_metadata"));
	rxon_put(out, "}");
}

static bool has_verdict(const json_t *object) { return cli_text(object, "status")[0] || has_error(object); }

static bool means_cancelled(const char *status) { return strcasecmp(status, "cancelled") == 0 || strcasecmp(status, "canceled") == 0; }

/* An error counts as a failure by itself only if there is no status. */
static bool reports_failure(const json_t *object)
{
	const char *status = cli_text(object, "status");
	return means_failure(status) || means_cancelled(status) || (!status[0] && has_error(object));
}

static const char *const envelope_keys[] = { "status", "data", "error", "data_metadata" };

static bool has_other_members(const json_t *object)
{
	size_t known = 0;
	for (size_t i = 0; i < COUNT_OF(envelope_keys); i++)
		known += json_object_get(object, envelope_keys[i]) != NULL;
	return json_object_size(object) > known;
}

/* Is this RXON's own form of a success, whose other members can join those of `data` without repeating a key? */
static bool others_can_join(const json_t *object)
{
	const json_t *data = json_object_get(object, "data");
	if (strcmp(cli_text(object, "status"), "success") != 0 || !can_join(data, false, has_error(object)))
		return false;

	const char *key;
	const json_t *value;
	json_object_foreach((json_t *)(uintptr_t)object, key, value) {
		const bool is_rxons = strcmp(key, "status") == 0 || strcmp(key, "data") == 0 || strcmp(key, "error") == 0;
		if (!is_rxons && json_object_get(data, key))
			return false;
	}
	return true;
}

static bool is_envelope_key(struct span quoted)
{
	for (size_t i = 0; i < COUNT_OF(envelope_keys); i++)
		if (key_is(quoted, envelope_keys[i]))
			return true;
	return false;
}

/* Adds the members that RXON does not define to the object in `out`. */
static void join_others(struct span text, struct buf *out)
{
	size_t inside = 1;
	const bool is_empty = next_part(buf_span(out), &inside).len == 0;
	out->len = is_empty ? 0 : out->len - 1; /* without its closing brace */

	for (size_t at = 1; at < text.len;) {
		const struct span name = next_part(text, &at);
		const struct span value = next_part(text, &at);
		if (is_envelope_key(name))
			continue;

		rxon_put(out, out->len ? "," : "{");
		buf_append(out, name.data, name.len);
		rxon_put(out, ":");
		buf_append(out, value.data, value.len);
	}
	rxon_put(out, "}");
}

const json_t *rxon_outcome_object(const json_t *body)
{
	const json_t *nested = json_object_get(body, "result");
	if (has_verdict(body))
		return body;

	/* A function's return value may have a member `status` or `data` by chance. It must not lose its other members for that. */
	const bool is_plain_value = has_other_members(nested) && !reports_failure(nested) && !others_can_join(nested);
	if (is_plain_value)
		return body;
	if (has_verdict(nested))
		return nested;

	const bool has_outcome = json_object_get(nested, "status") || has_error(nested) || json_object_get(nested, "data");
	return has_outcome && !json_object_get(body, "data") ? nested : body;
}

static int outcome_read(const json_t *body, struct span text, bool is_nested, struct buf *out)
{
	const json_t *error = json_object_get(body, "error");
	const char *status = cli_text(body, "status");
	const char *message = json_is_string(error) ? text_of(error) : cli_text(error, "message");

	if (!reports_failure(body)) {
		result_of(body, text, status[0] && strcmp(status, "success") != 0, out);
		return HLK_OK;
	}

	char *line = (char *)buf_extend(out, LIMIT_TEXT_BYTES);
	const char *words = message[0] ? message : cli_text(error, "code");
	if (words[0]) {
		struct span details = span_str("");
		if (json_is_object(error))
			details = rxon_member(rxon_member(text, "error"), "details");
		line_of(line, words, details);
	} else {
		/* The cause is in members that RXON does not define. */
		struct span cause = rxon_member(text, has_error(body) ? "error" : "data");
		if (cause.len == 0 && is_nested && has_other_members(body))
			cause = text;
		line_of(line, status[0] ? status : "failure", cause);
	}
	return means_cancelled(status) ? HLK_CANCELLED : class_of(cli_text(error, "code"));
}

int rxon_outcome_read(const json_t *body, struct span text, struct buf *out)
{
	const json_t *outcome = rxon_outcome_object(body);
	if (outcome == body)
		return outcome_read(body, text, false, out);

	const struct span nested = rxon_member(text, "result");
	const int class = outcome_read(outcome, nested, true, out);
	if (class == HLK_OK && has_other_members(outcome))
		join_others(nested, out);
	return class;
}

bool rxon_news_read(const json_t *body, struct span text, struct news *out)
{
	const char *kind = cli_text(body, "event_type");
	const json_t *about = kind[0] ? json_object_get(body, "payload") : body;
	const json_t *progress = json_object_get(about, "progress");

	const bool has_lease = rxon_lease_read(cli_text(body, "target_task_id"), &out->lease) ||
			       rxon_lease_read(cli_text(body, "origin_task_id"), &out->lease) ||
			       rxon_lease_read(cli_text(about, "task_id"), &out->lease);
	if (!has_lease)
		return false;

	const double done = json_number_value(progress);
	const double fraction = done >= 2 ? done / 100 : done; /* some workers count in percent */
	const bool is_progress = json_is_number(progress) && (!kind[0] || strcmp(kind, "progress") == 0);
	out->progress = is_progress ? fmin(fmax(fraction, 0), 1) : -1;

	if (is_progress || !kind[0])
		line_of(out->text, cli_text(about, "message"), span_str(""));
	else
		line_of(out->text, kind, rxon_member(text, "payload"));
	return true;
}
