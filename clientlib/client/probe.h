/* clientlib/client/probe.h: finds out quickly whether a connection has survived a time without use. Private; see ADR 96.
 *
 * A NAT can forget a connection without a word to either side, and the broker closes that of a client that makes no steps. Heartbeats
 * show this only after three intervals, and by then a call has left into the dead connection.
 *
 * 1. After a gap in which nothing was read, the connection is in doubt. Only the PONG to a new PING ends that, because other input may
 *    have waited in the socket since before the loss.
 * 2. What cannot be sent twice stays in the client during the doubt.
 * 3. A request that has heard nothing by the end of a heartbeat interval sends that PING too.
 * 4. If the PING gets no answer, the client reconnects, unless that would end anything that is in progress. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct hlk;

enum { PROBE_MS = 1000 }; /* the time for the PONG, and the margin of a heartbeat */

struct probe {
	bool in_doubt;
	bool expecting;   /* a request has begun, and nothing has shown since that the broker is there */
	bool was_sending; /* at the last flush, tasks, events or blobs were waiting for the broker */
	int64_t ping_ms;  /* when the PING was sent, which is also its echo; 0: there is none */
	int64_t since_ms; /* when the wait for its PONG began */
};

void probe_expect(struct hlk *c); /* a request begins */
/* probe_expect for a request that must not leave into a dead connection. False: it has to wait. */
bool probe_passed(struct hlk *c);
void probe_heard(struct hlk *c); /* before link.last_heard_ms is set */
void probe_pong(struct hlk *c, uint64_t echo);
int64_t probe_due_ms(const struct hlk *c); /* only while `expecting` */
void probe_timers(struct hlk *c);          /* the same */
