/* broker/daemon/offline_blob.c: blobs while no broker runs: checks those that are files, and copies those in S3 for a new cell.
 *
 * In the flow: none. Files that no record names are told, too: the next start removes them. */
#include "offline.h"

#include "wire/base/sha256.h"
#include "backend.h"
#include "broker/ownership/cells.h"
#include "broker/session/part.h"
#include "broker/state/blob_index.h"
#include "storage/log/group.h"

#include <errno.h>

enum { PIECE_BYTES = 1 << 20, POLL_NS = 20000000 };

struct check {
	struct io *io;
	FILE *out;
	struct blobs *blobs;
	struct buf piece;        /* empty: contents are not read */
	uint64_t missing, sized, wrong, left, parts, bytes;
	unsigned dir;
};

/* What is wrong with its bytes; NULL = nothing. */
static const char *read_all(struct check *c, const struct blob *b, const char *path)
{
	uint8_t digest[SHA256_BYTES];
	struct sha256 sum;
	int64_t res;
	int file = c->io->v->open(c->io, path, IO_READONLY);
	if (file < 0)
		return strerror(-file);
	sha256_begin(&sum);
	for (uint64_t at = 0; (res = io_do(c->io, IO_READ, file, c->piece.data, c->piece.len, at)) > 0; at += (uint64_t)res)
		sha256_add(&sum, span_of(c->piece.data, (size_t)res));
	c->io->v->close(c->io, file);
	sha256_end(&sum, digest);
	return res < 0 ? strerror((int)-res) : memcmp(digest, b->digest, sizeof digest) != 0 ? "its digest does not match" : NULL;
}

static void look_at(struct check *c, const struct blob *b)
{
	char name[BLOB_NAME_BYTES], path[BLOB_LOCAL_NAME];
	struct blob_key key = { .number = b->number };
	memcpy(key.digest, b->digest, sizeof key.digest);
	blob_local_name(&key, path);
	(void)blob_name(b->digest, name);
	int64_t size = c->io->v->size_of(c->io, path);
	if (size >= 0 && (uint64_t)size == b->size) {
		const char *wrong = c->piece.len > 0 ? read_all(c, b, path) : NULL;
		c->bytes += b->size;
		c->wrong += wrong != NULL;
		if (wrong)
			(void)fprintf(c->out, "blob %s of %llu bytes: %s is damaged: %s\n", name, (unsigned long long)b->size, path, wrong);
		return;
	}
	c->missing += size < 0;
	c->sized += size >= 0;
	if (size < 0)
		(void)fprintf(c->out, "blob %s of %llu bytes: %s is missing\n", name, (unsigned long long)b->size, path);
	else
		(void)fprintf(c->out, "blob %s of %llu bytes: %s has %lld\n", name, (unsigned long long)b->size, path, (long long)size);
}

static void each_file(void *ctx, const char *name)
{
	struct check *c = ctx;
	struct blob_key key;
	bool up = c->dir == 256;
	if (!blob_local_parse(name, up, c->dir, &key))
		return;
	c->parts += up;
	c->left += !up && !blobs_by_number(c->blobs, key.number);
}

static void look_at_all(struct check *c)
{
	struct blob *page[256];
	uint64_t next = 0;
	do {
		uint32_t count = blobs_list(c->blobs, next, COUNT_OF(page), page, &next);
		for (uint32_t i = 0; i < count; i++)
			look_at(c, page[i]);
	} while (next != 0);
	for (c->dir = 0; c->dir <= 256; c->dir++) {
		char dir[16];
		(void)snprintf(dir, sizeof dir, c->dir < 256 ? "blobs/%02x" : "blobs/up", c->dir);
		(void)c->io->v->list(c->io, dir, each_file, c);
	}
}

enum err offline_blobs(struct io *io, struct blobs *blobs, bool read, FILE *out)
{
	struct check c = { .io = io, .out = out, .blobs = blobs };
	struct blobs_stats stats;
	blobs_get_stats(blobs, &stats);
	if (io->v->size_of(io, "blobs") != -EISDIR) {
		if (stats.blobs > 0)
			(void)fprintf(out, "%llu blobs are not in this directory and were not checked; `hillock blob scrub` checks those in a bucket\n",
				      (unsigned long long)stats.blobs);
		return ERR_OK;
	}
	if (read)
		(void)buf_extend(&c.piece, PIECE_BYTES);
	look_at_all(&c);
	buf_free(&c.piece);
	(void)fprintf(out, "blobs=%llu blob_bytes=%llu blobs_missing=%llu blobs_of_another_size=%llu files_left=%llu uploads_left=%llu\n",
		      (unsigned long long)stats.blobs, (unsigned long long)c.bytes, (unsigned long long)c.missing,
		      (unsigned long long)c.sized, (unsigned long long)c.left, (unsigned long long)c.parts);
	if (read)
		(void)fprintf(out, "blobs_damaged=%llu\n", (unsigned long long)c.wrong);
	return c.missing + c.sized + c.wrong > 0 ? ERR_DAMAGED : ERR_OK;
}

/* ---- a new cell has its own keys in S3, so it never deletes an object of the source or of another copy ---- */

struct copier {
	struct blob_backend *from, *to;
	struct blob_job job;
	bool done;
	enum err code;
	struct buf chunk;
};

static void job_done(struct blob_job *job, enum err code)
{
	struct copier *c = job->ctx;
	c->done = true;
	c->code = code;
}

static bool job_succeeds(struct copier *c)
{
	while (!c->done)
		(void)io_reap(c->from->io, io_now_ns(c->from->io) + POLL_NS);
	c->done = false;
	return c->code == ERR_OK;
}

static bool copy_blob(struct copier *c, const struct blob *b)
{
	const struct blob_backend_v *v = c->from->v;
	struct blob_key key = { .number = b->number };
	struct blob_reader *reader = NULL;
	memcpy(key.digest, b->digest, sizeof key.digest);
	v->open(c->from, &c->job, &key, b->size, &reader);
	if (!job_succeeds(c))
		return false;
	struct blob_writer *writer = v->create(c->to, b->number, b->size, b->digest);
	for (uint64_t at = 0; at < b->size && c->code == ERR_OK;) {
		v->read(reader, &c->job, at, c->chunk.data, c->chunk.len);
		if (!job_succeeds(c))
			break;
		const struct span bytes = span_of(c->chunk.data, c->job.got);
		at += bytes.len ? bytes.len : b->size; /* finish refuses a blob that is too short */
		v->write(writer, &c->job, bytes);
		(void)job_succeeds(c);
	}
	v->close(reader);
	if (c->code == ERR_OK)
		v->finish(writer, &c->job, b->digest);
	if (c->code == ERR_OK && job_succeeds(c))
		return true;
	v->abandon(writer);
	return false;
}

static enum err open_both(struct copier *c, struct io *io, const struct config *config, uint64_t from, uint64_t to, char text[256])
{
	if (config->blob_backend != CONFIG_BLOBS_S3) {
		(void)snprintf(text, 256, "the namespace has blobs in S3; run recover with blob_backend = s3 and the S3 settings of the source");
		return ERR_INVALID_INPUT;
	}
	enum err e = backend_open(config, io, &c->from, text);
	e = e == ERR_OK ? backend_open(config, io, &c->to, text) : e;
	e = e == ERR_OK ? backend_start(config, c->from, from, text) : e;
	(void)buf_extend(&c->chunk, PIECE_BYTES);
	return e == ERR_OK ? backend_start(config, c->to, to, text) : e;
}

/* The source may have collected a blob without references since the backup. */
enum err offline_copy_blobs(const struct copy_plan *plan, const struct copy_file *file, char text[256])
{
	struct copier c = { .job = { .done = job_done, .ctx = &c } };
	char name[BLOB_NAME_BYTES];
	struct log_origin origin;
	uint64_t next = 0;
	struct blob *b;
	enum err e = log_origin(plan->io, &origin, text);
	if (e != ERR_OK)
		return e;
	do {
		if (blobs_list(tasks_blobs(plan->state->tasks), next, 1, &b, &next) == 0 ||
		    !span_eq(b->vnet_size ? blob_vnet(b) : span_str("default"), span_str(file->vnet)))
			continue;
		e = c.from ? ERR_OK : open_both(&c, plan->io, plan->config, origin.store ^ plan->state->cells->copy, origin.store ^ file->id, text);
		if (e != ERR_OK || copy_blob(&c, b) || (c.code == ERR_NOT_FOUND && (plan->accept_loss || b->references + b->pin_count == 0)))
			continue;
		(void)snprintf(text, 256, "cannot copy blob %s: %.160s", blob_name(b->digest, name), c.job.text);
		e = c.code;
	} while (next != 0 && e == ERR_OK);
	if (c.from)
		c.from->v->free(c.from);
	if (c.to)
		c.to->v->free(c.to);
	buf_free(&c.chunk);
	return e;
}
