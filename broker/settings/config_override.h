/* broker/settings/config_override.h: settings from the environment and the command line, which override the file.
 *
 * The setting foo_bar is the variable HILLOCKD_FOO_BAR and the option --foo-bar. Both names are derived from the table. */
#pragma once

#include "config_table.h"

enum { CONFIG_NAME_BYTES = 80 };

void config_option_name(const struct config_key *k, char out[CONFIG_NAME_BYTES]);   /* "--foo-bar" */
void config_variable_name(const struct config_key *k, char out[CONFIG_NAME_BYTES]); /* "HILLOCKD_FOO_BAR" */

/* The value of a variable in c->environment; NULL if it is not set. */
const char *config_getenv(const struct config *c, struct span name);

/* Applies the HILLOCKD_ variables of c->environment. Call it after config_read and before config_set.
 * An empty variable counts as not set. An unknown one adds a warning. */
enum err config_read_environment(struct config *c, char text[CONFIG_TEXT]) MUST_CHECK;

/* Where the value was set: "FILE:LINE", "HILLOCKD_FOO_BAR" or "--foo-bar". Returns false, with "default", if it was not set. */
bool config_origin(const struct config *c, const struct config_key *k, char out[CONFIG_TEXT]);
