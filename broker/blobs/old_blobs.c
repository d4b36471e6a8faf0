/* broker/blobs/old_blobs.c: see old_blobs.h. */
#include "old_blobs.h"

#include <errno.h>

#include "broker/session/session.h"
#include "broker/state/blob_index.h"
#include "storage/log/group.h"

enum { DIRS_AT_ONCE = 64, FILES_AT_ONCE = 4096, RETRY_S = 30 };

struct look { struct old_blobs *o; const struct blobs *index; uint32_t files; };

static void look_at_file(void *ctx, const struct blob_key *key, const char *path)
{
	struct look *look = ctx;
	struct old_blobs *o = look->o;
	look->files++;
	o->highest = MAX_OF(o->highest, key->number);
	if (key->number >> 32 < o->term && !blobs_by_number(look->index, key->number))
		(void)snprintf((char *)buf_extend(&o->paths, BLOB_LOCAL_NAME), BLOB_LOCAL_NAME, "%s", path);
}

static void note_result(struct old_blobs *o, int64_t res)
{
	if (res < 0 && res != -ENOENT)
		o->failure = (int)res;
}

static void unlink_last(struct old_blobs *o);

static void unlinked(struct io_op *op, int64_t res)
{
	struct old_blobs *o = op->ctx;
	note_result(o, res);
	o->paths.len -= BLOB_LOCAL_NAME;
	unlink_last(o);
}

static void unlink_last(struct old_blobs *o)
{
	o->busy = o->paths.len > 0 && !o->io->v->pinned(o->io); /* a backup may still copy the file */
	if (!o->busy)
		return;
	o->unlink = (struct io_op){ .kind = IO_UNLINK, .data = o->paths.data + o->paths.len - BLOB_LOCAL_NAME, .done = unlinked, .ctx = o };
	io_submit(o->io, &o->unlink);
}

static bool begins_pass(struct old_blobs *o, struct shard *s)
{
	const uint64_t term = s->leads ? s->epoch : log_standing(s->log).index_term, now_ns = io_now_ns(o->io);
	if (o->failure != 0) {
		shard_note(s, SHARD_WARN, "blobs", "removal", "text=cannot delete old files in \"blobs\": %s", strerror(-o->failure));
		o->retry_ns = now_ns + RETRY_S * 1000000000ull;
		o->failure = 0;
	}
	if (now_ns < o->retry_ns)
		return false;
	const bool is_due = blobs_take_lowest_ended(tasks_blobs(s->tasks)) <= o->highest || term != o->term || o->retry_ns != 0;
	o->term = term;
	o->retry_ns = 0;
	return is_due && o->io->v->size_of(o->io, "blobs") == -EISDIR;
}

void old_blobs_sweep(struct old_blobs *o, struct shard *s)
{
	struct look look = { .o = o, .index = tasks_blobs(s->tasks) };
	o->io = s->io;
	if (o->busy)
		return;
	if (o->paths.len == 0 && (o->dir > 0 || begins_pass(o, s))) {
		const uint32_t end = MIN_OF(o->dir + DIRS_AT_ONCE, (uint32_t)BLOB_FOLDERS);
		for (; o->dir < end && look.files < FILES_AT_ONCE; o->dir++)
			note_result(o, blob_local_walk(o->io, o->dir, look_at_file, &look));
		o->dir %= BLOB_FOLDERS;
	}
	unlink_last(o);
}

void old_blobs_free(struct old_blobs *o)
{
	o->paths.len = MIN_OF(o->paths.len, (size_t)BLOB_LOCAL_NAME);
	while (o->busy)
		(void)io_reap(o->io, UINT64_MAX);
	buf_free(&o->paths);
}
