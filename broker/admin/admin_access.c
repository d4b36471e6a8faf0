/* broker/admin/admin_access.c: the verbs of principals, tokens and rules. In the flow: frame -> ROUTE -> admin -> (propose ->) REPLY.
 *
 * 1. A secret is in one REPLY, to who asked for it, when its record was applied, and nowhere else: the log has its hash.
 * 2. A token that derives from another one never ends later than that one was made to. */
#include "admin.h"
#include "admin_login.h"
#include "broker/permit/objects.h"
#include "broker/session/audit.h"
#include "broker/session/feature.h"
#include "broker/session/door/login.h"
#include "broker/session/permit.h"
#include "broker/session/quota.h"
#include "wire/base/token.h"
#include "wire/msg/claim.h"

enum { ACCESS_PER_REPLY = 128 };

struct ask_access {
	struct conn *c;
	struct shard *s;
	const struct msg_request *m;
	uint32_t correlation, records;
	struct access_info spec;
	char text[256];
};

static void reply(struct ask_access *a, enum err code, const struct span *specs, uint32_t count, uint64_t next)
{
	a->s->answer.kind = FRAME_REPLY;
	a->s->answer.reply = (struct msg_reply){ .code = (uint16_t)code, .text = span_str(a->text), .count = count, .next = next,
					      .specs = specs, .spec_count = count };
	msg_encode(conn_out(a->c), &a->s->answer, a->correlation, NULL, 0);
	conn_touch(a->c);
}

/* With dates as people have them. */
static void show(const struct ask_access *a, struct buf *out, struct access_info info)
{
	info.created_ms = shard_date(a->s, info.created_ms);
	info.expires_ms = shard_date(a->s, info.expires_ms);
	access_info_encode(out, &info);
}

static void reply_one(struct ask_access *a, const struct access_info *info)
{
	struct buf bytes = { NULL, 0, 0 };
	show(a, &bytes, *info);
	struct span spec = buf_span(&bytes);
	reply(a, ERR_OK, &spec, 1, 0);
	explicit_bzero(bytes.data, bytes.len);
	buf_free(&bytes);
}

/* ---- lists ---- */

typedef void item_of(const struct access *a, uint32_t index, struct access_info *out);

/* `name`: only those of it. Without `item`: identities. */
static enum err list(struct ask_access *a, item_of *item, uint32_t total)
{
	struct span specs[ACCESS_PER_REPLY];
	size_t ends[ACCESS_PER_REPLY + 1] = { 0 };
	struct buf bytes = { NULL, 0, 0 };
	struct access_info info;
	uint32_t at = (uint32_t)MIN_OF(a->m->cursor, (uint64_t)total), count = 0;
	for (; at < total && count < ACCESS_PER_REPLY; at++) {
		if (item)
			item(a->s->state.access, at, &info);
		else
			identities_info(a->s->state.identities, at, &info);
		if ((a->m->name.len > 0 && !span_eq(a->m->name, info.name)) || (item == access_token && access_is_login(&info)))
			continue;
		if (item == access_principal)
			usage_of(a->s, info.name, &info);
		show(a, &bytes, info);
		ends[++count] = bytes.len;
	}
	for (uint32_t i = 0; i < count; i++)
		specs[i] = span_sub(buf_span(&bytes), ends[i], ends[i + 1] - ends[i]);
	reply(a, ERR_OK, specs, count, at < total ? at : 0);
	buf_free(&bytes);
	return ERR_OK;
}

/* ---- changes ---- */

static bool has_claim(const struct access_info *principal, struct span claim)
{
	for (uint32_t i = 0; i < principal->claim_count; i++)
		if (span_eq(principal->claims[i], claim))
			return true;
	return false;
}

/* A broker without providers accepts every name, so that definitions can be applied before the setting is there. */
static enum err check_provider(struct ask_access *a, struct span provider)
{
	struct providers *providers = a->s->config.providers;
	if (!providers)
		return ERR_OK;

	/* Only oidc_none.c has an empty list. */
	if (!providers->name(providers, 0)) {
		(void)snprintf(a->text, sizeof a->text, "cannot add a claim: this hillockd was built without single sign-on");
		return ERR_INVALID_INPUT;
	}

	size_t size = (size_t)snprintf(a->text, sizeof a->text, "a claim names the provider \"%.*s\", but the setting oidc has only",
				       (int)MIN_OF(provider.len, 40u), (const char *)provider.data);
	const char *name;
	for (uint32_t i = 0; (name = providers->name(providers, i)) != NULL; i++) {
		if (span_eq(provider, span_str(name))) {
			a->text[0] = '\0';
			return ERR_OK;
		}
		if (size < sizeof a->text)
			size += (size_t)snprintf(a->text + size, sizeof a->text - size, "%s %s", i > 0 ? "," : "", name);
	}
	return ERR_INVALID_INPUT;
}

/* Claims that the principal has already stay, also if their provider has been removed since. */
static enum err check_claims(struct ask_access *a, const struct access_info *info)
{
	struct access_info before = { .claim_count = 0 };
	(void)access_principal_find(a->s->state.access, info->name, &before);

	for (uint32_t i = 0; i < info->claim_count; i++) {
		if (has_claim(&before, info->claims[i]))
			continue;
		const char *fault = claim_fault(info->claims[i]);
		if (fault) {
			(void)snprintf(a->text, sizeof a->text, "claim number %u is invalid: %s", i + 1, fault);
			return ERR_INVALID_INPUT;
		}
		if (check_provider(a, claim_provider(info->claims[i])) != ERR_OK)
			return ERR_INVALID_INPUT;
	}
	return ERR_OK;
}

/* What the state cannot check, because it depends on this node's settings or on the other nodes. */
static enum err check_new_item(struct ask_access *a, const struct access_info *info)
{
	if (check_claims(a, info) != ERR_OK)
		return ERR_INVALID_INPUT;

	const uint32_t format = access_info_format(info);
	if (format != 0 && !shard_may_write(a->s, format)) {
		(void)snprintf(a->text, sizeof a->text, "%s or later on every node of the cluster",
			       format == FORMAT_CLAIMS ? "claims and the verb monitor need version 0.4.0" :
							 "claims with a domain or several parts need version 0.5.0");
		return ERR_UNSUPPORTED;
	}
	return ERR_OK;
}

static enum err propose(struct ask_access *a, enum access_op op, const struct access_info *info)
{
	const enum err e = check_new_item(a, info);
	return e == ERR_OK ? access_propose(a->s->state.access, a->s->log, op, info, &a->records, a->text) : e;
}

/* `answer`: goes out when the records are applied; a code alone where it is NULL. */
static enum err changed(struct ask_access *a, enum err e, const struct access_info *answer)
{
	struct buf spec = { NULL, 0, 0 };
	if (a->records == 0) {
		admin_unchanged(a->c, a->correlation, e, a->text, 0, 0);
		return ERR_OK;
	}
	if (answer)
		show(a, &spec, *answer);
	confirm_push(a->s, &(struct pending){ .applied = admin_applied, .origin = APPLIED_ADMIN, .records = a->records, .conn = a->c,
					      .correlation = a->correlation,
					      .code = (uint16_t)e, .spec = spec });
	return ERR_OK;
}

struct new_token { uint64_t number; uint8_t salt[16], hash[32]; char text[TOKEN_TEXT]; };

static void token_random(struct ask_access *a, struct new_token *t)
{
	uint8_t random[TOKEN_RANDOM];
	a->s->io->v->random(a->s->io, random, sizeof random);
	access_token_new(random, &t->number, t->salt, t->hash, t->text);
	explicit_bzero(random, sizeof random);
}

/* Of two ends, where 0 is none. */
static uint64_t earlier(uint64_t one, uint64_t other)
{
	return one && other ? MIN_OF(one, other) : one | other;
}

static uint64_t asked_end(const struct ask_access *a)
{
	return a->spec.lifetime_ms ? a->s->clock.wall_ms + MIN_OF(a->spec.lifetime_ms, UINT64_MAX / 2) : 0;
}

/* The end that a stored token was made with, or 0. Unlike expires_ms, a rotation does not change it. */
static uint64_t stored_end(const struct ask_access *a, uint64_t number)
{
	struct access_info token;
	return access_token_find(a->s->state.access, number, &token) && token.lifetime_ms ? token.created_ms + token.lifetime_ms : 0;
}

static uint64_t caller_end(const struct ask_access *a)
{
	return earlier(a->c->session->who.final_ms, stored_end(a, a->c->session->who.token));
}

static struct access_info token_info(const struct ask_access *a, const struct new_token *t, struct span principal, uint64_t end_ms)
{
	uint64_t now = a->s->clock.wall_ms;
	return (struct access_info){ .name = principal, .token = t->number, .salt = span_of(t->salt, sizeof t->salt),
				     .hash = span_of(t->hash, sizeof t->hash), .created_ms = now,
				     .expires_ms = end_ms, .lifetime_ms = end_ms ? end_ms - now : 0 };
}

static enum err with_secret(struct ask_access *a, struct new_token *t, struct access_info info)
{
	audit_text(a->s, "principal", info.name);
	audit_token(a->s, "new_token", info.token);
	if (info.expires_ms)
		audit_number(a->s, "expires_ms", shard_date(a->s, info.expires_ms));
	info.secret = span_str(t->text);
	info.hash = info.salt = span_of(NULL, 0);
	enum err e = changed(a, ERR_OK, &info);
	explicit_bzero(t, sizeof *t);
	return e;
}

/* Replaces the random token with the one whose text the caller has chosen. */
static enum err declare(struct ask_access *a, struct new_token *t, struct access_info *info)
{
	t->text[0] = '\0';
	if (!access_token_import(a->spec.secret, t->salt, &info->token, t->hash) || token_begins(a->spec.secret, "hla1_") ||
	    token_begins(a->spec.secret, "hls1_")) {
		(void)snprintf(a->text, sizeof a->text, "a token needs at least %d characters, and cannot be an access token", TOKEN_PLAIN_MIN);
		return ERR_INVALID_INPUT;
	}
	info->target = span_str(TOKEN_DECLARED);
	return ERR_OK;
}

/* The same text may be declared again after it has ended, so an earlier record of it goes. */
static enum err propose_declared(struct ask_access *a, struct new_token *t, struct access_info *info)
{
	struct access_info was;
	if (declare(a, t, info) != ERR_OK)
		return ERR_INVALID_INPUT;
	if (!access_token_find(a->s->state.access, info->token, &was) || !span_eq(was.name, info->name) || info->token == a->spec.token)
		return propose(a, ACCESS_OP_TOKEN_ADD, info);
	enum err e = propose(a, ACCESS_OP_TOKEN_REMOVE, &(struct access_info){ .token = info->token });
	return e == ERR_OK ? access_propose_behind(a->s->log, ACCESS_OP_TOKEN_ADD, info, &a->records, a->text) : e;
}

static enum err token_add(struct ask_access *a)
{
	struct new_token t;
	struct access_info was;
	bool rotate = a->m->verb == VERB_TOKEN_ROTATE;
	enum err e = ERR_OK;
	if (rotate && !access_token_find(a->s->state.access, a->spec.token, &was)) {
		(void)snprintf(a->text, sizeof a->text, "token not found");
		return changed(a, ERR_NOT_FOUND, NULL);
	}
	/* A token for the caller's own principal derives from the caller's token. A token for another principal is administration. */
	struct span principal = rotate ? was.name : a->m->name;
	uint64_t limit = span_eq(principal, span_str(a->c->session->who.name)) ? caller_end(a) : 0, end = asked_end(a);
	if (limit && end > limit) {
		(void)snprintf(a->text, sizeof a->text, "the new token would outlive the token that you logged in with: "
			       "choose a shorter lifetime, or ask another administrator");
		return changed(a, ERR_PERMISSION, NULL);
	}
	end = end ? end : earlier(limit, rotate ? stored_end(a, a->spec.token) : 0);
	if (end && end <= a->s->clock.wall_ms) {
		(void)snprintf(a->text, sizeof a->text, "the token has expired; give the new token a lifetime");
		return changed(a, ERR_WRONG_STATE, NULL);
	}
	token_random(a, &t);
	struct access_info info = token_info(a, &t, principal, end);
	e = a->spec.secret.len > 0 ? propose_declared(a, &t, &info) : propose(a, ACCESS_OP_TOKEN_ADD, &info);
	if (e == ERR_OK && rotate)
		e = propose(a, ACCESS_OP_TOKEN_END, &(struct access_info){ .token = a->spec.token,
									   .expires_ms = MAX_OF(a->s->clock.wall_ms + a->spec.overlap_ms, 1u) });
	return e == ERR_OK ? with_secret(a, &t, info) : changed(a, e, NULL);
}

/* The first principal comes with the key that access tokens are signed with. */
static enum err sign_key(struct ask_access *a)
{
	uint8_t key[32];
	if (access_has_key(a->s->state.access))
		return ERR_OK;
	a->s->io->v->random(a->s->io, key, sizeof key);
	enum err e = propose(a, ACCESS_OP_KEY, &(struct access_info){ .hash = span_of(key, sizeof key) });
	explicit_bzero(key, sizeof key);
	return e;
}

static enum err principal_add(struct ask_access *a)
{
	struct new_token t;
	struct access_info info = a->spec;
	info.name = a->m->name;
	info.created_ms = a->s->clock.wall_ms;
	info.hash = info.salt = info.secret = info.person = info.target = info.vnet = span_of(NULL, 0);
	info.verbs = 0;
	info.token = info.lifetime_ms = 0;
	info.with_token = info.admin = info.deny = false;
	info.used_mask = 0;
	token_random(a, &t);
	struct access_info token = token_info(a, &t, a->m->name, asked_end(a));
	enum err e = a->spec.with_token && a->spec.secret.len > 0 ? declare(a, &t, &token) : ERR_OK;
	if (e == ERR_OK)
		e = sign_key(a);
	if (e == ERR_OK)
		e = propose(a, ACCESS_OP_PRINCIPAL_ADD, &info);
	if (e == ERR_OK && a->spec.admin)
		e = propose(a, ACCESS_OP_RULE_ADD, &(struct access_info){ .name = a->m->name, .verbs = ACCESS_ALL, .target = span_str("*"),
									  .vnet = span_str("*"), .created_ms = a->s->clock.wall_ms });
	if (e != ERR_OK || !a->spec.with_token)
		return changed(a, e, NULL);
	e = access_propose_behind(a->s->log, ACCESS_OP_TOKEN_ADD, &token, &a->records, a->text);
	return e == ERR_OK ? with_secret(a, &t, token) : changed(a, e, NULL);
}

/* The rule that `admin` added with the principal is removed with it. Otherwise the next principal of this name would be an administrator.
 * Rules that were added separately stay, because a rule may name a principal that does not exist yet. */
static enum err principal_remove(struct ask_access *a)
{
	const struct access *access = a->s->state.access;
	struct access_info principal = { .created_ms = 0 }, rule;
	(void)access_principal_find(access, a->m->name, &principal);
	enum err e = propose(a, ACCESS_OP_PRINCIPAL_REMOVE, &(struct access_info){ .name = a->m->name });
	for (uint32_t i = 0; e == ERR_OK && i < access_counts(access).rules; i++) {
		access_rule(access, i, &rule);
		if (span_eq(rule.name, a->m->name) && rule.created_ms == principal.created_ms && !rule.deny && rule.verbs == ACCESS_ALL &&
		    span_eq(rule.target, span_str("*")) && span_eq(rule.vnet, span_str("*"))) {
			audit_flag(a->s, "admin", true);
			return changed(a, propose(a, ACCESS_OP_RULE_REMOVE, &rule), NULL);
		}
	}
	return changed(a, e, NULL);
}

static enum err simple(struct ask_access *a, enum access_op op)
{
	struct access_info info = a->spec;
	info.created_ms = a->s->clock.wall_ms;
	info.hash = info.salt = info.secret = info.person = span_of(NULL, 0);
	info.used_mask = 0;
	if (op != ACCESS_OP_TOKEN_REMOVE)
		info.name = a->m->name;
	return changed(a, propose(a, op, &info), NULL);
}

/* ---- questions ---- */

/* As the frame with this verb would be judged. */
static struct span judge_deed(const struct question *q, struct span target, struct verdict *v)
{
	struct span judged = judge_name(q, target, v), bound = judge_bound(q, target);
	struct verdict behind;
	bool part = v->allowed && q->verb == ACCESS_SUBSCRIBE && judge_within(q, target, &behind);
	if (!part && !(v->allowed && q->verb == ACCESS_SUBMIT && bound.len > 0 && judge_named(q, bound, &behind)))
		return judged;
	*v = behind;
	return part ? behind.rule.target : bound;
}

static enum err test(struct ask_access *a)
{
	static const char *const whys[] = { "authentication is off", "local administration", "a rule", "its own namespace, and no rule denies it",
					    "no rule allows it", "the principal does not exist or is disabled" };
	struct verdict v;
	uint32_t verb = a->spec.verbs ? (uint32_t)__builtin_ctz(a->spec.verbs) : 0;
	struct access_info out = { .name = a->m->name };
	if (span_eq(a->m->text, span_str("anywhere"))) {
		for (verb = 0; verb < ACCESS_VERBS; verb++)
			out.verbs |= (uint32_t)(verb != ACCESS_USE && permit_anything(a->c->session, (enum access_verb)verb, NULL)) << verb;
		out.name = span_str(a->c->session->who.name);
		out.vnet = span_str(a->c->session->vnet);

		struct access_info own;
		if (access_principal_find(a->s->state.access, out.name, &own)) { /* for the console's list of namespaces */
			memcpy(out.vnets, own.vnets, sizeof out.vnets);
			out.vnet_count = own.vnet_count;
		}
		reply_one(a, &out);
		return ERR_OK;
	}
	if (a->spec.verbs == 0 || (a->spec.verbs & (a->spec.verbs - 1)) != 0 || a->spec.target.len == 0) {
		(void)snprintf(a->text, sizeof a->text, "exactly one verb and a target are required");
		admin_reply(a->c, a->correlation, ERR_INVALID_INPUT, a->text, 0);
		return ERR_OK;
	}
	const struct access *access = a->s->state.access;
	struct who who = { .kind = WHO_PRINCIPAL };
	struct span judged = a->spec.target;
	(void)snprintf(who.name, sizeof who.name, "%.*s", (int)a->m->name.len, a->m->name.len ? (const char *)a->m->name.data : "");
	struct span vnet = a->spec.vnet.len ? a->spec.vnet : span_str("default");
	const struct question q = { a->s, &who, verb == ACCESS_USE ? ACCESS_SUBMIT : (enum access_verb)verb, vnet, true };
	access_decide_name(access, a->m->name, q.verb, judged, vnet, &v);
	/* A scrape needs no login to the vnet (broker/web/scrape.c). The gateway asks this question for its own /metrics. */
	bool scrapes = (verb == ACCESS_SEE || verb == ACCESS_MONITOR) && span_eq(judged, span_str("hillock.metrics")) &&
		       span_eq(vnet, span_str("default"));
	bool foreign = !scrapes && v.why != VERDICT_OPEN && v.why != VERDICT_NOBODY && !access_has_vnet(access, &who, vnet);
	who.guest = foreign && access_invites(access, &who, q.verb, judged, vnet);
	if (v.allowed && foreign && !who.guest) {
		out.deny = true;
		(void)snprintf(a->text, sizeof a->text, "the principal is not a member of this namespace and cannot log in to it%s",
			       verb == ACCESS_SERVE ? "; a rule lets it serve calls there from its own namespace" :
			       verb == ACCESS_SEE || verb == ACCESS_CONTROL ? "; a rule lets it access tasks there by id" : "");
		reply_one(a, &out);
		return ERR_OK;
	}
	if (who.guest || (v.allowed && v.why != VERDICT_OPEN))
		judged = judge_deed(&q, judged, &v);
	if (v.why == VERDICT_RULE)
		out = v.rule;
	out.deny = !v.allowed;
	if (span_eq(judged, a->spec.target))
		(void)snprintf(a->text, sizeof a->text, "%s%s", whys[v.why], who.guest ? " for a guest, which can access only its own tasks" : "");
	else
		(void)snprintf(a->text, sizeof a->text, "%s (resolves to %.*s)", whys[v.why], (int)MIN_OF(judged.len, 150u), (const char *)judged.data);
	reply_one(a, &out);
	return ERR_OK;
}

static enum err refuse_access_token(struct ask_access *a, enum err code)
{
	audit(a->s, actor_of(a->c->session), "access token", "refused", "%.*s %s", (int)MIN_OF(a->m->name.len, 64u),
	      a->m->name.len ? (const char *)a->m->name.data : "", a->text);
	admin_reply(a->c, a->correlation, code, a->text, 0);
	return ERR_OK;
}

/* For the caller, or for the principal that a certificate names. A session that came with an access token goes on with the new one. */
static enum err access_token_ask(struct ask_access *a)
{
	char text[ACCESS_TEXT_MAX];
	struct session *session = a->c->session;
	const struct access *access = a->s->state.access;
	uint64_t nonce, now = a->s->clock.wall_ms, longest = a->s->config.access_token_ms;
	a->s->io->v->random(a->s->io, &nonce, sizeof nonce);
	struct who who = session->who;
	struct access_info stored;
	const struct credentials shown = { .certificate = a->m->name, .uid = -1 };
	bool own = a->m->verb == VERB_ACCESS_TOKEN;
	if (!own && (access_login(access, &shown, now, &who) != ERR_OK || who.kind != WHO_PRINCIPAL)) {
		(void)snprintf(a->text, sizeof a->text, "no enabled principal matches this certificate");
		return refuse_access_token(a, ERR_NOT_FOUND);
	}
	who.final_ms = earlier(own ? who.final_ms : caller_end(a), asked_end(a));
	struct login_request login = { a->c, a->correlation, a->m->text, own ? span_str("") : a->m->name, a->spec.secret, who };
	login.who.final_ms = earlier(who.final_ms, caller_end(a));
	if (a->m->text.len > 0 && admin_login(&login))
		return ERR_OK;
	if (who.token && access_token_find(access, who.token, &stored) && stored.expires_ms <= now + longest)
		who.final_ms = earlier(who.final_ms, stored.expires_ms);
	uint64_t until = who.until_ms = access_token_until(&who, now, longest);
	const char *person = shard_may_write(a->s, FORMAT_CLAIMS_2) ? actor_of(session).person : "";
	if (access_token_make(access, &who, person, until, nonce, text) != ERR_OK) {
		(void)snprintf(a->text, sizeof a->text, "this session is not authenticated");
		return refuse_access_token(a, ERR_WRONG_STATE);
	}
	if (until <= now || !access_valid(access, &who, now)) {
		(void)snprintf(a->text, sizeof a->text, "the credentials of this session have expired or were revoked; log in again");
		return refuse_access_token(a, ERR_PERMISSION);
	}
	if (own && session->who.until_ms) { /* a short token to pass on does not shorten the session */
		session->who.until_ms = MAX_OF(session->who.until_ms, until);
		permit_begin(session);
	}
	reply_one(a, &(struct access_info){ .name = span_str(who.name), .secret = span_str(text), .expires_ms = until,
					    .lifetime_ms = until - now });
	explicit_bzero(text, sizeof text);
	audit(a->s, actor_of(session), "access token", "ok", "%s%svalid for %llu ms", own ? "" : who.name, own ? "" : " ",
	      (unsigned long long)(until - now));
	return ERR_OK;
}

/* With claims in its spec, a client can find out whether they are acceptable before it changes anything. */
static enum err list_principals(struct ask_access *a, uint32_t total)
{
	const enum err e = check_new_item(a, &a->spec);
	if (e == ERR_OK)
		return list(a, access_principal, total);

	admin_reply(a->c, a->correlation, e, a->text, 0);
	return ERR_OK;
}

static enum err renew_session(struct ask_access *a)
{
	struct session *session = a->c->session;
	struct kept_cause cause = { .reason = "" };
	const enum err e = login_renew_session(session, a->m->token, &cause, a->text);
	if (e == ERR_OK)
		admin_reply(a->c, a->correlation, e, a->text, login_left_ms(session));
	else
		admin_refuse(a->c, a->correlation, e, cause_kept(&cause), a->text);
	return ERR_OK;
}

enum err admin_access(struct conn *c, const struct msg_request *m, uint32_t correlation)
{
	struct ask_access a = { .c = c, .s = c->s, .m = m, .correlation = correlation };
	struct access_counts counts = access_counts(a.s->state.access);
	enum err e = m->spec.len > 0 ? access_info_decode(m->spec, &a.spec, a.text) : ERR_OK;
	if (e != ERR_OK) {
		admin_reply(c, correlation, e, a.text, 0);
		return ERR_OK;
	}
	switch (m->verb) {
	case VERB_PRINCIPAL_LIST: return list_principals(&a, counts.principals);
	case VERB_TOKEN_LIST: return list(&a, access_token, counts.tokens);
	case VERB_RULE_LIST: return list(&a, access_rule, counts.rules);
	case VERB_PRINCIPAL_ADD: return principal_add(&a);
	case VERB_PRINCIPAL_SET: return simple(&a, ACCESS_OP_PRINCIPAL_SET);
	case VERB_PRINCIPAL_REMOVE: return principal_remove(&a);
	case VERB_TOKEN_ADD:
	case VERB_TOKEN_ROTATE: return token_add(&a);
	case VERB_TOKEN_REMOVE: return simple(&a, ACCESS_OP_TOKEN_REMOVE);
	case VERB_RULE_ADD: return simple(&a, ACCESS_OP_RULE_ADD);
	case VERB_RULE_REMOVE: return simple(&a, ACCESS_OP_RULE_REMOVE);
	case VERB_IDENTITY_LIST: return list(&a, NULL, identities_count(a.s->state.identities));
	case VERB_IDENTITY_FREE:
		e = identities_propose_free(a.s->state.identities, a.s->log, a.spec.vnet.len ? a.spec.vnet : span_str(c->session->vnet),
					    m->name, &a.records, a.text);
		return changed(&a, e, NULL);
	case VERB_ACCESS_TEST: return test(&a);
	case VERB_SESSION_RENEW: return renew_session(&a);
	default: return access_token_ask(&a);
	}
}
