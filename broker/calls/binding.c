/* broker/calls/binding.c: reservations: the contract and the invariants stand in binding.h. */
#include "broker/session/permit.h"
#include "binding.h"

#include "call.h"
#include "call_choose.h"

enum { SESSION_BINDINGS = 64, BINDINGS_MAX = 1 << 17, WAITING_DEFAULT = 1000, WAITING_MAX = 65536 };

struct binding *binding_find(struct session *session, uint32_t id)
{
	struct binding *b = session->errands->bindings;
	while (b && b->id != id)
		b = b->session_next;
	return b;
}

static void tell(struct shard *s, const struct binding *b, uint8_t state, enum err code, const char *text)
{
	struct conn *c = b->session->conn;
	if (!c || c->closing)
		return;
	s->answer.kind = FRAME_BINDING;
	s->answer.binding = (struct msg_binding){ .binding = b->id, .state = state, .code = (uint16_t)code, .text = span_str(text),
					       .legs = b->legs, .leg_count = state == BINDING_ENDED ? 0 : b->leg_count };
	msg_encode(conn_out(c), &s->answer, 0, NULL, 0);
	conn_touch(c);
}

static void notify_worker(const struct dir_entry *e)
{
	struct conn *c = e->session->conn;
	if (!c || c->closing || !(e->session->features & FEATURE_RESERVED))
		return;
	const struct leg leg = { e->line->session, e->line->id, 0 };
	const struct msg notice = { .kind = FRAME_BINDING,
				    .binding = { .state = e->reservations ? BINDING_ACTIVE : BINDING_ENDED, .legs = &leg, .leg_count = 1 } };
	msg_encode(conn_out(c), &notice, 0, NULL, 0);
	conn_touch(c);
}

void bindings_notify_worker(struct session *session)
{
	for (const struct dir_entry *e = session->entries; e; e = e->session_next)
		if (e->reservations)
			notify_worker(e);
}

/* NULL if the entry that became this leg has gone. */
static struct dir_entry *leg_entry(struct shard *s, const struct binding *b, uint32_t i)
{
	struct session *session = directory_session(s, b->legs[i].session);
	struct dir_entry *e = session ? directory_entry(session, b->legs[i].entry) : NULL;
	return e && e->reservations && e->reserved_at == b->reserved_at[i] ? e : NULL;
}

static void leg_add(struct binding *b, struct dir_entry *e)
{
	if (e->reservations++ == 0) {
		e->reserved_at = (uint32_t)b->session->shard->directory->revision;
		notify_worker(e);
	}
	b->reserved_at[b->leg_count] = e->reserved_at;
	b->legs[b->leg_count++] = (struct leg){ e->line->session, e->line->id, 0 };
}

static void leg_release(struct dir_entry *e)
{
	if (e && --e->reservations == 0)
		notify_worker(e);
}

/* `has_answerer`: a worker with a handler for calls matches, so those that take only tasks do not. */
static bool fits(const struct binding *b, const struct dir_entry *e, bool has_answerer)
{
	shard_looks(b->session->shard, 2);
	if (has_answerer && e->tasks_only)
		return false;
	return calls_holder(e) && directory_fits(b->session->shard, e->line, b->service->vnet, buf_span(&b->where));
}

static bool is_leg(const struct binding *b, const struct dir_entry *e)
{
	for (uint32_t i = 0; i < b->leg_count; i++)
		if (b->legs[i].session == e->line->session && b->legs[i].entry == e->line->id)
			return true;
	return false;
}

/* Drops legs that have gone. */
static bool keep_legs(struct shard *s, struct binding *b, bool has_answerer)
{
	uint32_t kept = 0;
	for (uint32_t i = 0; i < b->leg_count; i++) {
		struct dir_entry *e = leg_entry(s, b, i);
		if (!e || !fits(b, e, has_answerer)) {
			leg_release(e);
			continue;
		}
		b->reserved_at[kept] = b->reserved_at[i];
		b->legs[kept++] = b->legs[i];
	}
	bool changed = kept != b->leg_count;
	b->leg_count = kept;
	return changed;
}

static bool add_legs(struct binding *b, bool has_answerer)
{
	uint32_t before = b->leg_count;
	for (struct chain_node *n = b->service->places.first; n && b->leg_count < b->desired; n = n->next) {
		struct dir_entry *e = CONTAINER_OF(n, struct dir_place, all)->entry;
		if (fits(b, e, has_answerer) && !is_leg(b, e))
			leg_add(b, e);
	}
	return b->leg_count != before;
}

static void heal(struct shard *s, struct chore *chore)
{
	struct binding *b = CONTAINER_OF(chore, struct binding, chore);
	chore_sleep(chore, &b->service->on_change);
	const bool has_answerer = call_has_answerer(s, b->service, buf_span(&b->where));
	bool changed = keep_legs(s, b, has_answerer);
	changed = add_legs(b, has_answerer) || changed;
	uint8_t state = b->leg_count < MAX_OF(b->min, 1u) ? BINDING_WAITING : b->leg_count < b->desired ? BINDING_DEGRADED : BINDING_ACTIVE;
	if (!changed && state == b->state)
		return;
	b->state = state;
	tell(s, b, state, ERR_OK, "");
	calls_rebound(b);
}

enum err binding_bind(struct conn *c, const struct msg_bind *m, char text[128])
{
	struct shard *s = c->s;
	struct session *session = c->session;
	struct span where;
	char why[128];
	uint32_t count = 0;
	for (const struct binding *b = session->errands->bindings; b; b = b->session_next)
		count += b->id != m->binding;
	if (count >= SESSION_BINDINGS || m->waiting > WAITING_MAX) {
		(void)snprintf(text, 128, "the limit of %d reservations per session or of %d waiting calls is exceeded", SESSION_BINDINGS, WAITING_MAX);
		return ERR_RESOURCE_EXHAUSTED;
	}
	if (tenant_room(c->tenant, STOCK_BINDINGS, BINDINGS_MAX) == 0) {
		(void)snprintf(text, 128, "this principal has reached its share of the %d reservations", BINDINGS_MAX);
		return ERR_RESOURCE_EXHAUSTED;
	}
	enum err e = directory_where(s, m->where, &where, why);
	if (e != ERR_OK) {
		(void)snprintf(text, 128, "%.110s", why);
		return e;
	}
	const struct msg_bind bind = *m; /* what we tell is made in the struct msg that this was read into */
	if (binding_find(session, bind.binding)) {
		(void)snprintf(text, 128, "BIND.binding: %u is in use", bind.binding);
		return ERR_EXISTS;
	}
	struct binding *b = zalloc(sizeof *b);
	*b = (struct binding){ .session = session, .session_next = session->errands->bindings,
			       .service = directory_service_get(s, span_str(session->vnet), bind.service),
			       .id = bind.binding, .min = bind.min, .desired = bind.desired,
			       .waiting = bind.waiting ? bind.waiting : WAITING_DEFAULT };
	buf_append(&b->where, where.data, where.len);
	errands_of(session)->bindings = b;
	tenant_take(c->tenant, STOCK_BINDINGS, 1);
	chore_begin(&b->chore, c->tenant, heal);
	heal(s, &b->chore);
	return ERR_OK;
}

static void end(struct shard *s, struct binding *b)
{
	struct binding **at = &errands_of(b->session)->bindings;
	while (*at != b)
		at = &(*at)->session_next;
	*at = b->session_next;
	chore_end(&b->chore);
	tenant_give(b->session->tenant, STOCK_BINDINGS, 1);
	calls_unbound(s, b);
	for (uint32_t i = 0; i < b->leg_count; i++)
		leg_release(leg_entry(s, b, i));
	struct dir_service *service = b->service;
	buf_free(&b->where);
	free(b);
	directory_service_drop(s, service);
}

void binding_unbind(struct session *session, uint32_t id)
{
	struct shard *s = session->shard;
	struct binding *b = binding_find(session, id);
	if (!b)
		return;
	tell(s, b, BINDING_ENDED, ERR_OK, "");
	end(s, b);
}

void bindings_end(struct session *session)
{
	while (session->errands->bindings)
		end(session->shard, session->errands->bindings);
}

void bindings_end_refused(struct session *session)
{
	char text[256];
	for (struct binding *b = session->errands->bindings, *next; b; b = next) {
		next = b->session_next;
		if (permit(session, ACCESS_CALL, b->service->name, text))
			continue;
		tell(session->shard, b, BINDING_ENDED, ERR_PERMISSION, text);
		end(session->shard, b);
	}
}
