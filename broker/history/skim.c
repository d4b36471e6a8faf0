/* broker/history/skim.c: see skim.h. */
#include "skim.h"

#include "summary.h"

enum { PIECE_BYTES = 4 << 10 };

/* A chunk ends with the row that fills it. So if it is far above its size, that row is large. */
bool skim_pays(uint32_t chunk_bytes, uint32_t rows)
{
	const bool ends_with_large_row = chunk_bytes >= CHUNK_BYTES + SKIM_ROW_BYTES;
	const bool has_few_rows = chunk_bytes / MAX_OF(rows, 1u) >= SKIM_ROW_BYTES / 4;
	return ends_with_large_row || (chunk_bytes >= SKIM_ROW_BYTES && has_few_rows);
}

static void skip_to(struct skim *s, struct buf *chunk, size_t end)
{
	memset(chunk->data + s->filled, 0, end - s->filled);
	s->filled = end;
	s->piece = 0;
}

/* Skips what a list does not show of the large row at hand. Returns up to where the chunk must be filled to get further. */
static size_t skim_large_row(struct skim *s, struct buf *chunk, size_t end)
{
	for (;;) {
		const struct span start = span_of(chunk->data + s->row, MIN_OF(s->filled, end) - s->row);
		size_t bulk_end;
		if (!row_find_bulk(start, end - s->row, &bulk_end))
			return MIN_OF(s->filled + 1, end);
		if (bulk_end == 0)
			return end;
		skip_to(s, chunk, s->row + bulk_end);
	}
}

size_t skim_next(struct skim *s, struct buf *chunk, size_t *at)
{
	size_t needed = 0;
	while (!s->failed && s->row < chunk->len && needed <= s->filled) {
		struct row_frame frame;
		needed = MIN_OF(s->row + sizeof frame, chunk->len);
		if (needed > s->filled)
			break;

		struct reader r = { .rest = span_sub(buf_span(chunk), s->row, needed - s->row) };
		read_into(&r, &frame, sizeof frame);
		if (frame.size < sizeof frame || frame.size > chunk->len - s->row) {
			*s = (struct skim){ .filled = chunk->len, .failed = true };
			*at = 0;
			return chunk->len;
		}

		const size_t end = s->row + frame.size;
		needed = frame.size >= SKIM_ROW_BYTES ? skim_large_row(s, chunk, end) : end;
		if (needed <= s->filled)
			s->row = end;
	}
	if (needed <= s->filled)
		return 0;

	/* Pieces grow as long as nothing is skipped, so that many small rows take few reads. */
	s->piece = MIN_OF(MAX_OF(2 * s->piece, (size_t)PIECE_BYTES), (size_t)SKIM_ROW_BYTES);
	const size_t bytes = MIN_OF(needed - s->filled + s->piece, chunk->len - s->filled);
	*at = s->filled;
	s->filled += bytes;
	return bytes;
}

bool skim_row_read(const struct skim *s, struct span row, struct history_row *out)
{
	return row.len >= SKIM_ROW_BYTES && !s->failed ? row_read_unverified(row, out) : row_read(row, out);
}
