/* broker/history/skim.h: which bytes of a chunk a list reads, so that it skips the payloads and results of large rows.
 *
 * They lie in the middle of their rows, and only the bytes before them say how long they are. So a chunk is read piece by piece, each
 * to its own place in a buffer for the whole chunk. What is skipped is filled with zeros.
 *
 * Permissions depend on what a row says, so the rest is still verified, by a checksum in a trailer. A row without one is read whole. */
#pragma once

#include "row.h"

enum { SKIM_ROW_BYTES = 64 << 10 }; /* a smaller row is read whole, and verified */

struct skim { /* begins as zeros */
	size_t row;    /* where the row at hand begins */
	size_t filled; /* the bytes before this were read or skipped */
	size_t piece;  /* the size of the last read, unless something was skipped since */
	bool failed;   /* a row cannot be parsed, and the whole chunk is read to find out why */
	bool has_skipped, reads_whole; /* of the row at hand */
};

/* `out` ends with a row that begins at `start` and is not sealed yet. Appends a trailer if a list can skip much of that row. */
void skim_put_trailer(struct buf *out, size_t start, uint64_t task);

/* Is it worth more than one read? */
bool skim_pays(uint32_t chunk_bytes, uint32_t rows);
/* Returns how many bytes are to be read next, and sets *at to their place in `chunk`. 0: all that a list needs is there. */
size_t skim_next(struct skim *s, struct buf *chunk, size_t *at);
/* As row_read, for a row of a chunk that was skimmed. The payload and the result of a large row may be neither there nor verified. */
bool skim_row_read(const struct skim *s, struct span row, struct history_row *out);
