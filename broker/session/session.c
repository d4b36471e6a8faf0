/* broker/session/session.c: who is behind a connection: the handshake, resuming, grace, the table of sessions.
 *
 * In the flow: frame -> SESSION -> route.
 *
 * 1. A session has at most one connection. Without one it is in grace, and ends when that runs out.
 * 2. Its id is a secret: it is compared in constant time, never logged, never sent.
 * 3. Leases belong to the session's holder, so a broken connection alone costs none. */
#include "door/admission.h"
#include "audit.h"
#include "defaults.h"
#include "feature.h"
#include "door/login.h"
#include "door/series.h"
#include "door/spare.h"
#include "permit.h"
#include "quota.h"

#include <stdarg.h>

#include "broker/ownership/cells.h"
#include "broker/tasks/lease/claims.h"
#include "broker/tasks/flow/flow.h"
#include "wire/msg/detached.h"
#include "wire/msg/frame_crc32.h"
#include "wire/msg/offer.h"
#include "wire/msg/series.h"

static const char vnet_default[] = "default"; /* most sessions are in it: theirs is not copied */

static const struct errands errands_none;

struct errands *errands_of(struct session *session)
{
	if (!session->errands->session) {
		struct errands *made = zalloc(sizeof *made);
		made->session = session;
		session->errands = made;
	}
	return (struct errands *)(uintptr_t)session->errands;
}

/* Its client is back. */
static void grace_end(struct session *session)
{
	struct errands *er = errands_of(session);
	timer_clear(session->shard, &er->grace);
	if (er->expiry.link || !BLANK_FROM(er, &errands_none, producer))
		return;
	free(er);
	session->errands = &errands_none;
}

static bool id_eq(const uint8_t a[16], const uint8_t b[16])
{
	uint8_t differs = 0;
	for (int i = 0; i < 16; i++)
		differs |= (uint8_t)(a[i] ^ b[i]);
	return differs == 0;
}

static struct session **hash_slot(struct shard *s, const uint8_t id[16])
{
	uint64_t parts[2];
	memcpy(parts, id, sizeof parts);
	uint64_t h = (parts[0] ^ s->sessions.hash_seed) * 0x9e3779b97f4a7c15u;
	h = (h ^ h >> 29 ^ parts[1]) * 0xbf58476d1ce4e5b9u;
	return &s->sessions.hash[(h ^ h >> 32) & (s->sessions.hash_size - 1)];
}

struct session *session_get(struct shard *s, struct session_ref ref)
{
	if (ref.slot >= s->sessions.slot_count || s->sessions.slot_generations[ref.slot] != ref.generation)
		return NULL;
	return s->sessions.slots[ref.slot];
}

static void hash_grow(struct shard *s)
{
	uint32_t old_size = s->sessions.hash_size;
	struct session **old = s->sessions.hash;
	s->sessions.hash_size = old_size * 2;
	s->sessions.hash = zalloc(sizeof *s->sessions.hash * s->sessions.hash_size);
	for (uint32_t i = 0; i < old_size; i++) {
		while (old[i]) {
			struct session *session = old[i];
			old[i] = session->hash_next;
			struct session **at = hash_slot(s, session->id);
			session->hash_next = *at;
			*at = session;
		}
	}
	free(old);
}

static uint32_t slot_take(struct shard *s)
{
	if (s->sessions.slot_free_count > 0)
		return s->sessions.slot_free[--s->sessions.slot_free_count];
	if (s->sessions.slot_count == s->sessions.slot_cap) {
		uint32_t cap = s->sessions.slot_cap ? s->sessions.slot_cap * 2 : 64;
		s->sessions.slots = realloc(s->sessions.slots, size_mul(cap, sizeof *s->sessions.slots));
		s->sessions.slot_generations = realloc(s->sessions.slot_generations, size_mul(cap, sizeof *s->sessions.slot_generations));
		s->sessions.slot_free = realloc(s->sessions.slot_free, size_mul(cap, sizeof *s->sessions.slot_free));
		ENSURE(s->sessions.slots && s->sessions.slot_generations && s->sessions.slot_free);
		s->sessions.slot_cap = cap;
	}
	s->sessions.slot_generations[s->sessions.slot_count] = 1;
	return s->sessions.slot_count++;
}

/* ---- identities ---- */

static uint64_t identity_key(const struct shard *s, const struct who *who, struct span vnet, struct span identity)
{
	return bytes_hash(identity, bytes_hash(vnet, bytes_hash(span_str(who->name), s->sessions.hash_seed + who->kind))) | 1;
}

static void identity_set(struct session *session, struct span identity)
{
	struct shard *s = session->shard;
	struct map64 *all = &s->sessions.identities;
	struct span vnet = span_str(session->vnet);
	struct map64_slot *old = session->identity ? map64_find(all, identity_key(s, &session->who, vnet, span_str(session->identity))) : NULL;
	if (old && old->value == (uintptr_t)session)
		map64_remove(all, old);
	free(session->identity);
	session->identity = identity.len ? strndup((const char *)identity.data, identity.len) : NULL;
	if (session->identity)
		ids_put(all, identity_key(s, &session->who, vnet, span_str(session->identity)), session);
}

/* ---- the end ---- */

void session_lost(struct session *session, const char *format, ...)
{
	char why[128];
	va_list list;
	if (!session || !session->holder)
		return;
	va_start(list, format);
	(void)vsnprintf(why, sizeof why, format, list);
	va_end(list);
	tasks_holder_why(session->holder, why);
}

void session_end(struct shard *s, struct session *session)
{
	if (session->conn) {
		session->conn->session = NULL;
		session->conn = NULL;
	}
	FEATURES_CALL(s, ended, session);
	timer_clear(s, &errands_of(session)->grace);
	chain_leave(&errands_of(session)->spare);
	struct session **at = hash_slot(s, session->id);
	while (*at != session)
		at = &(*at)->hash_next;
	*at = session->hash_next;
	s->sessions.slots[session->ref.slot] = NULL;
	s->sessions.slot_generations[session->ref.slot]++;
	s->sessions.slot_free[s->sessions.slot_free_count++] = session->ref.slot;
	s->counters.sessions--;
	if (session->holder && s->log)
		tasks_holder_lost(s->tasks, s->log, session->holder, s->clock.wall_ms);
	usage_leave(session);
	tenant_give(session->tenant, STOCK_SESSIONS, 1);
	timer_clear(s, &errands_of(session)->expiry);
	identity_set(session, span_of(NULL, 0));
	memset(session->id, 0, sizeof session->id);
	free(session->client);
	free(session->person);
	if (session->vnet != vnet_default)
		free((void *)(uintptr_t)session->vnet);
	free(errands_of(session));
	free(session);
}

static void grace_over(struct shard *s, struct timer *t)
{
	struct session *session = CONTAINER_OF(t, struct errands, grace)->session;
	if (s->clock.now_ms < session->errands->grace_at_ms) {
		timer_set(s, t, session->errands->grace_at_ms);
		return;
	}
	s->counters.sessions_lost_total++;
	shard_note(s, SHARD_INFO, "session", "lost", "client=%s leases=%u host=%s pid=%u", session->client,
		   session->holder ? tasks_holder_leases(session->holder) : 0, (const char *)session_process(session).host.data,
		   session_process(session).pid);
	session_end(s, session);
}

void session_detach(struct conn *c)
{
	struct session *session = c->session;
	if (!session)
		return;
	struct shard *s = c->s;
	ENSURE(session->conn == c);
	session_lost(session, "connection closed");
	if (session->holder)
		flow_holder_away(s->tasks, session->holder, s->clock.wall_ms - (s->clock.now_ms - c->in_ms));

	FEATURES_CALL(s, detached, session);
	session->conn = NULL;
	c->session = NULL;
	struct errands *er = errands_of(session);
	er->grace.fire = grace_over;
	er->grace_at_ms = s->clock.now_ms + s->config.grace_ms;
	timer_set(s, &er->grace, er->grace_at_ms);
}

static uint64_t lease_key(const uint8_t session_id[16], const struct who *who, struct span vnet)
{
	struct hash_key id;
	char whose[512];
	memcpy(&id, session_id, sizeof id);
	int size = snprintf(whose, sizeof whose, "%d %.*s %s", who->kind, (int)vnet.len, (const char *)vnet.data, who->name);
	return bytes_hash_keyed(span_of(whose, MIN_OF((size_t)size, sizeof whose - 1)), &id, SESSION_LEASES);
}

uint64_t session_lease_key(const struct session *session)
{
	return lease_key(session->id, &session->who, span_str(session->vnet));
}

struct holder *session_holder(struct shard *s, struct session *session)
{
	if (!session->holder) {
		struct hash_key id;
		session->works = true;
		session->holder = tasks_holder_new(s->tasks, session);
		memcpy(&id, session->id, sizeof session->id);
		uint64_t old_key = (id.half[0] ^ id.half[0] >> 31) * 0x9e3779b97f4a7c15u ^ id.half[1]; /* half of a secret's bits: no way back */
		tasks_holder_known(session->holder, session_lease_key(session), old_key ^ old_key >> 29, span_str(session->client));
		tasks_holder_runs_in(session->holder, session_process(session));
		if (session->features & FEATURE_KEEPS)
			tasks_holder_keeps(session->holder);
		if (session->resumes)
			tasks_holder_resumes(session->holder);
	}
	return session->holder;
}

/* ---- the beginning ---- */

static struct session *session_new(struct shard *s, const uint8_t id[16])
{
	struct session *session = zalloc(sizeof *session);
	memcpy(session->id, id, 16);
	uint32_t slot = slot_take(s);
	session->shard = s;
	session->ref = (struct session_ref){ slot, s->sessions.slot_generations[slot] };
	s->sessions.slots[slot] = session;
	session->errands = &errands_none;
	if (++s->counters.sessions > s->sessions.hash_size)
		hash_grow(s);
	struct session **at = hash_slot(s, id);
	session->hash_next = *at;
	*at = session;
	return session;
}

static bool has_stored_bytes_limit(const struct session *session)
{
	struct submitter submitter = { .guest = false };
	usage_submits(session, &submitter);
	return submitter.limits.stored_bytes > 0;
}

static void welcome(struct conn *c, const struct login_report *report, bool resumed, bool forwarded, uint32_t correlation)
{
	struct shard *s = c->s;
	const struct shard_config *k = &s->config;
	const uint64_t echoed = FEATURES | FEATURE_RESERVED | FEATURE_RECORDS | FEATURE_STEPS | FEATURE_KEYS | FEATURE_STEPS_2 |
				FEATURE_RENEW | FEATURE_FACTS | FEATURE_SCRATCH | FEATURE_STEPS_3 | FEATURE_REPAIRS | FEATURE_ISOLATION |
				FEATURE_DETACHED | FEATURE_STEPS_4 | FEATURE_CRC32 | FEATURE_POLLS | FEATURE_OFFERS;

	/* Without a cluster, a second attempt to connect can reach no other node. It would only add load when a whole fleet comes back. */
	const bool invites_overlap = c->session->series != 0 && k->cluster;

	s->answer.kind = FRAME_WELCOME;
	s->answer.welcome = (struct msg_welcome){
		.version = 1,
		.features = (c->session->features & echoed) | (forwarded ? FEATURE_PEER : 0) | (invites_overlap ? FEATURE_SERIES : 0),
		.principal = span_str(c->session->who.name),
		.lifetime_ms = login_left_ms(c->session),
		.person = span_str(report->person),
		.principals = span_str(report->principals),
		.open = access_is_open(s->state.access),
		.node = span_str(k->node),
		.epoch = s->epoch,
		.resumed = resumed,
		.heartbeat_ms = k->heartbeat_ms,
		.grace_ms = k->grace_ms,
		.payload_max = k->payload_max,
		.frame_payload_max = k->frame_payload_max,
		.window_max = k->producer_window,
		.broker = span_str(k->broker),
		.address = c->session->number,
		.store = log_store(s->log),
		.copy = s->state.cells->copy,
		.nodes = k->cluster ? k->cluster->nodes(c) : span_of(NULL, 0),
	};
	FEATURES_CALL(s, welcome, s, &s->answer.welcome);
	if (has_stored_bytes_limit(c->session)) /* it counts an inline payload in full, and a blob only as its name */
		s->answer.welcome.task_blob_above = MIN_OF(s->answer.welcome.task_blob_above, s->answer.welcome.blob_above);

	msg_encode(conn_out(c), &s->answer, correlation, NULL, 0);
	conn_touch(c);
}

static bool same_principal(const struct session *session, const struct who *who, struct span vnet, bool vnet_said)
{
	return session->who.kind == who->kind && strcmp(session->who.name, who->name) == 0 &&
	       (!vnet_said || span_eq(span_str(session->vnet), vnet));
}

static uint64_t tenant_key(const struct shard *s, const struct who *who, struct span vnet)
{
	if (who->kind == WHO_PRINCIPAL)
		return bytes_hash(span_str(who->name), s->sessions.hash_seed) | 1;
	return span_eq(vnet, span_str(vnet_default)) ? 0 : portion_vnet(vnet);
}

/* It ends here and now: its leases are taken back, and its connection, should it still be read, can say nothing more. */
static void session_displace(struct shard *s, struct session *session)
{
	struct conn *c = session->conn;
	shard_note(s, SHARD_WARN, "session", "displaced", "client=%s leases=%u", session->client,
		   session->holder ? tasks_holder_leases(session->holder) : 0);
	if (c) {
		confirm_encode(c);
		s->answer.kind = FRAME_GOODBYE;
		s->answer.goodbye = (struct msg_goodbye){ .code = ERR_DISPLACED, .text = span_str(err_text(ERR_DISPLACED)) };
		msg_encode(conn_out(c), &s->answer, 0, NULL, 0);
		conn_touch(c);
	}
	session_lost(session, "another client connected with the same identity");
	session_end(s, session);
	if (c)
		conn_close(c);
}

static struct session *session_find(struct shard *s, const uint8_t id[16])
{
	struct session *found = *hash_slot(s, id);
	while (found && !id_eq(found->id, id))
		found = found->hash_next;
	return found;
}

/* The host, and the process if it is known, of an address such as "10.0.0.7:4711", "[::1]:4711@b" or "unix:pid=1,uid=0". */
static uint32_t process_of_peer(const char *peer, char host[LIMIT_HOST_BYTES + 1])
{
	const char *node = peer + strcspn(peer, "@"), *colon = memrchr(peer, ':', (size_t)(node - peer)), *pid = strstr(peer, ":pid=");
	(void)snprintf(host, LIMIT_HOST_BYTES + 1, "%.*s%s", (int)((colon ? colon : node) - peer), peer, node);
	return pid ? (uint32_t)strtoul(pid + strlen(":pid="), NULL, 10) : 0;
}

/* The names of the client, its release and its host, each followed by a zero, and then the process id. */
static char *names_new(const struct conn *c, const struct msg_hello *m)
{
	char host[LIMIT_HOST_BYTES + 1] = "";
	uint32_t pid = m->process.host.len > 0 ? m->process.pid : process_of_peer(door_peer(c), host);
	for (size_t i = 0; i < MIN_OF(m->process.host.len, sizeof host - 1); i++)
		host[i] = m->process.host.data[i] >= ' ' && m->process.host.data[i] <= '~' ? (char)m->process.host.data[i] : '?';
	const struct span texts[] = { m->client, m->release, span_str(host[0] ? host : "?") };
	char *names = zalloc(texts[0].len + texts[1].len + texts[2].len + COUNT_OF(texts) + sizeof pid), *at = names;
	for (size_t i = 0; i < COUNT_OF(texts); i++)
		at += snprintf(at, texts[i].len + 1, "%.*s", (int)texts[i].len, texts[i].len ? (const char *)texts[i].data : "") + 1;
	memcpy(at, &pid, sizeof pid);
	return names;
}

struct process_info session_process(const struct session *session)
{
	const char *release = session_release(session);
	struct process_info process = { .host = span_str(release + strlen(release) + 1) };
	memcpy(&process.pid, process.host.data + process.host.len + 1, sizeof process.pid);
	return process;
}

/* An anonymous login, which is possible only while the store has no principal. ERR_AGAIN: it waits for the first one (first_admin.c). */
static enum err admit_anonymous(const struct conn *c, const struct msg_hello *m, char text[128])
{
	const struct shard *s = c->s;
	if (s->config.admin_token) {
		(void)snprintf(text, 128, "the first administrator is being created; try again");
		/* A gateway's login has been counted for its caller's address by now, so it cannot be repeated on this connection. */
		return s->idle || m->peer.len > 0 ? ERR_UNAVAILABLE : ERR_AGAIN;
	}
	if (!(s->config.exposed || s->config.cluster) || door_origin(c).open)
		return ERR_OK;
	/* The C library shows the first 100 bytes. A follower may only not have received the principals yet. */
	(void)snprintf(text, 128, "there is no principal yet: set admin_token_file, or use 'hillock principal add' on the broker's host");
	return s->idle ? ERR_UNAVAILABLE : ERR_PERMISSION;
}

/* May the client connect although its namespace is not served? An administrator must be able to manage a cell that does not own its
 * default namespace. So must a gateway's caller who may read the metrics, because the gateway needs a session to check that. A client that
 * was disconnected by a pause keeps trying until it reaches the owner. */
static bool may_visit(struct shard *s, const struct msg_hello *m, const struct who *who, struct span vnet, const struct session *session)
{
	struct verdict verdict;
	if (m->features & FEATURE_THIS_NODE)
		return true;
	if (m->vnet.len > 0 || (session ? session->evicted : m->resume && cells_service(s->state.cells, vnet, NULL) == SERVICE_PAUSED))
		return false;
	(void)judge_name(&(struct question){ s, who, ACCESS_ADMIN, vnet, true }, span_str("*"), &verdict);
	if (verdict.allowed || m->peer.len == 0)
		return verdict.allowed;

	const struct span home = span_str(vnet_default);
	const bool is_member = access_has_vnet(s->state.access, who, home);
	access_decide(s->state.access, who, ACCESS_MONITOR, span_str("hillock.metrics"), home, is_member, &verdict);
	return verdict.allowed;
}

/* The setting that has no room for this client, if there is one. */
static enum refusal limit_in_the_way(const struct conn *c, const struct msg_hello *m, const struct tenant *tenant, bool resumed)
{
	const struct shard *s = c->s;
	const bool lacks_session = !resumed && tenant_room(tenant, STOCK_SESSIONS, s->config.sessions_max) == 0;
	const bool lacks_share = !resumed && tenant->key && tenant_room(tenant, STOCK_CONNS, s->config.conns_max) == 0;
	const bool takes_spare = c->local && s->counters.conns > s->config.conns_max;
	if (!lacks_session && !lacks_share && !takes_spare)
		return REFUSED_NOT_AT_A_LIMIT;

	const bool is_local_admin = m->peer.len == 0 && door_origin(c).admin;
	if (is_local_admin && s->counters.sessions < (uint64_t)s->config.sessions_max + ADMIN_SPARE_CONNS)
		return REFUSED_NOT_AT_A_LIMIT;
	return lacks_session ? REFUSED_sessions_max : REFUSED_conns_max;
}

/* A worker that leaders have counted as absent waits until the log has its return. */
static bool waits_for_roster(struct conn *c, uint64_t key)
{
	const bool waits = !tasks_may_welcome(c->s->tasks, key);
	traffic_of(c)->returning_key = waits ? key : 0;
	return waits;
}

/* The session that has to end for a new one, or NULL. At the principal's own limit, only one of the same kind makes room. A session for
 * leases gives way to no other kind, because its worker might not get back in to renew. */
static struct session *spare_for(struct shard *s, const struct tenant *tenant, bool leases_only, bool is_at_own_limit)
{
	if (is_at_own_limit)
		return spare_find(s, tenant, leases_only ? SPARE_LEASES : SPARE_POLLS);

	struct session *spare = spare_find(s, tenant, SPARE_POLLS);
	return spare || !leases_only ? spare : spare_find(s, tenant, SPARE_LEASES);
}

static enum err greet(struct conn *c, const struct msg_hello *m, uint32_t correlation, struct kept_cause *cause, char text[256])
{
	struct shard *s = c->s;
	bool speaks = false;
	for (uint32_t i = 0; i < m->version_count && i < COUNT_OF(m->versions); i++)
		speaks = speaks || m->versions[i] == 1;
	if (!speaks)
		return ERR_VERSION;
	if (s->stop.stage != STOP_NOT)
		return ERR_UNAVAILABLE;
	/* A gateway's readiness check shows no credentials, so it is no failed login: it is neither logged nor counted. */
	if (span_eq(m->client, span_str("gateway-probe")) && span_eq(m->token, span_str("-")) && !access_is_open(s->state.access)) {
		conn_error(c, ERR_PERMISSION, "this broker requires credentials", FRAME_HELLO, correlation, true);
		return ERR_OK;
	}
	if (series_is_late(s, m)) { /* before the login, because a token that has expired since would end the session */
		(void)snprintf(text, 128, "the client has given up this attempt to connect, and has used another connection");
		return ERR_DUPLICATE_SESSION;
	}

	const bool was_held = c->traffic->returning_key != 0;
	if (was_held && waits_for_roster(c, c->traffic->returning_key)) /* without a login in each turn */
		return ERR_AGAIN;

	struct login login;
	struct session *session = session_find(s, m->session);
	enum err e = login_hello(c, m, session, was_held, &login, cause, text);
	if (e == ERR_OK && login.who.kind == WHO_OPEN)
		e = admit_anonymous(c, m, text);
	if (session && e == ERR_PERMISSION)
		permit_resume_refused(session);
	if (e != ERR_OK)
		return e;
	const struct who who = login.who;
	struct span vnet = login.vnet;
	if (session && !same_principal(session, &who, vnet, m->vnet.len > 0)) {
		(void)snprintf(text, 128, "the credentials are not valid for the session that is being resumed");
		return ERR_PERMISSION;
	}
	vnet = session ? span_str(session->vnet) : vnet;
	const bool visitor = cells_refuse(s->state.cells, vnet, text);
	if (visitor && !may_visit(s, m, &who, vnet, session)) {
		if (cells_service(s->state.cells, vnet, NULL) == SERVICE_NONE) /* a pause is reported as an unfinished move */
			limit_refused(s, REFUSED_cell_owners, text);
		return ERR_UNAVAILABLE;
	}
	text[0] = 0;
	bool resumed = session != NULL, forwarded = m->peer.len > 0;
	struct tenant *tenant = session ? session->tenant : tenant_get(s, tenant_key(s, &who, vnet));
	const enum refusal full = limit_in_the_way(c, m, tenant, resumed);
	const bool leases_only = (m->features & FEATURE_LEASES_ONLY) != 0;
	const bool is_at_own_limit = !resumed && usage_is_full(s, &who, tenant, leases_only);
	const bool needs_room = !resumed && (is_at_own_limit || full != REFUSED_NOT_AT_A_LIMIT);
	struct session *spare = needs_room ? spare_for(s, tenant, leases_only, is_at_own_limit) : NULL;
	if (full != REFUSED_NOT_AT_A_LIMIT && !spare) {
		cause_keep(cause, cause_of_limit(full));
		(void)snprintf(text, 128, "too many connections: %s or this principal's share of it is reached", refusal_name(full));
		return ERR_RESOURCE_EXHAUSTED;
	}
	if (!resumed && tasks_takeover_count(s->tasks).awaited > 0 && waits_for_roster(c, lease_key(m->session, &who, vnet)))
		return ERR_AGAIN;

	struct session *rival = m->identity.len ? ids_get(&s->sessions.identities, identity_key(s, &who, vnet, m->identity)) : NULL;
	rival = rival == session ? NULL : rival;
	bool rival_lives = rival && rival->conn && s->clock.now_ms - rival->conn->in_ms <= s->config.heartbeat_ms;
	if (rival_lives && !m->force)
		return ERR_DUPLICATE_SESSION;
	char *client = names_new(c, m);
	if (session && session->conn) {
		struct conn *old = session->conn;
		if (s->clock.now_ms - old->in_ms <= s->config.heartbeat_ms) {
			free(client);
			return ERR_DUPLICATE_SESSION;
		}
		conn_abort(old, "its session was resumed on another connection");
	}
	if (!session) {
		if (is_at_own_limit && !spare) {
			cause_keep(cause, cause_of_limit(REFUSED_principal_sessions_max));
			free(client);
			return usage_refuse(s, &who, (struct actor){ door_peer(c), who.name, login.report.person }, text);
		}
		session = session_new(s, m->session);
		session->vnet = span_eq(vnet, span_str(vnet_default)) ? vnet_default : strndup((const char *)vnet.data, vnet.len);
		ENSURE(session->vnet != NULL);
		session->tenant = tenant;
		session->resumes = m->resume;
		session->leases_only = leases_only;
		tenant_take(tenant, STOCK_SESSIONS, 1);
		FEATURES_CALL(s, began, session);
	}
	login_take(session, &login);
	session->features = m->features;
	session->series = m->series;
	session->confined = m->vnet.len > 0;
	session->visitor = visitor;
	session->draining = session->draining || m->features & FEATURE_DRAINED;
	usage_join(session);
	permit_begin(session);
	identity_set(session, m->identity);
	if (rival)
		session_displace(s, rival); /* from here on *m is gone */
	if (spare)
		spare_end(spare);
	if (session->leases_only)
		spare_offer(session);
	if (resumed)
		grace_end(session);
	free(session->client);
	session->client = client;
	session->conn = c;
	session->connected_wall_ms = s->clock.wall_ms;
	c->session = session;
	s->counters.sessions_resumed_total += resumed;
	if (session->holder) {
		tasks_holder_runs_in(session->holder, session_process(session));
		tasks_holder_why(session->holder, "");
		tasks_holder_heard(session->holder, HEARD_SOME);
	}
	welcome(c, &login.report, resumed, forwarded, correlation);
	timer_set(s, &c->timer, s->clock.now_ms + s->config.heartbeat_ms);
	FEATURES_CALL(s, attached, session);
	return ERR_OK;
}

enum err session_hello(struct conn *c, const struct msg_hello *m, uint32_t correlation, struct kept_cause *cause, char text[256])
{
	const enum err e = greet(c, m, correlation, cause, text);
	if (e == ERR_PERMISSION)
		traffic_of(c)->repeats_failure = series_repeats_failure(c->s, m);
	return e;
}

void sessions_init(struct shard *s)
{
	s->sessions.hash_size = 64;
	s->sessions.hash = zalloc(sizeof *s->sessions.hash * s->sessions.hash_size);
	s->io->v->random(s->io, &s->sessions.hash_seed, sizeof s->sessions.hash_seed);
}

void sessions_free(struct shard *s)
{
	for (uint32_t i = 0; i < s->sessions.slot_count; i++)
		if (s->sessions.slots[i])
			session_end(s, s->sessions.slots[i]);
	free(s->sessions.slots);
	free(s->sessions.slot_generations);
	free(s->sessions.slot_free);
	free(s->sessions.hash);
	free(s->sessions.series);
	map64_free(&s->sessions.identities, NULL);
}
