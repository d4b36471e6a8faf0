/* broker/history/skim.h: which bytes of a chunk a list reads, so that it skips the payloads and results of large rows.
 *
 * They lie in the middle of their rows, and only the bytes before them say how long they are. So a chunk is read piece by piece, each
 * to its own place in a buffer for the whole chunk. What is skipped is filled with zeros. */
#pragma once

#include "row.h"

enum { SKIM_ROW_BYTES = 64 << 10 }; /* a smaller row is read whole, and verified */

struct skim { /* begins as zeros */
	size_t row;    /* where the row at hand begins */
	size_t filled; /* the bytes before this were read or skipped */
	size_t piece;  /* the size of the last read, unless something was skipped since */
	bool failed;   /* a row cannot be parsed, and the whole chunk is read to find out why */
};

/* Is it worth more than one read? */
bool skim_pays(uint32_t chunk_bytes, uint32_t rows);
/* Returns how many bytes are to be read next, and sets *at to their place in `chunk`. 0: all that a list needs is there. */
size_t skim_next(struct skim *s, struct buf *chunk, size_t *at);
/* As row_read, for a row of a chunk that was skimmed. The checksum of a large row is not verified. */
bool skim_row_read(const struct skim *s, struct span row, struct history_row *out);
