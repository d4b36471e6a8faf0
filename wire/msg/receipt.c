/* wire/msg/receipt.c: see receipt.h. */
#include "receipt.h"

#include "frame_header.h"

enum { FLAG_NO_RECEIPTS = 1 };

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
