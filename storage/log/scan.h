/* storage/log/scan.h: reads one segment file beside the loop and finds the ranges that hold no intact batch.
 *
 * The scrubber (scrub.h) and the repair of a cluster member (damage.h) use it. It never writes.
 *
 * 1. A gap starts where a batch must start. It is that one batch if its header is intact; otherwise it ends at the next intact header.
 * 2. A block counts as unreadable only after several failed reads with pauses between them.
 * 3. A missing file, and the missing end of a short one, read as zeros. */
#pragma once

#include "record.h"

struct scan_gap {
	uint64_t from, to;      /* offsets in the segment */
	uint64_t prev;          /* hash of the batch in front of it; 0: not known */
	uint64_t hash;          /* of the one batch in it, if that has an intact header; else 0 */
	struct batch_head next; /* the intact header at `to`, if `hash` is 0; index 0: there is none */
	bool unreadable;        /* reads have failed, so the bytes on the disk may be intact */
};

struct log_scan {
	/* Set these before scan_open. After a gap, `at` and `prev` may be moved ahead. */
	struct io *io;
	uint64_t store;
	uint32_t segment;
	uint64_t at, end; /* the next batch, and where to stop */
	uint64_t prev;    /* hash of the batch in front of `at`; 0: not known */
	uint64_t rate;    /* bytes per second; 0: no limit */
	uint32_t retry_ms; /* the pause after a failed read; it doubles with each failure */

	struct scan_gap gap;
	bool searching;   /* for the header that ends the gap */
	uint64_t bytes_read, read_errors;

	int file;         /* < 0: it is missing */
	uint64_t file_bytes;
	uint8_t *data;    /* the window: `len` bytes from `offset` on, of which `filled` are read */
	uint64_t offset;
	size_t cap, len, filled;
	struct io_op op;
	int64_t result;
	uint64_t not_before_ms;
	uint32_t failures; /* reads that have failed in a row */
	bool busy, landed;
	bool narrow;      /* a read of this window has failed: it is read block by block */
};

enum { SCAN_UNREAD = 0xff }; /* fills a block that cannot be read, here and in the window of a start */
bool scan_has_unread(struct span blocks);

enum scan_step { SCAN_WAITS, SCAN_GAP, SCAN_END };

/* 0, or -errno if the file exists and cannot be opened. After 0, call scan_close. */
int scan_open(struct log_scan *s) MUST_CHECK;
/* Goes on until it has to wait, has found the next gap (s->gap), or has reached s->end. */
enum scan_step scan_step(struct log_scan *s, uint64_t now_ms);
/* When to call scan_step again after SCAN_WAITS; UINT64_MAX: after the next completion. */
static inline uint64_t scan_next_ms(const struct log_scan *s) { return s->busy ? UINT64_MAX : s->not_before_ms; }
/* After SCAN_GAP with gap.hash set: the damaged batch as it was read. Valid until the next call. */
static inline struct span scan_damaged(const struct log_scan *s)
{
	return span_of(s->data + (s->gap.from - s->offset), s->gap.to - s->gap.from);
}
/* Reaps until no read is in flight. */
void scan_close(struct log_scan *s);
