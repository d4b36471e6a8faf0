/* broker/session/permit.c: may this session do that? In the flow: frame -> PERMIT -> propose. See permit.h.
 *
 * 1. What is refused because of a vnet or the want of `see` looks exactly like what does not exist.
 * 2. session.always is never wider than the rules: it is computed anew in the turn in which they change, before the next frame. */
#include "permit.h"

#include "audit.h"
#include "door/admission.h"
#include "feature.h"
#include "sysevent.h"
#include "quota.h"

#include "broker/state/vnet.h"
#include "broker/tasks/lease/detached.h"
#include "broker/typeindex/type_index.h"
#include "wire/base/map64.h"
#include "wire/base/sha256.h"

enum { OUTAGE_LOOK_MS = 5000, EVICTED_RETRY_MS = 200 };

/* ---- names ---- */

static const char plain[] = "default";

struct span vnet_join(const char *vnet, struct span name, struct vnet_name *room)
{
	bool is_plain = strcmp(vnet, plain) == 0;
	size_t before = is_plain ? 0 : strlen(vnet) + 1;
	if (name.len > 0 && memchr(name.data, '/', name.len))
		return span_of(NULL, 0);
	if (is_plain || name.len == 0)
		return name;
	if (before + name.len > LIMIT_NAME_BYTES)
		return span_of(NULL, 0);
	memcpy(room->at, vnet, before - 1);
	room->at[before - 1] = '/';
	memcpy(room->at + before, name.data, name.len);
	return span_of(room->at, before + name.len);
}

struct span vnet_full(const struct session *session, struct span name, struct vnet_name *room)
{
	return vnet_join(session->vnet, name, room);
}

/* ---- guests (access.h): what rules cannot say ---- */

bool permit_guest_is_invited(const struct shard *s, const struct who *who, struct span vnet)
{
	return access_invites(s->state.access, who, ACCESS_SUBMIT, span_str("*"), vnet) ||
	       access_invites(s->state.access, who, ACCESS_CALL, span_str("*"), vnet);
}

enum err permit_guest_submit(const struct session *session, const struct task_head *head, char text[256])
{
	if (head->group.len + head->after_group.len + head->order_key.len == 0)
		return permit_submit(session, head, text) ? ERR_OK : ERR_PERMISSION;
	(void)snprintf(text, 256, "principal %s is a guest in namespace %s: its tasks cannot have a group or an ordering key", session->who.name,
		       session->vnet);
	return ERR_PERMISSION;
}

/* ---- who ---- */

/* The same for ever: it is in keys and numbers of producers that are in the log. Nobody can choose a name that has another's. */
uint64_t permit_scope(uint8_t kind, struct span name, const char *vnet)
{
	struct sha256 s;
	uint8_t out[SHA256_BYTES];
	uint64_t scope;
	if (kind == WHO_OPEN && strcmp(vnet, plain) == 0)
		return 0;
	sha256_begin(&s);
	sha256_add(&s, span_of(&kind, 1));
	sha256_add(&s, name);
	sha256_add(&s, span_of("", 1));
	sha256_add(&s, span_str(vnet));
	sha256_end(&s, out);
	memcpy(&scope, out, sizeof scope);
	return scope | 1;
}

static void look_at(struct shard *s, struct session *session);

static void expired(struct shard *s, struct timer *t)
{
	struct session *session = CONTAINER_OF(t, struct errands, expiry)->session;
	if (access_valid(s->state.access, &session->who, s->clock.wall_ms))
		permit_begin(session);
	else
		look_at(s, session);
}

uint64_t permit_credentials_end(const struct session *session)
{
	uint64_t end = session->who.until_ms ? session->who.until_ms : UINT64_MAX;
	struct access_info token;
	if (session->who.token && access_token_find(session->shard->state.access, session->who.token, &token) && token.expires_ms)
		end = MIN_OF(end, token.expires_ms);
	return end;
}

void permit_begin(struct session *session)
{
	struct shard *s = session->shard;
	session->scope = permit_scope(session->who.kind, span_str(session->who.name), session->vnet);
	session->who.guest = !access_has_vnet(s->state.access, &session->who, span_str(session->vnet));
	_Static_assert(ACCESS_VERBS <= 16, "a bit for each");
	session->always = (uint16_t)access_always(s->state.access, &session->who, span_str(session->vnet));
	if (session->who.kind == WHO_PRINCIPAL)
		tasks_guard(s->tasks);
	uint64_t end = permit_credentials_end(session);
	if (end <= s->clock.wall_ms && access_valid(s->state.access, &session->who, s->clock.wall_ms))
		end = s->clock.wall_ms + OUTAGE_LOOK_MS; /* its identity provider is down */
	if (end == UINT64_MAX || end <= s->clock.wall_ms) /* already over: the session is waiting for new credentials */
		return;
	struct timer *expiry = &errands_of(session)->expiry;
	expiry->fire = expired;
	timer_set(s, expiry, s->clock.now_ms + MIN_OF(end - s->clock.wall_ms, (uint64_t)UINT32_MAX));
}

/* ---- may it? ---- */

static struct question question_of(const struct session *session, enum access_verb verb)
{
	return (struct question){ session->shard, &session->who, verb, span_str(session->vnet), true };
}

static bool ask(const struct session *session, enum access_verb verb, struct span target, struct span vnet, bool own, char text[256])
{
	struct verdict verdict;
	target = judge_name(&(struct question){ session->shard, &session->who, verb, vnet, own }, target, &verdict);
	if (!verdict.allowed && text)
		(void)snprintf(text, 256, "principal %s may not %s %.*s in namespace %.*s", session->who.name, access_verb_name(verb),
			       (int)MIN_OF(target.len, 100u), target.len ? (const char *)target.data : "", (int)MIN_OF(vnet.len, 64u),
			       vnet.len ? (const char *)vnet.data : "");
	return verdict.allowed;
}

void permit_audit_refusal(const struct session *session, enum access_verb verb, struct span target)
{
	struct shard *s = session->shard;
	audit(s, actor_of(session), access_verb_name(verb), "refused", "%s/%.*s", session->vnet,
	      (int)MIN_OF(target.len, 100u), target.len ? (const char *)target.data : "");
	struct sys_text name;
	shard_looks(s, 64);
	sys_event(s, "acl.refused", "\"principal\":\"%s\",\"verb\":\"%s\",\"target\":\"%s\"", session->who.name, access_verb_name(verb),
		  sys_quote(&name, target));
}

static bool refused(const struct session *session, enum access_verb verb, struct span target)
{
	permit_audit_refusal(session, verb, target);
	return false;
}

bool permit_slow(const struct session *session, enum access_verb verb, struct span target, char text[256])
{
	return ask(session, verb, target, span_str(session->vnet), true, text) || refused(session, verb, target);
}

bool permit_quiet(const struct session *session, enum access_verb verb, struct span target)
{
	return (session->always >> verb & 1) != 0 || ask(session, verb, target, span_str(session->vnet), true, NULL);
}

bool permit_behind(const struct session *session, enum access_verb verb, struct span target, char text[256])
{
	struct verdict verdict;
	if ((session->always >> verb & 1) != 0 || target.len == 0)
		return true;
	const struct question q = question_of(session, verb);
	return !judge_named(&q, target, &verdict) || permit_slow(session, verb, target, text);
}

bool permit_submit(const struct session *session, const struct task_head *head, char text[256])
{
	if ((session->always >> ACCESS_SUBMIT & 1) != 0)
		return true;
	if (!permit_slow(session, ACCESS_SUBMIT, head->type, text))
		return false;
	if (head->queue.len > 0)
		return permit_slow(session, ACCESS_SUBMIT, head->queue, text);
	const struct question q = question_of(session, ACCESS_SUBMIT);
	return permit_behind(session, ACCESS_SUBMIT, judge_bound(&q, head->type), text);
}

bool permit_pattern(const struct session *session, enum access_verb verb, struct span pattern, bool descendants, char text[256])
{
	if ((session->always >> verb & 1) != 0)
		return true;
	if (!permit_slow(session, verb, pattern, text))
		return false;
	const struct question q = question_of(session, verb);
	struct verdict verdict;
	if (!judge_within(&q, descendants ? span_str("*") : pattern, &verdict))
		return true;
	(void)snprintf(text, 256, "principal %s may not %s all of %.*s in namespace %s: a rule denies a part of it", session->who.name,
		       access_verb_name(verb), (int)MIN_OF(pattern.len, 80u), (const char *)pattern.data, session->vnet);
	return refused(session, verb, pattern);
}

bool permit_entry(const struct session *session, struct span service, struct span vnet, char text[256])
{
	bool own = access_has_vnet(session->shard->state.access, &session->who, vnet);
	if (span_eq(vnet, span_str(session->vnet)))
		return permit(session, ACCESS_SERVE, service, text);
	return ask(session, ACCESS_SERVE, service, vnet, own, text) || refused(session, ACCESS_SERVE, service);
}

bool permit_types_pending(const struct session *session)
{
	return session->shard->leads && type_index_pending(session->shard->state.type_index); /* a follower never reads them */
}

/* ---- rules have changed ---- */

static uint64_t login_bit(uint64_t number)
{
	return number ? (uint64_t)1 << (number >> 1) % 64 : 0; /* the number of a login is random and odd */
}

bool permit_applied(struct shard *s)
{
	const struct access_effect effect = access_last_effect(s->state.access);
	s->permits_due = s->permits_due || effect.rights_changed;
	s->logins_ended |= login_bit(effect.ended_login);
	return effect.rights_changed;
}

void permit_changed(struct shard *s, const struct log_record *record)
{
	(void)record;
	sys_event(s, "acl.changed", "\"revision\":%llu", (unsigned long long)access_counts(s->state.access).revision);
}

static void send_goodbye(struct conn *c, const char *why)
{
	struct shard *s = c->s;
	confirm_encode(c);
	s->answer.kind = FRAME_GOODBYE;
	s->answer.goodbye = (struct msg_goodbye){ .code = ERR_PERMISSION, .text = span_str(why) };
	msg_encode(conn_out(c), &s->answer, 0, NULL, 0);
}

void permit_end(struct session *session, const char *why)
{
	struct shard *s = session->shard;
	struct conn *c = session->conn;
	audit(s, actor_of(session), "session", "ended", "%s", why);
	if (c)
		send_goodbye(c, why);
	session_lost(session, "%s", why);
	session_end(s, session);
	if (c)
		conn_close(c);
}

void permit_evict(struct session *session, const char *why)
{
	struct shard *s = session->shard;
	struct conn *c = session->conn;
	session->evicted = true;
	if (!c)
		return;
	confirm_encode(c);
	FEATURES_CALL(s, flush, c);
	s->answer.kind = FRAME_GOODBYE;
	s->answer.goodbye = (struct msg_goodbye){ .code = ERR_UNAVAILABLE, .text = span_str(why), .retry_after_ms = EVICTED_RETRY_MS,
						  .refused = session->visitor };
	msg_encode(conn_out(c), &s->answer, 0, NULL, 0);
	session_lost(session, "%s", why);
	conn_close(c);
}

/* True if the session has leases to keep, and its principal could log in with other credentials. */
static bool may_wait_for_credentials(const struct session *session)
{
	const struct shard *s = session->shard;
	struct who principal = session->who;
	principal.token = principal.until_ms = 0;
	return session->holder && tasks_holder_leases(session->holder) > 0 && access_valid(s->state.access, &principal, s->clock.wall_ms);
}

bool permit_credentials_ended(struct session *session, const char *why)
{
	struct conn *c = session->conn;
	if (!may_wait_for_credentials(session)) {
		permit_end(session, why);
		return false;
	}
	if (c) {
		audit(session->shard, actor_of(session), "session", "disconnected", "%s", why);
		send_goodbye(c, why);
		conn_close(c);
	}
	session_lost(session, "%s", why);
	return true;
}

static const char not_accepted[] = "the credentials of this session are no longer valid";

void permit_resume_refused(struct session *session)
{
	const struct shard *s = session->shard;
	if (!session->conn && !access_valid(s->state.access, &session->who, s->clock.wall_ms))
		permit_end(session, not_accepted);
}

static void look_at(struct shard *s, struct session *session)
{
	struct span vnet = span_str(session->vnet);
	bool stays = access_has_vnet(s->state.access, &session->who, vnet) ||
		     (session->who.guest && permit_guest_is_invited(s, &session->who, vnet));
	if (!stays) {
		permit_end(session, not_accepted);
		return;
	}
	if (!access_valid(s->state.access, &session->who, s->clock.wall_ms) && !permit_credentials_ended(session, not_accepted))
		return;
	permit_begin(session);
	usage_limits(session);
	if (session->conn)
		conn_lift(session->conn);
	for (const struct feature *const *f = s->features; *f; f++)
		if ((*f)->judged && !(*f)->judged(session))
			return;
}

/* The principals that may log in, by their tags. They are collected when the first one is looked for. */
struct enabled_principals {
	const struct access *access;
	struct map64 indexes;
	bool is_collected;
};

static const char *why_lease_ends(void *ctx, uint32_t principal, struct span queue)
{
	struct enabled_principals *x = ctx;
	struct access_info info;
	for (uint32_t i = 0; !x->is_collected && i < access_counts(x->access).principals; i++) {
		access_principal(x->access, i, &info);
		if (!info.disabled && !map64_find(&x->indexes, tasks_principal_tag(info.name)))
			map64_add(&x->indexes, tasks_principal_tag(info.name), i, NULL);
	}
	x->is_collected = true;

	const struct map64_slot *found = map64_find(&x->indexes, principal);
	if (!found)
		return "its principal was disabled or removed";

	struct who who = { .kind = WHO_PRINCIPAL };
	access_principal(x->access, (uint32_t)found->value, &info);
	memcpy(who.name, info.name.data, MIN_OF(info.name.len, sizeof who.name - 1));
	return access_has_vnet(x->access, &who, vnet_of(queue)) ? NULL : "its principal has lost the namespace";
}

/* They have no session that could end. */
static void look_at_detached_leases(struct shard *s)
{
	struct enabled_principals enabled = { .access = s->state.access };
	tasks_detached_review(s->tasks, s->log, why_lease_ends, &enabled, s->clock.wall_ms);
	map64_free(&enabled.indexes, NULL);
}

void permits_run(struct shard *s)
{
	bool all = s->permits_due;
	uint64_t ended = s->logins_ended;
	s->permits_due = false;
	s->logins_ended = 0;
	if (all && !s->idle)
		look_at_detached_leases(s);
	for (uint32_t i = 0; i < s->sessions.slot_count; i++) {
		struct session *session = s->sessions.slots[i];
		if (!session)
			continue;
		if (all || ((login_bit(session->who.token) & ended) != 0 && !access_valid(s->state.access, &session->who, s->clock.wall_ms)))
			look_at(s, session);
	}
}
