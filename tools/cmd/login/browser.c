/* tools/cmd/login/browser.c: see browser.h. */
#include "browser.h"

#include <fcntl.h>
#include <spawn.h>
#include <unistd.h>

#include "loopback.h"
#include "proof.h"
#include "tools/cmd/jwt_claims.h"
#include "tools/cmd/progress.h"
#include "wire/base/local_address.h"

enum { WAIT_MS = 10 * 60000 };
#define ONLINE_SCOPES "openid,email"

struct flow {
	json_t *login;
	const char *endpoint; /* the provider's login page */
	json_t *scope;
	struct loopback loopback;
	uint64_t end_ms;

	/* Of the current attempt. */
	struct proof proof;
	char state[PROOF_CHARS + 1], nonce[PROOF_CHARS + 1];
};

/* Cognito and Google refuse offline_access, and give a refresh token without it. Google does so on a page of its own, from which the
 * browser does not return. So unlike the device flow, this one asks only for a scope that the provider may know. */
static const char *choose_scopes(const json_t *login, const json_t *document)
{
	if (cli_text(login, "scopes")[0])
		return cli_text(login, "scopes");

	const bool may_be_offline = !json_object_get(document, "scopes_supported") ||
				    provider_lists(document, "scopes_supported", "offline_access");
	return may_be_offline ? ONLINE_SCOPES ",offline_access" : ONLINE_SCOPES;
}

/* Returns the link to the login page, which the caller frees. `prompt` may be NULL. */
static char *begin_attempt(struct flow *f, const char *prompt)
{
	f->proof = proof_make();
	proof_random(f->state);
	proof_random(f->nonce);

	json_t *query = json_pack("{sssssssOssssssssss*}", "response_type", "code", "client_id", cli_text(f->login, "client-id"),
				  "redirect_uri", f->loopback.uri, "scope", f->scope, "state", f->state, "nonce", f->nonce,
				  "code_challenge", f->proof.challenge, "code_challenge_method", "S256", "prompt", prompt);
	ENSURE(query != NULL);

	struct buf link = { 0 };
	buf_append(&link, f->endpoint, strlen(f->endpoint));
	buf_append(&link, strchr(f->endpoint, '?') ? "&" : "?", 1);
	provider_encode_form(query, &link);
	json_decref(query);
	return make_printable((char *)link.data);
}

static bool is_set(const char *variable)
{
	const char *value = getenv(variable);
	return value && value[0];
}

/* A failure needs no message, because the link is printed. Without a display, xdg-open would start a text browser in this terminal. */
static void open_browser(char *link)
{
	if (!is_set("BROWSER") && !is_set("DISPLAY") && !is_set("WAYLAND_DISPLAY"))
		return;

	posix_spawn_file_actions_t files;
	ENSURE(posix_spawn_file_actions_init(&files) == 0);
	for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++)
		ENSURE(posix_spawn_file_actions_addopen(&files, fd, "/dev/null", O_RDWR, 0) == 0);

	/* In a session of its own, the browser outlives a Ctrl-C. */
	posix_spawnattr_t attributes;
	ENSURE(posix_spawnattr_init(&attributes) == 0 && posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSID) == 0);

	/* The shell only splits BROWSER into words. The link is an argument, so it is never read as a command. */
	char name[] = "sh", option[] = "-c", script[] = "exec ${BROWSER:-xdg-open} \"$1\"";
	char *const arguments[] = { name, option, script, name, link, NULL };
	pid_t child;
	(void)posix_spawn(&child, "/bin/sh", &files, &attributes, arguments, environ);

	(void)posix_spawnattr_destroy(&attributes);
	(void)posix_spawn_file_actions_destroy(&files);
}

static struct provider_answer redeem(struct flow *f, const char *code)
{
	json_t *form = json_pack("{ssssssss}", "grant_type", "authorization_code", "code", code, "redirect_uri", f->loopback.uri,
				 "code_verifier", f->proof.verifier);
	const struct provider_answer a = provider_post(f->login, "token_endpoint", form);
	if (!cli_text(a.body, "id_token")[0]) /* the caller names the cause */
		return a;

	/* The broker checks the signature, but cannot know the nonce. */
	json_t *claims = jwt_claims(cli_text(a.body, "id_token"));
	const bool is_of_another_login = claims && strcmp(cli_text(claims, "nonce"), f->nonce) != 0;
	json_decref(claims);
	if (!is_of_another_login)
		return a;

	json_decref(a.body);
	return (struct provider_answer){ .why = "the ID token belongs to another login: its nonce differs" };
}

static struct provider_answer finish_attempt(struct flow *f)
{
	struct provider_answer a = { 0 };
	json_t *result = loopback_wait(&f->loopback, f->state, f->end_ms);
	if (!result) {
		a.passing = true;
		(void)snprintf(a.why, sizeof a.why, "the browser did not return in time; it must run on this machine, and the provider "
			       "must allow the redirect URI %.256s", f->loopback.uri);
		return a;
	}

	const char *issuer = cli_text(result, "iss"); /* RFC 9207 */
	if (issuer[0] && strcmp(issuer, cli_text(f->login, "issuer")) != 0)
		(void)snprintf(a.why, sizeof a.why, "the browser has returned from another issuer: %.200s", issuer);
	else if (provider_take_error(result, &a))
		a.passing = choice_has("server_error|temporarily_unavailable", a.error);
	else if (!cli_text(result, "code")[0])
		(void)snprintf(a.why, sizeof a.why, "the browser has returned without a code");
	else
		a = redeem(f, cli_text(result, "code"));

	json_decref(result);
	return a;
}

/* Sends the browser, which has just returned, to the provider once more. */
static struct provider_answer attempt_again(struct flow *f, const char *prompt)
{
	char *link = begin_attempt(f, prompt);
	loopback_redirect(&f->loopback, link);
	free(link);
	return finish_attempt(f);
}

static bool wants_refresh(const struct flow *f)
{
	return strstr(json_string_value(f->scope), "offline_access") != NULL;
}

/* A provider can list the scope, and still deny it to this client. */
static struct provider_answer ask_without_offline_access(struct flow *f)
{
	cli_say("the provider refused the scopes, so the browser asks again without offline_access");
	json_decref(f->scope);
	f->scope = provider_scope(ONLINE_SCOPES);
	return attempt_again(f, NULL);
}

/* OpenID Connect lets a provider drop offline_access without prompt=consent. Others need no such prompt, and Entra ID may then demand an
 * administrator's approval. So it is only the second attempt, and if that fails, the first one counts. */
static struct provider_answer ask_for_consent(struct flow *f, struct provider_answer first)
{
	cli_say("the provider gave no refresh token, so the browser asks for your consent to one");
	const struct provider_answer second = attempt_again(f, "consent");
	if (!cli_text(second.body, "id_token")[0]) {
		cli_say("warning: %s", second.body ? "the provider's second answer has no ID token" : second.why);
		json_decref(second.body);
		return first;
	}

	json_decref(first.body);
	return second;
}

static struct provider_answer log_in(struct flow *f)
{
	char *link = begin_attempt(f, NULL);
	cli_say("open %s in a browser on this machine", link);
	open_browser(link);
	free(link);

	struct provider_answer a = finish_attempt(f);
	const bool has_default_scopes = !cli_text(f->login, "scopes")[0];
	if (wants_refresh(f) && has_default_scopes && strcmp(a.error, "invalid_scope") == 0)
		a = ask_without_offline_access(f);
	else if (wants_refresh(f) && cli_text(a.body, "id_token")[0] && !cli_text(a.body, "refresh_token")[0])
		a = ask_for_consent(f, a);

	loopback_show(&f->loopback, a.body ? "The provider has confirmed your login. Close this page, and return to the terminal."
					   : "The login has failed. The terminal shows the cause.");
	return a;
}

struct provider_answer browser_flow(const struct cli *cli, json_t *login, const json_t *document)
{
	struct flow f = { .login = login, .endpoint = cli_text(login, "authorization_endpoint") };
	f.end_ms = clock_ms() + (args_given(&cli->args, "timeout") ? (uint64_t)cli->timeout_ms : WAIT_MS);
	if (!url_is_https_or_loopback(f.endpoint))
		return (struct provider_answer){ .why = "the provider's authorization_endpoint is not an https:// URL" };

	struct provider_answer a = { 0 };
	const char *uri = cli_text(login, "redirect-uri");
	f.scope = provider_scope(choose_scopes(login, document));
	if (loopback_open(&f.loopback, uri[0] ? uri : LOOPBACK_DEFAULT_URI, a.why))
		a = log_in(&f);

	loopback_close(&f.loopback);
	json_decref(f.scope);
	return a;
}
