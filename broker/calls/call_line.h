/* broker/calls/call_line.h: calls that wait for a holder, in order; and how a call is handed to one. */
#pragma once

#include "call_pool.h"

struct asked { struct span where, head, payload; };

/* In the line of the binding, or without one in that of the service. False: it is full. */
bool call_wait(struct live_call *call, struct dir_service *service, struct binding *binding, const struct asked *asked);
void call_line_left(struct shard *s, struct live_call *call); /* it is unlinked; a line ends with its last call */
void call_invoke(struct shard *s, const struct dir_entry *e, const struct session *caller, struct span head, bool stream,
		 const struct invoke_item *items, const struct span *pieces, uint32_t count);
