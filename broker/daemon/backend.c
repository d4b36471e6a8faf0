/* broker/daemon/backend.c: opens the backend of blobs. In the flow: before it; main.c hands what is opened to the shard.
 *
 * 1. What S3 needs behind the sandbox is named here, file by file: credentials and CAs that may be replaced, and what the C library
 *    reads to find a host. */
#include "backend.h"

#include <errno.h>

#include "broker/blobs/blob_location.h"
#include "lookup.h"
#include "storage/blob/blob_s3_built.h"
#include "storage/blob/blob_s3_health.h"
#include "storage/blob/blob_s3_identity.h"
#include "storage/log/segment.h"
#include "wire/base/system_ca.h"

static const char *text_or_null(const char *text)
{
	return text[0] ? text : NULL;
}

struct blob_s3_config backend_s3_config(const struct config *c)
{
	return (struct blob_s3_config){
		.endpoint = text_or_null(c->blob_s3_endpoint),
		.region = text_or_null(c->blob_s3_region),
		.bucket = c->blob_s3_bucket,
		.prefix = c->blob_s3_prefix,
		.virtual_host = c->blob_s3_style != 0,
		.credentials = text_or_null(c->blob_s3_credentials),
		.ca_file = text_or_null(c->blob_s3_ca),
		.encryption = text_or_null(c->blob_s3_encryption),
		.kms_key = text_or_null(c->blob_s3_kms_key),
	};
}

enum err backend_open(const struct config *c, struct io *io, struct blob_backend **out, char text[256])
{
	const struct blob_s3_config s3 = backend_s3_config(c);
	char why[256] = "";
	int err = 0;
	*out = NULL;
	if (c->blob_backend == CONFIG_BLOBS_LOCAL)
		err = blob_local_open(io, out, why);
	else if (c->blob_backend == CONFIG_BLOBS_S3)
		err = blob_s3_open(io, &s3, out, why);
	if (err == 0)
		return ERR_OK;
	(void)snprintf(text, 256, "blob_backend: %.230s", why);
	return c->blob_backend == CONFIG_BLOBS_S3 ? ERR_INVALID_INPUT : err_of_res(err);
}

static void append_number(void *numbers, const struct blob_key *key, const char *path)
{
	(void)path;
	buf_append(numbers, &key->number, sizeof key->number);
}

void backend_list_files(struct io *io, bool uploads, struct buf *numbers)
{
	const unsigned end = uploads ? BLOB_FOLDERS : BLOB_UPLOADS_FOLDER;
	for (unsigned folder = uploads ? BLOB_UPLOADS_FOLDER : 0; folder < end; folder++)
		(void)blob_local_walk(io, folder, append_number, numbers);
}

struct deletion { struct io *io; uint64_t deleted; int res; };

static void delete_file(void *ctx, const struct blob_key *key, const char *path)
{
	struct deletion *d = ctx;
	(void)key;

	const int res = d->io->v->unlink(d->io, path);
	if (res < 0)
		d->res = res;
	else
		d->deleted++;
}

int backend_delete_files(struct io *io, uint64_t *files)
{
	struct deletion d = { .io = io };
	*files = 0;
	if (io->v->size_of(io, "blobs") != -EISDIR)
		return 0;

	d.res = io_replace_file(io, BLOBS_BEFORE_S3, span_of(NULL, 0)); /* first, so that no file is ever reported as missing */
	for (unsigned folder = 0; folder < BLOB_FOLDERS && d.res == 0; folder++)
		(void)blob_local_walk(io, folder, delete_file, &d);
	*files = d.deleted;
	return d.res;
}

static void record_switch_to_s3(struct io *io)
{
	struct buf numbers = { NULL, 0, 0 };
	if (io->v->size_of(io, "blobs") != -EISDIR || io->v->size_of(io, BLOBS_BEFORE_S3) != -ENOENT)
		return;
	backend_list_files(io, false, &numbers);
	const int res = io_replace_file(io, BLOBS_BEFORE_S3, buf_span(&numbers));
	(void)res; /* a full disk must not stop the start; until the next one, checks report the blobs in S3 as missing */
	buf_free(&numbers);
}

/* A build without S3 would mark the blobs in the bucket as damaged, and fail their tasks. */
static enum err check_store_without_s3(struct io *io, char text[256])
{
	static const char *const written_with_s3[] = { LOCATION_FILE, BLOBS_BEFORE_S3 };
	for (size_t i = 0; i < COUNT_OF(written_with_s3); i++) {
		if (io->v->size_of(io, written_with_s3[i]) == -ENOENT)
			continue;
		(void)snprintf(text, 256, "this store has kept its blobs in S3, but this hillockd was built without S3; use a build with S3, "
			       "or delete the file \"%s\" from the data directory if you need none of those blobs", written_with_s3[i]);
		return ERR_INVALID_INPUT;
	}
	return ERR_OK;
}

enum err backend_open_store(const struct config *c, struct io *io, struct blob_backend **out, char text[256])
{
	*out = NULL;
	if (!blob_s3_built() && check_store_without_s3(io, text) != ERR_OK)
		return ERR_INVALID_INPUT;

	const bool switches_back = c->blob_backend == CONFIG_BLOBS_LOCAL && io->v->size_of(io, BLOBS_BEFORE_S3) >= 0;
	const int res = switches_back ? io->v->unlink(io, BLOBS_BEFORE_S3) : 0; /* the local backend syncs the directory when it opens */
	if (res < 0) {
		(void)snprintf(text, 256, "cannot delete the file \"" BLOBS_BEFORE_S3 "\": %s", strerror(-res));
		return err_of_res(res);
	}
	const enum err e = backend_open(c, io, out, text);
	if (e == ERR_OK && c->blob_backend == CONFIG_BLOBS_S3)
		record_switch_to_s3(io);
	return e;
}

enum err backend_start(const struct config *c, struct blob_backend *b, uint64_t store, char text[256])
{
	if (c->blob_backend != CONFIG_BLOBS_S3)
		return ERR_OK;
	return blob_s3_start(b, store, text) == 0 ? ERR_OK : ERR_IO;
}

static void check_ended(struct backend_check *check, enum err code, const char *text)
{
	check->done = true;
	if (code == ERR_OK)
		NOTE(check->note, NOTE_INFO, "blobs", "s3_checked", NOTE_STR("text", "this node can list the bucket"));
	else
		NOTE(check->note, NOTE_WARN, "blobs", "s3_check_failed", NOTE_STR("code", err_name(code)), NOTE_STR("text", text));
}

static void check_listed(struct blob_job *job, enum err code)
{
	check_ended(job->ctx, code, job->text);
}

void backend_check_start(struct backend_check *check, const struct config *c, struct io *io, struct note *note)
{
	char text[256];
	if (c->blob_backend != CONFIG_BLOBS_S3 || c->cluster_count == 0)
		return;
	*check = (struct backend_check){ .job = { .done = check_listed, .ctx = check }, .note = note };
	enum err e = backend_open(c, io, &check->backend, text);
	if (e == ERR_OK)
		e = backend_start(c, check->backend, 0, text); /* a new node does not know its store's number yet */
	if (e == ERR_OK)
		blob_s3_probe(check->backend, &check->job);
	else
		check_ended(check, e, text);
}

void backend_check_free(struct backend_check *check, bool cancel)
{
	if (!check->backend || !(check->done || cancel))
		return;
	check->backend->v->free(check->backend);
	check->backend = NULL;
}

void backend_dir_of(const char *path, char out[LIMIT_TEXT_BYTES])
{
	const char *slash = strrchr(path, '/');
	size_t len = slash ? MAX_OF((size_t)(slash - path), (size_t)1) : 0;
	(void)snprintf(out, LIMIT_TEXT_BYTES, "%.*s", slash ? (int)len : 1, slash ? path : ".");
}

uint32_t backend_paths(const struct config *c, struct sandbox_path out[BACKEND_PATHS])
{
	static const char *const resolver[] = { LOOKUP_FILES };
	static const char *const trusted[] = { "/etc/ssl", "/usr/share/ca-certificates", "/usr/local/share/ca-certificates" };
	uint32_t count = 0;
	_Static_assert(COUNT_OF(resolver) + COUNT_OF(trusted) + 3 <= BACKEND_PATHS, "room for all");
	if (c->blob_backend != CONFIG_BLOBS_S3 && c->cluster_count == 0) /* nodes look names up, too */
		return 0;
	for (size_t i = 0; i < COUNT_OF(resolver); i++)
		out[count++] = (struct sandbox_path){ resolver[i], SANDBOX_READ };
	if (c->blob_backend != CONFIG_BLOBS_S3)
		return count;
	for (size_t i = 0; i < COUNT_OF(trusted); i++)
		out[count++] = (struct sandbox_path){ trusted[i], SANDBOX_READ };
	const struct system_ca ca = c->blob_s3_ca[0] ? (struct system_ca){ .file = c->blob_s3_ca } : system_ca_find();
	const char *secret = c->blob_s3_credentials[0] ? c->blob_s3_credentials : blob_s3_token_file();
	if (secret)
		out[count++] = (struct sandbox_path){ secret, SANDBOX_REPLACEABLE };
	if (ca.file)
		out[count++] = (struct sandbox_path){ ca.file, SANDBOX_REPLACEABLE };
	if (ca.dirs)
		out[count++] = (struct sandbox_path){ ca.dirs, SANDBOX_CA_DIRS };
	return count;
}
