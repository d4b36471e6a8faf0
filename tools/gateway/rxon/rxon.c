/* tools/gateway/rxon/rxon.c: the routes of RXON, and what their requests have in common: who asks, in which dialect, with which body. */
#include "rxon.h"

#include <fcntl.h>
#include <nettle/sha2.h>
#include <time.h>
#include <unistd.h>

#include "tools/gateway/guard.h"
#include "tools/gateway/route.h"
#include "wire/base/token.h"

static const char worker_token[] = "X-Worker-Token";

static uint64_t key_of(const uint8_t digest[SHA256_BYTES])
{
	uint64_t key;
	memcpy(&key, digest, sizeof key);
	return key | 1;
}

/* nettle uses the processor's instructions for short texts, too. */
static void digest_of(struct span first, const char *second, uint8_t out[SHA256_BYTES])
{
	struct sha256_ctx s;
	sha256_init(&s);
	sha256_update(&s, first.len, first.data);
	if (second)
		sha256_update(&s, strlen(second), (const uint8_t *)second);
	sha256_digest(&s, SHA256_BYTES, out);
	explicit_bzero(&s, sizeof s);
}

static struct pass *pass_find(const struct rxon *x, const uint8_t digest[SHA256_BYTES])
{
	struct pass *p = ids_get(&x->passes, key_of(digest));
	return p && bytes_same(p->digest, digest, SHA256_BYTES) ? p : NULL;
}

static const struct pass *pass_of(const struct request *r, uint8_t digest[SHA256_BYTES])
{
	digest_of(span_of(r->token, strlen(r->token) + 1), r->vnet, digest);
	if (r->principal[0])
		digest_of(span_of(digest, SHA256_BYTES), r->principal, digest);
	return pass_find(r->g->rxon, digest);
}

void pass_show(struct rxon_worker *w, const struct pass *pass)
{
	struct rxon *x = w->g->rxon;
	struct pass *before = w->pass;
	w->pass = pass ? pass_find(x, pass->digest) : NULL;
	if (w->pass) {
		w->pass->holds++;
	} else if (pass) {
		w->pass = memcpy(zeros_new(sizeof *pass), pass, sizeof *pass);
		w->pass->holds = 1;
		ids_put(&x->passes, key_of(pass->digest), w->pass);
	}
	if (before && --before->holds == 0) {
		ids_drop(&x->passes, key_of(before->digest));
		free(before);
	}
}

/* ---- talks ---- */

static void on_over(struct request *r, bool sent)
{
	struct talk *v = r->ctx;
	chain_leave(&v->node);
	question_end(&v->question);
	timer_stop(r->g, &v->timer);
	if (v->over)
		v->over(v, sent);
	json_decref(v->body);
	free(v);
}

bool rxon_is_of_certificate(const char *token) { return token_has_no_parent(token) && strstr(token, CERTIFICATE_MARK); }

/* The access tokens of a certificate have nothing in common but their principal, and its workers must keep their sessions. The gateway's
 * secret keeps other principals from working out a session's id, and opening it first. */
static void seed_of(const struct request *r, uint8_t seed[SHA256_BYTES])
{
	const struct rxon *x = r->g->rxon;
	const char *principal = hlk_principal(r->client->hlk);
	uint8_t whose[SHA256_BYTES];
	if (!x->has_secret || !rxon_is_of_certificate(r->token)) {
		deputy_seed(r->client->hlk, "rxon", seed);
		return;
	}
	digest_of(span_of(principal, strlen(principal) + 1), r->vnet, whose);
	hmac_sha256(span_of(x->secret, sizeof x->secret), span_of(whose, sizeof whose), seed);
}

static struct talk *begin(struct request *r, bool result)
{
	struct talk *v = r->ctx = zeros_new(sizeof *v);
	const char *version = request_header(r, "X-RXON-Version");
	const struct pass *known = pass_of(r, v->pass.digest);
	json_error_t error;
	r->over = on_over;
	v->r = r;
	v->b3 = rxon_is_b3(version);
	request_add_header(r, "X-RXON-Version", "%.32s", version && version[0] ? version : "1.0b14");
	if (token_end_ms(token_shown(r->token)) / 1000 < (uint64_t)time(NULL)) { /* the library keeps its sessions going */
		request_refuse(r, 401, HLK_PERMISSION, "unauthorized: this access token has expired or was revoked");
	} else if (known) {
		v->pass = *known;
	} else if (r->client) {
		seed_of(r, v->pass.seed);
	} else {
		request_refuse(r, 401, HLK_PERMISSION, "unauthorized: the last worker of this token has just disconnected");
	}
	if (r->body.len >= 3 && memcmp(r->body.data, "\xef\xbb\xbf", 3) == 0)
		buf_consume(&r->body, 3);
	v->body = r->body.len == 0 ? NULL : result ? rxon_parse_result(&r->body, &error) : rxon_parse(buf_span(&r->body), &error);
	if (r->body.len > 0 && !v->body)
		request_refuse(r, 0, HLK_INVALID_INPUT, "the body is not valid JSON: line %d, column %d: %s", error.line, error.column, error.text);
	else if (v->body && !json_is_object(v->body))
		request_refuse(r, 0, HLK_INVALID_INPUT, "the body must be a JSON object");
	return r->status ? NULL : v;
}

struct talk *talk_begin(struct request *r) { return begin(r, false); }
struct talk *talk_begin_result(struct request *r) { return begin(r, true); }

bool talk_name(struct talk *v, const char *id)
{
	const char *header = request_header(v->r, "X-Worker-ID"), *said = cli_text(v->body, "worker_id");
	size_t size = strspn(id, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-.:@");
	if (size == 0 || size > WORKER_ID_MAX || id[size])
		request_refuse(v->r, 0, HLK_INVALID_INPUT, "worker_id: expected 1 to %d letters, digits and _ - . : @", WORKER_ID_MAX);
	else if ((header && strcmp(header, id) != 0) || (said[0] && strcmp(said, id) != 0))
		request_refuse(v->r, 403, HLK_PERMISSION, "path, X-Worker-ID and worker_id name different workers");
	digest_of(span_of(v->pass.seed, SHA256_BYTES), id, v->session);
	v->key = key_of(v->session);
	return !v->r->status;
}

void talk_answer(struct talk *v, int status, const char *json)
{
	request_answer(v->r, status, json ? "application/json" : NULL, span_str(json));
}

static void replied(struct question *q, const struct msg_reply *m)
{
	struct talk *v = CONTAINER_OF(q, struct talk, question);
	question_end(q);
	timer_stop(v->r->g, &v->timer);
	v->replied(v, m);
}

static void on_no_reply(struct gateway *g, struct timer *t)
{
	(void)g;
	replied(&CONTAINER_OF(t, struct talk, timer)->question,
		&(struct msg_reply){ .code = HLK_UNAVAILABLE, .text = span_str("the broker does not answer") });
}

void talk_ask(struct talk *v, struct hlk *c, enum verb verb, uint64_t task, void (*fn)(struct talk *v, const struct msg_reply *m))
{
	struct gateway *g = v->r->g;
	chain_leave(&v->node); /* its worker does not go on with it */
	if (v->r->deadline.in_transit) /* and may end before it, together with its client */
		deadline_start(v->r);
	v->replied = fn;
	v->question.replied = replied;
	question_await(g, &v->question, c, deputy_ask(c, verb, task, questions_take_reply, g));
	v->timer.due = on_no_reply;
	timer_set(g, &v->timer, BROKER_MS);
}

bool talk_refused(struct talk *v, const struct msg_reply *m)
{
	struct span text = m->text.len ? m->text : span_str(hlk_error_text(m->code));
	if (m->code)
		request_refuse(v->r, 0, m->code, "%.*s", (int)text.len, (const char *)text.data);
	return m->code != 0;
}

void rxon_cancel_task(struct gateway *g, struct hlk *c, uint64_t task)
{
	(void)deputy_ask(c, VERB_TASK_CANCEL, task, questions_take_reply, g);
}

/* ---- routes ---- */

bool rxon_knows(const struct request *r)
{
	uint8_t digest[SHA256_BYTES];
	const bool uses_callers_client = r->route->handle == rxon_token || r->route->handle == rxon_call;
	return r->route->token_header == worker_token && !uses_callers_client && pass_of(r, digest);
}

static json_t *error_body(int code, const char *text)
{
	json_t *ours = error_json(code, text);
	json_t *body = json_pack("{sOss*}", "error", json_object_get(json_object_get(ours, "error"), "text"), "code",
				 status_of(code) == 429 ? "LIMIT_EXCEEDED_ERROR" : NULL);
	json_decref(ours);
	return body;
}

#define OF_WORKER .flags = ROUTE_CLIENT | ROUTE_CERTIFICATE, .token_header = worker_token, .error = error_body
#define OF_CLIENT .flags = ROUTE_CLIENT, .token_header = "X-Client-Token", .error = error_body
#define LACKING rxon_lacking, .flags = ROUTE_HIDDEN, .error = error_body
#define WITH_BODY .body = "application/json"

const struct route rxon_routes[] = {
	{ "GET", "/_worker/workers/{id}/tasks/next", rxon_poll, OF_WORKER, .summary = "RXON: waits for a task" },
	{ "POST", "/_worker/tasks/result", rxon_result, .flags = ROUTE_CLIENT | ROUTE_CERTIFICATE | ROUTE_PIECES,
	  .token_header = worker_token, .error = error_body, WITH_BODY, .summary = "RXON: reports the result of a task" },
	{ "PATCH", "/_worker/workers/{id}", rxon_heartbeat, OF_WORKER, WITH_BODY, .summary = "RXON: records a worker's heartbeat" },
	{ "POST", "/_worker/workers/register", rxon_register, OF_WORKER, WITH_BODY, .summary = "RXON: registers a worker" },
	{ "POST", "/_worker/events", rxon_event, OF_WORKER, WITH_BODY, .summary = "RXON: reports progress or a log line" },
	{ "GET", "/_worker/ws", rxon_socket, OF_WORKER, .summary = "RXON: opens a WebSocket for progress and commands" },
	{ "GET", "/_worker/ws/{id}", rxon_socket, OF_WORKER, .summary = "RXON: opens the WebSocket of this worker" },
	{ "POST", "/_worker/auth/token", rxon_token, OF_WORKER, .summary = "RXON: creates an access token" },
	{ "POST", "/_worker/auth/token/refresh", rxon_refresh, .error = error_body, WITH_BODY,
	  .summary = "RXON: creates an access token from a refresh token" },
	{ "POST", "/skills/call", rxon_call, OF_WORKER, WITH_BODY, .summary = "RXON: runs a skill as a task, and waits for its result" },
	{ "POST", "/api/v1/{type}", rxon_submit, OF_CLIENT, WITH_BODY, .summary = "RXON: submits a job" },
	{ "POST", "/api/v1/jobs/{type}", rxon_submit, OF_CLIENT, WITH_BODY, .summary = "RXON: submits a job, by its longer path" },
	{ "GET", "/api/v1/jobs/{id}", rxon_show, OF_CLIENT, .summary = "RXON: returns the status and result of a job" },
	{ "POST", "/api/v1/jobs/{id}/cancel", rxon_cancel, OF_CLIENT, .summary = "RXON: cancels a job" },
	{ "GET", "/api/v1/{list}", LACKING },
	{ "GET", "/api/v1/{list}/{name}/{part}", LACKING },
	{ "POST", "/_public/webhooks/approval/{id}", LACKING },
	{ 0 },
};

/* A JWT or an access token would be another one at the next start. */
static bool secret_from_text(struct rxon *x, const char *text)
{
	if (!text || strlen(text) < TOKEN_PLAIN_MIN || token_is_jwt(span_str(text)) || strstr(text, "hla1_"))
		return false;
	size_t size = strlen(text);
	hmac_sha256(span_of(text, size - (text[size - 1] == '\n')), span_str("rxon"), x->secret);
	return true;
}

static bool secret_from_file(struct rxon *x, const char *path)
{
	char text[16 << 10] = "";
	int fd = path ? open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK) : -1;
	bool found = fd >= 0 && pread(fd, text, sizeof text - 1, 0) > 0 && secret_from_text(x, text); /* takes nothing from a pipe */
	if (fd >= 0)
		(void)close(fd);
	explicit_bzero(text, sizeof text);
	return found;
}

static int rxon_open(struct gateway *g)
{
	const struct hlk_options *own = &g->cli->connect;
	g->rxon = zeros_new(sizeof *g->rxon);
	g->rxon->has_secret = secret_from_file(g->rxon, own->token_file) || secret_from_text(g->rxon, own->token) ||
			      secret_from_file(g->rxon, args_text(&g->cli->args, "https-key"));
	g->rxon->silence_ms = (int64_t)args_number(&g->cli->args, "worker-silence");
	g->rxon->fetched_max = gateway_option(g, "bodies-max", 8) / 2;
	g->rxon->forget.due = verdicts_age;
	verdicts_age(g, &g->rxon->forget);
	return CLI_OK;
}

static void rxon_close(struct gateway *g)
{
	struct rxon *x = g->rxon;
	struct map64 *const maps[] = { &x->workers, &x->sockets, &x->passes, &x->jobs, &x->verdicts[0], &x->verdicts[1] };
	while (x->all.first) {
		struct rxon_worker *w = CONTAINER_OF(x->all.first, struct rxon_worker, node);
		w->linger_ms = 0;
		polls_serve(w);
		if (w->jobs.first || w->heir_ms)
			deputy_leave(w->client->hlk);
		worker_end(w);
	}
	for (size_t i = 0; i < COUNT_OF(maps); i++)
		map64_free(maps[i], NULL);
	timer_stop(g, &x->forget);
	explicit_bzero(x->secret, sizeof x->secret);
	free(x);
}

const struct part rxon_part = { rxon_open, rxon_close };
