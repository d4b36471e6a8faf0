/* broker/history/writer.c: moves the backlog into files, commits them with a manifest, and deletes old files.
 *
 * `advance` picks the next thing to do. At most one transfer is under way, and no row is taken meanwhile. Rows are synced only when their
 * file is closed or a manifest is written, because until then the log can make them again. */
#include <errno.h>

#include "broker/tasks/finished/finished.h"
#include "history_impl.h"
#include "wire/base/crc32c.h"

enum { COMMIT_MS = 5000, TIDY_MS = 1000, PAUSE_MS = 1000, FILE_AGE_MIN_MS = 3600 * 1000, FILE_AGE_DIVISOR = 8, SECTOR_BYTES = 512 };
enum { FLUSH_BYTES = 256 << 10, TAKE_BYTES_MAX = 4 << 20, TAKE_ROWS_MIN = 1024, TAKE_ROWS_MAX = 8192, FILE_BYTES_USUAL = 8 << 20 };

/* ---- failures ---- */

static void sync_directory(struct history *h, const char *name, void (*done)(struct transfer *t, int res))
{
	const union { const char *name; void *data; } argument = { name }; /* the operation only reads it */
	transfer_start(&h->transfer, IO_SYNC_DIR, -1, argument.data, 0, 0, done);
}

static void failed(struct history *h, const char *what, int res)
{
	if (!h->failing)
		history_note(h, "write_failed", "cannot %s: %s; the history has a gap, and the broker goes on", what, strerror(-res));
	h->failing = true;
	h->pause_ms = h->now_ms + PAUSE_MS;
	h->stats.io_errors_total++;
}

void stream_reset(struct history *h, struct stream *s)
{
	if (s->file && s->fd >= 0)
		h->config.io->v->close(h->config.io, s->fd);
	chunk_free(&s->chunk);
	buf_free(&s->out);
	*s = (struct stream){ .fd = -1 };
}

/* Closes the file without summaries, with only its first `bytes`. */
static void stream_fail(struct history *h, struct stream *s, uint32_t bytes, const char *what, int res)
{
	struct history_file *f = s->file;
	failed(h, what, res);
	history_lose(h, f->e.stream, f->e.settled_high, f->e.task_high);
	f->e.bytes = bytes;
	f->e.summary_bytes = 0;
	if (bytes == 0 || h->config.io->v->truncate(h->config.io, s->fd, bytes) < 0) { /* an erasure would not find the rest */
		file_doom(h, f);
		return;
	}
	chunk_close(&s->chunk, &f->summaries);
	file_set_summaries(h, f);
	stream_reset(h, s);
}

/* ---- rows ---- */

static bool stream_open(struct history *h, struct stream *s)
{
	struct io *io = h->config.io;
	char name[FILE_NAME_BYTES];
	if (h->file_count == 0 && log_shortage(h->log, h->config.disk_margin) > 0) { /* the log needs what is left */
		h->pause_ms = h->now_ms + PAUSE_MS;
		return false;
	}
	uint32_t number = h->next_number++;
	rows_name(name, number);
	int res = io->v->mkdir(io, HISTORY_DIR);
	s->fd = res < 0 ? res : io->v->open(io, name, IO_CREATE);
	if (s->fd < 0) {
		failed(h, "create a file of the history", s->fd);
		return false;
	}
	uint8_t stream = (uint8_t)(s - h->streams);
	s->file = file_add(h, &(struct file_entry){ .number = number, .stream = stream, .spare = stream_spare(stream),
						    .created_ms = h->time_ms });
	s->file->until_low = UINT64_MAX;
	h->exists = h->names_changed = true;
	return true;
}

/* Small enough that deleting one file takes little of the history, and that a start soon has read the open ones. */
static uint64_t file_bytes_max(const struct history *h)
{
	uint64_t all = h->config.size_max;
	return MAX_OF(MIN_OF(all / 16, (uint64_t)FILE_BYTES_USUAL), MIN_OF(all / 512, (uint64_t)FILE_BYTES_MAX));
}

/* A file is deleted as a whole, so it takes rows only for a fraction of their lifetime. */
static bool is_old(const struct history *h, const struct file_entry *e)
{
	uint64_t age_ms = h->time_ms - MIN_OF(h->time_ms, e->created_ms), left_ms = e->until_ms - MIN_OF(e->until_ms, h->time_ms);
	return age_ms > MAX_OF((uint64_t)FILE_AGE_MIN_MS, left_ms / FILE_AGE_DIVISOR);
}

static void stream_close(struct history *h, struct stream *s)
{
	chunk_close(&s->chunk, &s->file->summaries);
	buf_append(&s->out, s->file->summaries.data, s->file->summaries.len);
	s->closing = h->flushing = true;
}

/* Copies the last row, which has `size` bytes, for the entry's followers that fit into its chunk and file. Returns how many. */
static uint32_t take_copies(struct history *h, struct stream *s, const struct waiting *w, uint32_t size)
{
	const uint64_t most = file_bytes_max(h), file_room = most - MIN_OF(most, s->file->e.bytes + s->out.len);
	uint32_t count = (uint32_t)MIN_OF((uint64_t)MIN_OF(h->copyable.count, chunk_room(&s->chunk, size)), (file_room + size - 1) / size);
	count = row_put_copies(&s->out, size, w->outcome_bytes, w->task, h->copyable.sizes, count);
	chunk_add_copies(&s->chunk, h->m.store, size, w->task, count);
	return count;
}

/* Returns how many tasks of the entry it has taken. 0: its records are being read. */
static uint32_t take_rows(struct history *h, const struct waiting *w)
{
	struct stream *s = &h->streams[w->stream];
	if (h->now_ms < h->pause_ms || (!s->file && !stream_open(h, s))) {
		history_lose(h, w->stream, w->settled_ms, w->task);
		h->stats.dropped_total++;
		return 1;
	}
	struct file_entry *e = &s->file->e;
	size_t start = s->out.len;
	e->until_ms = MAX_OF(e->until_ms, w->until_ms);
	s->file->until_low = MIN_OF(s->file->until_low, w->until_ms);
	if (!backlog_build_row(h, &s->out))
		return 0;
	const uint32_t size = (uint32_t)(s->out.len - start);
	chunk_add(&s->chunk, h->m.store, e->bytes + (uint32_t)start, size, &h->built);
	const uint32_t rows = 1 + (h->copyable.count > 0 ? take_copies(h, s, w, size) : 0);
	e->rows += rows;
	e->settled_high = MAX_OF(e->settled_high, w->settled_ms);
	e->task_high = MAX_OF(e->task_high, w->task + rows - 1);
	h->stats.written_total += rows;
	h->changed = true;
	if (chunk_is_full(&s->chunk))
		chunk_close(&s->chunk, &s->file->summaries);
	if (e->bytes + s->out.len >= file_bytes_max(h) || is_old(h, e))
		stream_close(h, s);
	return rows;
}

static void rows_written(struct transfer *t, int res)
{
	struct history *h = t->h;
	struct stream *s = h->busy_stream;
	struct history_file *f = s->file;
	if (res < 0) {
		stream_fail(h, s, f->e.bytes, "write the history", res);
		return;
	}
	if (s->closing) {
		f->e.summary_bytes = (uint32_t)f->summaries.len;
		f->e.summary_crc = crc32c(0, buf_span(&f->summaries));
	}
	f->e.bytes += (uint32_t)s->out.len - f->e.summary_bytes;
	h->tidy_ms = MIN_OF(h->tidy_ms, s->closing || s->out.len >= FLUSH_BYTES / 4 ? 0 : h->now_ms + TIDY_MS);
	s->out.len = 0;
	if (s->out.cap > 2 * (size_t)FLUSH_BYTES)
		buf_free(&s->out);
	h->failing = false;
}

static void rows_synced(struct transfer *t, int res)
{
	struct history *h = t->h;
	struct stream *s = h->busy_stream;
	if (res < 0) {
		stream_fail(h, s, s->synced, "sync the history", res);
		return;
	}
	s->synced = s->file->e.bytes;
	if (s->closing) {
		file_set_summaries(h, s->file);
		stream_reset(h, s);
	}
}

/* Starts the next write or sync that a flush, the closing of a file or a commit needs. False if there is none. */
static bool write_streams(struct history *h)
{
	for (struct stream *s = h->streams; h->flushing && s < h->streams + STREAMS; s++)
		if (s->out.len > 0) {
			h->busy_stream = s;
			transfer_start(&h->transfer, IO_WRITE, s->fd, s->out.data, s->out.len, s->file->e.bytes, rows_written);
			return true;
		}
	if (h->flushing && h->erasure.stage == ERASURE_NONE)
		h->visible = h->taken;
	h->flushing = false;
	for (struct stream *s = h->streams; s < h->streams + STREAMS; s++)
		if (s->closing || (h->commit.stage == COMMIT_ROWS && s->file && s->synced < s->file->e.bytes)) {
			h->busy_stream = s;
			transfer_start(&h->transfer, IO_SYNC, s->fd, NULL, 0, 0, rows_synced);
			return true;
		}
	return false;
}

/* ---- the manifest ---- */

/* Checkpoints go on also after a failure. The next start then sees that the manifest is behind the checkpoint, and reports the gap. */
static void commit_end(struct history *h, int res)
{
	if (res < 0)
		failed(h, "write the manifest of the history", res);
	else
		h->m.through = h->commit.through;
	h->unsaved_gap_ms = res < 0 ? h->unsaved_gap_ms : 0;
	h->m.sequence += res == 0 && h->exists; /* after a failure, the other manifest is the only good one */
	h->changed = h->exists && (h->changed || res < 0);
	h->released = h->wanted > h->covered;
	h->covered = h->commit.through;
	h->commit.stage = COMMIT_NONE;
	h->commit_ms = h->now_ms + COMMIT_MS;
	buf_free(&h->commit.bytes);
}

static void manifest_synced(struct transfer *t, int res)
{
	t->h->config.io->v->close(t->h->config.io, t->h->commit.fd);
	commit_end(t->h, res);
}

static void manifest_written(struct transfer *t, int res)
{
	if (res < 0)
		manifest_synced(t, res);
	else
		transfer_start(t, IO_SYNC, t->h->commit.fd, NULL, 0, 0, manifest_synced);
}

static void names_synced(struct transfer *t, int res)
{
	if (res < 0)
		commit_end(t->h, res);
	else if (++t->h->commit.stage == COMMIT_MANIFEST)
		t->h->names_changed = false;
}

/* Creates the file of the next manifest if it is missing. */
static int manifest_prepare(struct history *h)
{
	struct io *io = h->config.io;
	manifest_name(h->name, h->m.sequence + 1);
	if (io->v->size_of(io, h->name) >= 0)
		return 0;
	int res = io->v->mkdir(io, HISTORY_DIR), fd = res < 0 ? res : io->v->open(io, h->name, IO_CREATE);
	if (fd >= 0)
		io->v->close(io, fd);
	h->names_changed = true;
	return MIN_OF(fd, 0);
}

/* A leader applies entries before its own disk has them. If the manifest covered those, a crash would add their rows a second time. */
static bool commit_awaits_log(const struct history *h)
{
	return h->commit.stage != COMMIT_NONE && log_durable(h->log) < MIN_OF(h->commit.through, log_applied(h->log));
}

static void commit_step(struct history *h)
{
	if (commit_awaits_log(h))
		return;

	int res = h->exists && h->commit.stage == COMMIT_ROWS ? manifest_prepare(h) : 0;
	if (!h->exists || res < 0) {
		commit_end(h, res);
		return;
	}
	if (h->commit.stage == COMMIT_ROWS)
		h->commit.stage = h->names_changed ? COMMIT_NAMES : COMMIT_MANIFEST;
	if (h->commit.stage != COMMIT_MANIFEST) {
		sync_directory(h, h->commit.stage == COMMIT_NAMES ? HISTORY_DIR : "", names_synced);
		return;
	}
	h->commit.fd = h->config.io->v->open(h->config.io, h->name, 0);
	if (h->commit.fd < 0) {
		commit_end(h, h->commit.fd);
		return;
	}
	manifest_encode(h, h->commit.through, UINT32_MAX, &h->commit.bytes);
	h->changed = false;
	transfer_start(&h->transfer, IO_WRITE, h->commit.fd, h->commit.bytes.data, h->commit.bytes.len, 0, manifest_written);
}

/* A crash can spoil the whole sector that an append begins in, so committed rows must not share one with later rows. */
static void stream_pad(struct history *h, struct stream *s)
{
	size_t end = s->file ? s->file->e.bytes + s->out.len : 0;
	if (end == s->synced || end % SECTOR_BYTES == 0)
		return;
	size_t size = align_up(end + ROW_BYTES_MIN, SECTOR_BYTES) - end;
	row_seal(memset(buf_extend(&s->out, size), 0, size), size, 0);
	chunk_add(&s->chunk, h->m.store, (uint32_t)end, (uint32_t)size, NULL);
	if (chunk_is_full(&s->chunk))
		chunk_close(&s->chunk, &s->file->summaries);
}

/* A manifest can be written only between two log entries. `next` is the first entry of the backlog, or NULL. */
static bool commit_if_due(struct history *h, const struct waiting *next)
{
	if (next && next->index == h->taken_index)
		return false;
	uint64_t through = MAX_OF(next ? next->index - 1 : log_applied(h->log), h->m.through);
	if ((h->wanted <= h->covered || through < h->wanted) && (!h->changed || h->now_ms < h->commit_ms))
		return false;
	for (struct stream *s = h->streams; s < h->streams + STREAMS; s++)
		stream_pad(h, s);
	h->commit.through = through;
	h->commit.stage = COMMIT_ROWS;
	return h->flushing = true;
}

bool history_covers(struct history *h, uint64_t index)
{
	if (!h->exists && h->added == h->taken && tasks_newest(h->config.tasks) == 0)
		return true;

	h->exists = true; /* without a manifest, the next start could not tell an empty history from a lost one */
	h->wanted = MAX_OF(h->wanted, index);
	return index <= h->covered;
}

/* ---- deleting ---- */

static void unlinks_synced(struct transfer *t, int res)
{
	struct history *h = t->h;
	(void)res; /* a file that comes back is not in the manifest, and goes again */
	h->unlinked = false;
	h->erased_whole = h->erased_whole && h->doomed.len > 0;
	h->tidy_ms = 0;
}

static void unlinked(struct transfer *t, int res)
{
	struct history *h = t->h;
	if (res < 0 && res != -ENOENT) {
		h->stats.io_errors_total++;
		h->unlink_ms = h->now_ms + PAUSE_MS;
		history_note(h, "delete_failed", "cannot delete %s: %s", h->name, strerror(-res));
		return;
	}
	h->doomed.len -= sizeof(uint32_t);
	h->unlinked = true;
}

/* False if there is nothing to delete now. */
static bool delete_step(struct history *h)
{
	uint32_t number;
	if (h->doomed.len > 0 && h->now_ms >= h->unlink_ms && h->config.io->v->pinned(h->config.io))
		h->unlink_ms = h->now_ms + PAUSE_MS;
	if (h->doomed.len > 0 && h->now_ms >= h->unlink_ms) {
		memcpy(&number, h->doomed.data + h->doomed.len - sizeof number, sizeof number);
		rows_name(h->name, number);
		transfer_start(&h->transfer, IO_UNLINK, -1, h->name, 0, 0, unlinked);
	} else if (h->unlinked) {
		sync_directory(h, HISTORY_DIR, unlinks_synced);
	}
	return h->transfer.busy;
}

/* Scratch rows go first, then the other spare ones, and then the stream that takes the most space. Copied files are older than their
 * numbers say. */
static bool goes_before(const struct file_entry *a, const struct file_entry *b, const uint64_t bytes[STREAMS])
{
	if (a->spare != b->spare)
		return a->spare > b->spare;
	if (a->stream != b->stream)
		return bytes[a->stream] > bytes[b->stream];
	return a->closed > b->closed || (a->closed && a->created_ms < b->created_ms);
}

/* Dooms one file, and returns its size. */
static uint64_t trim(struct history *h, uint64_t bytes[STREAMS], bool for_disk)
{
	const char *why = for_disk ? "the disk is nearly full" : "history_max is reached";
	struct history_file *f = h->files[0];
	for (uint32_t i = 1; i < h->file_count; i++)
		if (goes_before(&h->files[i]->e, &f->e, bytes))
			f = h->files[i];
	uint64_t size = (uint64_t)f->e.bytes + f->e.summary_bytes;
	if (!f->e.spare && h->stats.trimmed_files_total++ == 0)
		history_note(h, "trimmed", "%s, so the oldest tasks of the history are deleted before their time", why);
	bytes[f->e.stream] -= size;
	history_lose(h, f->e.stream, f->e.settled_high, f->e.task_high);

	if (for_disk && !f->e.spare && f->e.stream < STREAMS_PROMISED)
		history_note_hole(h, h->m.complete_ms[f->e.stream], f->e.until_ms);
	h->is_at_limit = h->is_at_limit || (!for_disk && !f->e.spare);
	file_doom(h, f);
	return size;
}

/* `total` is the size of the history before `freed` bytes of it went for a full disk. */
static void look_at_hole(struct history *h, uint64_t total, uint64_t freed)
{
	struct hole *hole = &h->hole;
	if (hole->gap_ms == 0 || hole->until_ms <= h->time_ms) {
		*hole = (struct hole){ .gap_ms = 0 };
		return;
	}

	/* A copy lies beside this node's own files until it is complete. */
	hole->bytes = MAX_OF(hole->bytes, freed > 0 ? total : 0);
	const uint64_t needed = h->config.disk_margin + hole->bytes + total - MIN_OF(total, freed);
	hole->lacks_space = h->copy.list.len == 0 && log_shortage(h->log, needed) > 0;
}

static void look_at_oversized_copy(struct history *h)
{
	if (h->oversized.bytes == 0)
		return;

	const bool has_shrunk = h->oversized.until_ms <= h->time_ms;
	if (has_shrunk || log_shortage(h->log, h->config.disk_margin + h->oversized.bytes) == 0)
		h->oversized.bytes = 0;
}

static void tidy(struct history *h)
{
	uint64_t bytes[STREAMS] = { 0 }, total = 0, freed = 0, replaced = 0;
	for (uint32_t i = h->file_count; i-- > 0;) {
		struct history_file *f = h->files[i];
		if (f->e.until_ms <= h->time_ms) {
			file_doom(h, f);
			continue;
		}
		bytes[f->e.stream] += (uint64_t)f->e.bytes + f->e.summary_bytes;
		total += (uint64_t)f->e.bytes + f->e.summary_bytes;
		if (h->copy.list.len > 0 && f->e.number < h->copy.own_below) /* the copy's end deletes it */
			replaced += (uint64_t)f->e.bytes + f->e.summary_bytes;
	}
	while (h->file_count > 0 && total > replaced && total - replaced > h->config.size_max)
		total -= trim(h, bytes, false);
	uint64_t shortage = h->doomed.len == 0 ? log_shortage(h->log, h->config.disk_margin) : 0;
	while (h->file_count > 0 && freed < shortage)
		freed += trim(h, bytes, true);

	h->is_at_limit = h->is_at_limit && total >= h->config.size_max / 2;
	look_at_hole(h, total, freed);
	look_at_oversized_copy(h);

	bool undeletable = h->unlink_ms != 0 && h->now_ms < h->unlink_ms + PAUSE_MS; /* this runs just before the next try */
	log_set_reclaimable(h->log, undeletable ? 0 : total);
	const bool awaits_copy = h->hole.gap_ms > 0 || h->oversized.bytes > 0;
	h->tidy_ms = h->file_count + h->doomed.len > 0 || awaits_copy ? h->now_ms + TIDY_MS : UINT64_MAX;
}

/* ---- the turn ---- */

/* Takes from the backlog until something else has to be done. Returns true if it has stopped only for this turn. */
static bool take(struct history *h)
{
	uint64_t rows = MIN_OF(MAX_OF((h->added - h->taken) / 2, (uint64_t)TAKE_ROWS_MIN), (uint64_t)TAKE_ROWS_MAX);
	size_t unwritten = 0;
	bool more = false;
	for (uint32_t taken;; rows -= MIN_OF(rows, (uint64_t)taken)) {
		const struct waiting *w = backlog_first(h);
		unwritten = h->streams[0].out.len + h->streams[1].out.len + h->streams[2].out.len + h->streams[3].out.len;
		if (h->flushing || commit_if_due(h, w) || !w)
			break;
		if (is_erasure(w)) {
			erasure_begin(h);
			h->flushing = true;
			break;
		}
		more = rows == 0 || unwritten >= TAKE_BYTES_MAX;
		if (more || (taken = take_rows(h, w)) == 0)
			break;
		backlog_pop(h, taken);
	}
	h->flushing = h->flushing || unwritten >= FLUSH_BYTES || (h->awaited > h->visible && h->taken >= h->awaited);
	return more;
}

/* Does what has to come before more rows are taken. False if there was nothing. */
static bool advance(struct history *h)
{
	if (write_streams(h))
		return true;
	if (h->erasure.stage != ERASURE_NONE) {
		erasure_step(h);
		return true;
	}
	if (h->commit.stage != COMMIT_NONE) {
		commit_step(h);
		return true;
	}
	for (struct stream *s = h->streams; s < h->streams + STREAMS; s++)
		if (s->file && s->file->e.number < h->sealed.below) {
			stream_close(h, s);
			return true;
		}
	if (h->now_ms >= h->tidy_ms)
		tidy(h);
	return delete_step(h);
}

bool history_run(struct history *h, uint64_t now_ms, uint64_t time_ms)
{
	uint64_t visible = h->visible;
	bool more = false;
	h->now_ms = now_ms;
	h->time_ms = time_ms;
	if (h->transfer.busy || now_ms < h->erasure.retry_ms || commit_awaits_log(h) ||
	    (h->resting && h->added == h->taken && h->awaited <= visible && h->wanted <= h->covered && now_ms < history_next_ms(h)))
		return false;
	if (advance(h)) {
		more = true;
	} else {
		more = take(h);
		more = (h->flushing && advance(h)) || more;
	}
	more = (more && !h->transfer.busy) || h->released || (visible < h->awaited && h->visible > visible);
	h->released = false;
	h->resting = !more && !h->transfer.busy;
	return more;
}

uint64_t history_next_ms(const struct history *h)
{
	if (h->transfer.busy || commit_awaits_log(h))
		return UINT64_MAX;
	if (h->erasure.retry_ms != 0)
		return h->erasure.retry_ms;
	if (h->stuck_ms != 0)
		return h->now_ms + TIDY_MS;
	return MIN_OF(h->tidy_ms, h->changed ? h->commit_ms : UINT64_MAX);
}

void history_start(struct history *h)
{
	struct io *io = h->config.io;
	struct log_stats log;
	if (h->started)
		return;
	h->started = true;
	log_get_stats(h->log, &log);
	if (h->m.through > log.index) { /* a restored backup has copied the history after the log */
		h->m.through = log.index;
		h->covered = 0; /* the old manifest would make a replay skip the next entries */
		h->changed = true;
	}
	if (h->erasures_added > archive_erased_count(h->config.tasks) && log_applied(h->log) >= h->m.through)
		h->erasures_added = h->m.erasures = archive_erased_count(h->config.tasks);
	for (struct stream *s = h->streams; s < h->streams + STREAMS; s++) {
		if (!s->file)
			continue;
		rows_name(h->name, s->file->e.number);
		s->fd = io->v->open(io, h->name, 0);
		int res = s->fd < 0 ? s->fd : io->v->truncate(io, s->fd, s->file->e.bytes);
		if (res < 0)
			stream_fail(h, s, 0, "open a file of the history", res);
	}
}

void history_catch_up(struct history *h, uint64_t index)
{
	history_start(h);
	while (!history_covers(h, index) && history_run(h, io_now_ns(h->config.io) / 1000000, log_time_ms(h->log)))
		continue;
}
