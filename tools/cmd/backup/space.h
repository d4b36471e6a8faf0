/* tools/cmd/backup/space.h: keeps a backup from filling a disk, and removes what a failed one has written. */
#pragma once

#include "copy.h"

/* Is there space in `target` for all of c->from? Sets c->spare_bytes. Both functions return false after a message. */
bool space_for_all(struct copying *c, const char *target);
bool space_for_file(const struct copying *c, const char *name);
void space_give_back(const char *target);
