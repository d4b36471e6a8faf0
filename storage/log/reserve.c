/* storage/log/reserve.c: room on the disk that nobody else can take: the file "reserve", which has no content.
 *
 * A full disk gets room when segments are deleted, and before that goes a checkpoint that does not name them. That takes a new
 * segment, for a checkpoint ends with one, and room for the state. So both are kept, as a file: other programs fill disks, too.
 *
 * Data flow: no room for a file of the log -> RESERVE gives back what it needs -> checkpoint -> discard -> once a second: whole again.
 *
 * 1. It is never read, and may be missing, or of any size.
 * 2. Nothing but a start, a checkpoint, ours or another member's, and what has to be written before one, gets room from it. */
#include <errno.h>

#include "member.h"

enum { RESERVE_LEAST = 1 << 20 }; /* the small files, and what the file system needs for itself */
static const char file_name[] = "reserve";

static uint64_t least(const struct log *log)
{
	return MIN_OF((uint64_t)RESERVE_LEAST, log->config.segment_bytes / 8);
}

uint64_t reserve_wanted(const struct log *log)
{
	uint64_t checkpoint = log->checkpoint_bytes + MAX_OF(log->checkpoint_bytes, log->growth_bytes);
	uint64_t state = checkpoint + 2 * log->index_bytes + least(log);

	return align_up((size_t)(log->config.segment_bytes + state), DISK_BLOCK);
}

void reserve_find(struct log *log)
{
	int64_t bytes = log->config.io->v->size_of(log->config.io, file_name);

	log->reserve_bytes = bytes > 0 ? (uint64_t)bytes : 0;
}

/* 0, or -errno: then it is as large as it can be. */
static int resize(struct log *log, uint64_t bytes)
{
	struct io *io = log->config.io;
	int file = io->v->open(io, file_name, log->reserve_bytes == 0 ? IO_CREATE : 0);

	if (file == -EEXIST)
		file = io->v->open(io, file_name, 0);
	if (file < 0)
		return file;
	int res = bytes > log->reserve_bytes ? io->v->allocate(io, file, bytes) : io->v->truncate(io, file, bytes);
	io->v->close(io, file);
	return res;
}

void reserve_fill(struct log *log)
{
	struct segments *s = &log->segments;
	uint64_t wanted = reserve_wanted(log), missing = wanted - MIN_OF(wanted, log->reserve_bytes);
	uint64_t more = MIN_OF(missing, s->free_bytes / DISK_BLOCK * DISK_BLOCK);

	if (log->member && log->member->stuck_ms != 0) /* see install_make_room */
		return;
	/* The next segment comes first, where there is room for it. A small piece is not worth a try each time. */
	if (missing == 0 || (s->next == NEXT_NONE && s->free_bytes >= log->config.segment_bytes) || more < MIN_OF(missing, least(log)))
		return;
	int res = resize(log, log->reserve_bytes + more);
	if (res < 0 && more > least(log)) { /* not all that is free is to be had */
		more -= least(log);
		res = resize(log, log->reserve_bytes + more);
	}
	if (res == 0)
		log->reserve_bytes += more;
	segments_sample(s, s->sampled_ms, true);
}

void reserve_give_all(struct log *log)
{
	if (log->reserve_bytes > 0 && log->config.io->v->unlink(log->config.io, file_name) == 0)
		log->reserve_bytes = 0;
}

bool reserve_give(struct log *log, uint64_t bytes)
{
	struct segments *s = &log->segments;
	struct io *io = log->config.io;
	bool was_full = s->full;

	segments_sample(s, s->sampled_ms, true);
	s->full = was_full && s->free_bytes < log->config.segment_bytes; /* else each refusal would be followed by a try to make a segment */
	bytes += least(log) / 8; /* not all that is free is to be had */
	if (log->reserve_bytes == 0 || s->free_bytes + log->reserve_bytes < bytes)
		return false;
	uint64_t more = align_up((size_t)(bytes - MIN_OF(bytes, s->free_bytes)), DISK_BLOCK);
	uint64_t left = log->reserve_bytes - MIN_OF(log->reserve_bytes, more);
	int res = left > 0 ? resize(log, left) : -ENOSPC;
	if (res < 0) { /* some file systems need room to make a file smaller */
		left = 0;
		res = io->v->unlink(io, file_name);
	}
	if (res < 0 && res != -ENOENT)
		return false;
	log->reserve_bytes = left;
	segments_sample(s, s->sampled_ms, true);
	return true;
}

bool reserve_give_some(struct log *log, uint64_t bytes)
{
	if (log->reserve_bytes == 0)
		return false;
	if (!reserve_give(log, bytes))
		reserve_give_all(log);
	return true;
}

int reserve_replace_file(struct log *log, const char *name, struct span bytes)
{
	int res = io_replace_file(log->config.io, name, bytes);

	return errno_is_full(res) && reserve_give_some(log, bytes.len) ? io_replace_file(log->config.io, name, bytes) : res;
}
