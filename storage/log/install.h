/* storage/log/install.h: files of the log that come from other members as a snapshot.
 *
 *   checkpoint -> install_plan -> its segments and indexes -> install_commit -> log_open puts them in place
 *
 * The owner brings the bytes, has them checked, and makes them durable under the name of the copy. Until the commit the old log counts,
 * although install_delete_obsolete may leave it without some payloads. */
#pragma once

#include "group.h"

enum install_kind { INSTALL_CHECKPOINT, INSTALL_SEGMENT, INSTALL_INDEX, INSTALL_KINDS }; /* as between nodes */
enum { INSTALL_NAME = 32 };

/* Of the file itself, or of its copy. */
void install_name(enum install_kind kind, uint32_t number, bool copy, char out[INSTALL_NAME]);

struct install_file {
	enum install_kind kind;
	uint32_t number;
	uint64_t bytes; /* of its segment */
	bool lossy;     /* damage in it was accepted: it is taken as it is, also where there is none */
};

/* One file on its way. Set the first two. */
struct install_check {
	struct install_file file;
	uint64_t store;
	uint64_t offset, hash;
	struct buf rest; /* not judged yet; the owner frees it */
};
bool install_check(struct install_check *c, struct span bytes, bool last) MUST_CHECK;

struct install_plan {
	uint64_t index, term;
	uint64_t kept_bytes; /* of the log's segments that the checkpoint still needs */
	struct buf files; /* struct install_file: what is neither in the log nor copied already */
};
/* Of a checkpoint that has passed. `log` may be NULL, here and below: there is none. */
void install_plan(struct io *io, struct log *log, const struct install_check *checkpoint, struct install_plan *out);
/* Makes a plan fit a disk that is full of segments which the checkpoint no longer needs: it then fetches only the indexes, and the
 * missing segments are repaired after the commit has deleted the old ones. 0, or -errno; -ENOSPC if they would not fit even then. */
int install_fit(struct io *io, struct log *log, struct install_plan *plan) MUST_CHECK;
/* Gives the reserve to the small files of a snapshot, if the log has stopped for lack of space. */
void install_make_room(struct log *log);
/* For a disk that has no space even for the checkpoint and the indexes. Deletes the sealed segments that this checkpoint no longer names,
 * but only if the snapshot will then fit. Returns their number. Their indexes stay, so the old log still opens after a crash. */
uint32_t install_delete_obsolete(struct io *io, struct log *log, const struct install_check *checkpoint);
/* From here on the log is over. 0 or -errno. Not so with -EALREADY: it has caught up; and -EBUSY: somebody copies it. */
int install_commit(struct io *io, struct log *log, const struct install_plan *plan, const struct log_origin *as,
		const char *name) MUST_CHECK;
/* Removes all copies. 0 or -errno. */
int install_clear(struct io *io);
/* For log_open. */
enum err install_finish(struct io *io, char text[256]) MUST_CHECK;

/* Bytes of a segment that is sealed, and so the same on all members. ERR_AGAIN: it is not yet; ERR_UNAVAILABLE: it is being repaired;
 * ERR_NOT_FOUND. */
enum err install_sealed(struct log *log, uint32_t number, uint64_t *bytes) MUST_CHECK;
/* Another member has found our file damaged. */
void install_distrust(struct log *log, enum install_kind kind, uint32_t number);
