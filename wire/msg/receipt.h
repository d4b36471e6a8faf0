/* wire/msg/receipt.h: the broker tells a client that a slow frame is arriving. See (3.6) in docs/protocol.md, and ADR 111.
 *
 * A receipt is a PING with a fixed correlation. Input makes a closed socket discard what it has yet to send, so a frame whose sender may
 * close without waiting gets no receipts, or gets them only from the next heartbeat on. */
#pragma once

#include "wire/base/span.h"

enum {
	FEATURE_RECEIPTS = 1 << 29, /* of HELLO: the client wants receipts */
	RECEIPT_CORRELATION = 1,
	SLOW_ARRIVAL_MS = 250,
	PATIENT_GAP_MS = 1000,
	FRAME_STEP_BYTES = 16 << 10, /* the broker requires so much of a partial frame in each frame_timeout */
};

#define FEATURE_PATIENT (1ull << 35) /* of HELLO: receipts may be PATIENT_GAP_MS apart, or twice that on a bursty link */

/* A client reports a slow download with a PONG that has this echo. Brokers up to 0.6.0 ignore it. */
#define RECEIPT_ECHO UINT64_MAX

/* Call it when input arrives, with the time since the last. `*balance_ms` gains the time that was spent inside a frame, and loses
 * the time between frames. True: it has reached `slow_ms`, so the link is what the frames wait for. The balance then starts again. */
bool arrival_is_slow(uint32_t *balance_ms, bool continues_frame, int64_t waited_ms, uint32_t slow_ms);

void frame_decline_receipts(struct buf *frame); /* for a frame that asks for no answer */
void frame_defer_receipts(struct buf *frame);   /* for one whose sender may not wait for the answer */
bool frame_end_deferral(struct buf *start);     /* false: it was not deferred */
bool frame_takes_receipts(struct span start);   /* `start`: as much of the frame as has arrived */
