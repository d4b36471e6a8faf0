/* broker/oidc/oidc.c: see oidc.h. */
#include "oidc.h"

#include <curl/curl.h>
#include <pthread.h>
#include <signal.h>

#include "claims.h"
#include "clock.h"
#include "fetch.h"
#include "grace.h"
#include "jwt.h"
#include "mismatch.h"
#include "userinfo.h"
#include "wire/base/token.h"

/* FRESH_MS: keys of this age are not fetched again for a token that names another key. RETRY_MS: after a failure. */
enum { FRESH_MS = 5000, RETRY_MS = 2000 };

struct provider {
	struct oidc *owner;
	const struct provider_spec *spec;
	pthread_t thread;
	struct userinfo *userinfo;
	char userinfo_fault[MISMATCH_BYTES]; /* only the thread of `userinfo` uses it */
	/* oidc.lock guards the rest */
	json_t *keys;         /* NULL until the first fetch has succeeded */
	uint64_t answered_ms; /* the last fetch that gave a key for signatures, or the start */
	struct grace grace;
	bool wanted;          /* a token needs newer keys */
	char trouble[256];    /* of the last fetch */
};

struct oidc {
	struct providers providers;
	struct oidc_spec spec;
	struct provider at[OIDC_PROVIDERS_MAX];
	oidc_news_fn *news;
	void *ctx;
	pthread_mutex_t lock;
	pthread_cond_t changed;
	atomic_bool stop;
	bool started;
};

bool oidc_built(void) { return true; }

/* ---- a provider's thread ---- */

static void refresh(struct provider *p)
{
	struct oidc *o = p->owner;
	char trouble[256] = "", endpoint[OIDC_URL_BYTES];
	json_t *keys = fetch_keys(p->spec, &o->stop, endpoint, trouble);
	if (keys) /* before the keys, so that no token is verified without it */
		userinfo_set_endpoint(p->userinfo, endpoint);

	/* Nobody can log in with such a set, so it is an outage. It still replaces the old keys, because the provider has withdrawn them. */
	const bool is_up = jwt_has_signing_key(keys);
	if (keys && !is_up)
		(void)snprintf(trouble, sizeof trouble, "its key set %s",
			       json_array_size(keys) == 0 ? "is empty" : "has no RSA, EC or EdDSA key for signatures");
	if (!atomic_load(&o->stop) && (is_up ? !p->keys || p->trouble[0] : !p->trouble[0]))
		o->news(o->ctx, p->spec->name, trouble);

	(void)pthread_mutex_lock(&o->lock);
	grace_update(&p->grace, is_up, p->answered_ms, clock_ms(CLOCK_MONOTONIC));
	if (keys) {
		json_decref(p->keys);
		p->keys = keys;
	}
	if (is_up)
		p->answered_ms = clock_ms(CLOCK_MONOTONIC);
	memcpy(p->trouble, trouble, sizeof trouble);
	p->wanted = false;
	(void)pthread_mutex_unlock(&o->lock);
}

static void *run(void *arg)
{
	struct provider *p = arg;
	struct oidc *o = p->owner;
	while (!atomic_load(&o->stop)) {
		refresh(p);
		const uint64_t due_ms = clock_ms(CLOCK_MONOTONIC) + MIN_OF(p->spec->refresh_ms, p->trouble[0] ? RETRY_MS : UINT64_MAX);
		const struct timespec due = { (time_t)(due_ms / 1000), (long)(due_ms % 1000) * 1000000 };
		(void)pthread_mutex_lock(&o->lock);
		while (!p->wanted && !atomic_load(&o->stop) && pthread_cond_timedwait(&o->changed, &o->lock, &due) == 0)
			;
		(void)pthread_mutex_unlock(&o->lock);
	}
	return NULL;
}

/* ---- signed JWTs ---- */

static enum err check_signature(struct provider *p, struct jwt *jwt, char note[128])
{
	struct oidc *o = p->owner;
	(void)pthread_mutex_lock(&o->lock);
	const enum jwt_signature signature = jwt_check_signature(jwt, p->keys);
	const bool outdated = !p->keys || p->trouble[0] || clock_ms(CLOCK_MONOTONIC) > p->answered_ms + FRESH_MS;
	const enum err e = signature == JWT_SIGNED ? ERR_OK : signature == JWT_KEY_UNKNOWN && outdated ? ERR_UNAVAILABLE : ERR_PERMISSION;
	if (e == ERR_UNAVAILABLE)
		(void)snprintf(note, 128, "the keys of the identity provider %s %s; try again", p->spec->name,
			       p->trouble[0] ? "cannot be fetched (see the broker's log)" : "are being fetched");
	else if (e != ERR_OK)
		(void)snprintf(note, 128, "the JWT is not signed with a key of the identity provider %s", p->spec->name);
	if (e == ERR_UNAVAILABLE && !p->trouble[0]) {
		p->wanted = true;
		(void)pthread_cond_broadcast(&o->changed);
	}
	(void)pthread_mutex_unlock(&o->lock);
	return e;
}

static bool is_for_audience(const struct provider_spec *spec, const struct jwt *jwt)
{
	for (uint32_t i = 0; i < spec->audience_count; i++)
		if (jwt_says(jwt, "aud", spec->audiences[i]))
			return true;
	return false;
}

/* See userinfo_jwt_fn. */
static enum err read_signed_userinfo(void *provider, struct span answer, json_t **claims, const char **fault)
{
	struct provider *p = provider;
	struct jwt jwt;
	char note[128];
	enum err e = jwt_read(answer, &jwt) ? ERR_PERMISSION : check_signature(p, &jwt, note);
	*fault = "answers with a JWT that is encrypted, or is not signed with one of the provider's keys";

	const bool is_from_other = json_object_get(jwt.claims, "iss") && !jwt_says(&jwt, "iss", p->spec->issuer);
	const bool is_for_other = json_object_get(jwt.claims, "aud") && !is_for_audience(p->spec, &jwt);
	if (e == ERR_OK && (is_from_other || is_for_other)) {
		e = ERR_PERMISSION;
		mismatch_of_userinfo(jwt.claims, is_from_other, p->userinfo_fault);
		*fault = p->userinfo_fault;
	}

	*claims = e == ERR_OK ? json_incref(jwt.claims) : NULL;
	jwt_free(&jwt);
	return e;
}

/* ---- the state thread ---- */

/* Sets *named to the first provider with that issuer, whatever its audiences. */
static struct provider *find_provider(struct oidc *o, const char *issuer, const struct jwt *jwt, const struct provider_spec **named)
{
	for (struct provider *p = o->at; p < o->at + o->spec.count; p++) {
		if (strcmp(issuer, p->spec->issuer) != 0)
			continue;
		if (!*named)
			*named = p->spec;
		if (is_for_audience(p->spec, jwt))
			return p;
	}
	return NULL;
}

/* NULL with the reason in `why`. */
static struct provider *provider_for(struct oidc *o, const struct jwt *jwt, char why[MISMATCH_BYTES])
{
	const char *issuer = jwt_text(jwt->claims, "iss");
	const struct provider_spec *named = NULL;
	struct provider *p = find_provider(o, issuer, jwt, &named);
	if (!p && strcmp(issuer, "accounts.google.com") == 0) /* Google documents both spellings */
		p = find_provider(o, "https://accounts.google.com", jwt, &named);

	if (!p && named)
		mismatch_of_audience(jwt->claims, &o->spec, named->issuer, why);
	else if (!p)
		mismatch_of_issuer(jwt->claims, why);
	return p;
}

static uint64_t down_ms(struct providers *providers, struct span name)
{
	struct oidc *o = CONTAINER_OF(providers, struct oidc, providers);
	uint64_t ms = 0;
	(void)pthread_mutex_lock(&o->lock);
	for (const struct provider *p = o->at; p < o->at + o->spec.count; p++)
		if (p->trouble[0] && (name.len == 0 || span_eq(name, span_str(p->spec->name))))
			ms = MAX_OF(ms, clock_ms(CLOCK_MONOTONIC) - p->answered_ms);
	(void)pthread_mutex_unlock(&o->lock);
	return ms;
}

static uint64_t excused_ms(struct providers *providers, struct span name)
{
	struct oidc *o = CONTAINER_OF(providers, struct oidc, providers);
	uint64_t ms = 0;
	(void)pthread_mutex_lock(&o->lock);
	for (const struct provider *p = o->at; p < o->at + o->spec.count; p++)
		if (span_eq(name, span_str(p->spec->name)))
			ms = grace_elapsed_ms(&p->grace, clock_ms(CLOCK_MONOTONIC));
	(void)pthread_mutex_unlock(&o->lock);
	return ms;
}

/* With ERR_OK, `*issuer` is the provider that has signed it. Call jwt_free in either case. */
static enum err check_jwt(struct oidc *o, struct span token, struct jwt *jwt, struct provider **issuer, struct vouched *out)
{
	const char *fault = jwt_read(token, jwt);
	const bool is_malformed = fault != NULL;
	char mismatch[MISMATCH_BYTES];
	struct provider *p = fault ? NULL : provider_for(o, jwt, mismatch);
	if (!is_malformed)
		fault = p ? jwt_check_times(jwt, clock_ms(CLOCK_REALTIME), &out->left_ms) : mismatch;
	const bool has_expired = fault == jwt_expired;

	enum err e = !p || fault ? ERR_PERMISSION : check_signature(p, jwt, out->refusal);
	if (p && has_expired && excused_ms(&o->providers, span_str(p->spec->name)) > 0) { /* the client may have no new one yet */
		const bool is_down = down_ms(&o->providers, span_str(p->spec->name)) > 0;
		e = ERR_UNAVAILABLE;
		(void)snprintf(out->refusal, sizeof out->refusal, "%s, and the identity provider %s %s", jwt_expired, p->spec->name,
			       is_down ? "is unavailable" : "was unavailable until recently");
	} else if (fault) {
		(void)snprintf(out->refusal, sizeof out->refusal, "%s", fault);
	}

	out->is_no_guess = has_expired || e == ERR_OK;
	out->is_unverifiable = is_malformed || (!fault && e == ERR_PERMISSION);
	*issuer = p;
	return e;
}

static enum err verify_single(struct oidc *o, struct span token, struct vouched *out)
{
	struct jwt jwt;
	struct provider *p;
	const enum err e = check_jwt(o, token, &jwt, &p, out);
	if (e == ERR_OK)
		claims_vouch(jwt.claims, p->spec, out);
	jwt_free(&jwt);
	return e;
}

static enum err vouch_with_userinfo(struct provider *p, const struct jwt *jwt, struct userinfo_question *q, struct vouched *out)
{
	_Static_assert(sizeof out->refusal == USERINFO_WHY_BYTES, "userinfo.h writes the refusal");
	const char *fault = jwt_check_access_token(jwt, q->access_token);
	if (fault) {
		(void)snprintf(out->refusal, sizeof out->refusal, "%s", fault);
		return ERR_PERMISSION;
	}

	json_t *userinfo;
	q->subject = jwt_text(jwt->claims, "sub");
	q->left_ms = out->left_ms;
	const enum err e = userinfo_ask(p->userinfo, q, &userinfo, out->refusal);
	if (e != ERR_OK)
		return e;

	if (userinfo)
		claims_add_userinfo(jwt->claims, userinfo);
	claims_vouch(jwt->claims, p->spec, out);
	if (!userinfo)
		claims_note_ignored(out, "its access token is ignored, because the broker knows no userinfo endpoint", "no userinfo");
	json_decref(userinfo);
	return ERR_OK;
}

/* The ID token is the first `id_size` bytes of `token`. */
static enum err verify_pair(struct oidc *o, struct span token, size_t id_size, struct vouched *out)
{
	struct userinfo_question q = { .access_token = span_sub(token, id_size + 1, token.len - id_size - 1) };
	hmac_sha256(span_str("userinfo"), token, q.key);

	/* A login that waits calls again and again. That must not cost a signature each time, because a whole fleet may be waiting. */
	for (struct provider *p = o->at; p < o->at + o->spec.count; p++)
		if (userinfo_is_pending(p->userinfo, q.key, out->refusal))
			return ERR_AGAIN;

	struct jwt jwt;
	struct provider *p;
	enum err e = check_jwt(o, span_sub(token, 0, id_size), &jwt, &p, out);
	if (e == ERR_OK)
		e = vouch_with_userinfo(p, &jwt, &q, out);
	jwt_free(&jwt);
	return e;
}

static enum err verify(struct providers *providers, struct span token, struct vouched *out)
{
	struct oidc *o = CONTAINER_OF(providers, struct oidc, providers);
	const uint8_t *mark = memchr(token.data, TOKEN_USERINFO[0], token.len);
	return mark ? verify_pair(o, token, (size_t)(mark - token.data), out) : verify_single(o, token, out);
}

static const char *name_at(struct providers *providers, uint32_t index)
{
	const struct oidc_spec *spec = &CONTAINER_OF(providers, struct oidc, providers)->spec;
	return index < spec->count ? spec->at[index].name : NULL;
}

/* ---- the whole ---- */

struct oidc *oidc_open(const char *setting, oidc_news_fn *news, void *ctx)
{
	char why[256];
	pthread_condattr_t monotonic;
	struct oidc *o = calloc(1, sizeof *o);
	ENSURE(o != NULL);
	enum err e = oidc_spec_read(setting, &o->spec, why);
	ENSURE(e == ERR_OK);
	if (o->spec.count == 0) {
		free(o);
		return NULL;
	}
	CURLcode code = curl_global_init(CURL_GLOBAL_DEFAULT);
	ENSURE(code == CURLE_OK);
	o->providers = (struct providers){ verify, down_ms, excused_ms, name_at };
	o->news = news;
	o->ctx = ctx;
	(void)pthread_mutex_init(&o->lock, NULL);
	(void)pthread_condattr_init(&monotonic);
	(void)pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
	(void)pthread_cond_init(&o->changed, &monotonic);
	for (uint32_t i = 0; i < o->spec.count; i++) {
		o->at[i] = (struct provider){ .owner = o, .spec = &o->spec.at[i], .answered_ms = clock_ms(CLOCK_MONOTONIC) };
		o->at[i].userinfo = userinfo_open(&o->spec.at[i], read_signed_userinfo, &o->at[i]);
	}
	return o;
}

void oidc_start(struct oidc *o)
{
	sigset_t all, before;
	if (!o)
		return;
	(void)sigfillset(&all);
	(void)pthread_sigmask(SIG_SETMASK, &all, &before);
	for (struct provider *p = o->at; p < o->at + o->spec.count; p++) {
		int failure = pthread_create(&p->thread, NULL, run, p);
		ENSURE(failure == 0);
		if (!p->spec->keys) /* only a discovery document names an endpoint */
			userinfo_start(p->userinfo);
	}
	(void)pthread_sigmask(SIG_SETMASK, &before, NULL);
	o->started = true;
}

void oidc_close(struct oidc *o)
{
	if (!o)
		return;
	(void)pthread_mutex_lock(&o->lock);
	atomic_store(&o->stop, true);
	(void)pthread_cond_broadcast(&o->changed);
	(void)pthread_mutex_unlock(&o->lock);
	for (struct provider *p = o->at; p < o->at + o->spec.count; p++) {
		if (o->started)
			(void)pthread_join(p->thread, NULL);
		userinfo_close(p->userinfo);
		json_decref(p->keys);
	}
	(void)pthread_cond_destroy(&o->changed);
	(void)pthread_mutex_destroy(&o->lock);
	curl_global_cleanup();
	free(o);
}

struct providers *oidc_providers(struct oidc *o) { return o ? &o->providers : NULL; }
const struct oidc_spec *oidc_spec_of(const struct oidc *o) { return o ? &o->spec : NULL; }
