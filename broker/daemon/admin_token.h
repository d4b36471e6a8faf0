/* broker/daemon/admin_token.h: reads the file that the setting admin_token_file names. */
#pragma once

#include "broker/settings/config.h"

/* Fills c->admin_token if the setting is not empty. ERR_INVALID_INPUT with text, which never quotes the token. */
enum err admin_token_load(struct config *c, char text[CONFIG_TEXT]) MUST_CHECK;

/* Finds the token in the content of a file. Returns NULL, or what is wrong with the content. */
const char *admin_token_parse(struct span content, char token[CONFIG_TOKEN_BYTES]);
