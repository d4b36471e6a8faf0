/* broker/daemon/backend.h: from the settings to where the bytes of blobs are. main.c uses it at the start; nothing here runs in the path
 * of a task. */
#pragma once

#include "broker/settings/config.h"
#include "log_lines.h"
#include "sandbox.h"

#include "storage/blob/blob.h"

/* The blob_s3_ settings. The result borrows their strings. */
struct blob_s3_config backend_s3_config(const struct config *c);
/* A data directory has this file while its store uses S3 and still has the directory "blobs". It lists the numbers of the blobs that were
 * files at the switch, as u64. So a check without the settings can tell a lost file from a blob that is in S3. */
#define BLOBS_BEFORE_S3 "blobs_before_s3"
/* Appends the u64 number of each file in blobs/XX, or with `uploads` in blobs/up. */
void backend_list_files(struct io *io, bool uploads, struct buf *numbers);
/* Deletes all those files, for a store whose blobs are all in S3, and counts them. Returns 0 or a negative errno. */
int backend_delete_files(struct io *io, uint64_t *files) MUST_CHECK;
/* Opens what blob_backend names for the store of that number; *out NULL: there are no blobs. ERR_INVALID_INPUT: settings, or a build
 * that lacks it; ERR_IO. text says which. Credentials are read here. */
enum err backend_open(const struct config *c, struct io *io, struct blob_backend **out, char text[256]) MUST_CHECK;
/* The same for the broker that has locked the data directory: it also creates or deletes BLOBS_BEFORE_S3. */
enum err backend_open_store(const struct config *c, struct io *io, struct blob_backend **out, char text[256]) MUST_CHECK;
/* Lets it go to work, behind the sandbox: its thread inherits that. ERR_OK, or ERR_IO with text. */
enum err backend_start(const struct config *c, struct blob_backend *b, uint64_t store, char text[256]) MUST_CHECK;

/* A cluster node uses S3 only while it leads. So that wrong settings show before a takeover, it lists the bucket once at startup. */
struct backend_check {
	struct blob_backend *backend; /* NULL = no check is running */
	struct blob_job job;
	struct note *note;
	bool done;
};
/* Starts the check if the backend is S3, and logs its result later. Call it behind the sandbox. */
void backend_check_start(struct backend_check *check, const struct config *c, struct io *io, struct note *note);
/* Frees a check that is done, or with `cancel` any check. Do not call it from inside io_reap. */
void backend_check_free(struct backend_check *check, bool cancel);

enum { BACKEND_PATHS = 20 };
/* What it needs of the file system once it is at work; how many. */
uint32_t backend_paths(const struct config *c, struct sandbox_path out[BACKEND_PATHS]);
/* The directory that a path is in. */
void backend_dir_of(const char *path, char out[LIMIT_TEXT_BYTES]);
