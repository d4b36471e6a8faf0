/* wire/msg/receipt.c: see receipt.h. */
#include "receipt.h"

#include "frame_header.h"

enum { FLAG_NO_RECEIPTS = 1 };
enum { PIECE_BYTES = 16 << 10, BACKLOG_BYTES_PER_MS = 1 << 10 }; /* a piece: one record of TLS, or one receive buffer of the broker */

int64_t arrival_wait_ms(int64_t elapsed_ms, size_t bytes)
{
	const bool is_backlog = bytes >= 2 * (size_t)PIECE_BYTES || (bytes >= PIECE_BYTES && elapsed_ms == 0);
	return is_backlog ? elapsed_ms - (int64_t)(bytes / BACKLOG_BYTES_PER_MS) : elapsed_ms;
}

bool arrival_is_slow(uint32_t *balance_ms, bool continues_frame, int64_t waited_ms, uint32_t slow_ms)
{
	const int64_t gain_ms = continues_frame ? waited_ms : -MAX_OF(waited_ms, (int64_t)0);
	const int64_t sum_ms = MAX_OF(*balance_ms + gain_ms, (int64_t)0);
	const bool is_slow = continues_frame && sum_ms >= slow_ms;
	*balance_ms = is_slow ? 0 : (uint32_t)sum_ms;
	return is_slow;
}

void frame_decline_receipts(struct buf *frame)
{
	const uint16_t flags = FLAG_NO_RECEIPTS;
	ENSURE(frame->len >= sizeof(struct header));
	memcpy(frame->data + offsetof(struct header, flags), &flags, sizeof flags);
}

bool frame_takes_receipts(struct span start)
{
	struct header header;
	if (start.len < sizeof header)
		return false;

	memcpy(&header, start.data, sizeof header);
	return !(header.flags & FLAG_NO_RECEIPTS) && header.kind != FRAME_ANSWER; /* nothing acknowledges the answer to a call */
}
