/* clientlib/client/move.h: after a MOVE, the broker is about to end the connection. What would fail with it waits for the next WELCOME. */
#pragma once

#include "client.h"

static inline bool move_allows_requests(const struct hlk *c) { return net_ready(c) && c->session.move < MOVE_EVERYTHING; }

/* A call that this client is serving may need one of its own to finish. */
static inline bool move_allows_calls(const struct hlk *c)
{
	return move_allows_requests(c) && (c->session.move == MOVE_NONE || c->holder.live);
}

void net_linger(struct hlk *c, int timeout_ms); /* net.c: drops what arrives until the broker has closed the connection */
