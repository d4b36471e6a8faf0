/* broker/settings/config_variables.c: see config_variables.h. */
#include "config_variables.h"

#include "config_override.h"

/* An element of config.variables: one ${VAR} or ${VAR:-DEFAULT}. */
struct use {
	const struct config_key *key;
	uint32_t line;
	const char *problem; /* completes "the variable NAME ..."; NULL if there is none */
	char name[CONFIG_NAME_BYTES];
};

static const struct use *uses_begin(const struct config *c) { return (const struct use *)(const void *)c->variables.data; }
static size_t uses_count(const struct config *c) { return c->variables.len / sizeof(struct use); }

/* ---- finding them ---- */

struct scanner {
	struct config *config;
	const char *at;
	uint32_t line;
	const struct config_key *key; /* whose value is being read */
};

static void advance(struct scanner *s, size_t count)
{
	for (; count > 0 && *s->at; count--)
		s->line += *s->at++ == '\n';
}

static bool at_variable(const struct scanner *s) { return s->at[0] == '$' && s->at[1] == '{'; }

static void scan_variable(struct scanner *s)
{
	const char *name = s->at + 2;
	size_t len = strcspn(name, "}"), colon = strcspn(name, ":}");
	bool has_default = colon < len && name[colon + 1] == '-';
	size_t name_len = has_default ? colon : len;
	const char *value = config_getenv(s->config, span_of(name, name_len));
	struct use use = { .key = s->key, .line = s->line };
	if (!has_default && (!value || !value[0]))
		use.problem = value ? "is empty" : "is not set";
	else if (has_default && value && !value[0] && len > colon + 2) /* libconfuse differs from a shell here */
		use.problem = "is empty, and its default applies only if it is not set";
	(void)snprintf(use.name, sizeof use.name, "%.*s", (int)name_len, name);
	if (s->key && name[len] == '}')
		buf_append(&s->config->variables, &use, sizeof use);
	advance(s, 2 + len + 1);
}

/* Variables are expanded between double quotes, but not between single quotes or after a backslash. */
static void scan_quoted(struct scanner *s)
{
	char quote = *s->at++;
	while (*s->at && *s->at != quote) {
		if (quote == '"' && at_variable(s))
			scan_variable(s);
		else
			advance(s, *s->at == '\\' ? 2 : 1);
	}
	advance(s, 1);
}

void config_variables_find(struct config *c, const char *text)
{
	struct scanner s = { .config = c, .at = text, .line = 1 };
	char word[CONFIG_NAME_BYTES] = ""; /* the last one: in front of '=' it is a key */
	c->variables.len = 0;
	while (*s.at) {
		const char *start = s.at;
		size_t len = 0;
		while (!strchr(" \t\n\"'={}(),+", start[len])) /* under ASan, each strcspn would read the whole rest of the file */
			len++;
		if (at_variable(&s)) {
			scan_variable(&s);
		} else if (*start == '"' || *start == '\'') {
			scan_quoted(&s);
			(void)snprintf(word, sizeof word, "%.*s", (int)MAX_OF(s.at - start - 2, 0), start + 1);
		} else if (len > 0) {
			(void)snprintf(word, sizeof word, "%.*s", (int)len, start);
			advance(&s, len);
		} else {
			s.key = *start == '=' ? config_key_find(word) : s.key;
			advance(&s, 1);
		}
	}
}

bool config_file_uses(const struct config *c, const char *variable)
{
	for (size_t i = 0; i < uses_count(c); i++)
		if (strcmp(uses_begin(c)[i].name, variable) == 0)
			return true;
	return false;
}

/* ---- reporting them ---- */

void config_variables_explain(const struct config *c, const struct config_key *k, char why[256])
{
	for (size_t i = 0; i < uses_count(c); i++) {
		const struct use *use = &uses_begin(c)[i];
		if (use->key == k && use->problem) {
			(void)snprintf(why + strlen(why), 256 - strlen(why), "; the variable %s %s", use->name, use->problem);
			return;
		}
	}
}

static bool locates_store(const struct config *c, const struct config_key *k)
{
	bool unused = strncmp(k->name, "blob_s3_", 8) == 0 && c->blob_backend != CONFIG_BLOBS_S3;
	return (k->flags & CONFIG_LOCATION) && !unused;
}

/* A compose file with `HILLOCKD_DATA: ${DIR}` produces an empty variable when DIR is not set. */
static enum err check_empty_data(struct config *c, char text[CONFIG_TEXT])
{
	if (!config_getenv(c, span_str("HILLOCKD_DATA")) || *config_line(c, config_key_find("data")) != 0)
		return ERR_OK;
	(void)snprintf(text, CONFIG_TEXT, "HILLOCKD_DATA is empty: set it to the data directory, or remove it to use %.200s", c->data);
	return ERR_INVALID_INPUT;
}

enum err config_check_variables(struct config *c, char text[CONFIG_TEXT])
{
	for (size_t i = 0; i < uses_count(c); i++) {
		const struct use *use = &uses_begin(c)[i];
		uint32_t source = *config_line(c, use->key);
		if (!use->problem || source == CONFIG_LINE_COMMAND || source == CONFIG_LINE_ENVIRONMENT)
			continue;
		if (!locates_store(c, use->key)) {
			config_warn(c, "%s:%u: %s: the variable %s %s; it is replaced with nothing", c->file, use->line, use->key->name, use->name,
				    use->problem);
			continue;
		}
		(void)snprintf(text, CONFIG_TEXT, "%s:%u: %s: the variable %s %s; the broker would look for its data in another place. "
			       "Set the variable, or write ${%s:-} if it may be empty", c->file, use->line, use->key->name, use->name, use->problem,
			       use->name);
		return ERR_INVALID_INPUT;
	}
	return check_empty_data(c, text);
}
