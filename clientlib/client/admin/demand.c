/* clientlib/client/admin/demand.c: reads the scaling signal of a queue. docs/protocol.md describes the reply of QueueDemand. */
#include "clientlib/client/client.h"

struct reading { struct hlk_demand *total; hlk_demand_fn *each; void *ctx; };

/* The rest of the name if it starts with `prefix`, else NULL. Strings of a verified FlatBuffer end in a zero byte. */
static const char *after_prefix(struct span name, const char *prefix)
{
	size_t len = strlen(prefix);
	return name.len >= len && memcmp(name.data, prefix, len) == 0 ? (const char *)name.data + len : NULL;
}

static void take_reply(struct hlk *c, const struct msg_reply *m, void *arg)
{
	const struct reading *r = arg;
	uint64_t startable = 0;
	(void)c;
	*r->total = (struct hlk_demand){ .demand = m->count, .startable = m->count - MIN_OF(m->asked, m->count), .running = m->asked,
					 .requirements = "" };
	for (uint32_t i = 0; i < m->stat_count; i++) {
		struct stat_item item;
		msg_reply_stat(m, i, &item);
		uint64_t value = item.value >= 0 && item.value < 0x1p63 ? (uint64_t)item.value : 0;
		const char *requirements = after_prefix(item.name, "running:");
		if (requirements && r->each)
			r->each(&(struct hlk_demand){ startable + value, startable, value, requirements, 0 }, r->ctx);
		else if (after_prefix(item.name, "startable:"))
			startable = value;
		else if (span_eq(item.name, span_str("unlisted")))
			r->total->unlisted = value;
	}
}

int hlk_queue_demand(struct hlk *c, const struct hlk_demand_query *q, struct hlk_demand *total, hlk_demand_fn *each, void *ctx)
{
	const struct msg_request request = { .verb = VERB_QUEUE_DEMAND, .name = span_str(q->queue), .text = span_str(q->requirements),
					     .payload = span_str(q->worker_params), .has_payload = q->worker_params != NULL };
	*total = (struct hlk_demand){ .requirements = "" };
	if (q->requirements && !*q->requirements)
		return error_set(c, HLK_INVALID_INPUT, "the requirement is empty; for tasks without one, give empty worker parameters");
	if (request.payload.len > LIMIT_PARAMS_BYTES)
		return error_set(c, HLK_TOO_BIG, "the worker parameters are longer than %d bytes", LIMIT_PARAMS_BYTES);
	return admin_ask(c, &request, true, "queue demand", take_reply, &(struct reading){ total, each, ctx });
}
