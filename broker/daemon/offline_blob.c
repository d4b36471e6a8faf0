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
	bool switched;           /* the store now uses S3, */
	struct map64 before_s3;  /* and only the blobs with these numbers were files */
	uint64_t missing, sized, wrong, left, parts, bytes, in_s3;
};

/* What is wrong with its bytes; NULL = nothing. */
static const char *read_all(struct check *c, const struct blob *b, const char *path)
{
	uint8_t digest[SHA256_BYTES];
	struct content_hash sum;
	int64_t res;
	int file = c->io->v->open(c->io, path, IO_READONLY);
	if (file < 0)
		return strerror(-file);
	content_hash_begin(&sum);
	for (uint64_t at = 0; (res = io_do(c->io, IO_READ, file, c->piece.data, c->piece.len, at)) > 0; at += (uint64_t)res)
		content_hash_add(&sum, span_of(c->piece.data, (size_t)res));
	c->io->v->close(c->io, file);
	content_hash_end(&sum, digest);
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
	if (size == -ENOENT && c->switched && !map64_find(&c->before_s3, b->number)) {
		c->in_s3++;
		return;
	}
	c->missing += size < 0;
	c->sized += size >= 0;
	if (size < 0)
		(void)fprintf(c->out, "blob %s of %llu bytes: %s is missing\n", name, (unsigned long long)b->size, path);
	else
		(void)fprintf(c->out, "blob %s of %llu bytes: %s has %lld\n", name, (unsigned long long)b->size, path, (long long)size);
}

static void read_switch(struct check *c)
{
	struct buf numbers = { NULL, 0, 0 };
	c->switched = io_read_file(c->io, BLOBS_BEFORE_S3, SIZE_MAX, &numbers) == 0;
	for (struct reader r = { .rest = buf_span(&numbers) }; r.rest.len >= sizeof(uint64_t);) {
		const uint64_t number = read_u64(&r);
		if (number != 0 && !map64_find(&c->before_s3, number))
			map64_add(&c->before_s3, number, 1, NULL);
	}
	buf_free(&numbers);
}

static void count_leftovers(struct check *c)
{
	struct buf numbers = { NULL, 0, 0 };
	backend_list_files(c->io, false, &numbers);
	for (struct reader r = { .rest = buf_span(&numbers) }; r.rest.len > 0;)
		c->left += !blobs_by_number(c->blobs, read_u64(&r));
	numbers.len = 0;
	backend_list_files(c->io, true, &numbers);
	c->parts = numbers.len / sizeof(uint64_t);
	buf_free(&numbers);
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
}

enum err offline_blobs(struct io *io, struct blobs *blobs, bool read, FILE *out)
{
	struct check c = { .io = io, .out = out, .blobs = blobs };
	struct blobs_stats stats;
	blobs_get_stats(blobs, &stats);
	const bool has_files = io->v->size_of(io, "blobs") == -EISDIR;
	if (has_files) {
		if (read)
			(void)buf_extend(&c.piece, PIECE_BYTES);
		read_switch(&c);
		look_at_all(&c);
		count_leftovers(&c);
		buf_free(&c.piece);
		map64_free(&c.before_s3, NULL);
	}
	const uint64_t unchecked = has_files ? c.in_s3 : stats.blobs;
	if (unchecked > 0)
		(void)fprintf(out, "%llu blobs are not in this directory and were not checked; `hillock blob scrub` checks those in a bucket\n",
			      (unsigned long long)unchecked);
	if (!has_files)
		return ERR_OK;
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
	struct blob_backend *files; /* NULL unless the store has switched to S3 */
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

static bool copy_blob(struct copier *c, struct blob_backend *from, const struct blob *b)
{
	const struct blob_backend_v *v = c->to->v;
	struct blob_key key = { .number = b->number };
	struct blob_reader *reader = NULL;
	memcpy(key.digest, b->digest, sizeof key.digest);
	from->v->open(from, &c->job, &key, b->size, &reader);
	if (!job_succeeds(c))
		return false;
	struct blob_writer *writer = v->create(c->to, b->number, b->size, b->digest);
	for (uint64_t at = 0; at < b->size && c->code == ERR_OK;) {
		from->v->read(reader, &c->job, at, c->chunk.data, c->chunk.len);
		if (!job_succeeds(c))
			break;
		const struct span bytes = span_of(c->chunk.data, c->job.got);
		at += bytes.len ? bytes.len : b->size; /* finish refuses a blob that is too short */
		v->write(writer, &c->job, bytes);
		(void)job_succeeds(c);
	}
	from->v->close(reader);
	if (c->code == ERR_OK)
		v->finish(writer, &c->job, b->digest);
	if (c->code == ERR_OK && job_succeeds(c))
		return true;
	v->abandon(writer);
	return false;
}

/* A blob from before a switch to S3 may be only a file. */
static bool copy_from_either(struct copier *c, const struct blob *b)
{
	return copy_blob(c, c->from, b) || (c->code == ERR_NOT_FOUND && c->files && copy_blob(c, c->files, b));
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
	if (e == ERR_OK && io->v->size_of(io, "blobs") == -EISDIR && blob_local_open(io, &c->files, text) != 0)
		e = ERR_IO;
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
	if (plan->config->blob_backend == CONFIG_BLOBS_S3) { /* first, because a copy that fails leaves objects too */
		(void)fprintf(plan->out, "this copy keeps its blobs under s3://%s/%s%016llx/ - delete those objects only if you abandon it\n",
			      plan->config->blob_s3_bucket, plan->config->blob_s3_prefix, (unsigned long long)(origin.store ^ file->id));
		(void)fflush(plan->out);
	}
	do {
		if (blobs_list(tasks_blobs(plan->state->tasks), next, 1, &b, &next) == 0 ||
		    !span_eq(b->vnet_size ? blob_vnet(b) : span_str("default"), span_str(file->vnet)))
			continue;
		e = c.from ? ERR_OK : open_both(&c, plan->io, plan->config, origin.store ^ plan->state->cells->copy, origin.store ^ file->id, text);
		if (e != ERR_OK || copy_from_either(&c, b) ||
		    (c.code == ERR_NOT_FOUND && (plan->accept_loss || b->references + b->pin_count == 0)))
			continue;
		if (snprintf(text, 256, "cannot copy blob %s: %s", blob_name(b->digest, name), c.job.text) >= 256)
			(void)fprintf(plan->out, "%s\n", c.job.text); /* all of S3's explanation */
		e = c.code;
	} while (next != 0 && e == ERR_OK);
	if (c.from)
		c.from->v->free(c.from);
	if (c.to)
		c.to->v->free(c.to);
	if (c.files)
		c.files->v->free(c.files);
	buf_free(&c.chunk);
	return e;
}
