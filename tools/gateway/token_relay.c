/* tools/gateway/token_relay.c: makes the console's token requests at a provider that needs a client secret, which no browser may get.
 *
 * 1. The secret goes only to the token and revocation endpoints that the issuer's discovery document names.
 * 2. A caller needs no login. It supplies only a code with its PKCE verifier, or a refresh token to use or revoke, and gets only
 *    the tokens back.
 * 3. One request is under way at a time, in a thread, and a bounded number wait. No token stays here after the answer. */
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "route.h"
#include "tools/cmd/login/provider.h"
#include "wire/base/local_address.h"

enum { WAITING_MAX = 64, WAITING_OF_ADDRESS = 16, SECRET_BYTES = 1024, DISCOVERY_MS = 10 * 60000 };

struct grant {
	struct chain_node node;
	struct request *request; /* held */
	json_t *form;
	struct provider_answer answer;
};

struct token_relay {
	const char *issuer, *client_id, *secret_file;
	struct chain waiting;
	struct watch finished; /* an eventfd that the thread writes to */

	/* While `current` is set, the thread runs and owns it and the fields below. */
	struct grant *current;
	pthread_t thread;
	json_t *document; /* of the discovery; NULL: it must be fetched */
	int64_t discovered_ms;
	bool has_method, uses_basic; /* for the secret. What has worked outlasts the document */
};

/* It is read for each request, so that a new secret needs no restart. Returns what is wrong with the file, or NULL. */
static const char *read_secret(const char *path, char secret[SECRET_BYTES + 1])
{
	char text[SECRET_BYTES + 1];
	const int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	if (fd < 0)
		return strerror(errno);

	const ssize_t size = pread(fd, text, sizeof text, 0);
	const int error = errno;
	(void)close(fd);
	if (size < 0)
		return strerror(error);

	const struct span trimmed = without_blanks(span_of(text, (size_t)size));
	(void)snprintf(secret, SECRET_BYTES + 1, "%.*s", (int)trimmed.len, (const char *)trimmed.data);
	explicit_bzero(text, sizeof text);
	return size > SECRET_BYTES || token_fault(span_str(secret)) ? "expected one line of 1 to 1024 printable characters" : NULL;
}

/* ---- in the thread ---- */

static bool may_get_secret(const struct token_relay *x, const char *endpoint)
{
	const bool is_downgrade = strncmp(x->issuer, "https:", 6) == 0 && strncmp(endpoint, "https:", 6) != 0;
	return !is_downgrade && url_is_https_or_loopback(endpoint);
}

static bool discover(struct token_relay *x, struct provider_answer *answer)
{
	char *url;
	const size_t size = strlen(x->issuer);
	ENSURE(asprintf(&url, "%.*s/.well-known/openid-configuration", (int)(size - (x->issuer[size - 1] == '/')), x->issuer) > 0);
	*answer = provider_get(url, "");
	free(url);
	answer->status = 0; /* it is not that of the caller's request */
	if (!answer->body)
		return false;

	if (strcmp(cli_text(answer->body, "issuer"), x->issuer) != 0)
		(void)snprintf(answer->why, sizeof answer->why, "its discovery document names another issuer");
	else if (!may_get_secret(x, cli_text(answer->body, "token_endpoint")))
		(void)snprintf(answer->why, sizeof answer->why, "its discovery document names no token endpoint with https://");
	else
		x->document = json_incref(answer->body);

	json_decref(answer->body);
	answer->body = NULL;
	return x->document != NULL;
}

static bool is_revocation(const struct grant *grant) { return json_object_get(grant->form, "token") != NULL; }

static void post_with_secret(struct token_relay *x, struct grant *grant, const char *secret)
{
	struct provider_answer *answer = &grant->answer;
	const char *endpoint = cli_text(x->document, is_revocation(grant) ? "revocation_endpoint" : "token_endpoint");
	if (!may_get_secret(x, endpoint)) {
		(void)snprintf(answer->why, sizeof answer->why, "its discovery document names no revocation endpoint with https://");
		return;
	}

	struct provider_client client = { .id = x->client_id, .ca = "", .secret = secret,
					  .uses_basic = x->has_method ? x->uses_basic : provider_prefers_basic(x->document) };
	*answer = provider_post_as(&client, endpoint, json_incref(grant->form));
	x->has_method = true;
	x->uses_basic = client.uses_basic;
}

static void redeem(struct token_relay *x, struct grant *grant)
{
	char secret[SECRET_BYTES + 1];
	struct provider_answer *answer = &grant->answer;
	const char *fault = read_secret(x->secret_file, secret);
	if (fault)
		(void)snprintf(answer->why, sizeof answer->why, "--oidc-client-secret-file: %s", fault);
	else if (x->document || discover(x, answer))
		post_with_secret(x, grant, secret);
	explicit_bzero(secret, sizeof secret);
}

static void *work(void *ctx)
{
	struct token_relay *x = ctx;
	redeem(x, x->current);
	ENSURE(eventfd_write(x->finished.fd, 1) == 0);
	return NULL;
}

/* ---- in the loop ---- */

static void grant_free(struct grant *grant)
{
	chain_leave(&grant->node);
	request_release(grant->request);
	json_decref(grant->form);
	json_decref(grant->answer.body);
	free(grant);
}

static void start_next(struct gateway *g)
{
	struct token_relay *x = g->token_relay;
	while (!x->current && x->waiting.first) {
		struct grant *grant = CONTAINER_OF(x->waiting.first, struct grant, node);
		chain_leave(&grant->node);
		ENSURE(x->waiting.first != &grant->node); /* the static analyzer cannot see which chain it has left */

		if (!x->document || g->now_ms - x->discovered_ms > DISCOVERY_MS) {
			json_decref(x->document);
			x->document = NULL;
			x->discovered_ms = g->now_ms;
		}

		x->current = grant;
		const bool is_awaited = grant->request->peer && !grant->request->status;
		if (is_awaited && pthread_create(&x->thread, NULL, work, x) == 0)
			return;

		x->current = NULL;
		request_refuse(grant->request, 0, HLK_UNAVAILABLE, "the gateway cannot start another thread");
		grant_free(grant);
	}
}

static void answer_grant(const struct grant *grant)
{
	const struct provider_answer *answer = &grant->answer;
	json_t *tokens = answer->body;
	if (is_revocation(grant) && answer->status == 200) /* the provider's answer has no body */
		request_answer_json(grant->request, 200, json_object());
	else if (tokens)
		request_answer_json(grant->request, 200, json_pack("{sO*sO*sO*}", "id_token", json_object_get(tokens, "id_token"),
								   "access_token", json_object_get(tokens, "access_token"),
								   "refresh_token", json_object_get(tokens, "refresh_token")));
	else if (answer->error[0] && !answer->passing)
		request_refuse(grant->request, 0, HLK_INVALID_INPUT, "The provider refused the login: %s", answer->why);
	else
		request_refuse(grant->request, 0, HLK_UNAVAILABLE, "The gateway cannot ask the provider: %s", answer->why);
}

static void finish(struct token_relay *x)
{
	(void)pthread_join(x->thread, NULL);
	answer_grant(x->current);
	grant_free(x->current);
	x->current = NULL;
}

static void on_finished(struct gateway *g, struct watch *w, uint32_t events)
{
	eventfd_t count;
	(void)events;
	ENSURE(eventfd_read(w->fd, &count) == 0);
	finish(g->token_relay);
	start_next(g);
}

/* The parameters that go to the provider, or NULL. */
static json_t *form_of(const json_t *body)
{
	const char *revoked = cli_text(body, "revoke");
	if (revoked[0])
		return json_pack("{ssss}", "token", revoked, "token_type_hint", "refresh_token");

	const char *type = cli_text(body, "grant_type");
	const char *refresh_token = cli_text(body, "refresh_token");
	if (strcmp(type, "refresh_token") == 0 && refresh_token[0])
		return json_pack("{ssss}", "grant_type", type, "refresh_token", refresh_token);

	const char *code = cli_text(body, "code");
	const char *verifier = cli_text(body, "code_verifier");
	if (strcmp(type, "authorization_code") != 0 || !code[0] || !verifier[0])
		return NULL;
	return json_pack("{ssssssss}", "grant_type", type, "code", code, "code_verifier", verifier, "redirect_uri",
			 cli_text(body, "redirect_uri"));
}

static bool has_room(const struct token_relay *x, const struct request *r)
{
	uint32_t all = 0;
	uint32_t own = 0;
	for (struct chain_node *n = x->waiting.first; n; n = n->next) {
		all++;
		own += CONTAINER_OF(n, struct grant, node)->request->source == r->source;
	}
	return all < WAITING_MAX && own < WAITING_OF_ADDRESS;
}

static void give_up(struct request *r, int code, const char *text)
{
	(void)code;
	(void)text;
	request_refuse(r, 0, HLK_TIMEOUT, "The provider has not answered the gateway in time.");
}

void token_relay_post(struct request *r)
{
	struct token_relay *x = r->g->token_relay;
	json_t *body = request_json(r);
	json_t *form = form_of(body);
	json_decref(body);
	secret_free(&r->body);

	if (!x)
		request_refuse(r, 0, HLK_NOT_FOUND, "this gateway has no --oidc-client-secret-file");
	else if (!form)
		request_refuse(r, 0, HLK_INVALID_INPUT, "expected an authorization code with its code_verifier, or a refresh token");
	else if (!has_room(x, r))
		request_refuse(r, 0, HLK_RESOURCE_EXHAUSTED, "too many logins are waiting for the provider");
	if (!x || r->status) {
		json_decref(form);
		return;
	}

	struct grant *grant = zeros_new(sizeof *grant);
	*grant = (struct grant){ .request = r, .form = form };
	request_hold(r);
	r->deadline.expire = give_up;
	chain_append(&x->waiting, &grant->node);
	start_next(r->g);
}

static int token_relay_open(struct gateway *g)
{
	const struct args *args = &g->cli->args;
	const char *path = args_text(args, "oidc-client-secret-file");
	if (!path)
		return CLI_OK;

	char secret[SECRET_BYTES + 1];
	const char *fault = read_secret(path, secret);
	explicit_bzero(secret, sizeof secret);
	if (fault)
		return cli_usage(g->cli, "--oidc-client-secret-file %.200s: %s", path, fault);

	struct token_relay *x = g->token_relay = zeros_new(sizeof *x);
	*x = (struct token_relay){ .issuer = args_text(args, "oidc-issuer"), .client_id = args_text(args, "oidc-client-id"),
				   .secret_file = path, .finished = { .ready = on_finished, .fd = eventfd(0, EFD_CLOEXEC) } };
	ENSURE(watch_set(g, &x->finished, EPOLLIN));
	return CLI_OK;
}

static void token_relay_close(struct gateway *g)
{
	struct token_relay *x = g->token_relay;
	if (!x)
		return;

	if (x->current)
		finish(x);
	for (struct chain_node *n = x->waiting.first, *next; n; n = next) {
		next = n->next;
		grant_free(CONTAINER_OF(n, struct grant, node));
	}

	(void)close(x->finished.fd);
	json_decref(x->document);
	free(x);
}

const struct part token_relay_part = { token_relay_open, token_relay_close };
