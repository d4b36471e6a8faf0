/* clientlib/client/transit.h: keeps the client's timeout from ending a slow transfer. Private; see ADR 111.
 *
 * 1. The connection *moves* when a receipt of the broker arrives, or when a frame of the broker arrives slowly (wire/msg/receipt.h).
 *    A write shows nothing, because its bytes may only have reached a buffer.
 * 2. If the connection has moved when a timeout runs out, the client sends a *marker*, which is a PING. Until that returns, the timeout
 *    counts from the last movement. The broker then has all that was sent before the marker.
 * 3. The next time, a second marker waits for an answer that is on its way. Its return ends the wait, whatever else is moving.
 * 4. When an earlier submission is confirmed, the timeout counts from the last movement and has its markers again, because later ones
 *    may have waited in the client. Without movement a confirm extends nothing. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct hlk;

/* The command has a single timeout, and passes it to all calls. */
enum transit_scope {
	TRANSIT_CLIENT_TIMEOUT, /* the timeout of hlk_set_timeout allows for transfers, and that of a call is a deadline */
	TRANSIT_ALL_TIMEOUTS,
	TRANSIT_NO_TIMEOUT,
};

struct transit {
	enum transit_scope scope;
	int64_t moved_ms;
	uint32_t arrival_ms;             /* the balance of arrival_is_slow */
	uint32_t wanted, sent, returned; /* numbers of markers; one is under way at a time */
	uint32_t connection;             /* changes when one begins or ends */
	uint64_t confirmed_seq;          /* the highest that the broker has answered, */
	int64_t confirmed_ms;            /* and moved_ms at that time */
};

struct transit_timer {
	int64_t timeout_ms; /* negative: there is no limit */
	int64_t since_ms;   /* the timeout counts from here */
	bool is_deadline;
	uint64_t next_seq;  /* of the producer, when the wait began */
	uint32_t marker;    /* that it waits for; 0: none */
	uint32_t connection;
	uint8_t markers, markers_here; /* that it has asked for: in all, and in that connection */
};

void transit_set_scope(struct hlk *c, enum transit_scope scope); /* which timeouts a slow transfer extends */

/* ---- what the connection reports ---- */
void transit_moved(struct hlk *c);
void transit_read(struct hlk *c, bool continues_frame, int64_t waited_ms);
void transit_pong(struct hlk *c, uint32_t correlation);
void transit_confirmed(struct hlk *c, uint64_t seq);
void transit_connection_changed(struct hlk *c);

bool transit_can_await_heartbeat(const struct hlk *c); /* can a request that is sent now do without receipts until then? */
int64_t transit_still_ms(struct hlk *c); /* since the connection has last moved; INT64_MAX: it never has */

/* ---- timers. Each belongs to one client ---- */
struct transit_timer transit_timer_new(struct hlk *c, int64_t timeout_ms); /* for a timeout that applies to a whole client */
struct transit_timer transit_timer_of_client(struct hlk *c);
struct transit_timer transit_timer_of_call(struct hlk *c, int timeout_ms);
struct transit_timer transit_deadline(struct hlk *c, int timeout_ms);

void transit_restart(struct transit_timer *t, int64_t at_ms); /* the operation has advanced then. It restarts a deadline, too */
/* Restarts the timer, unless it is a deadline, if this blob transfer has advanced. Transfer 0: any. */
void transit_follow_blob(struct hlk *c, struct transit_timer *t, uint32_t transfer);
/* Milliseconds until it has to be asked again; 0: the time is over. It may send a marker. */
int64_t transit_left_ms(struct hlk *c, struct transit_timer *t);
int transit_turn(struct hlk *c, struct transit_timer *t); /* as client_turn */
int transit_wait(struct hlk *c, struct transit_timer *t); /* as client_wait */
