/* clientlib/client/environment.h: connection settings from the HILLOCK_* variables. Private; the command uses it too. */
#pragma once

#include <stdbool.h>

struct hlk_error;
struct hlk_options;

#define DEFAULT_URL "tcp://127.0.0.1:4333"

/* The value of a variable. NULL if it is unset or empty, and in a set-user-ID program. */
const char *environment_value(const char *name);
/* Sets the options that are unset and have a variable. The strings belong to the environment. */
void environment_fill(struct hlk_options *o);
/* Sets download_max from its variable if it is unset. False: that is invalid, and `error`, which may be NULL, says so. */
bool environment_download_max(struct hlk_options *o, struct hlk_error *error);
/* Appends to the error's text which variables environment_fill has used to make `filled` from `given`. `error` may be NULL. */
void environment_explain(const struct hlk_options *given, const struct hlk_options *filled, struct hlk_error *error);
