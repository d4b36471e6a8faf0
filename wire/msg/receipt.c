/* wire/msg/receipt.c: see receipt.h. */
#include "receipt.h"

#include "frame_header.h"

enum { FLAG_NO_RECEIPTS = 1 };

bool arrival_is_slow(uint32_t *balance_ms, bool continues_frame, int64_t waited_ms, uint32_t slow_ms)
{
	const int64_t elapsed_ms = MAX_OF(waited_ms, (int64_t)0);
	const int64_t gain_ms = continues_frame ? elapsed_ms : -elapsed_ms;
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
