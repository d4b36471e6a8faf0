/* tools/gateway/deadline.c: see deadline.h. */
#include "clientlib/client/outcome.h"
#include "clients.h"
#include "meter_access.h"
#include "peer.h"
#include "route.h"
#include "tools/gateway/rxon/rxon.h"

enum { TICKS = 4 /* checks per --timeout */, POLL_MS = 25000 /* of an RXON worker */, MARGIN_MS = 1000 };

static bool is_of_worker(const struct request *r) { return strncmp(r->route->path, "/_worker/", 9) == 0; }

static int64_t limit_of(const struct request *r)
{
	int64_t timeout_ms = r->g->cli->timeout_ms;
	if (!is_of_worker(r))
		return timeout_ms;
	if (r->route->handle == rxon_result) /* a worker sends a result only a few times, and then drops it */
		return MAX_OF(timeout_ms, MAX_OF(r->g->rxon->silence_ms, BROKER_MS));
	return MAX_OF(timeout_ms, request_is_poll(r) ? POLL_MS : BROKER_MS) + MARGIN_MS; /* their handlers answer first */
}

void deadline_expire(struct request *r, int code, const char *text)
{
	struct deadline *d = &r->deadline;
	bool started = (r->read || r->begun) && !d->queued;
	d->expired = true;
	if (metrics_without_broker(r))
		return;
	if (d->expire)
		d->expire(r, code, text);
	else if (started && !r->doubt && strcmp(r->route->method, "GET") != 0)
		r->doubt = OUTCOME_UNKNOWN_CHANGE;
	/* RXON workers repeat a request after 503, but not after 504. */
	request_refuse(r, 0, is_of_worker(r) ? HLK_UNAVAILABLE : code, "%s%s", text, started ? "" : "; " OUTCOME_NOT_SUBMITTED);
}

static void on_tick(struct gateway *g, struct timer *t)
{
	struct request *r = CONTAINER_OF(t, struct request, deadline.timer);
	struct deadline *d = &r->deadline;
	int64_t timeout_ms = g->cli->timeout_ms, tick_ms = timeout_ms / TICKS + 1;
	bool lifted = d->lifted && r->client;
	if (r->status && (!r->streams || r->ends))
		return;
	if (lifted)
		d->due_ms = g->now_ms + timeout_ms - client_silent_ms(r->client, tick_ms);
	else if (d->in_transit)
		d->due_ms = g->now_ms + transit_left_ms(d->in_transit, &d->transit);
	else if (!r->read && !r->waiting.in && !r->full)
		d->due_ms = g->now_ms + tick_ms + limit_of(r);
	if (g->now_ms < d->due_ms)
		timer_set(g, t, lifted || !r->read ? MIN_OF(tick_ms, d->due_ms - g->now_ms) : d->due_ms - g->now_ms);
	else if (r->client && !hlk_connected(r->client->hlk))
		deadline_expire(r, HLK_UNAVAILABLE, "the broker is unreachable");
	else if (d->queued)
		deadline_expire(r, HLK_UNAVAILABLE, "earlier requests are still waiting for the broker");
	else
		deadline_expire(r, HLK_TIMEOUT, "the broker did not reply in time");
}

void deadline_set(struct request *r, int64_t in_ms)
{
	r->deadline.due_ms = r->g->now_ms + in_ms;
	r->deadline.in_transit = NULL;
	r->deadline.timer.due = on_tick;
	timer_set(r->g, &r->deadline.timer, in_ms / TICKS + 1);
}

void deadline_set_in_transit(struct request *r, struct hlk *c, int64_t in_ms)
{
	deadline_set(r, in_ms);
	r->deadline.in_transit = c;
	r->deadline.transit = transit_timer_new(c, in_ms);
}

void deadline_allow_transit(struct request *r, struct hlk *c)
{
	if (!r->deadline.in_transit)
		deadline_set_in_transit(r, c, MAX_OF(MIN_OF(r->deadline.due_ms - r->g->now_ms, limit_of(r)), (int64_t)1));
}

void deadline_start(struct request *r)
{
	if (!r->status)
		deadline_set(r, limit_of(r));
}
