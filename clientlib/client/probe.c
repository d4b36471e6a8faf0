/* clientlib/client/probe.c: see probe.h. In the flow: a request -> PROBE -> PING; PONG -> PROBE -> the request leaves. */
#include <poll.h>

#include "client.h"

/* Input that is more recent than this spares the system call that asks for a hang-up. */
enum { RECENT_MS = 5 };

static bool has_gap(const struct hlk *c)
{
	return c->now_ms - c->link.last_heard_ms > (int64_t)c->session.heartbeat_ms + PROBE_MS;
}

static bool broker_has_closed(const struct hlk *c)
{
	struct pollfd socket = { .fd = c->link.fd, .events = POLLRDHUP };
	return c->now_ms - c->link.last_heard_ms >= RECENT_MS && poll(&socket, 1, 0) > 0;
}

static bool can_probe(const struct hlk *c)
{
	return net_ready(c) && !c->mock && !c->paused;
}

static void ping(struct hlk *c)
{
	struct probe *p = &c->link.probe;
	p->ping_ms = p->since_ms = c->now_ms;
	session_echo(c, FRAME_PING, (uint64_t)c->now_ms);
}

void probe_expect(struct hlk *c)
{
	struct probe *p = &c->link.probe;
	if (!can_probe(c))
		return;

	p->expecting = true;
	p->in_doubt = p->in_doubt || has_gap(c);
	if (p->in_doubt && p->ping_ms == 0)
		ping(c);
}

bool probe_passed(struct hlk *c)
{
	struct probe *p = &c->link.probe;
	if (!can_probe(c))
		return true;

	(void)client_now(c);
	p->in_doubt = p->in_doubt || broker_has_closed(c);
	probe_expect(c);
	return !p->in_doubt;
}

void probe_heard(struct hlk *c)
{
	struct probe *p = &c->link.probe;
	p->in_doubt = p->in_doubt || has_gap(c);
	if (p->in_doubt)
		return;

	p->expecting = false;
	p->ping_ms = 0;
}

void probe_pong(struct hlk *c, uint64_t echo)
{
	struct probe *p = &c->link.probe;
	if (p->ping_ms != 0 && echo >= (uint64_t)p->ping_ms)
		*p = (struct probe){ .was_sending = p->was_sending };
}

int64_t probe_due_ms(const struct hlk *c)
{
	const struct link *l = &c->link;
	const int64_t in_transit_until_ms = c->transit.moved_ms + c->session.heartbeat_ms; /* the PING or its PONG waits behind a transfer */
	if (l->probe.ping_ms != 0)
		return MAX_OF(MAX_OF(l->probe.since_ms, l->last_heard_ms), in_transit_until_ms) + PROBE_MS;

	/* The broker would not let the session resume on a new connection any sooner. */
	return l->probe.in_doubt ? 0 : l->last_heard_ms + c->session.heartbeat_ms;
}

/* Tasks, events, blobs and awaits are sent again. The clients of a gateway have their own rule for a silent broker. */
static bool reconnect_loses_nothing(const struct hlk *c)
{
	const bool serves = entries_remain(c) || c->worker.live || c->holder.live;
	const bool listens = c->events.subscriptions || c->directory.watches || c->bindings.first;
	const bool asks = c->admin.sent || c->many || c->token_asks.first || c->guest.reply || caller_has_sent(c);
	return !serves && !listens && !asks && !c->paused && !c->peer;
}

void probe_timers(struct hlk *c)
{
	struct probe *p = &c->link.probe;
	if (c->looked_ms < probe_due_ms(c))
		return;

	if (p->ping_ms == 0)
		ping(c);
	else if (reconnect_loses_nothing(c))
		net_fail(c, HLK_NETWORK, "the broker did not answer a ping within %d ms", PROBE_MS);
	else
		p->since_ms = c->now_ms; /* the heartbeat decides, unless what is in progress ends first */
}
