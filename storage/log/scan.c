/* storage/log/scan.c: finds the damaged ranges of one segment file. See scan.h. */
#include "scan.h"

#include <errno.h>

#include "segment.h"
#include "wire/base/backoff.h"

enum {
	WINDOW_BYTES = 256 << 10,
	READ_TRIES = 4,     /* the first is for the whole window, the others for one block */
};

int scan_open(struct log_scan *s)
{
	char name[SEGMENT_NAME_MAX];
	segment_name(name, s->segment, "log");
	s->file = s->io->v->open(s->io, name, IO_DIRECT | IO_READONLY);
	if (s->file < 0)
		return s->file == -ENOENT ? 0 : s->file;
	int64_t bytes = s->io->v->size(s->io, s->file);
	if (bytes < 0) {
		s->io->v->close(s->io, s->file);
		return (int)bytes;
	}
	s->file_bytes = (uint64_t)bytes / DISK_BLOCK * DISK_BLOCK;
	return 0;
}

void scan_close(struct log_scan *s)
{
	while (s->busy)
		(void)io_reap(s->io, UINT64_MAX);
	if (s->file >= 0)
		s->io->v->close(s->io, s->file);
	free(s->data);
	*s = (struct log_scan){ .file = -1 };
}

/* ---- the window ---- */

static void completed(struct io_op *op, int64_t res)
{
	struct log_scan *s = op->ctx;
	s->result = res;
	s->busy = false;
	s->landed = true;
}

static void fill(struct log_scan *s, size_t len, uint8_t byte)
{
	memset(s->data + s->filled, byte, len);
	s->filled += len;
}

static void take_result(struct log_scan *s, uint64_t now_ms)
{
	s->landed = false;
	if (s->result >= 0) {
		size_t got = (size_t)s->result / DISK_BLOCK * DISK_BLOCK;
		s->failures = 0;
		s->filled += got;
		s->bytes_read += got;
		s->not_before_ms = s->rate ? now_ms + got * 1000 / s->rate : 0;
		if (got == 0)
			fill(s, s->len - s->filled, 0);
		return;
	}
	s->read_errors++;
	s->narrow = true;
	if (++s->failures < READ_TRIES)
		s->not_before_ms = now_ms + backoff_double(s->retry_ms, s->failures - 1, UINT32_MAX);
	else /* until a read succeeds again, each block gets one try */
		fill(s, DISK_BLOCK, SCAN_UNREAD);
}

static void read_more(struct log_scan *s)
{
	if (s->offset + s->filled >= s->file_bytes) {
		fill(s, s->len - s->filled, 0);
		return;
	}
	s->op = (struct io_op){ .kind = IO_READ, .file = s->file, .data = s->data + s->filled, .offset = s->offset + s->filled,
				.len = s->narrow ? DISK_BLOCK : s->len - s->filled, .done = completed, .ctx = s };
	s->busy = true;
	io_submit(s->io, &s->op);
}

/* The `len` bytes at s->at. NULL: the window has moved there, and must be read first. */
static const uint8_t *bytes_at(struct log_scan *s, size_t len)
{
	if (s->at >= s->offset && s->at + len <= s->offset + s->len)
		return s->data + (s->at - s->offset);
	s->offset = s->at;
	s->len = MIN_OF(MAX_OF(len, (size_t)WINDOW_BYTES), s->end - s->at);
	s->filled = 0;
	s->narrow = false;
	if (s->len > s->cap) {
		free(s->data);
		s->cap = s->len;
		s->data = aligned_alloc(DISK_BLOCK, s->cap);
		ENSURE(s->data != NULL);
	}
	return NULL;
}

bool scan_has_unread(struct span blocks)
{
	for (const uint8_t *block = blocks.data; block < blocks.data + blocks.len; block += DISK_BLOCK)
		if (block[0] == SCAN_UNREAD && memcmp(block, block + 1, DISK_BLOCK - 1) == 0)
			return true;
	return false;
}

/* ---- batches ---- */

static enum scan_step end_search(struct log_scan *s)
{
	s->searching = false;
	s->gap.to = s->at;
	s->prev = 0;
	return SCAN_GAP;
}

static enum scan_step check_batch(struct log_scan *s, struct batch_head head)
{
	size_t len = batch_disk_bytes(head.body_len);
	const uint8_t *batch = bytes_at(s, len);
	if (!batch)
		return SCAN_WAITS;
	s->gap = (struct scan_gap){ s->at, s->at + len, head.prev, head.hash, .unreadable = s->narrow && scan_has_unread(span_of(batch, len)) };
	s->at += len;
	s->prev = head.hash;
	return batch_body_intact(&head, span_of(batch + BATCH_HEADER, head.body_len)) ? SCAN_WAITS : SCAN_GAP;
}

/* Looks at what is at s->at. SCAN_WAITS: there is nothing to report yet. */
static enum scan_step advance(struct log_scan *s)
{
	struct batch_head head;
	if (s->searching && s->at >= s->file_bytes)
		s->at = s->end;
	if (s->at >= s->end)
		return s->searching ? end_search(s) : SCAN_END;
	const uint8_t *block = bytes_at(s, DISK_BLOCK);
	if (!block)
		return SCAN_WAITS;
	bool placed = batch_head_decode(span_of(block, DISK_BLOCK), &head) && head.store == s->store && head.segment == s->segment &&
		      head.offset == s->at && batch_disk_bytes(head.body_len) <= s->end - s->at;
	if (placed && s->searching) {
		s->gap.next = head;
		return end_search(s);
	}
	if (placed && (s->prev == 0 || s->prev == head.prev))
		return check_batch(s, head);
	if (!s->searching)
		s->gap = (struct scan_gap){ .from = s->at, .prev = s->prev, .unreadable = s->narrow && scan_has_unread(span_of(block, DISK_BLOCK)) };
	s->searching = true;
	s->at += DISK_BLOCK;
	return SCAN_WAITS;
}

enum scan_step scan_step(struct log_scan *s, uint64_t now_ms)
{
	enum scan_step step = SCAN_WAITS;
	while (step == SCAN_WAITS && !s->busy) {
		if (s->landed)
			take_result(s, now_ms);
		else if (s->filled == s->len)
			step = advance(s);
		else if (now_ms >= s->not_before_ms)
			read_more(s);
		else
			break;
	}
	return step;
}
