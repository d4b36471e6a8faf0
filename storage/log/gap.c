/* storage/log/gap.c: see gap.h. */
#include "gap.h"

#include "wire/base/crc32c.h"

void gap_measure(struct gap *gap)
{
	struct buf piece = { NULL, 0, 0 };

	gap->bytes = gap->crc = 0;
	for (gap->rewind(gap); gap->next(gap, &piece); piece.len = 0) {
		gap->bytes += piece.len;
		gap->crc = crc32c(gap->crc, buf_span(&piece));
	}
	buf_free(&piece);
}

uint32_t gap_crc(uint32_t crc, struct span around, size_t from, size_t to, const struct gap *gap)
{
	if (gap) {
		uint64_t left = gap->bytes;
		crc = crc32c(crc, span_sub(around, from, gap->at - from));
		for (; left > INT32_MAX; left -= INT32_MAX)
			crc = crc32c_join(crc, 0, INT32_MAX);
		crc = crc32c_join(crc, gap->crc, (uint32_t)left);
		from = gap->at;
	}
	return crc32c(crc, span_sub(around, from, to - from));
}

size_t gap_read(struct gap_reader *r, uint8_t *to, size_t len)
{
	enum { EMPTY_PIECES_MAX = 1024 };
	const size_t wanted = len;
	uint32_t empty = 0;

	for (size_t taken; len > 0; to += taken, len -= taken) {
		while (r->gap && r->at == r->gap->at && r->piece_at == r->piece.len) {
			r->piece_at = r->piece.len = 0;
			if (!r->gap->next(r->gap, &r->piece))
				r->gap = NULL;
			else if (r->piece.len == 0 && ++empty == EMPTY_PIECES_MAX)
				return wanted - len;
		}
		if (r->piece_at < r->piece.len) {
			taken = MIN_OF(len, r->piece.len - r->piece_at);
			memcpy(to, r->piece.data + r->piece_at, taken);
			r->piece_at += taken;
		} else {
			taken = MIN_OF(len, (r->gap ? r->gap->at : r->around.len) - r->at);
			ENSURE(taken > 0);
			memcpy(to, r->around.data + r->at, taken);
			r->at += taken;
		}
	}
	return wanted;
}
