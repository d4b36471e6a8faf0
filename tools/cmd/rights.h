/* tools/cmd/rights.h: what the caller may do. Asking first keeps requests that would be refused out of the audit log. */
#pragma once

#include "cli.h"

extern const struct command acl_mine_command;

/* True if the broker says that the caller lacks the verb on `target`, or with NULL on every name. False if the broker cannot say. */
bool rights_lack(struct hlk *client, const char *verb, const char *target);
