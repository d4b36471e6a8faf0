/* broker/blobs/old_blobs.h: deletes a blob's file from before a switch to S3 once the blob has ended. Each node does that for itself.
 *
 * A file is deleted only if this node has applied an entry of a later term than the blob's, so that its index would list a live blob. */
#pragma once

#include "broker/session/shard.h"
#include "storage/blob/blob.h"

struct old_blobs {
	struct io *io;
	uint32_t dir;         /* the next directory of this pass; 0 between two passes */
	uint64_t term;        /* that was applied when the pass began */
	uint64_t highest;     /* of the numbers of all files that were seen */
	int failure;          /* not 0: a call of this pass has failed with this -errno */
	uint64_t retry_ns;    /* not 0: when a pass that has failed is repeated */
	struct buf paths;     /* of the files to delete, BLOB_LOCAL_NAME bytes each */
	struct io_op unlink;
	bool busy;
};

/* Looks at a few directories. Call it about once a second, and only if the store uses S3. */
void old_blobs_sweep(struct old_blobs *o, struct shard *s);
void old_blobs_free(struct old_blobs *o);
