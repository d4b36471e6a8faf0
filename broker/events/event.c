/* broker/events/event.c: what events know of each session, and what is looked at once a turn.
 *
 * Subscriptions come and go in event_subscribe.c, with their queues in event_queue.c; what is published goes through event_publish.c and,
 * where it is kept, event_log.c; event_route.c says who wants it. */
#include "event.h"

#include "event_publish.h"
#include "event_queue.h"
#include "event_route.h"
#include "event_subscribe.h"
#include "broker/state/types.h"

/* ---- peers ---- */

static void peer_free(struct event_peer *p)
{
	ENSURE(!p->session && !p->first && p->in_log == 0);
	chore_end(&p->chore);
	chain_leave(&p->all);
	buf_free(&p->answers);
	buf_free(&p->head_bytes);
	buf_free(&p->task_head);
	free(p->feeds);
	free(p);
}

static void peer_step(struct shard *s, struct chore *chore)
{
	struct event_peer *p = CONTAINER_OF(chore, struct event_peer, chore);
	struct subscription *full = publishes_run(p);
	publish_answers_flush(p);
	(void)events_run(s);
	chain_leave(&chore->node); /* its own answers have woken it */
	if (full)
		chore_sleep(chore, &full->blocked);
	else if (!p->session && !p->first && p->in_log == 0)
		peer_free(p);
}

struct event_peer *event_peer_get(struct shard *s, struct session *session)
{
	if (session->errands->events)
		return session->errands->events;
	struct event_peer *p = zalloc(sizeof *p);
	p->session = session;
	p->shard = s;
	p->last = &p->first;
	p->id_salt = bytes_hash(span_str(session->vnet), s->events->match.seed);
	errands_of(session)->events = p;
	chore_begin(&p->chore, session->tenant, peer_step);
	chain_append(&s->events->peers, &p->all);
	return p;
}

void event_conn_room(struct conn *c)
{
	struct event_peer *p = c->session ? c->session->errands->events : NULL;
	for (struct subscription *x = p ? p->subscriptions : NULL; x; x = x->next) {
		subscription_drain(x);
		subscription_tell_counts(x);
	}
}

void event_session_detached(struct session *session)
{
	if (session->errands->events)
		session->errands->events->answers.len = 0; /* it publishes again what has no answer */
}

/* Its subscriptions get nothing until they are said again: what their credit is, only the client knows. */
void event_session_attached(struct session *session)
{
	struct event_peer *p = session->errands->events;
	if (!p)
		return;
	hints_drop(p);
	for (struct subscription *x = p->subscriptions; x; x = x->next) {
		x->credit = 0;
		x->unlimited = false;
	}
}

void event_session_ended(struct shard *s, struct session *session)
{
	struct event_peer *p = session->errands->events;
	if (!p)
		return;
	while (p->subscriptions)
		subscription_end(&p->subscriptions);
	hints_drop(p);
	errands_of(session)->events = NULL;
	p->session = NULL;
	p->answers.len = 0;
	(void)s;
	peer_work(p); /* it is freed when its publishes are out */
}

/* ---- once a turn ---- */

bool events_run(struct shard *s)
{
	while (s->events->due.first) {
		struct subscription *x = CONTAINER_OF(s->events->due.first, struct subscription, due);
		chain_leave(&x->due);
		subscription_tell_counts(x);
	}
	return false;
}

uint64_t events_next_ms(const struct shard *s)
{
	return s->events->quiet_until_ms > s->clock.now_ms ? s->events->quiet_until_ms : UINT64_MAX;
}

/* ---- the whole ---- */

static struct span parent_of(void *ctx, struct span type)
{
	return types_parent(((struct shard *)ctx)->state.types, type);
}

struct events *events_new(struct shard *s)
{
	struct events *e = zalloc(sizeof *e);
	e->shard = s;
	s->io->v->random(s->io, &e->match.seed, sizeof e->match.seed);
	s->io->v->random(s->io, &e->sys_origin, sizeof e->sys_origin);
	e->seen = seen_new(e->match.seed);
	e->generation = e->route_epoch = 1;
	e->match.parent = parent_of;
	e->match.parent_ctx = s;
	e->routes = zalloc(EVENT_ROUTE_BUCKETS * sizeof(struct route *));
	return e;
}

/* After all sessions have ended. */
void events_free(struct shard *s)
{
	struct events *e = s->events;
	if (!e)
		return;
	while (e->peers.first) {
		struct event_peer *p = CONTAINER_OF(e->peers.first, struct event_peer, all);
		while (p->first)
			publish_drop(p);
		p->in_log = 0;
		peer_free(p);
	}
	routes_free(e);
	match_free(&e->match);
	ENSURE(e->batches == 0);
	seen_free(e->seen);
	free(e->routes);
	free(e);
	s->events = NULL;
}
