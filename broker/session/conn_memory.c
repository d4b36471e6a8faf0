/* broker/session/conn_memory.c: what the buffers of connections hold, how much more one is given, and who goes when memory is short.
 *
 * 1. Few connections may each be out_buffer_soft behind. A crowd may not: what is for it waits where it is, once for all of it.
 * 2. One with nothing queued always takes a frame, so a send of its own ends each wait. */
#include "conn_tls.h"

enum { CROWDED_BYTES = 16 << 10 };

void conn_account(struct conn *c)
{
	size_t now = c->in.cap + c->out.cap + c->sending.cap + c->confirms.cap + c->reported.cap + c->signals.cap + conn_tls_memory(c);
	if (c->calls)
		now += sizeof *c->calls + c->calls->answers.cap + c->calls->bytes.cap + c->calls->cancels.cap;
	if (c->cache)
		now += sizeof *c->cache + c->cache->bytes.cap;
	c->s->conns.buffer_bytes += now - c->accounted;
	if (c->tenant)
		tenant_take(c->tenant, STOCK_BUFFER_BYTES, now - c->accounted);
	c->accounted = now;
}

size_t conn_waiting(const struct conn *c)
{
	return c->out.len + conn_tls_queued(c);
}

size_t conn_queued(const struct conn *c)
{
	return conn_waiting(c) + c->sending.len;
}

bool conn_is_crowded(const struct conn *c)
{
	uint64_t max = c->s->config.memory_max;
	return c->s->conns.buffer_bytes > max / 2 || (c->tenant && c->tenant->held[STOCK_BUFFER_BYTES] > max / 16);
}

size_t conn_soft(struct conn *c)
{
	size_t soft = c->s->config.out_buffer_soft;
	conn_account(c); /* one turn can fill all of them */
	return conn_is_crowded(c) ? MIN_OF(soft, (size_t)CROWDED_BYTES) : soft;
}

bool conn_full(struct conn *c)
{
	return conn_waiting(c) > conn_soft(c) || conn_queued(c) > c->s->config.out_buffer_max / 2;
}

static uint64_t weight(const struct conn *c)
{
	return c->accounted + (c->tenant ? c->tenant->held[STOCK_BUFFER_BYTES] : 0);
}

/* Memory is short: the largest connection of the tenant that holds most has to go. */
void conn_shed(struct shard *s)
{
	struct conn *largest = NULL;
	for (struct conn *c = s->conns.first; c; c = c->next)
		if (!c->close_started && (!largest || weight(c) > weight(largest)))
			largest = c;
	if (largest) {
		s->counters.conns_slow_total++;
		conn_abort(largest, "memory_max is reached and this connection holds most");
	}
}
