/* tools/cmd/backup/copy_check.h: asks `hillockd fsck` whether a copied data directory has everything that its log refers to. */
#pragma once

#include "wire/base/span.h"

struct copy_check {
	bool checked;      /* false: fsck could not run, or could not read the directory */
	bool damaged;      /* in its log or in its blobs */
	uint64_t blobs;    /* how many are missing or have the wrong size */
	struct buf absent; /* the paths of the missing blob files within the directory, each with a zero byte */
};

/* `out` is zeroed, or holds an earlier result. Free out->absent afterwards. fsck leaves the file "lock" in the directory. */
void copy_check(const char *dir, struct copy_check *out);
/* Says what is wrong, if anything is. */
void copy_check_say(const char *dir, const struct copy_check *check);
