/* clientlib/client/worker/report_timing.c: see report_timing.h. */
#include "clientlib/client/client.h"

void report_hold(struct hlk *c)
{
	c->worker.timing.held_until_ms = client_now(c) + REPORT_HOLD_MS;
	loop_plan(c);
}

void report_release(struct hlk *c)
{
	c->worker.timing.held_until_ms = 0;
	client_touch(c);
}

bool report_acks_awaited(const struct hlk *c)
{
	const struct worker *w = &c->worker;
	return c->closing || w->draining || (w->settled && !w->timing.late_allowed);
}

void report_request_acks(struct hlk *c)
{
	if (!c->worker.timing.late_sent || !net_ready(c))
		return;
	c->worker.timing.late_sent = false;
	session_echo(c, FRAME_PING, (uint64_t)c->now_ms);
}

void report_flush_due(struct hlk *c)
{
	if (c->worker.item_count > 0 && c->worker.timing.held_until_ms <= c->now_ms)
		report_flush(c);
	if (report_acks_awaited(c))
		report_request_acks(c);
}

static void wait_may_begin(struct hlk *c)
{
	if (c->worker.timing.late_sent && report_acks_awaited(c))
		client_touch(c);
}

void hlk_on_settled(struct hlk *c, hlk_settled_fn *fn, void *ctx)
{
	c->worker.settled = fn;
	c->worker.settled_ctx = ctx;
	wait_may_begin(c);
}

void hlk_allow_late_acks(struct hlk *c, bool allow)
{
	c->worker.timing.late_allowed = allow;
	wait_may_begin(c);
}
