/* storage/log/gap.h: a long range of a checkpoint that is never in memory as a whole.
 *
 * The buffer of the checkpoint has everything before and after the gap. The bytes of the gap are produced piece by piece, twice: first for
 * their size and checksum, and again while the file is written. The file is the same as without a gap.
 *
 * 1. A gap gives the same bytes after each rewind, however the state has changed since it was opened. */
#pragma once

#include "wire/base/span.h"

struct gap {
	void (*rewind)(struct gap *gap);
	bool (*next)(struct gap *gap, struct buf *out); /* appends a small piece, which may be empty; false: there is no more */
	void (*close)(struct gap *gap);
	size_t at;      /* where it belongs in the buffer */
	uint64_t bytes; /* this and its CRC-32C are set by gap_measure */
	uint32_t crc;
};

void gap_measure(struct gap *gap);
/* Continues `crc` over the bytes `from` to `to` of the buffer, and over the gap, which must lie between them. `gap` may be NULL. */
uint32_t gap_crc(uint32_t crc, struct span around, size_t from, size_t to, const struct gap *gap);

/* Reads a buffer with its gap from the beginning to the end. Free `piece` afterwards. */
struct gap_reader {
	struct span around;
	struct gap *gap; /* rewound, or NULL */
	size_t at;       /* in `around` */
	struct buf piece;
	size_t piece_at;
};
/* Returns how many bytes it has read. They are fewer than `len` after many empty pieces, so that a call takes little time. */
size_t gap_read(struct gap_reader *r, uint8_t *to, size_t len);
