/* tools/cmd/backup/currency.h: how current a backup is. A single broker has everything that it has confirmed, but a cluster node may be
 * behind the others. Such a node reports that in a file (wire/base/currency.h), so a backup needs neither a connection nor a token. */
#pragma once

#include "copy.h"

struct backup_currency {
	bool current;     /* The backup has everything that was confirmed before the command started. */
	uint64_t date_ms; /* It has everything that was confirmed before this time. 0: not known. */
};

/* Also true if the file "identity" cannot be read. */
bool currency_is_of_member(const char *dir);

/* Call it with the directory locked or pinned, before any file is copied. It waits until a running node has confirmed that it is current.
 * False, after a message, if the node does not and the user has not accepted that. */
bool currency_find(struct cli *cli, const struct copying *c, struct backup_currency *out);

/* For a restored directory: if it is that of a cluster node, says how current it is and what to do with it. */
void currency_say_restored(const char *dir);
