/* wire/msg/frame_crc32.h: frames whose field `crc` is zlib's CRC-32 instead of CRC-32C. See (1.3) in docs/protocol.md, and ADR 114.
 *
 * The rest of the C code knows only CRC-32C. A frame is converted after it has been decoded, or after it has been encoded. */
#pragma once

#include "msg.h"

enum {
	FEATURE_CRC32 = 1 << 30, /* of HELLO: the client wants such frames. Of WELCOME: it may send them */
	FRAME_FLAG_CRC32 = 2,
};

/* For a frame with that flag, whose meta part is in `msg` but has not been checked. Verifies the CRC-32, and replaces it in `msg` with the
 * CRC-32C. ERR_INTEGRITY_MISMATCH if the payload part is damaged. */
enum err frame_take_crc32(const struct frame *frame, struct msg *msg, char text[128]) MUST_CHECK;

/* Converts the last frame of `out`, which starts at `begin` and is of a kind that the broker sends with a `crc`. */
void frame_use_crc32(struct buf *out, size_t begin);
