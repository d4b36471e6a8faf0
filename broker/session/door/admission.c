/* broker/session/door/admission.c: the contract and the invariants stand in admission.h.
 *
 * The table is a hash table of short windows: a source is in one of WINDOW places behind its hash. The place of a source without
 * connections can be taken, of several the one that was quiet for longest, so what is forgotten first is what was said last long ago.
 * Place 0 is nobody's: those share it who find no place. */
#include "admission.h"

#include "broker/session/audit.h"
#include "broker/state/hash.h"
#include "broker/session/conn_tls.h"
#include "broker/session/feature.h"
#include "broker/session/sysevent.h"
#include "wire/base/backoff.h"
#include "wire/base/local_address.h"
#include "wire/base/token.h"

#include <arpa/inet.h>

enum { SOURCES = 1 << 14, WINDOW = 8, PENALTY_FIRST_MS = 500 };

struct source {
	uint64_t key;          /* 0 = free */
	struct bucket knocks;
	uint32_t conns, handshakes;
	uint32_t failures;     /* logins, one after the other; they fade away one by one */
	uint64_t failed_ms;    /* the last one */
	uint64_t closed_until_ms;
	uint64_t seen_ms;
	bool told;             /* of its being over a limit, since it was last under it */
};

struct door {
	uint64_t seed;
	struct chain waiting;       /* without a session, the oldest first */
	uint32_t handshakes, busy; /* in all; sources that have any */
	uint32_t found;            /* by the last door_knock */
	struct map64 forwarded;    /* connection whose HELLO named a peer -> that text where it is believed, else NULL */
	struct source sources[SOURCES];
};

struct door *door_new(struct shard *s)
{
	struct door *d = zalloc(sizeof *d);
	s->io->v->random(s->io, &d->seed, sizeof d->seed);
	bucket_fill(&d->sources[0].knocks, s->config.address_burst, s->clock.now_ms);
	return d;
}

void door_free(struct door *d)
{
	for (uint32_t i = 0; d && i < d->forwarded.cap; i++)
		if (d->forwarded.slots[i].key)
			free((void *)(uintptr_t)d->forwarded.slots[i].value);
	if (d)
		map64_free(&d->forwarded, NULL);
	free(d);
}

/* ---- sources ---- */

static uint64_t key_of(const struct door *d, const char *peer, bool local)
{
	char host[64];
	struct in6_addr v6;
	const char *colon = strrchr(peer, ':');
	struct span name = span_of(peer, colon ? (size_t)(colon - peer) : strlen(peer));
	if (local)
		name = span_str("unix");
	const char *node = strchr(peer, '@'); /* the loopback address and the unix socket of another node are sources of their own */
	if (node)
		return bytes_hash(name, bytes_hash(span_str(node), d->seed)) | 1;
	if (name.len > 2 && name.data[0] == '[' && name.len < sizeof host) {
		memcpy(host, name.data + 1, name.len - 2);
		host[name.len - 2] = '\0';
		host[strcspn(host, "%")] = '\0'; /* of a link-local address */
		if (inet_pton(AF_INET6, host, &v6) == 1)
			return bytes_hash(span_of(v6.s6_addr, 8), d->seed) | 1;
	}
	return bytes_hash(name, d->seed) | 1;
}

static uint32_t source_find(struct shard *s, uint64_t key)
{
	struct door *d = s->door;
	uint32_t base = 1 + (uint32_t)(key >> 32) % (SOURCES - WINDOW), quiet = 0;
	for (uint32_t i = base; i < base + WINDOW; i++) {
		const struct source *x = &d->sources[i];
		if (x->key == key)
			return i;
		if (x->conns == 0 && (quiet == 0 || x->seen_ms < d->sources[quiet].seen_ms))
			quiet = i;
	}
	if (quiet == 0)
		return 0;
	struct source *x = &d->sources[quiet];
	*x = (struct source){ .key = key };
	bucket_fill(&x->knocks, s->config.address_burst, s->clock.now_ms);
	return quiet;
}

static void tell(struct shard *s, struct source *x, const char *peer, const char *what)
{
	struct sys_text name;
	if (x->told)
		return;
	x->told = true;
	shard_note(s, SHARD_WARN, "door", "limit", "peer=%s limit=%s", peer, what);
	audit(s, (struct actor){ peer, "", "" }, "limit", "reached", "%s", what);
	sys_event(s, "limit.address", "\"peer\":\"%s\",\"limit\":\"%s\"", sys_quote(&name, span_str(peer)), what);
}

static bool is_crowded(struct shard *s, struct source *x, const char *peer)
{
	x->seen_ms = s->clock.now_ms;
	if (x->conns < s->config.address_conns_max)
		return false;
	s->counters.door_crowded_total++;
	tell(s, x, peer, "address_conns_max");
	return true;
}

bool door_knock(struct shard *s, const char *peer, bool local)
{
	struct door *d = s->door;
	d->found = source_find(s, key_of(d, peer, local));
	struct source *x = &d->sources[d->found];
	bucket_refill(&x->knocks, s->config.address_rate, s->config.address_burst, s->clock.now_ms);
	if (is_crowded(s, x, peer)) {
		limit_refused(s, REFUSED_address_conns_max, "a new connection was closed; the line \"door limit\" has its address");
		return false;
	}
	if (!local && !bucket_take(&x->knocks, 1)) {
		limit_refused(s, REFUSED_address_rate, "a new connection was closed; the line \"door limit\" has its address");
		s->counters.door_hasty_total++;
		tell(s, x, peer, "address_rate");
		return false;
	}
	x->told = x->told && x->failures > 0;
	return true;
}

/* ---- connections without a session ---- */

static struct source *source_of(const struct conn *c)
{
	return &c->s->door->sources[c->source];
}

static void waiting_leave(struct conn *c)
{
	struct door *d = c->s->door;
	if (!c->traffic->at_door.in)
		return;
	chain_leave(&traffic_of(c)->at_door);
	d->handshakes--;
	d->busy -= --source_of(c)->handshakes == 0;
}

/* The oldest one of a source that has its share or more. The share is rounded down, so a source that has more goes first if its handshake
 * is nearly as old. A longer search would slow every accept, and make new clients behind one address replace each other. */
static struct conn *victim(const struct door *d, const struct conn *newcomer)
{
	enum { SPARED_MAX = 64 };
	uint32_t share = d->busy ? d->handshakes / d->busy : 0;
	uint32_t spared = 0;
	struct conn *oldest_at_share = NULL;

	for (struct chain_node *n = d->waiting.first; n && spared < SPARED_MAX; n = n->next) {
		struct conn *c = CONTAINER_OF(n, struct traffic, at_door)->conn;
		if (c == newcomer)
			continue;
		if (source_of(c)->handshakes > share)
			return c;

		if (!oldest_at_share && source_of(c)->handshakes == share)
			oldest_at_share = c;
		if (oldest_at_share)
			spared++;
	}
	return oldest_at_share;
}

void door_enter(struct shard *s, struct conn *c)
{
	struct door *d = s->door;
	c->source = d->found;
	chain_append(&d->waiting, &traffic_of(c)->at_door);
	d->handshakes++;
	source_of(c)->conns++;
	d->busy += source_of(c)->handshakes++ == 0;
	struct conn *oldest = d->handshakes > s->config.handshakes_max ? victim(d, c) : NULL;
	if (!oldest)
		return;
	s->counters.door_evicted_total++;
	limit_refused(s, REFUSED_handshakes_max, "the oldest connection without a session was closed");
	waiting_leave(oldest);
	conn_abort(oldest, "handshakes_max is reached, and this is the oldest handshake");
}

void door_passed(struct conn *c)
{
	waiting_leave(c);
}

void door_left(struct conn *c)
{
	waiting_leave(c);
	ENSURE(source_of(c)->conns > 0);
	source_of(c)->conns--;
	struct map64_slot *forwarded = map64_find(&c->s->door->forwarded, (uintptr_t)c);
	if (forwarded) {
		free((void *)(uintptr_t)forwarded->value);
		map64_remove(&c->s->door->forwarded, forwarded);
	}
}

void door_limit_uses(const struct shard *s, struct limit_uses *out)
{
	uint32_t most = 0;
	for (size_t i = 0; i < SOURCES; i++)
		most = MAX_OF(most, s->door->sources[i].conns);

	limit_note(out, USE_address_conns, most, s->config.address_conns_max, 0);
	limit_note(out, USE_handshakes, s->door->handshakes, s->config.handshakes_max, 0);
}

/* ---- who is there ---- */

struct origin door_origin(const struct conn *c)
{
	const struct shard *s = c->s;
	if (conn_relayed_in(c))
		return s->config.cluster->relay->origin(c);
	int64_t uid = c->local ? s->io->v->peer_uid(s->io, c->io) : -1;
	bool near = c->local || peer_is_loopback(c->peer);
	bool admin = s->config.admin_uid >= 0 && uid >= 0 && (uid == 0 || uid == s->config.admin_uid);
	return (struct origin){ .certificate = conn_tls_principal(c), .uid = uid, .tls = c->tls != NULL, .near = near, .admin = admin,
				.gateway = admin || (uid > 0 && uid == s->config.gateway_uid), .open = near || s->config.open };
}

/* ---- gateways ---- */

bool door_forwarded(struct conn *c, struct span peer, bool believed)
{
	struct door *d = c->s->door;
	if (map64_find(&d->forwarded, (uintptr_t)c)) /* its HELLO has waited */
		return true;
	char *text = believed ? strndup((const char *)peer.data, peer.len) : NULL;
	map64_add(&d->forwarded, (uintptr_t)c, (uintptr_t)text, NULL);
	if (!text)
		return true;
	uint32_t source = source_find(c->s, key_of(d, text, false));
	if (is_crowded(c->s, &d->sources[source], text))
		return false;
	waiting_leave(c);
	source_of(c)->conns--;
	c->source = source;
	source_of(c)->conns++;
	return true;
}

const char *door_peer(const struct conn *c)
{
	const char *believed = ids_get(&c->s->door->forwarded, (uintptr_t)c);
	return believed ? believed : c->peer;
}

static bool is_near_gateway(const struct conn *c)
{
	return door_origin(c).near && map64_find(&c->s->door->forwarded, (uintptr_t)c);
}

/* ---- wrong credentials ---- */

/* One failure is forgotten for each penalty_max that passes without another. */
static void fade(const struct shard *s, struct source *x)
{
	uint64_t passed = (s->clock.now_ms - x->failed_ms) / MAX_OF(s->config.login_penalty_max_ms, 1u);
	uint32_t faded = (uint32_t)MIN_OF(passed, x->failures);
	x->failures -= faded;
	x->failed_ms += faded * (uint64_t)s->config.login_penalty_max_ms;
}

/* The penalty slows down guessing. A certificate or a long token cannot be guessed at any speed, so these are checked all the same. */
static enum door_verdict check_strong_credentials(const struct conn *c, const struct msg_hello *m)
{
	struct login_report report = { .is_no_guess = false };
	struct credentials with = { .token = m->token, .uid = -1, .report = &report };
	struct who who;
	if (m->token.len == 0 && m->peer.len == 0)
		with.certificate = door_origin(c).certificate;
	else if (!token_is_long(m->token))
		return DOOR_WAIT;
	enum err e = access_login(c->s->state.access, &with, c->s->clock.wall_ms, &who);
	shard_looks(c->s, token_is_jwt(m->token) ? SIGNATURE_LOOKS : 0);
	if (e == ERR_OK)
		return who.kind == WHO_PRINCIPAL ? DOOR_OPEN : DOOR_WAIT;
	if (e == ERR_AGAIN || report.is_no_guess) /* the login goes on, or its refusal names the real cause */
		return DOOR_OPEN;
	/* A follower may not have received the token yet. */
	return e == ERR_PERMISSION && m->token.len > 0 && !c->s->idle ? DOOR_INVALID : DOOR_WAIT;
}

/* Clients behind one load balancer share an address, and a gateway on this machine is judged by the address of each caller. */
static enum door_verdict check_penalized(const struct conn *c, const struct frame *frame)
{
	char text[128];
	struct msg *m = &c->s->answer;
	if (frame->kind != FRAME_HELLO || msg_decode(frame, m, text) != ERR_OK)
		return DOOR_WAIT;
	return m->hello.peer.len > 0 && door_origin(c).near ? DOOR_OPEN : check_strong_credentials(c, &m->hello);
}

enum door_verdict door_check_login(const struct conn *c, const struct frame *hello, uint32_t *retry_ms)
{
	struct shard *s = c->s;
	const struct source *x = source_of(c);
	*retry_ms = 0;
	enum door_verdict verdict = c->local || s->clock.now_ms >= x->closed_until_ms ? DOOR_OPEN : check_penalized(c, hello);
	if (verdict == DOOR_OPEN)
		return verdict;
	*retry_ms = (uint32_t)MIN_OF(x->closed_until_ms - s->clock.now_ms, UINT32_MAX);
	s->counters.logins_held_total++;
	return verdict;
}

/* The first login_failures_max are free. Then the source is closed for half a second, a second, two ... up to login_penalty_max. */
void door_login_failed(struct conn *c)
{
	struct shard *s = c->s;
	struct source *x = source_of(c);
	if (c->traffic->repeats_failure)
		return;
	s->counters.logins_failed_total++;
	if (is_near_gateway(c) || c->traffic->is_no_guess)
		return;
	fade(s, x);
	x->failures += x->failures < UINT32_MAX;
	x->failed_ms = s->clock.now_ms;
	if (x->failures <= s->config.login_failures_max)
		return;
	uint32_t doublings = x->failures - s->config.login_failures_max - 1;
	uint64_t penalty = backoff_double(PENALTY_FIRST_MS, doublings, s->config.login_penalty_max_ms);
	x->closed_until_ms = s->clock.now_ms + penalty;
	tell(s, x, c->peer, "login_failures_max");
}
