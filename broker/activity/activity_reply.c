/* broker/activity/activity_reply.c: answers VERB_QUEUE_ACTIVITY with the sums of one queue, or of all that the caller may see. */
#include "periods.h"

#include "broker/session/permit.h"

enum { ITEMS_PER_PERIOD = COUNTERS + 6 };

struct answer {
	const struct session *caller;
	struct activity *activity;
	struct span queue; /* empty: all */
	bool any;          /* a point was included */
	struct stat_item items[PERIODS_MAX * ITEMS_PER_PERIOD];
	uint32_t count;
};

static bool is_included(struct answer *x, struct source *source)
{
	if (source->pass != x->activity->pass) {
		const struct span name = source_name(source);
		source->pass = x->activity->pass;
		source->note = x->queue.len > 0 ? span_eq(name, x->queue)
						: span_eq(vnet_of(name), span_str(x->caller->vnet)) && permit_monitors(x->caller, vnet_short(name));
		x->any = x->any || source->note != 0;
	}
	return source->note != 0;
}

static void item(struct answer *x, const char *name, double value)
{
	x->items[x->count++] = (struct stat_item){ span_str(name), value };
}

static void add_sums(struct answer *x, const struct period *period)
{
	static const char *const names[COUNTERS] = { "submitted", "done", "failed", "failed_attempts", "started" };
	uint64_t counts[COUNTERS] = { 0 };
	uint32_t oldest_ready_ms = 0;
	double wait_ms = 0, ready_ms = 0;
	for (uint32_t p = 0; p < period->count; p++) {
		const struct amounts *amounts = &period->points[p].amounts;
		if (!is_included(x, period->points[p].source))
			continue;
		for (uint32_t i = 0; i < COUNTERS; i++)
			counts[i] += amounts->counts[i];
		oldest_ready_ms = MAX_OF(oldest_ready_ms, amounts->oldest_ready_ms);
		wait_ms += (double)amounts->wait_ms;
		ready_ms += (double)amounts->ready_ms;
	}
	shard_looks(x->caller->shard, period->count / 4);
	for (uint32_t i = 0; i < COUNTERS; i++)
		item(x, names[i], (double)counts[i]);
	if (counts[COUNTER_STARTED] > 0)
		item(x, "wait_ms", wait_ms / (double)counts[COUNTER_STARTED]);
	item(x, "oldest_ready_ms", oldest_ready_ms);
	item(x, "ready", ready_ms / period->covered_ms);
}

static void add_periods(struct answer *x, uint32_t ring, uint64_t date_ms)
{
	const uint64_t period_ms = ring_shapes[ring].period_ms, newest = date_ms / period_ms;
	x->activity->pass++;
	for (uint64_t n = newest - MIN_OF(newest, (uint64_t)ring_shapes[ring].periods - 1); n <= newest; n++) {
		const struct period *period = period_find(x->activity, ring, n * period_ms);
		item(x, "time_ms", (double)(n * period_ms));
		item(x, "period_ms", (double)period_ms);
		item(x, "covered_ms", period ? period->covered_ms : 0);
		if (period)
			add_sums(x, period);
	}
}

enum err activity_reply(struct conn *c, const struct msg_request *m, uint32_t correlation)
{
	struct shard *s = c->s;
	uint32_t ring = 0;
	while (ring < RINGS && !span_eq(m->text, span_str(ring_shapes[ring].name)))
		ring++;
	if (!s->config.activity || ring == RINGS) {
		admin_reply(c, correlation, ring == RINGS ? ERR_INVALID_INPUT : ERR_UNSUPPORTED,
			    ring == RINGS ? "the time range must be \"hour\" or \"day\"" : "this broker does not record activity", 0);
		return ERR_OK;
	}
	struct answer *x = zalloc(sizeof *x);
	x->caller = c->session;
	x->activity = s->config.activity;
	x->queue = m->name;
	add_periods(x, ring, s->clock.date_ms);
	if (m->name.len > 0 && !x->any && tasks_queue_find(s->tasks, m->name) == 0) {
		char text[256];
		const struct span name = vnet_short(m->name);
		(void)snprintf(text, sizeof text, "queue \"%.*s\" not found", (int)MIN_OF(name.len, 200u), (const char *)name.data);
		admin_reply(c, correlation, ERR_NOT_FOUND, text, 0);
	} else {
		s->answer.kind = FRAME_REPLY;
		s->answer.reply = (struct msg_reply){ .count = x->count, .stats = x->items, .stat_count = x->count };
		msg_encode(conn_out(c), &s->answer, correlation, NULL, 0);
		conn_touch(c);
	}
	free(x);
	return ERR_OK;
}
