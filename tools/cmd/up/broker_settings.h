/* tools/cmd/up/broker_settings.h: the settings that a broker would have, and the command lines of the servers, for `hillock up`.
 *
 * `hillockd --print-config` reports the settings in effect, so variables and the settings file are parsed in one place only. */
#pragma once

#include "local.h"

enum { UP_WORDS_MAX = 128, UP_URL_BYTES = 300 };

/* A command line. It owns its words, and ends with NULL. */
struct up_words { char *at[UP_WORDS_MAX + 1]; uint32_t count; };

void up_words_add(struct up_words *words, const char *format, ...) PRINTF_LIKE(2, 3);
void up_words_free(struct up_words *words);

/* Appends the output of `BROKER --print-config` to `out`, and a zero byte. hillockd prints its own errors and warnings. With `capture`,
 * they go to `out` too. */
bool settings_print(const struct up_words *broker, bool capture, struct buf *out);
/* The text after "NAME = ", up to the end of all settings; "" if this hillockd has no such setting. */
const char *setting_text(const char *settings, const char *name);
/* Unquotes the next string of a value and moves *at past it. Returns false at the end of the line. */
bool setting_next_string(const char **at, struct path *out);
/* Has the user given this setting, even with its default value? */
bool setting_is_chosen(const char *settings, const char *name);
/* Adds the options for the settings in which `hillock up` has another default than hillockd, unless the user has chosen them. */
void settings_add_defaults(struct up_words *broker, const char *settings);

/* Would a listener on 127.0.0.1 with this port conflict with `url`? */
bool url_covers_loopback(const char *url, unsigned port);
/* Does an address for clients or for nodes have this port? The host is ignored, because any name can stand for this machine. */
bool settings_name_port(const char *settings, unsigned port);

static inline bool starts(const char *text, const char *start) { return strncmp(text, start, strlen(start)) == 0; }
