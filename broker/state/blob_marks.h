/* broker/state/blob_marks.h: recent failures of the blob store, which the task machine consults before it counts a failed attempt.
 *
 * Marks are volatile. blob_marks_age forgets those that were not set again since its previous call. */
#pragma once

#include "blob_index.h"

enum blob_mark {
	BLOB_MARK_READ,   /* by blob number: a read failed, and the blob is not known to be lost */
	BLOB_MARK_SEND,   /* by blob number: a connection ended while the kernel sent the file, perhaps because of a read error */
	BLOB_MARK_UPLOAD, /* by the number of a lease holder: the store could not take its upload */
	BLOB_MARKS,
};

void blob_mark_set(struct blobs *x, enum blob_mark kind, uint64_t key, uint64_t now_ms);
/* When the mark was last set; 0 if there is none. */
uint64_t blob_mark_time(const struct blobs *x, enum blob_mark kind, uint64_t key);
bool blob_marks_any(const struct blobs *x);
void blob_marks_age(struct blobs *x);
/* The payload of this task, or NULL if it is not a blob. */
const struct blob *blob_of_payload(const struct blobs *x, uint64_t task);
