/* broker/session/door/login.c: see login.h. */
#include "login.h"

#include "admission.h"
#include "broker/session/audit.h"
#include "broker/session/feature.h"
#include "broker/session/permit.h"
#include "broker/session/sysevent.h"
#include "wire/base/token.h"

enum { PROVIDER_POLL_MS = 25, ANSWER_SPARE_MS = 1000 };

static enum err check(struct shard *s, struct credentials with, struct login *out)
{
	*out = (struct login){ .who.kind = WHO_OPEN };
	with.report = &out->report;
	shard_looks(s, token_is_jwt(with.token) ? SIGNATURE_LOOKS : 0);
	return access_login(s->state.access, &with, s->clock.wall_ms, &out->who);
}

/* ---- HELLO ---- */

/* The turn in which it fires tries every held frame again. */
static void wake_up(struct shard *s, struct timer *t)
{
	(void)s;
	(void)t;
}

static enum err wait_for_provider(struct shard *s)
{
	s->conns.login_poll.fire = wake_up;
	timer_sooner(s, &s->conns.login_poll, s->clock.now_ms + PROVIDER_POLL_MS);
	return ERR_AGAIN;
}

/* A busy broker tries a held frame in every turn, but checks its signature only once in PROVIDER_POLL_MS. */
static enum err check_hello(struct conn *c, struct credentials with, struct login *out)
{
	struct shard *s = c->s;
	const uint64_t now = s->clock.now_ms;
	if (c->traffic->held_ms != 0 && now < c->traffic->held_ms + PROVIDER_POLL_MS)
		return wait_for_provider(s);

	const enum err e = check(s, with, out);
	const bool waits = e == ERR_AGAIN && !s->idle && now + ANSWER_SPARE_MS < c->traffic->deadline_ms;
	traffic_of(c)->held_ms = waits ? now : 0;
	if (waits)
		return wait_for_provider(s);
	return e == ERR_AGAIN ? ERR_UNAVAILABLE : e;
}

static bool may_enter(const struct shard *s, const struct login *login)
{
	const struct span vnet = login->vnet;
	const bool is_name = vnet.len <= VNET_BYTES && !vnet_slash(vnet) && !memchr(vnet.data, '*', vnet.len);
	return is_name && (access_has_vnet(s->state.access, &login->who, vnet) || permit_guest_is_invited(s, &login->who, vnet));
}

static void audit_login(const struct conn *c, const struct login *login, const char *outcome)
{
	const struct login_report *report = &login->report;
	const char *name = strstr(report->person, " (");
	const struct span subject = span_of(report->person, name ? (size_t)(name - report->person) : strlen(report->person));
	const struct span more = report->refusal[0] ? span_str(report->refusal) : subject;

	audit(c->s, (struct actor){ door_peer(c), login->who.name, report->person }, "login", outcome, "%.*s%s%.*s",
	      (int)MIN_OF(login->vnet.len, 64u), (const char *)login->vnet.data, more.len > 0 ? " " : "", (int)more.len,
	      (const char *)more.data);
}

static void explain_refusal(const struct login *login, char text[256])
{
	static const char plain[] = "the credentials are not valid for this namespace";
	const struct login_report *report = &login->report;

	if (report->refusal[0])
		(void)snprintf(text, 256, "%s", report->refusal);
	else if (strchr(report->principals, ','))
		(void)snprintf(text, 256, "%s as %s; choose one of your principals (--as, HILLOCK_PRINCIPAL): %.80s", plain, login->who.name,
			       report->principals);
	else
		(void)snprintf(text, 256, "%s", plain);
}

/* The names are those that the credentials themselves can log in as, so they tell nothing about other principals. */
static void keep_cause(const struct login *login, struct kept_cause *out)
{
	const struct login_report *report = &login->report;
	const bool has_other_principals = !report->refusal[0] && strchr(report->principals, ',');

	if (report->is_unverifiable) {
		cause_keep(out, cause_of(REASON_TOKEN_INVALID, NULL));
	} else if (report->is_wrong_choice || has_other_principals) {
		struct cause cause = cause_of(REASON_WRONG_PRINCIPAL, report->principals[0] ? report->principals : report->only_principal);
		if (cause.subject.len > CAUSE_SUBJECT_MAX) {
			const uint8_t *comma = memrchr(cause.subject.data, ',', CAUSE_SUBJECT_MAX + 1);
			cause.subject.len = comma ? (size_t)(comma - cause.subject.data) : 0;
		}
		cause_keep(out, cause);
	}
}

/* A session keeps its principal when it is resumed, as in a renewal, even if the person has got a better match since. */
static struct credentials credentials_of(const struct msg_hello *m, const struct session *resumed)
{
	const bool keeps = m->principal.len == 0 && resumed && resumed->who.kind == WHO_PRINCIPAL && token_is_jwt(m->token);
	const struct span principal = keeps ? span_str(resumed->who.name) : m->principal;
	return (struct credentials){ .token = m->token, .principal = principal, .keeps_principal = keeps, .uid = -1 };
}

enum err login_hello(struct conn *c, const struct msg_hello *m, const struct session *resumed, bool is_repeated, struct login *out,
		     struct kept_cause *cause, char text[256])
{
	struct shard *s = c->s;
	const struct origin from = door_origin(c);
	if (m->peer.len > 0 && !door_forwarded(c, m->peer, from.gateway)) {
		(void)snprintf(text, 256, "too many connections from this address (address_conns_max)");
		cause_keep(cause, cause_of_limit(REFUSED_address_conns_max));
		return ERR_RESOURCE_EXHAUSTED;
	}

	/* The certificate and the user of a gateway's connection are its own, and not its caller's. */
	struct credentials with = credentials_of(m, resumed);
	if (m->peer.len == 0) {
		with.certificate = from.certificate;
		with.uid = from.uid;
		with.admin = from.admin;
	}

	const enum err e = check_hello(c, with, out);
	if (e == ERR_AGAIN)
		return e;
	if (e == ERR_UNAVAILABLE) {
		explain_refusal(out, text);
		return e;
	}

	out->vnet = m->vnet.len > 0 ? m->vnet : access_default_vnet(s->state.access, &out->who);
	if (e == ERR_OK && may_enter(s, out)) {
		if (out->who.kind != WHO_OPEN && !is_repeated)
			audit_login(c, out, "ok");
		return ERR_OK;
	}

	traffic_of(c)->is_no_guess = out->report.is_no_guess;
	audit_login(c, out, e == ERR_OK ? "no such vnet" : "refused");
	sys_event(s, "auth.refused", "\"peer\":\"%s\"", door_peer(c));
	explain_refusal(out, text);
	keep_cause(out, cause);
	return ERR_PERMISSION;
}

void login_take(struct session *session, const struct login *login)
{
	session->who = login->who;
	free(session->person);
	session->person = login->report.person[0] ? strdup(login->report.person) : NULL;
}

/* ---- renewal ---- */

static enum err check_renewal(const struct session *session, struct span token, struct login *out, char text[256])
{
	*out = (struct login){ .who.kind = WHO_OPEN };
	if (session->who.kind != WHO_PRINCIPAL) {
		(void)snprintf(text, 256, "this session has not logged in as a principal");
		return ERR_WRONG_STATE;
	}

	/* Refusals are not counted here, so a token that could be guessed has to come with a HELLO. */
	if (!token_is_long(token)) {
		(void)snprintf(text, 256, "a token of fewer than 32 characters cannot renew a session; it is used at the next connection");
		return ERR_PERMISSION;
	}

	const struct credentials with = { .token = token, .principal = span_str(session->who.name), .keeps_principal = true, .uid = -1 };
	const enum err e = check(session->shard, with, out);
	if (e != ERR_OK)
		(void)snprintf(text, 256, "%s", out->report.refusal[0] ? out->report.refusal : "the new token is not valid");
	return e == ERR_AGAIN ? ERR_UNAVAILABLE : e;
}

enum err login_renew_session(struct session *session, struct span token, struct kept_cause *cause, char text[256])
{
	struct login login;
	const enum err e = check_renewal(session, token, &login, text);
	if (e == ERR_OK) {
		login_take(session, &login);
		permit_begin(session);
	} else if (e == ERR_PERMISSION) {
		cause_keep(cause, cause_of(REASON_TOKEN_INVALID, NULL)); /* unless there is a more exact one */
		keep_cause(&login, cause);
	}

	if (e != ERR_UNAVAILABLE)
		audit(session->shard, actor_of(session), "renew", e == ERR_OK ? "ok" : "refused", "%s", e == ERR_OK ? session->vnet : text);
	return e;
}

uint64_t login_left_ms(const struct session *session)
{
	const uint64_t end_ms = permit_credentials_end(session);
	const uint64_t now = session->shard->clock.wall_ms;
	if (end_ms == UINT64_MAX)
		return 0;
	return end_ms > now ? end_ms - now : 1;
}
