/* broker/calls/call_transit.h: keeps a caller's default deadline from ending a slow transfer of the worker. See ADR 111.
 *
 * A *marker* is a PING to the worker. Both directions keep their order, so its return shows what has arrived.
 *
 * 1. The timeout starts again with each slow download of the worker, until a marker behind the INVOKE has returned.
 * 2. If an upload of the worker has been slow when the timeout is over, a second marker waits for an answer that is on its way. Until it
 *    returns, the timeout counts from the last movement. Its return ends the call, whatever else is moving.
 * 3. The timeout starts again when the download of the request's blob gets further. Those chunks then need a new marker.
 * 4. Between a worker's notice and the blob that it announces, no marker is needed: the handler does not hang, so all movement counts.
 * 5. The caller gets its first notice when an extension becomes possible. Without one, it need not wait beyond its deadline.
 * 6. The deadline of a stream is never extended. */
#pragma once

#include "call.h"

struct live_call;

struct call_transit {
	uint32_t timeout_ms;     /* 0: the deadline is fixed */
	bool is_told;            /* the caller has had a notice */
	uint64_t since_ms;       /* the timeout counts from here */
	uint64_t announced_ms;   /* of the worker's last notice; 0: it has sent none */
	uint64_t request_marker_ms, answer_marker_ms; /* their echoes; 0: not sent */
	uint64_t blob, furthest; /* the first bytes of the digest of the request, or 0, and how far its download has come */
};

/* For a call with `default_deadline`. `kind` is the kind of `request`. */
void call_transit_begin(struct shard *s, struct live_call *call, uint32_t timeout_ms, uint8_t kind, struct span request);
void call_transit_announced(struct live_call *call); /* its worker has sent a notice */
void call_transit_moved(struct session *worker, enum link_direction direction);
void call_transit_blob_read(struct session *worker, const uint8_t *digest, uint64_t offset); /* a read has ended there */
uint64_t call_transit_look(struct live_call *call); /* its timer has fired before the deadline. Returns when it must fire again */
/* For a call whose deadline has passed: the time until it has to be asked again, or 0 if it has timed out. It may send a marker. */
uint64_t call_transit_left_ms(struct live_call *call);
