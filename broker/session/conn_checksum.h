/* broker/session/conn_checksum.h: gives a frame with payloads the checksum that its client has asked for. */
#pragma once

#include "session.h"
#include "wire/msg/frame_crc32.h"

/* Call it for a frame that has just been encoded into conn_out at the offset `begin`. */
static inline void conn_adapt_checksum(struct conn *c, size_t begin)
{
	if (c->session && c->session->features & FEATURE_CRC32)
		frame_use_crc32(conn_out(c), begin);
}

static inline void conn_put_deliver(struct conn *c, const struct msg_deliver *m, struct span payload)
{
	struct buf *out = conn_out(c);
	const size_t begin = out->len;
	msg_encode_deliver(out, m, &payload, 1);
	conn_adapt_checksum(c, begin);
}
