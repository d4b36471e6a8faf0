/* storage/log/replace.c: see replace.h. Used for segment indexes and checkpoints.
 *
 * 1. The old file stays under its name until the new bytes are durable and, if the job has a checksum, were read back and match it.
 * 2. A write or sync that fails is final: the caller stops the node. Only a full disk, seen before the first byte is
 *    written (the file is allocated first), may be tried again.
 * 3. The bytes go past the system's cache, a piece at a time: one sync of all of a large file would hold up the log's, and dropping the
 *    pages of the old one the loop. */
#include "replace.h"

#include <errno.h>

#include "wire/base/crc32c.h"
#include "wire/base/limits.h"
#include "segment.h"

enum { REPLACE_PIECE_MIN = 64 << 10, REPLACE_PIECE_MAX = 1 << 20, REPLACE_PIECES = 64, REPLACE_RETRY_MS = 1000 };

void replace_init(struct replace *r, struct io *io, void *ctx,
		  void (*finished)(void *ctx, struct replace_job *job, bool done))
{
	*r = (struct replace){ .io = io, .ctx = ctx, .finished = finished, .file = -1 };
	r->last = &r->first;
}

struct replace_job *replace_add(struct replace *r, const char *name, struct buf *bytes)
{
	struct replace_job *job = (struct replace_job *)calloc(1, sizeof *job);

	ENSURE(job != NULL);
	ENSURE(strlen(name) + sizeof ".tmp" <= sizeof job->name);
	(void)snprintf(job->name, sizeof job->name, "%s", name);
	job->bytes = *bytes;
	job->size = bytes->len;
	*bytes = (struct buf){ NULL, 0, 0 };
	*r->last = job;
	r->last = &job->next;
	return job;
}

static void finish(struct replace *r, bool done)
{
	struct replace_job *job = r->first;

	r->step = REPLACE_IDLE;
	free(r->piece);
	r->piece = NULL;
	buf_free(&r->source.piece);
	/* It stays in the list: an owner that stops the node in there does not come back, and replace_free finds it. */
	r->finished(r->ctx, job, done);
	r->first = job->next;
	if (!r->first)
		r->last = &r->first;
	buf_free(&job->bytes);
	free(job);
}

static void completed(struct io_op *op, int64_t res)
{
	struct replace *r = (struct replace *)op->ctx;

	r->result = res;
	r->busy = false;
	r->completed = true;
}

/* A write of the log waits for the piece in progress, so pieces are small. Each takes a turn, so they grow with the file. */
static size_t piece_bytes(const struct replace_job *job)
{
	return MIN_OF(MAX_OF(align_up(job->size / REPLACE_PIECES, DISK_BLOCK), (size_t)REPLACE_PIECE_MIN), (size_t)REPLACE_PIECE_MAX);
}

static void submit(struct replace *r, enum io_op_kind kind)
{
	struct replace_job *job = r->first;

	r->op = (struct io_op){ .kind = kind, .file = r->file, .done = completed, .ctx = r };
	if (kind == IO_WRITE) {
		size_t len = MIN_OF(job->size - r->written, piece_bytes(job));
		r->op.len = align_up(len, DISK_BLOCK);
		if (!r->piece) /* the first is the largest */
			r->piece = aligned_alloc(DISK_BLOCK, r->op.len);
		ENSURE(r->piece != NULL);
		size_t left_over = r->piece_to - r->written; /* after a short write */
		r->op.data = memmove(r->piece, r->piece + (r->written - r->piece_from), left_over);
		r->piece_from = r->written;
		r->piece_to += gap_read(&r->source, r->piece + left_over, len - left_over);
		if (r->piece_to < r->written + len) { /* the next turn goes on filling the piece */
			r->step = REPLACE_WRITING;
			completed(&r->op, -EAGAIN);
			return;
		}
		memset(r->piece + len, 0, r->op.len - len);
		r->op.offset = r->written;
	} else if (kind == IO_READ) {
		r->op.len = align_up(MIN_OF(job->size - r->verified, piece_bytes(job)), DISK_BLOCK);
		r->op.data = r->piece;
		r->op.offset = r->verified;
	}
	r->step = kind == IO_WRITE ? REPLACE_WRITING : kind == IO_READ ? REPLACE_VERIFYING : REPLACE_SYNCING;
	r->busy = true;
	r->completed = false;
	io_submit(r->io, &r->op);
}

static void temporary(const struct replace_job *job, char out[40])
{
	(void)snprintf(out, 40, "%s.tmp", job->name);
}

/* The temporary file, with all the room it needs. 0 or -errno: then there is none. */
static int prepare(struct replace *r, const char *name)
{
	int res = r->io->v->unlink(r->io, name);
	if (res < 0 && res != -ENOENT)
		return res;
	r->file = res = r->io->v->open(r->io, name, IO_CREATE | IO_DIRECT);
	if (res >= 0)
		res = r->io->v->allocate(r->io, r->file, align_up(r->first->size, DISK_BLOCK));
	if (res == 0)
		return 0;
	if (r->file >= 0)
		r->io->v->close(r->io, r->file);
	r->file = -1;
	if (errno_is_full(res))
		(void)r->io->v->unlink(r->io, name);
	return res;
}

static int start(struct replace *r)
{
	struct replace_job *job = r->first;
	char name[40];

	if (r->retry_ns != 0 && io_now_ns(r->io) < r->retry_ns)
		return 0;
	r->retry_ns = 0;
	r->written = r->verified = r->piece_from = r->piece_to = r->crc = 0;
	r->source = (struct gap_reader){ .around = buf_span(&job->bytes), .gap = job->gap };
	if (job->gap)
		job->gap->rewind(job->gap);
	temporary(job, name);
	int res = prepare(r, name);
	if (errno_is_full(res) && r->make_room && r->make_room(r->ctx, job->size))
		res = prepare(r, name);
	if (res == 0) {
		submit(r, IO_WRITE);
		return 0;
	}
	if (!errno_is_full(res))
		return res;
	job->res = -ENOSPC;
	if (job->droppable)
		finish(r, false);
	else
		r->retry_ns = io_now_ns(r->io) + REPLACE_RETRY_MS * 1000000ull;
	return 0;
}

static int publish(struct replace *r)
{
	char name[40];

	temporary(r->first, name);
	r->io->v->close(r->io, r->file);
	r->file = -1;
	int res = r->io->v->rename(r->io, name, r->first->name);
	if (res == 0)
		res = r->io->v->sync_dir(r->io);
	if (res == 0)
		finish(r, true);
	return res;
}

/* The new file cannot be trusted, so the old one stays. */
static int reject(struct replace *r, int res)
{
	char name[40];

	temporary(r->first, name);
	r->io->v->close(r->io, r->file);
	r->file = -1;
	(void)r->io->v->unlink(r->io, name); /* otherwise the next job or the next start removes it */
	r->first->res = res;
	finish(r, false);
	return 0;
}

/* Takes one piece that was read back. */
static int verify(struct replace *r)
{
	const struct replace_job *job = r->first;

	if (r->result < 0)
		return reject(r, (int)r->result);
	size_t left = job->size - r->verified, got = (size_t)r->result >= left ? left : (size_t)r->result / DISK_BLOCK * DISK_BLOCK;
	size_t unsummed = r->verified == 0 ? MIN_OF(job->crc_from, got) : 0;
	r->stuck = got == 0 ? r->stuck + 1 : 0;
	if (r->stuck > 16 || memcmp(r->piece, job->bytes.data, unsummed) != 0)
		return reject(r, -EBADMSG);
	r->crc = crc32c(r->crc, span_of(r->piece + unsummed, got - unsummed));
	r->verified += got;
	if (got == left)
		return r->crc == job->crc ? publish(r) : reject(r, -EBADMSG);
	submit(r, IO_READ);
	return 0;
}

int replace_drive(struct replace *r)
{
	if (!r->completed)
		return r->first && r->step == REPLACE_IDLE ? start(r) : 0;
	r->completed = false;
	/* Not so a sync: whatever it failed with, the next one may report success for data that is gone. */
	if (r->op.kind != IO_SYNC && (r->result == -EINTR || r->result == -EAGAIN)) {
		submit(r, r->op.kind);
		return 0;
	}
	if (r->op.kind == IO_READ)
		return verify(r);
	if (r->result < 0)
		return (int)r->result;
	if (r->op.kind == IO_SYNC && r->first->crc_from > 0) {
		submit(r, IO_READ);
		return 0;
	}
	if (r->op.kind == IO_SYNC)
		return publish(r);
	r->stuck = r->result < DISK_BLOCK ? r->stuck + 1 : 0;
	if (r->stuck > 16)
		return -EIO;
	r->written += (size_t)r->result / DISK_BLOCK * DISK_BLOCK;
	bool whole = r->written >= r->first->size;
	int res = whole ? r->io->v->truncate(r->io, r->file, r->first->size) : 0;
	if (res == 0)
		submit(r, whole ? IO_SYNC : IO_WRITE);
	return res;
}

void replace_free(struct replace *r)
{
	ENSURE(!r->busy);
	free(r->piece);
	buf_free(&r->source.piece);
	if (r->file >= 0)
		r->io->v->close(r->io, r->file);
	while (r->first) {
		struct replace_job *job = r->first;
		r->first = job->next;
		buf_free(&job->bytes);
		free(job);
	}
	*r = (struct replace){ .file = -1 };
}
