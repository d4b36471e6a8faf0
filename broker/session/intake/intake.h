/* broker/session/intake/intake.h: which large frames are read while many arrive at once. docs/adr/0113 has the reasons.
 *
 *   a large frame begins -> waits in line, unread -> gets a share of a pool -> is read and handled -> the next in line gets the share
 *
 * 1. Nothing waits while all input takes less than a quarter of buffers_max. The pools have another quarter.
 * 2. A share is for one frame. The frames of a tenant get theirs in order, and another tenant goes between two of them.
 * 3. Reports never wait, nor does a session that may hold tasks: its heartbeats would be unread while its leases run out.
 *    Answers and requests have a pool of their own, so they do not wait behind producers.
 * 4. A frame that hardly grows while others wait moves to the slow pool. Until that has room, the frame keeps only what has arrived.
 *    While there are such uploads, the frames in all lines are read as long as the buffers have room.
 * 5. An empty pool takes any frame, and every share ends with its frame or its connection. So every line moves.
 * 6. Bytes that still arrive for a waiting frame are taken. The io is asked to keep them few.
 * 7. Waiting frames get a receipt for each second in which their line has moved. */
#pragma once

#include "broker/session/session.h"

/* Call it when the connection's input has been handled as far as possible. It may pause the connection. */
void intake_review(struct conn *c);
/* The connection's frame is handled or dropped. It is left to the caller to read the connection again. */
void intake_release(struct conn *c);
void intake_leased(struct conn *c); /* its session has been given a task */
void intake_close(struct shard *s);

/* May heartbeats or renewals be waiting behind its frame? A gateway sends those of detached leases among the submissions of its callers. */
bool conn_may_renew_leases(const struct conn *c);
/* The other direction (conn_memory.c): may a task of `bytes` be sent on this connection now? If not, ask again in a later turn. */
bool conn_takes_large_task(struct conn *c, size_t bytes);

static inline bool intake_has_place(const struct conn *c) { return c->traffic->place.node.in != NULL; }
static inline bool intake_waits(const struct conn *c) { return c->traffic->place.waits; }
