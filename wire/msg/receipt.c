/* wire/msg/receipt.c: see receipt.h. */
#include "receipt.h"

#include "frame_header.h"

enum { FLAG_NO_RECEIPTS = 1, FLAG_DEFERRED_RECEIPTS = 4 };

bool arrival_is_slow(uint32_t *balance_ms, bool continues_frame, int64_t waited_ms, uint32_t slow_ms)
{
	const int64_t elapsed_ms = MAX_OF(waited_ms, (int64_t)0);
	const int64_t gain_ms = continues_frame ? elapsed_ms : -elapsed_ms;
	const int64_t sum_ms = MAX_OF(*balance_ms + gain_ms, (int64_t)0);
	const bool is_slow = continues_frame && sum_ms >= slow_ms;
	*balance_ms = is_slow ? 0 : (uint32_t)sum_ms;
	return is_slow;
}

static void set_flags(struct buf *frame, uint16_t flags)
{
	ENSURE(frame->len >= sizeof(struct header));
	memcpy(frame->data + offsetof(struct header, flags), &flags, sizeof flags);
}

void frame_decline_receipts(struct buf *frame)
{
	set_flags(frame, FLAG_NO_RECEIPTS);
}

void frame_defer_receipts(struct buf *frame)
{
	set_flags(frame, FLAG_DEFERRED_RECEIPTS);
}

bool frame_end_deferral(struct buf *start)
{
	struct header header;
	if (start->len < sizeof header)
		return false;

	memcpy(&header, start->data, sizeof header);
	set_flags(start, header.flags & (uint16_t)~FLAG_DEFERRED_RECEIPTS);
	return header.flags & FLAG_DEFERRED_RECEIPTS;
}

bool frame_takes_receipts(struct span start)
{
	struct header header;
	if (start.len < sizeof header)
		return false;

	memcpy(&header, start.data, sizeof header);
	const bool wants_them_now = !(header.flags & (FLAG_NO_RECEIPTS | FLAG_DEFERRED_RECEIPTS));
	return wants_them_now && header.kind != FRAME_ANSWER; /* nothing acknowledges the answer to a call */
}
