/* broker/settings/config_table.h: the rows of the table of settings, for code that works on every setting. */
#pragma once

#include "config.h"
#include "config_value.h"

/* Flags of a string. */
enum {
	CONFIG_PATH = 1,     /* it names a file or directory: ~/ is the home directory */
	CONFIG_LOCATION = 2, /* it determines where the store or its blobs are: see config_variables.h */
};

struct config_key {
	const char *name;
	enum config_type type;
	struct { size_t value, count; } at; /* in struct config: a uint64_t, a char *, or a list and its uint32_t count */
	uint64_t min, max, def; /* numbers */
	bool reloads;           /* a running broker applies a new value; only numbers */
	unsigned flags;         /* strings */
	const char *def_text;   /* strings and lists; "" = may be empty */
	const char *doc;        /* lines of the manual */
};
extern const struct config_key config_keys[];
extern const uint32_t config_key_count;

const struct config_key *config_key_find(const char *name); /* NULL = there is none */
const struct config_key *config_key_nearest(const char *word); /* for a misspelled name; NULL = none is similar */
/* Sets one value. ERR_INVALID_INPUT: why is without the key's name. */
enum err config_take(struct config *c, const struct config_key *k, const char *value, char why[256]) MUST_CHECK;
void config_list_clear(struct config *c, const struct config_key *k);
bool config_url_ok(const char *url); /* to listen on */

static inline bool config_is_number(const struct config_key *k)
{
	return k->type != CONFIG_STRING && k->type != CONFIG_LIST;
}
static inline uint64_t *config_number(struct config *c, const struct config_key *k)
{
	return (uint64_t *)(void *)((char *)c + k->at.value);
}
static inline char **config_string(struct config *c, const struct config_key *k)
{
	return (char **)(void *)((char *)c + k->at.value);
}
static inline uint32_t *config_count(struct config *c, const struct config_key *k) /* of a list; config_string is its first */
{
	return (uint32_t *)(void *)((char *)c + k->at.count);
}
static inline uint32_t *config_line(struct config *c, const struct config_key *k)
{
	return &c->lines[k - config_keys];
}

/* "FILE:LINE: KEY: what", or with the variable or the option in place of FILE:LINE. */
void config_place(const struct config *c, const struct config_key *k, const char *what, char text[CONFIG_TEXT]);

/* config_cluster.c: its part of config_check. */
enum err config_check_cluster(struct config *c, char text[CONFIG_TEXT]) MUST_CHECK;

/* config_fit.c: its parts of config_check and config_settle, and a phrase such as "the data volume of 1GiB". */
enum { CONFIG_FIT_TEXT = 80 };
void config_fit(struct config *c);
void config_warn_unfit(struct config *c);
uint64_t config_client_heartbeat_ms(const struct config *c); /* after which silence a client pings */
void config_fit_reason(const struct config *c, enum config_fit why, char out[CONFIG_FIT_TEXT]);
