/* broker/events/event_system.c: see event_system.h. In the flow: sys_event -> SYSTEM -> queues of subscriptions.
 *
 * 1. They wait for nobody: to a subscription with Block that is full they are dropped and counted, like with DropNewest. */
#include "event_system.h"

#include "event.h"
#include "event_queue.h"
#include "event_route.h"

static const char prefix[] = SYS_EVENT_PREFIX;

static struct route *route_of(struct events *e, const char *type)
{
	char name[LIMIT_NAME_BYTES + 1];
	(void)snprintf(name, sizeof name, "%s%s", prefix, type);
	struct span vnet = span_of(NULL, 0);
	struct route *r = route_get(e, vnet, span_str(name));
	route_refresh(e, r);
	return r;
}

static bool wanted(const struct shard *s, const char *type)
{
	return s->events->system_count > 0 && route_of(s->events, type)->count > 0;
}

static struct batch *encode(struct events *e, struct span type, struct span payload)
{
	const struct event_head head = { .type = type };
	struct buf bytes = { NULL, 0, 0 };
	uint32_t size = (uint32_t)payload.len;
	event_head_encode(&bytes, &head);
	const struct msg_events m = { .id = { e->sys_origin, ++e->sys_id }, .origin = e->sys_origin, .head = buf_span(&bytes),
				      .sizes = { &size, 1 } };
	struct batch *b = batch_new(e, &m, &head, &payload, 1);
	buf_free(&bytes);
	return b;
}

static void publish(struct shard *s, const char *type, struct span payload)
{
	const struct route *r = route_of(s->events, type);
	struct batch *b = encode(s->events, span_of(r->text + r->vnet_size, r->type_size), payload);
	for (uint32_t i = 0; i < r->count; i++)
		if (r->at[i]->fingerprint == 0)
			(void)subscription_push(r->at[i], b, 0, 1, false);
	batch_unref(b);
}

const struct system_events event_system = { .wanted = wanted, .publish = publish };
