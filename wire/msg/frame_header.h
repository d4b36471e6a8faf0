/* wire/msg/frame_header.h: the header of a frame as it is on the wire; see frame.h. Private to wire/. */
#pragma once

#include "frame.h"

struct header {
	uint32_t size;
	uint16_t kind, flags;
	uint32_t meta_size, correlation;
};
_Static_assert(sizeof(struct header) == LIMIT_FRAME_HEADER, "the header on the wire");
