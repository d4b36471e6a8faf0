/* tools/gateway/deadline.h: the time limit of every request, whatever its route.
 *
 * 1. A request gets its answer within --timeout. The time that its sender takes for the body does not count.
 * 2. A handler may lift that limit for a wait, a stream or a transfer. It then ends when the broker has been silent for --timeout.
 * 3. The refusal says "in_doubt" if the request may have changed something. A request that has expired starts no work later. */
#pragma once

#include "clientlib/client/transit.h"
#include "gateway.h"

struct request;

struct deadline {
	struct timer timer;
	int64_t due_ms;
	struct hlk *in_transit; /* see deadline_set_in_transit; NULL: due_ms decides */
	struct transit_timer transit;
	/* Optional: withdraws the work and answers. If it leaves the request without an answer, the usual refusal follows. */
	void (*expire)(struct request *r, int code, const char *text);
	bool lifted;  /* see 2. It takes effect only while the request has a client */
	bool queued;  /* its work waits for a thread, so nothing has been sent to the broker */
	bool expired;
};

void deadline_start(struct request *r);
void deadline_set(struct request *r, int64_t in_ms); /* replaces the limit */
/* The same for an answer that may wait behind other transfers of this client (transit.h). The client must outlast the request. */
void deadline_set_in_transit(struct request *r, struct hlk *c, int64_t in_ms);
void deadline_allow_transit(struct request *r, struct hlk *c); /* that, with the time that is left */
/* Ends the request now, as its deadline would. */
void deadline_expire(struct request *r, int code, const char *text);
