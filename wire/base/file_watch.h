/* wire/base/file_watch.h: notices that a set of files has been replaced, such as a certificate and its key.
 *
 * It polls stat(2) by path. That follows symbolic links at every level, works on every file system, and is allowed in a sandbox.
 *
 * Invariants:
 *  1. A change is reported once, when the files have been the same in two looks in a row. So a writer has time to finish the set.
 *  2. A change during a load is reported too, because file_watch_loading is called before the files are read.
 *  3. After a load that failed, a retry is due every FILE_WATCH_RETRY_LOOKS looks: the cause may have been temporary. */
#pragma once

#include "base.h"

enum { FILE_WATCH_FILES = 5, FILE_WATCH_RETRY_LOOKS = 30 };

struct file_stamp { uint64_t device, inode, size, modified_ns, changed_ns; };

struct file_watch {
	const char *paths[FILE_WATCH_FILES]; /* set by the owner; borrowed. NULL and "" are skipped */
	struct file_stamp loaded[FILE_WATCH_FILES], seen[FILE_WATCH_FILES];
	uint32_t retry_in; /* looks; 0 = no retry is pending */
};

enum file_news { FILES_SAME, FILES_CHANGED, FILES_RETRY };

/* Call it before each load of the files, and file_watch_failed if they turn out to be unusable. */
void file_watch_loading(struct file_watch *w);
void file_watch_failed(struct file_watch *w);
/* Call it about once a second. Load the files unless it returns FILES_SAME. A failure after FILES_RETRY has been logged already. */
enum file_news file_watch_look(struct file_watch *w);
