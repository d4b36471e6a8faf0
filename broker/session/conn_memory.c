/* broker/session/conn_memory.c: what the buffers of connections hold, how much more one is given, and who goes when memory is short.
 *
 * 1. Few connections may each be out_buffer_soft behind. A crowd may not: what is for it waits where it is, once for all of it.
 * 2. One with nothing queued always takes a frame, so a send of its own ends each wait.
 * 3. Except under a memory_cap: there tasks and events wait while all output together takes half of memory_max, so that a crowd of
 *    good readers is not disconnected. If no buffer empties for PRESSED_MS, the connections that hold most are closed.
 * 4. Large tasks stop sooner than that, so that they neither hold up small ones nor get slow readers closed. */
#include "audit.h"
#include "conn_tls.h"
#include "intake/intake.h"
#include "wire/base/prefetch.h"

enum { CROWDED_BYTES = 16 << 10, PRESSED_MS = 2000 };

const struct traffic traffic_none;

void traffic_new(struct conn *c)
{
	struct traffic *tr = zalloc(sizeof *tr);
	tr->conn = c;
	c->traffic = tr;
}

void traffic_rest(struct conn *c)
{
	if (c->traffic->accounted > 0) /* the usual reason, and cheaper to find */
		return;
	if (!c->traffic->conn || !BLANK_FROM(c->traffic, &traffic_none, cache) || !c->session || c->closing || c->paused || c->slowed)
		return;
	free(traffic_of(c));
	c->traffic = &traffic_none;
}

void traffic_drop_cache(struct conn *c)
{
	struct traffic *tr = traffic_of(c);
	if (tr->cache)
		buf_free(&tr->cache->bytes);
	free(tr->cache);
	tr->cache = NULL;
}

/* all: also those that hold something, but for the one that is being sent. */
static void buffers_free(struct conn *c, bool all)
{
	struct traffic *tr = traffic_of(c);
	struct buf *const bufs[] = { &tr->in, &tr->out, &tr->confirms, &tr->reported, &tr->signals };
	traffic_drop_cache(c);
	for (size_t i = 0; i < COUNT_OF(bufs); i++)
		if (all || bufs[i]->len == 0)
			buf_free(bufs[i]);
	if (!c->send_busy)
		buf_free(&tr->sending);
	if (tr->calls && (all || tr->calls->answers.len + tr->calls->cancels.len == 0)) {
		buf_free(&tr->calls->answers);
		buf_free(&tr->calls->bytes);
		buf_free(&tr->calls->cancels);
		free(tr->calls);
		tr->calls = NULL;
	}
	conn_account(c);
}

void traffic_shrink(struct conn *c)
{
	conn_tls_shrink(c);
	buffers_free(c, false);
	traffic_rest(c);
}

void traffic_drop(struct conn *c)
{
	buffers_free(c, true);
}

void traffic_free(struct conn *c)
{
	c->send_busy = false;
	buffers_free(c, true);
	chain_leave(&traffic_of(c)->again.node);
	free(traffic_of(c));
}

/* One level of pointers at a time. Of a large or opaque struct, only the first lines are loaded. */
void conns_prefetch(void *const *conns, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++)
		prefetch(conns[i], sizeof(struct conn));
	for (uint32_t i = 0; i < count; i++) {
		const struct conn *c = conns[i];
		prefetch(c->traffic, sizeof *c->traffic);
		prefetch(c->session, sizeof *c->session);
	}
	for (uint32_t i = 0; i < count; i++) {
		const struct conn *c = conns[i];
		if (!c->session)
			continue;
		prefetch(c->session->errands, sizeof(struct errands));
		if (c->send_busy) {
			prefetch(c->traffic->sending.data, 1);
		} else if (c->session->holder) {
			prefetch(c->session->holder, CACHE_LINE);
			prefetch(c->session->consumers, 2ul * CACHE_LINE);
		} else if (c->traffic->cache) {
			prefetch(c->traffic->cache, 4ul * CACHE_LINE);
			prefetch(&c->traffic->cache->bytes, sizeof(struct head_cache) - offsetof(struct head_cache, bytes));
		}
	}
}

/* `now` is what its buffers and its head cache hold. */
__attribute__((noinline)) static void account(struct conn *c, size_t now)
{
	const struct traffic *tr = c->traffic;
	if (c->tls)
		now += conn_tls_memory(c);
	if (tr->calls)
		now += sizeof *tr->calls + tr->calls->answers.cap + tr->calls->bytes.cap + tr->calls->cancels.cap;
	if (now == tr->accounted && tr->in.cap == tr->accounted_in)
		return;
	c->s->conns.input_bytes += tr->in.cap - tr->accounted_in;
	traffic_of(c)->accounted_in = (uint32_t)tr->in.cap;
	c->s->conns.buffer_bytes += now - tr->accounted;
	if (c->tenant)
		tenant_take(c->tenant, STOCK_BUFFER_BYTES, now - tr->accounted);
	traffic_of(c)->accounted = now;
}

void conn_account(struct conn *c)
{
	const struct traffic *tr = c->traffic;
	size_t now = tr->in.cap + tr->out.cap + tr->sending.cap + tr->confirms.cap + tr->reported.cap + tr->signals.cap;
	if (tr->cache)
		now += sizeof *tr->cache + tr->cache->bytes.cap;

	const bool is_unchanged = !c->tls && !tr->calls && now == tr->accounted && tr->in.cap == tr->accounted_in;
	if (!is_unchanged)
		account(c, now);
}

size_t conn_waiting(const struct conn *c)
{
	return c->traffic->out.len + (c->encrypts ? conn_tls_queued(c) : 0);
}

size_t conn_queued(const struct conn *c)
{
	return conn_waiting(c) + c->traffic->sending.len;
}

/* Under a cap, output leaves the larger part to input, which goes on arriving for a moment after its connection is paused. */
static uint64_t crowded_threshold(const struct shard *s)
{
	return s->config.memory_cap > 0 ? s->config.memory_max / 3 : s->config.memory_max / 2;
}

bool conn_is_crowded(const struct conn *c)
{
	uint64_t max = c->s->config.memory_max;
	return c->s->conns.buffer_bytes > crowded_threshold(c->s) || (c->tenant && c->tenant->held[STOCK_BUFFER_BYTES] > max / 16);
}

size_t conn_soft(struct conn *c)
{
	size_t soft = c->s->config.out_buffer_soft;
	conn_account(c); /* one turn can fill all of them */
	return conn_is_crowded(c) ? MIN_OF(soft, (size_t)CROWDED_BYTES) : soft;
}

static uint64_t weight(const struct conn *c)
{
	return c->traffic->accounted + (c->tenant ? c->tenant->held[STOCK_BUFFER_BYTES] : 0);
}

/* The largest connection of the tenant that holds most. */
static struct conn *heaviest(const struct shard *s)
{
	struct conn *largest = NULL;
	for (struct conn *c = s->conns.first; c; c = c->next)
		if (!c->close_started && (!largest || weight(c) > weight(largest)))
			largest = c;
	return largest;
}

static void shed(struct conn *c)
{
	c->s->counters.conns_slow_total++;
	limit_refused(c->s, REFUSED_buffers_max, "the connection with the largest buffers was closed");
	conn_abort(c, "buffers_max is reached, and this connection uses the most memory");
}

void conn_shed(struct shard *s)
{
	struct conn *c = heaviest(s);
	if (c)
		shed(c);
}

/* Input is left out, so that producers cannot keep workers from draining. */
static uint64_t output_bytes(const struct shard *s)
{
	return s->conns.buffer_bytes - s->conns.input_bytes;
}

static uint64_t output_excess(const struct shard *s)
{
	return output_bytes(s) - MIN_OF(output_bytes(s), s->config.memory_max / 2);
}

/* The limit is above crowded_threshold, up to which idle connections keep their buffers. If nothing drains for frame_timeout, the limit
 * gives way, and the readers that have stalled are closed when the buffers are full. */
bool conns_take_large_output(struct shard *s)
{
	if (output_bytes(s) <= crowded_threshold(s) + s->config.memory_max / 32) {
		s->conns.large_held_ms = 0;
		return true;
	}

	if (s->conns.large_held_ms == 0)
		s->conns.large_held_ms = s->clock.now_ms;
	return s->clock.now_ms >= s->conns.large_held_ms + s->config.frame_ms;
}

/* Stalled readers can keep output above that limit for good. So a connection with nothing queued passes it, unless its buffer would
 * take output to where connections are closed. */
bool conn_takes_large_task(struct conn *c, size_t bytes)
{
	enum { META_BYTES = 4096 };
	struct shard *s = c->s;
	const uint64_t most = s->config.memory_cap > 0 ? s->config.memory_max / 2 : s->config.memory_max / 8 * 5;

	uint64_t buffer = META_BYTES;
	while (buffer < bytes + META_BYTES) /* as buf_reserve grows it */
		buffer *= 2;
	if (conn_queued(c) > 0 || output_bytes(s) + buffer > most)
		return conns_take_large_output(s);

	s->conns.large_held_ms = 0;
	return true;
}

bool conns_are_pressed(struct shard *s)
{
	if (s->config.memory_cap == 0 || output_excess(s) == 0)
		return false;

	if (!s->conns.pressed)
		s->conns.pressed_ms = s->clock.now_ms;
	s->conns.pressed = true;
	return true;
}

void conns_relieve(struct shard *s)
{
	if (!s->conns.pressed)
		return;

	const bool may_still_drain = output_excess(s) > 0 && s->clock.now_ms < s->conns.pressed_ms + PRESSED_MS;
	if (may_still_drain)
		return;

	uint64_t left = output_excess(s); /* what a closed connection is sending is freed only later */
	for (struct conn *c; left > 0 && (c = heaviest(s)) != NULL; shed(c))
		left -= MIN_OF(left, (uint64_t)c->traffic->accounted);
	s->conns.pressed = false;
	for (struct conn *c = s->conns.first; c; c = c->next)
		if (c->starved && !c->closing && conn_waiting(c) <= conn_soft(c))
			conn_unblock(c);
}

bool conn_full(struct conn *c)
{
	const bool is_drained = c->traffic->out.len + c->traffic->sending.len == 0 && !c->encrypts;
	if (is_drained && c->s->config.memory_cap == 0)
		return false;

	return conn_waiting(c) > conn_soft(c) || conn_queued(c) > c->s->config.out_buffer_max / 2 || conns_are_pressed(c->s);
}
