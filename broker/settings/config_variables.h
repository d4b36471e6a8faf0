/* broker/settings/config_variables.h: finds ${VAR} in the settings file, and reports those that have no value.
 *
 * libconfuse replaces an unset variable with nothing and does not report it. In the location of the store that would create a new,
 * empty store, so there it is an error. Elsewhere it is a warning. */
#pragma once

#include "config_table.h"

/* Records each ${VAR} of the text, which is in libconfuse's syntax and has no comments. */
void config_variables_find(struct config *c, const char *text);
bool config_file_uses(const struct config *c, const char *variable);
/* Appends to the reason why a setting was refused which variable in its value is missing, if one is. */
void config_variables_explain(const struct config *c, const struct config_key *k, char why[256]);
/* Call it after the environment and the options were applied: a line of the file that they override does not matter. */
enum err config_check_variables(struct config *c, char text[CONFIG_TEXT]) MUST_CHECK;
