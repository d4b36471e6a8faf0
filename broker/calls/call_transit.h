/* broker/calls/call_transit.h: keeps a caller's default deadline from ending a slow transfer of the worker. See ADR 111.
 *
 * 1. The worker's connection *moves* when one of its frames arrives slowly, or when it sends a receipt for a slow download.
 * 2. If it has moved when a call's timeout runs out, the broker sends a *marker*, which is a PING. Until that returns, the timeout counts
 *    from the last movement. The worker then has the whole INVOKE.
 * 3. The next time, a second marker waits for an answer that is on its way. Its return ends the call, whatever else is moving.
 * 4. The timeout starts again when the download of the request's blob gets further.
 * 5. Between a worker's notice and the blob that it announces, no marker is needed: the handler does not hang, so all movement counts.
 * 6. The deadline of a stream is never extended. */
#pragma once

#include "call.h"

struct call_transit {
	uint32_t timeout_ms;     /* 0: the deadline is fixed */
	uint8_t markers;         /* that it has sent */
	uint64_t since_ms;       /* the timeout counts from here */
	uint64_t announced_ms;   /* of the worker's last notice; 0: it has sent none */
	uint64_t marker_ms;      /* the echo of the marker that it waits for; 0: none */
	uint64_t blob, furthest; /* the first bytes of the digest of the request, or 0, and how far its download has come */
};

/* For a call with `default_deadline`. `kind` is the kind of `request`. */
void call_transit_begin(struct call_transit *t, uint64_t now_ms, uint32_t timeout_ms, uint8_t kind, struct span request);
void call_transit_announced(struct call_transit *t, uint64_t now_ms);
/* For a call whose deadline has passed: the time until it has to be asked again, or 0 if it has timed out. It may send a marker. */
uint64_t call_transit_left_ms(struct call_transit *t, struct session *worker);
