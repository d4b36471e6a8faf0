/* storage/log/segment.c: owns the segment files. See segment.h.
 *
 * Data flow: log.c writes to `file` at `end`; log_cache.c reads through segments_reader; recovery fills the table.
 *
 * 1. A file exists durably (sync_dir) before anything is written to it.
 * 2. Zeros never race with a batch: segments_may_write says no while a zero write overlaps, and they go only where no batch
 *    has been: in front of `end` by SEGMENT_ZERO_GAP, so that a small batch does not have to wait for them. A large one that
 *    does is written before the next of them.
 * 3. Zeros never reach a sealed segment: it is sealed after they are back (segments_zeroing), or they would make it grow.
 * 4. A file with a read in flight is not closed.
 * 5. A synced write also waits for all zeros that the disk has accepted before it. So they come no faster than the batches use them, and
 *    each piece has its own sync (docs/adr/0073). */
#include "segment.h"

#include <errno.h>

#include "wire/base/limits.h"

void segment_name(char out[SEGMENT_NAME_MAX], uint32_t number, const char *ext)
{
	(void)snprintf(out, SEGMENT_NAME_MAX, "seg-%08x.%s", number, ext);
}

uint32_t segment_number(const char *name, const char *ext)
{
	uint32_t number = 0;

	if (strncmp(name, "seg-", 4) != 0 || strlen(name) != 16 || name[12] != '.' || strcmp(name + 13, ext) != 0)
		return 0;
	for (int i = 4; i < 12; i++) {
		char c = name[i];
		uint32_t digit = c >= '0' && c <= '9' ? (uint32_t)(c - '0')
				 : c >= 'a' && c <= 'f' ? (uint32_t)(c - 'a') + 10 : 16;
		if (digit == 16)
			return 0;
		number = number << 4 | digit;
	}
	return number;
}

bool errno_is_full(int64_t res)
{
	return res == -ENOSPC || res == -EDQUOT;
}

enum err err_of_res(int64_t res)
{
	return errno_is_full(res) ? ERR_DISK_FULL : ERR_IO;
}

void segments_init(struct segments *s, const struct log_config *config)
{
	*s = (struct segments){ .config = config, .next_file = -1, .zero_file = -1, .zero_at = UINT64_MAX };
}

static void close_file(struct segments *s, int *file)
{
	if (*file >= 0)
		s->config->io->v->close(s->config->io, *file);
	*file = -1;
}

void segments_free(struct segments *s)
{
	for (uint32_t i = 0; i < s->count; i++) {
		close_file(s, &s->at[i].reader);
		close_file(s, &s->at[i].writer);
	}
	close_file(s, &s->next_file);
	close_file(s, &s->zero_file);
	free(s->zeros);
	free(s->at);
	*s = (struct segments){ .next_file = -1, .zero_file = -1 };
}

struct segment *segments_add(struct segments *s, uint32_t number, uint64_t bytes, uint64_t file_bytes)
{
	ENSURE(number > 0);
	ENSURE(s->count == 0 || s->at[s->count - 1].number < number);
	if (s->count == s->cap) {
		s->cap = s->cap ? s->cap * 2 : 16;
		s->at = (struct segment *)realloc(s->at, size_mul(s->cap, sizeof *s->at));
		ENSURE(s->at != NULL);
	}
	s->at[s->count] = (struct segment){
		.number = number, .reader = -1, .writer = -1, .bytes = bytes, .file_bytes = file_bytes,
	};
	return &s->at[s->count++];
}

struct segment *segments_active(struct segments *s)
{
	ENSURE(s->count > 0 && s->at[s->count - 1].number == s->active);
	return &s->at[s->count - 1];
}

struct segment *segments_find(struct segments *s, uint32_t number)
{
	uint32_t low = 0, high = s->count;

	while (low < high) {
		uint32_t middle = low + (high - low) / 2;
		if (s->at[middle].number < number)
			low = middle + 1;
		else
			high = middle;
	}
	return low < s->count && s->at[low].number == number ? &s->at[low] : NULL;
}

/* Closes the reader that has been idle for longest. */
static bool close_oldest_reader(struct segments *s)
{
	struct segment *oldest = NULL;

	for (uint32_t i = 0; i < s->count; i++) {
		struct segment *segment = &s->at[i];
		if (segment->reader >= 0 && segment->reads == 0 && (!oldest || segment->used < oldest->used))
			oldest = segment;
	}
	if (!oldest)
		return false;
	close_file(s, &oldest->reader);
	s->readers--;
	return true;
}

int segments_reader(struct segments *s, struct segment *segment, uint64_t turn)
{
	segment->used = turn;
	if (segment->reader >= 0)
		return segment->reader;
	if (s->readers >= SEGMENT_READERS_MAX)
		(void)close_oldest_reader(s);
	char name[SEGMENT_NAME_MAX];
	segment_name(name, segment->number, "log");
	int file = s->config->io->v->open(s->config->io, name, IO_DIRECT | IO_READONLY);
	while ((file == -EMFILE || file == -ENFILE) && close_oldest_reader(s))
		file = s->config->io->v->open(s->config->io, name, IO_DIRECT | IO_READONLY);
	if (file < 0)
		return file;
	segment->reader = file;
	s->readers++;
	return file;
}

void segments_close_reader(struct segments *s, struct segment *segment)
{
	if (segment->reader >= 0)
		s->readers--;
	close_file(s, &segment->reader);
}

static void remove_entry(struct segments *s, struct segment *segment)
{
	segments_close_reader(s, segment);
	size_t index = (size_t)(segment - s->at);
	memmove(segment, segment + 1, (s->count - index - 1) * sizeof *segment);
	s->count--;
}

void segments_read_done(struct segments *s, uint32_t number)
{
	struct segment *segment = segments_find(s, number);

	ENSURE(segment != NULL);
	ENSURE(segment->reads > 0);
	segment->reads--;
	if (segment->ending == END_GONE && segment->reads == 0)
		remove_entry(s, segment);
}

void segments_gone(struct segments *s, struct segment *segment)
{
	segment->ending = END_GONE;
	if (segment->reads == 0)
		remove_entry(s, segment);
}

/* ---- the next one ---- */

static int create_next(struct segments *s, const char *name)
{
	struct io *io = s->config->io;

	int file = io->v->open(io, name, IO_CREATE | IO_DIRECT | IO_DSYNC);
	if (file < 0)
		return file;
	int res = io->v->allocate(io, file, s->config->segment_bytes);
	if (res == 0)
		res = io->v->sync_dir(io);
	if (res < 0) {
		io->v->close(io, file);
		return res;
	}
	return file;
}

int segments_prepare(struct segments *s)
{
	struct io *io = s->config->io;
	char name[SEGMENT_NAME_MAX];

	if (s->next != NEXT_NONE)
		return 0;
	if (s->full)
		return -ENOSPC;
	segment_name(name, s->active + 1, "log");
	int file = create_next(s, name);
	if (file == -EEXIST) {
		/* Left by an allocation that failed; recovery has removed anything that could matter. */
		int res = io->v->unlink(io, name);
		if (res < 0)
			return res;
		file = create_next(s, name);
	}
	if (errno_is_full(file)) {
		s->full = true;
		int res = io->v->unlink(io, name);
		return res < 0 && res != -ENOENT && !errno_is_full(res) ? res : -ENOSPC;
	}
	if (file < 0)
		return file;
	s->next_file = file;
	s->next = NEXT_ALLOCATED;
	return 0;
}

int segments_reuse(struct segments *s, const struct segment *dead)
{
	struct io *io = s->config->io;
	uint64_t size = s->config->segment_bytes;
	char from[SEGMENT_NAME_MAX], to[SEGMENT_NAME_MAX];

	if (s->next != NEXT_ALLOCATED || !dead->reusable || dead->wary || dead->reads > 0 || dead->bytes > size || dead->bytes < size / 4 * 3)
		return 0;
	if (dead->number <= s->reuse_above)
		return 0;
	segment_name(from, dead->number, "log");
	segment_name(to, s->active + 1, "log");
	int file = io->v->open(io, from, IO_DIRECT | IO_DSYNC | IO_SOLE);
	int res = file < 0 || io->v->allocate(io, file, size) < 0 ? -ENOSPC : io->v->rename(io, from, to);
	if (res < 0) {
		close_file(s, &file);
		return errno_is_full(res) ? 0 : res;
	}
	close_file(s, &s->next_file);
	s->next_file = file;
	s->next = NEXT_REUSED;
	res = io->v->sync_dir(io);
	return res < 0 ? res : 1;
}

int segments_rotate(struct segments *s)
{
	int res = segments_prepare(s);
	if (res < 0)
		return res;
	bool blank = s->next == NEXT_ALLOCATED;
	s->active++;
	s->end = 0;
	segments_add(s, s->active, 0, s->config->segment_bytes)->writer = s->next_file;
	segments_active(s)->reusable = true;
	s->next_file = -1;
	s->next = NEXT_NONE;
	s->zero_at = UINT64_MAX;
	if (blank)
		segments_zero_later(s);
	return 0;
}

void segments_wrote(struct segments *s, uint64_t len)
{
	s->end += len;
	s->batch_waits = false;
	s->batch_mean = (s->batch_mean * (SEGMENT_ZERO_WEIGHT - 1) + len) / SEGMENT_ZERO_WEIGHT;
}

static bool zeros_pay(const struct segments *s)
{
	return s->batch_mean <= s->config->segment_bytes / SEGMENT_ZERO_BATCHES && s->batch_mean <= SEGMENT_ZERO_MEAN;
}

void segments_zero_later(struct segments *s)
{
	s->zero_at = s->end + SEGMENT_ZERO_GAP;
	s->zero_end = 0;
}

bool segments_zeroing(const struct segments *s, uint32_t number)
{
	return s->zero_busy && s->zero_segment == number;
}

int segments_seal(struct segments *s, uint32_t number)
{
	struct segment *segment = segments_find(s, number);

	ENSURE(number < s->active);
	ENSURE(segment != NULL);
	if (segment->writer < 0) /* it was full before this start */
		return 0;
	int res = s->config->io->v->truncate(s->config->io, segment->writer, segment->bytes);
	if (res < 0)
		return res;
	segment->file_bytes = segment->bytes;
	close_file(s, &segment->writer);
	return 0;
}

static void zero_completed(struct io_op *op, int64_t res)
{
	struct segments *s = (struct segments *)op->ctx;

	s->zero_result = res;
	s->zero_busy = false;
	s->zero_done = true;
}

/* Where the zeros end. Small batches never reach the rest of the file, and sealing would stall the loop to free its written blocks. */
static uint64_t zero_limit(const struct segments *s)
{
	uint64_t size = s->config->segment_bytes, unused = MIN_OF((uint64_t)s->config->batch_bytes, size / SEGMENT_TAIL_PARTS);

	return MIN_OF(size, (size - unused + SEGMENT_ZERO_GAP) / DISK_BLOCK * DISK_BLOCK);
}

static void zeros_grow(struct segments *s, size_t len)
{
	free(s->zeros);
	s->zeros = (uint8_t *)aligned_alloc(DISK_BLOCK, len);
	ENSURE(s->zeros != NULL);
	memset(s->zeros, 0, len);
	s->zeros_len = len;
}

static void zero_submit(struct segments *s, enum io_op_kind kind, uint64_t offset, size_t len)
{
	s->zero_op = (struct io_op){
		.kind = kind, .file = s->zero_file, .data = len > 0 ? s->zeros : NULL, .len = len, .offset = offset,
		.done = zero_completed, .ctx = s,
	};
	s->zero_busy = true;
	io_submit(s->config->io, &s->zero_op);
}

static void zero_stop(struct segments *s)
{
	close_file(s, &s->zero_file);
	free(s->zeros);
	s->zeros = NULL;
	s->zeros_len = 0;
}

static int zero_open(struct segments *s)
{
	char name[SEGMENT_NAME_MAX];

	segment_name(name, s->active, "log");
	int file = s->config->io->v->open(s->config->io, name, IO_DIRECT);
	if (file < 0)
		return file;

	s->zero_file = file;
	s->zero_segment = s->active;
	return 0;
}

static int zero_begin_piece(struct segments *s)
{
	const uint64_t from = MAX_OF(s->zero_end, s->end + SEGMENT_ZERO_GAP);
	if (from >= zero_limit(s)) {
		s->zero_at = UINT64_MAX;
		return 0;
	}

	int res = s->zero_file < 0 ? zero_open(s) : 0;
	if (res < 0)
		return res;

	const uint64_t piece = align_up(MAX_OF(s->batch_mean, (uint64_t)DISK_BLOCK) * SEGMENT_ZERO_PIECE, DISK_BLOCK);
	const size_t len = (size_t)MIN_OF(zero_limit(s) - from, MIN_OF(piece, (uint64_t)SEGMENT_ZERO_BYTES));
	if (len > s->zeros_len)
		zeros_grow(s, len);

	/* The next piece begins when the batches reach this one, so that none of them has to wait for it. */
	s->zero_at = from;
	s->zero_end = from + len;
	zero_submit(s, IO_WRITE, from, len);
	return 0;
}

/* Zeros that are left out only cost speed, so a short or interrupted write is not continued. */
static int zero_finish_operation(struct segments *s)
{
	const bool wrote = s->zero_op.kind == IO_WRITE;
	const bool was_interrupted = wrote && (s->zero_result == -EINTR || s->zero_result == -EAGAIN);

	s->zero_done = false;
	if (s->zero_result < 0 && !was_interrupted)
		return (int)s->zero_result;

	/* Without this sync, the next batch would have to write out the zeros and the inode. */
	if (wrote && s->zero_segment == s->active)
		zero_submit(s, IO_SYNC, 0, 0);
	return 0;
}

static bool zero_file_is_stale(const struct segments *s)
{
	return s->zero_file >= 0 && s->zero_segment != s->active;
}

bool segments_due(const struct segments *s)
{
	if (s->zero_busy)
		return false;

	const bool piece_is_due = s->end >= s->zero_at && zeros_pay(s) && !s->batch_waits;
	return s->zero_done || zero_file_is_stale(s) || piece_is_due;
}

int segments_drive(struct segments *s)
{
	int res = 0;

	while (res == 0 && segments_due(s)) {
		if (s->zero_done)
			res = zero_finish_operation(s);
		else if (zero_file_is_stale(s))
			zero_stop(s);
		else
			res = zero_begin_piece(s);
	}
	return res;
}

bool segments_may_write(const struct segments *s, uint32_t number, uint64_t offset, uint64_t len)
{
	return !s->zero_busy || s->zero_segment != number || s->zero_op.kind == IO_SYNC ||
	       offset + len <= s->zero_op.offset || offset >= s->zero_op.offset + s->zero_op.len;
}

void segments_batch_waits(struct segments *s)
{
	s->batch_waits = true;
}

void segments_sample(struct segments *s, uint64_t now_ms, bool force)
{
	if (!force && now_ms - s->sampled_ms < 1000)
		return;
	s->sampled_ms = now_ms;
	s->full = false;
	int64_t bytes = s->config->io->v->free_bytes(s->config->io);
	if (bytes >= 0)
		s->free_bytes = (uint64_t)bytes;
}
