/* tools/cmd/work/suspended.h: the owners of bindings, durable subscriptions, schedules and redrives, and which of those are suspended. */
#pragma once

#include "tools/cmd/cli.h"

/* Sets "owner" and "suspended" of a row: each is a string, or null if it is empty. */
void suspended_set(json_t *object, const char *owner, const char *reason);

/* Calls `each` with one line for every suspended object: those of every vnet if the client administers the broker, otherwise those that it
 * may see in its own vnet. A code of the library. */
int suspended_list(struct hlk *client, void (*each)(const char *line, void *ctx), void *ctx);

/* After `what` was set up and found to have this owner: warns if a principal set it up and the broker stored no owner. */
void suspended_warn_if_unowned(struct cli *cli, const char *what, const char *owner);
