/* broker/history/skim.c: see skim.h. */
#include "skim.h"

#include "summary.h"
#include "wire/base/crc32c.h"

enum { PIECE_BYTES = 4 << 10 };

/* ---- the checksum of what a list reads ---- */

enum { SKIM_MAGIC = 0x534b4c48, /* "HLKS" */ SKIPPED_BYTES_MIN = 4096 };

struct skim_trailer { uint32_t magic, crc; };

static size_t skipped_bytes(struct span text)
{
	return text.len >= SKIPPED_BYTES_MIN ? text.len : 0;
}

/* `parsed` borrows `row`, which ends with a trailer. False: the row has no bulk, or its lengths are wrong. */
static bool skimmed_crc(struct span row, const struct history_row *parsed, uint32_t *crc)
{
	const struct span bulk[] = { parsed->info.payload, parsed->info.state == TASK_DONE ? parsed->info.result : span_of(NULL, 0) };
	const size_t start = offsetof(struct row_frame, task), end = row.len - sizeof *crc;
	size_t from = start;

	*crc = 0;
	for (size_t i = 0; i < COUNT_OF(bulk); i++) {
		if (skipped_bytes(bulk[i]) == 0)
			continue;

		const size_t at = (size_t)(bulk[i].data - row.data);
		*crc = crc32c(*crc, span_sub(row, from, at - from));
		from = at + bulk[i].len;
	}
	if (from == start || from > end)
		return false;

	*crc = crc32c(*crc, span_sub(row, from, end - from));
	return true;
}

void skim_put_trailer(struct buf *out, size_t start, uint64_t task)
{
	/* A row leaves out its last fields if they are empty. Readers must find zeros in their place: a host and a process id for the task
	 * and for each attempt, the log, the steps and the size of a blob. */
	enum { ZEROS = (2 * (LIMIT_HISTORY + 1) + 3 + ROW_ALIGN - 1) / ROW_ALIGN * ROW_ALIGN };
	struct skim_trailer trailer = { .magic = SKIM_MAGIC };
	const size_t bare = out->len - start, size = bare + ZEROS + sizeof trailer;
	if (size < SKIM_ROW_BYTES || size > ROW_BYTES_MAX)
		return;

	memset(buf_extend(out, ZEROS), 0, ZEROS);
	buf_append(out, &trailer, sizeof trailer);
	memcpy(out->data + start, &(struct row_frame){ .size = (uint32_t)size, .task = task }, sizeof(struct row_frame));

	const struct span row = span_of(out->data + start, size);
	struct history_row parsed;
	if (row_read_unverified(row, &parsed) && skimmed_crc(row, &parsed, &trailer.crc))
		memcpy(out->data + out->len - sizeof trailer, &trailer, sizeof trailer);
	else
		out->len = start + bare;
}

/* False if the large row has no trailer, or what was read of it is damaged. */
static bool read_by_trailer(struct span row, struct history_row *out)
{
	struct skim_trailer trailer;
	uint32_t crc;
	memcpy(&trailer, row.data + row.len - sizeof trailer, sizeof trailer);
	return trailer.magic == SKIM_MAGIC && row_read_unverified(row, out) && skimmed_crc(row, out, &crc) && crc == trailer.crc;
}

/* ---- reading ---- */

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
	s->has_skipped = true;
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

/* Like skim_large_row. But if what was read cannot be verified alone, the row is read again, whole. */
static size_t fill_large_row(struct skim *s, struct buf *chunk, size_t end)
{
	const size_t needed = s->reads_whole ? end : skim_large_row(s, chunk, end);
	struct history_row row;
	if (needed > s->filled || !s->has_skipped || read_by_trailer(span_of(chunk->data + s->row, end - s->row), &row))
		return needed;

	s->filled = s->row + sizeof(struct row_frame);
	s->has_skipped = false;
	s->reads_whole = true;
	return end;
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
		needed = frame.size >= SKIM_ROW_BYTES ? fill_large_row(s, chunk, end) : end;
		if (needed <= s->filled) {
			s->row = end;
			s->has_skipped = s->reads_whole = false;
		}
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
	return (row.len >= SKIM_ROW_BYTES && !s->failed && read_by_trailer(row, out)) || row_read(row, out);
}
