/* broker/daemon/offline.h: what can be done with a data directory while no broker runs on it. */
#pragma once

#include "broker/tasks/tasks.h"

struct config;
struct copy_file;
struct state;

/* Checks every file of the directory, and the state that a start would make of them; changes nothing. Findings and a summary go to `out` in
 * plain words. ERR_OK = clean, or only a torn end that was never confirmed. read_blobs: their bytes, too, not only their sizes. */
enum err offline_fsck(struct io *io, const struct tasks_config *config, bool read_blobs, FILE *out) MUST_CHECK;
/* Its part for blobs that are files: ERR_DAMAGED where one is missing, or has another size or content. */
enum err offline_blobs(struct io *io, struct blobs *blobs, bool read, FILE *out) MUST_CHECK;

/* Writes one line for each record of the log, in order. */
enum err offline_dump(struct io *io, FILE *out) MUST_CHECK;

/* Takes the directory out of its cluster, and says where its log ends. If it lacks blobs, they are named, and without accept_loss
 * the result is ERR_DAMAGED and nothing is changed. With `settings`, it also makes a directory from `restore --only` a new cell. */
enum err offline_recover(struct io *io, const struct tasks_config *config, const struct config *settings, bool read_blobs, bool accept_loss,
			 FILE *out) MUST_CHECK;
/* Its part for a new cell with S3: copies the namespace's objects to the keys of this copy. `state` is that of the directory. */
struct copy_plan { struct io *io; const struct config *config; struct state *state; bool accept_loss; FILE *out; };
enum err offline_copy_blobs(const struct copy_plan *plan, const struct copy_file *file, char text[256]) MUST_CHECK;
