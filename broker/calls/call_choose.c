/* broker/calls/call_choose.c: holders of a service, of an address, of a binding, and which of them is next.
 *
 * In the flow: CALL, or a line whose turn it is -> a holder with room. The contract stands in call_choose.h. */
#include "call_choose.h"

enum { CHOOSE_LOOK = 32 };

bool call_can_take(const struct dir_entry *e)
{
	struct conn *c = e->session->conn;
	if (!c || c->closing || e->session->draining || e->leaving || e->in_flight >= e->line->capacity)
		return false;
	if (e->session->moving && !calls_running(e->session, e->session->errands->move.call_last)) /* else two could wait for each other */
		return false;
	if (conn_queued(c) <= c->s->config.out_buffer_soft)
		return true;
	c->starved = true; /* calls_room comes when it has room */
	return false;
}

/* Would take it some day: it is here, or is moving to another node, and it is not on its way out. */
bool calls_holder(const struct dir_entry *e)
{
	const struct session *session = e->session;
	bool here = (session->conn && !session->conn->closing) ||
		    (session->moving && session->shard->clock.now_ms < session->errands->move.until_ms);
	return here && !session->draining && !e->leaving && !e->line->by_queue;
}

static bool fits(struct shard *s, const struct dir_place *p, struct span where)
{
	return calls_holder(p->entry) && (where.len == 0 || directory_fits(s, p->entry->line, p->service->vnet, where));
}

/* The entry with the lowest load gets the next call. The handlers of a pool share their slots, so a call would wait there behind all tasks
 * and calls of the worker. A pool that is full comes after every entry that is not. */
static uint64_t load_of(const struct dir_entry *e)
{
	if (!e->pooled)
		return e->in_flight;

	const struct session *session = e->session;
	const uint64_t load = (uint64_t)session->calls_in_work + (session->holder ? tasks_holder_leases(session->holder) : 0);
	return load >= e->line->capacity ? load + UINT32_MAX : load;
}

static struct dir_entry *least_loaded(struct shard *s, struct chain *seats, struct span where)
{
	struct dir_seat *best = NULL;
	uint32_t seen = 0;
	for (struct chain_node *n = seats->first; n && seen < CHOOSE_LOOK; n = n->next) {
		struct dir_seat *seat = CONTAINER_OF(n, struct dir_seat, room);
		const struct dir_place *p = seat->places;
		if (!fits(s, p, where) || !call_can_take(p->entry)) {
			shard_looks(s, 1);
			continue;
		}
		seen++;
		const uint64_t load = load_of(p->entry);
		if (!best || load < load_of(best->places->entry))
			best = seat;
		if (load == 0)
			break;
	}
	if (best)
		chain_append(seats, &best->room);
	return best ? best->places->entry : NULL;
}

bool call_has_answerer(struct shard *s, const struct dir_service *service, struct span where)
{
	for (struct chain_node *n = service->places.first; n; n = n->next) {
		const struct dir_place *p = CONTAINER_OF(n, struct dir_place, all);
		if (!p->entry->tasks_only && fits(s, p, where))
			return true;
		shard_looks(s, 1);
	}
	return false;
}

struct dir_entry *call_choose_free(struct shard *s, struct dir_service *service, struct span where)
{
	struct dir_entry *e = least_loaded(s, &service->room, where);
	if (e || !service->last_resort.first || call_has_answerer(s, service, where))
		return e;
	return least_loaded(s, &service->last_resort, where);
}

bool call_has_holder(struct shard *s, const struct dir_service *service, struct span where, uint64_t since)
{
	for (struct chain_node *n = service->recent.last; n && CONTAINER_OF(n, struct dir_place, recent)->changed > since; n = n->prev) {
		if (fits(s, CONTAINER_OF(n, struct dir_place, recent), where))
			return true;
		shard_looks(s, 1);
	}
	return false;
}

struct choice call_choose(struct shard *s, struct dir_service *service, struct span where)
{
	struct dir_entry *e = call_choose_free(s, service, where);
	return (struct choice){ e, e || call_has_holder(s, service, where, 0) };
}

struct choice call_choose_address(struct shard *s, uint64_t number, uint32_t entry, struct span vnet)
{
	struct choice c = { NULL, 0 };
	struct session *session = directory_session(s, number);
	struct dir_entry *e = session ? directory_entry(session, entry) : NULL;
	if (!e || !calls_holder(e) || !directory_fits(s, e->line, vnet, span_of(NULL, 0)))
		return c;
	c.holders = 1;
	c.entry = call_can_take(e) ? e : NULL;
	return c;
}

struct choice call_choose_leg(struct shard *s, const struct binding *b)
{
	struct choice c = { NULL, 1 }; /* while there is the binding, there is something to wait for */
	for (uint32_t i = 0; b->state != BINDING_WAITING && i < b->leg_count; i++) {
		struct session *session = directory_session(s, b->legs[i].session);
		struct dir_entry *e = session ? directory_entry(session, b->legs[i].entry) : NULL;
		if (e && span_eq(e->line->service, b->service->name) && calls_holder(e) && call_can_take(e) &&
		    (!c.entry || load_of(e) < load_of(c.entry)))
			c.entry = e;
	}
	return c;
}
