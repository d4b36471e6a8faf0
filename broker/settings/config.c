/* broker/settings/config.c: the settings of settings.def: filled with defaults, set one by one, printed.
 *
 * In the flow: before it. main.c reads the configuration once and hands plain numbers to the shard.
 *
 * Invariants
 *  1. Every key is one row of `config_keys`: its name, type, bounds, default and manual text cannot drift apart.
 *  2. A value outside its row's bounds never gets into struct config; relations between keys are in config_check.
 *  3. What config_print writes, config_read reads back to the same struct (a test holds it to that). */
#include "config_override.h"

#include "wire/base/queue_settings.h"
#include "broker/session/defaults.h"
#include "log_level.h"
#include "storage/io/io_os.h"

#define DAY (24 * HOUR)
#define RELOAD true
#define RESTART false
#define AT(field) offsetof(struct config, field)

const struct config_key config_keys[] = {
#define TEXT(key, flags_, initial, doc_) \
	{ .name = #key, .type = CONFIG_STRING, .at = { AT(key), 0 }, .flags = (flags_), .def_text = (initial), .doc = (doc_) },
#define LIST(key, initial, doc_) \
	{ .name = #key, .type = CONFIG_LIST, .at = { AT(key), AT(key##_count) }, .def_text = (initial), .doc = (doc_) },
#define NUMBER(key, field, type_, min_, max_, initial, when, refuses, doc_)                                              \
	{ .name = #key, .type = CONFIG_##type_, .at = { AT(field), 0 }, .min = (min_), .max = (max_), .def = (initial), \
	  .reloads = (when), .doc = (doc_) },
#include "settings.def"
};
const uint32_t config_key_count = COUNT_OF(config_keys);

/* Never taken out again. */
static const struct config_retired retired[] = { { NULL, NULL } };

static char *copy_text(const char *from)
{
	char *copy = strdup(from);
	ENSURE(copy != NULL);
	return copy;
}

const struct config_key *config_key_find(const char *name)
{
	for (size_t index = 0; index < config_key_count; index++) {
		if (strcmp(config_keys[index].name, name) == 0)
			return &config_keys[index];
	}
	return NULL;
}

void config_list_clear(struct config *c, const struct config_key *k)
{
	for (uint32_t *count = config_count(c, k); *count > 0;)
		free(config_string(c, k)[--*count]);
}

/* What can be seen of an address without listening on it. */
bool config_url_ok(const char *url)
{
	enum { UNIX_PATH_MAX_LEN = 107 };
	if (strncmp(url, "unix://", 7) == 0)
		return url[7] != '\0' && strlen(url + 7) <= UNIX_PATH_MAX_LEN;
	const char *colon = strrchr(url, ':'); /* the port's: a V6 address is in brackets */
	bool known = strncmp(url, "tcp://", 6) == 0 || strncmp(url, "tls://", 6) == 0 || io_url_is_web(url);
	if (!known || !colon || colon < url + 6)
		return false;
	size_t digits = strspn(colon + 1, "0123456789");
	return digits >= 1 && digits <= 5 && colon[1 + digits] == '\0' && strtoul(colon + 1, NULL, 10) <= UINT16_MAX;
}

/* ~/ as a shell would read it, which has not seen a file, nor the middle of a word. */
static const char *expand_home(const char *home, const char *value, char room[LIMIT_TEXT_BYTES + 1])
{
	const char *at = strncmp(value, "unix://", 7) == 0 ? value + 7 : value;
	if (at[0] != '~' || (at[1] != '/' && at[1] != '\0') || !home)
		return value;
	int len = snprintf(room, LIMIT_TEXT_BYTES + 1, "%.*s%s%s", (int)(at - value), value, home, at + 1);
	return len <= LIMIT_TEXT_BYTES ? room : value;
}

static enum err set_text(struct config *c, const struct config_key *k, const char *value, char text[256])
{
	char room[LIMIT_TEXT_BYTES + 1];
	if (k->type == CONFIG_LIST || (k->flags & CONFIG_PATH))
		value = expand_home(c->home, value, room);
	bool empty_ok = k->type == CONFIG_STRING && !k->def_text[0];
	if ((!value[0] && !empty_ok) || strlen(value) > LIMIT_TEXT_BYTES) {
		(void)snprintf(text, 256, "must be 1 to %d bytes long", (int)LIMIT_TEXT_BYTES);
		return ERR_INVALID_INPUT;
	}
	if (k->type == CONFIG_STRING) {
		free(*config_string(c, k));
		*config_string(c, k) = copy_text(value);
		return ERR_OK;
	}
	if (config_string(c, k) == c->listen && !config_url_ok(value)) {
		bool path = io_url_is_web(value) && strchr(strchr(value, ':') + 3, '/');
		(void)snprintf(text, 256, "'%.100s' %s", value, path ? "has a path: write http://HOST:PORT or https://HOST:PORT" :
			       "is not tcp://HOST:PORT, tls://HOST:PORT or unix://PATH");
		return ERR_INVALID_INPUT;
	}
	if (*config_count(c, k) == CONFIG_LISTEN_MAX) {
		(void)snprintf(text, 256, "can have at most %d addresses", (int)CONFIG_LISTEN_MAX);
		return ERR_INVALID_INPUT;
	}
	config_string(c, k)[(*config_count(c, k))++] = copy_text(value);
	return ERR_OK;
}

static bool in_range(const struct config_key *k, uint64_t number)
{
	return (number >= k->min && number <= k->max) || (k->type == CONFIG_INT_OR_AUTO && number == CONFIG_AUTO);
}

enum err config_take(struct config *c, const struct config_key *k, const char *value, char text[256])
{
	if (!config_is_number(k))
		return set_text(c, k, value, text);
	uint64_t number;
	enum err e = config_value_parse(k->type, value, &number, text);
	if (e != ERR_OK)
		return e;
	if (!in_range(k, number)) {
		char min[32], max[32];
		config_value_format(k->type, k->min, min);
		config_value_format(k->type, k->max, max);
		(void)snprintf(text, 256, "'%.100s' is out of range: %s to %s", value, min, max);
		return ERR_INVALID_INPUT;
	}
	*config_number(c, k) = number;
	return ERR_OK;
}

void config_init(struct config *c)
{
	*c = (struct config){ .retired = retired };
	for (size_t index = 0; index < config_key_count; index++) {
		const struct config_key *k = &config_keys[index];
		char text[256];
		if (config_is_number(k)) {
			ENSURE(in_range(k, k->def));
			*config_number(c, k) = k->def;
		} else if (k->type != CONFIG_LIST || k->def_text[0]) {
			ENSURE(set_text(c, k, k->def_text, text) == ERR_OK);
		}
	}
}

void config_free(struct config *c)
{
	for (size_t index = 0; index < config_key_count; index++) {
		if (config_keys[index].type == CONFIG_LIST)
			config_list_clear(c, &config_keys[index]);
		if (config_keys[index].type == CONFIG_STRING)
			free(*config_string(c, &config_keys[index]));
	}
	buf_free(&c->warnings);
	buf_free(&c->variables);
	*c = (struct config){ .node = NULL };
}

/* ---- the manual ---- */

static void print_doc(const char *doc, FILE *out)
{
	while (*doc) {
		size_t len = strcspn(doc, "\n");
		(void)fprintf(out, "# %.*s\n", (int)len, doc);
		doc += len + (doc[len] == '\n');
	}
}

static void print_quoted(const char *text, FILE *out)
{
	(void)fputc('"', out);
	for (; *text; text++) {
		if (*text == '"' || *text == '\\' || *text == '$')
			(void)fputc('\\', out);
		(void)fputc(*text, out);
	}
	(void)fputc('"', out);
}

static void print_origin(const struct config *c, const struct config_key *k, FILE *out)
{
	char origin[CONFIG_TEXT];
	if (config_origin(c, k, origin))
		(void)fprintf(out, "# Set by %.*s.\n", (int)strcspn(origin, "\r\n"), origin);
}

static void print_fit(const struct config *c, const struct config_key *k, FILE *out)
{
	char reason[CONFIG_FIT_TEXT], usual[32];
	if (c->fitted[k - config_keys] == FIT_NONE)
		return;
	config_fit_reason(c, (enum config_fit)c->fitted[k - config_keys], reason);
	config_value_format(k->type, k->def, usual);
	(void)fprintf(out, "# Instead of the default %s, derived from %s.\n", usual, reason);
}

void config_print(struct config *c, FILE *out)
{
	(void)fprintf(out, "# hillockd.conf: every setting of hillockd.\n"
			   "# key = value; durations: 500ms, 1.5h, 5 min; sizes: 64KiB, 1G (1024s); numbers: 100, 20k. Unknown keys are errors.\n");
	for (size_t index = 0; index < config_key_count; index++) {
		const struct config_key *k = &config_keys[index];
		(void)fputc('\n', out);
		print_doc(k->doc, out);
		print_origin(c, k, out);
		if (config_is_number(k)) {
			char min[32], max[32], now[32];
			config_value_format(k->type, k->min, min);
			config_value_format(k->type, k->max, max);
			config_value_format(k->type, *config_number(c, k), now);
			(void)fprintf(out, "# From %s to %s.\n", min, max);
			print_fit(c, k, out);
			if (index == CONFIG_KEY_key_window && config_is_automatic(c, k->name)) /* any value here would override the store's */
				(void)fputs("# Not set: the store decides. 'hillock doctor' shows its window.\n", out);
			else
				(void)fprintf(out, "%s = %s\n", k->name, now);
		} else if (k->type == CONFIG_STRING) {
			(void)fprintf(out, "%s = ", k->name);
			print_quoted(*config_string(c, k), out);
			(void)fputc('\n', out);
		} else {
			(void)fprintf(out, "%s = {", k->name);
			for (uint32_t i = 0; i < *config_count(c, k); i++) {
				(void)fputs(i > 0 ? ", " : "", out);
				print_quoted(config_string(c, k)[i], out);
			}
			(void)fputs("}\n", out);
		}
	}
}
