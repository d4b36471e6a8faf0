/* tools/cmd/login/provider.c: see provider.h. */
#include "provider.h"

#include <ctype.h>
#include <dlfcn.h>
#ifdef HILLOCK_HAS_CURL
#define CURL_DISABLE_TYPECHECK
#include <curl/curl.h>
#endif

#include "wire/base/local_address.h"
#include "wire/base/system_ca.h"

char *make_printable(char *text)
{
	for (char *at = text; *at; at++)
		if (*at < ' ' || *at > '~')
			*at = '?';
	return text;
}

struct call {
	const char *url, *ca;
	const char *form;        /* NULL: it is a GET */
	const char *credentials; /* ID:SECRET for HTTP Basic, or NULL */
};

#ifdef HILLOCK_HAS_CURL
bool provider_built(void) { return true; }

enum { ANSWER_BYTES = 1 << 20, TIMEOUT_MS = 10000 };

static struct {
	__typeof__(curl_easy_init) *init;
	__typeof__(curl_easy_setopt) *setopt;
	__typeof__(curl_easy_perform) *perform;
	__typeof__(curl_easy_getinfo) *getinfo;
	__typeof__(curl_easy_cleanup) *cleanup;
} curl;

static bool load_curl(void)
{
	void *library = dlopen("libcurl.so.4", RTLD_NOW | RTLD_LOCAL);
	library = library ? library : dlopen("libcurl-gnutls.so.4", RTLD_NOW | RTLD_LOCAL);
#define FIND(name) (*(void **)&curl.name = dlsym(library, "curl_easy_" #name))
	return library && FIND(init) && FIND(setopt) && FIND(perform) && FIND(getinfo) && FIND(cleanup);
}

static size_t on_data(char *data, size_t size, size_t count, void *ctx)
{
	struct buf *body = ctx;
	buf_append(body, data, size * count);
	return body->len > ANSWER_BYTES ? 0 : size * count;
}

/* Returns the HTTP status, 0 if no answer came, or -1 if the request cannot be made. */
static long transfer(const struct call *call, struct buf *body, char why[WHY_BYTES])
{
	const char *url = call->url, *ca = call->ca;
	char error[CURL_ERROR_SIZE] = "";
	long status = 0;
	CURL *easy = curl.cleanup || load_curl() ? curl.init() : NULL;
	if (!easy) {
		(void)snprintf(why, WHY_BYTES, "cannot load libcurl.so.4; install libcurl");
		return -1;
	}
	(void)curl.setopt(easy, CURLOPT_URL, url);
	(void)curl.setopt(easy, CURLOPT_TIMEOUT_MS, (long)TIMEOUT_MS);
	(void)curl.setopt(easy, CURLOPT_NOSIGNAL, 1L);
	(void)curl.setopt(easy, CURLOPT_USERAGENT, "hillock/" HILLOCK_VERSION);
	(void)curl.setopt(easy, CURLOPT_WRITEDATA, body);
	(void)curl.setopt(easy, CURLOPT_WRITEFUNCTION, on_data);
	(void)curl.setopt(easy, CURLOPT_ERRORBUFFER, error);
	if (call->form)
		(void)curl.setopt(easy, CURLOPT_POSTFIELDS, call->form);
	if (call->credentials)
		(void)curl.setopt(easy, CURLOPT_USERPWD, call->credentials);
	if (url[4] != 's') /* a proxy would see the tokens */
		(void)curl.setopt(easy, CURLOPT_PROXY, "");
	if (ca[0]) {
		(void)curl.setopt(easy, CURLOPT_CAINFO, ca);
		(void)curl.setopt(easy, CURLOPT_CAPATH, NULL);
	} else { /* libcurl ignores SSL_CERT_FILE and SSL_CERT_DIR */
		const struct system_ca found = system_ca_find();
		(void)curl.setopt(easy, CURLOPT_CAINFO, found.file);
		if (found.dirs)
			(void)curl.setopt(easy, CURLOPT_CAPATH, found.dirs);
	}
	if (curl.perform(easy) == CURLE_OK)
		(void)curl.getinfo(easy, CURLINFO_RESPONSE_CODE, &status);
	else
		(void)snprintf(why, WHY_BYTES, "%.130s: %s", url, body->len > ANSWER_BYTES ? "the answer is larger than 1 MiB" : error);
	curl.cleanup(easy);
	return status;
}
#else
bool provider_built(void) { return false; }

static long transfer(const struct call *call, struct buf *body, char why[WHY_BYTES])
{
	(void)call, (void)body;
	(void)snprintf(why, WHY_BYTES, "this hillock was built without single sign-on (libcurl)");
	return -1;
}
#endif

/* ---- parameters and answers ---- */

/* Some providers do not decode the credentials of HTTP Basic, so it escapes no more than it must. */
static void encode(const char *text, struct buf *out)
{
	for (const char *at = text; *at; at++) {
		char code[4];
		const bool is_plain = isalnum((uint8_t)*at) || strchr("-._~", *at);
		buf_append(out, code, (size_t)snprintf(code, sizeof code, is_plain ? "%c" : "%%%02X", (uint8_t)*at));
	}
}

void provider_encode_form(json_t *form, struct buf *out)
{
	const size_t start = out->len;
	const char *name;
	json_t *value;
	json_object_foreach(form, name, value) {
		buf_append(out, "&", out->len > start);
		buf_append(out, name, strlen(name));
		buf_append(out, "=", 1);
		encode(json_string_value(value), out);
	}
	buf_append(out, "", 1);
}

json_t *provider_scope(const char *scopes)
{
	char *spaced = strdup(scopes);
	ENSURE(spaced != NULL);
	for (char *comma = spaced; (comma = strchr(comma, ','));)
		*comma = ' ';

	json_t *scope = json_string(spaced);
	free(spaced);
	return scope;
}

bool provider_lists(const json_t *document, const char *name, const char *value)
{
	const json_t *list = json_object_get(document, name);
	for (size_t i = 0; i < json_array_size(list); i++) {
		const char *listed = json_string_value(json_array_get(list, i));
		if (listed && strcmp(listed, value) == 0)
			return true;
	}
	return false;
}

bool provider_take_error(const json_t *result, struct provider_answer *a)
{
	const char *detail = cli_text(result, "error_description");
	(void)snprintf(a->error, sizeof a->error, "%s", cli_text(result, "error"));
	if (a->error[0])
		(void)snprintf(a->why, sizeof a->why, "%s%s%.300s", a->error, detail[0] ? ": " : "", detail);
	return a->error[0] != '\0';
}

/* ---- requests ---- */

static struct provider_answer ask(const struct call *call)
{
	struct provider_answer a = { .status = -1 };
	struct buf body = { 0 };
	if (url_is_https_or_loopback(call->url))
		a.status = transfer(call, &body, a.why);
	else
		(void)snprintf(a.why, sizeof a.why, "\"%.200s\" is not an https:// URL", call->url);

	json_t *document = a.status > 0 && body.len > 0 ? json_loadb((const char *)body.data, body.len, 0, NULL) : NULL;
	const bool is_error = provider_take_error(document, &a);
	if (!is_error && a.status == 200 && json_is_object(document))
		a.body = json_incref(document);
	else if (!is_error && a.status > 0)
		(void)snprintf(a.why, sizeof a.why, "%.200s answers with status %ld%s", call->url, a.status,
			       a.status == 200 ? ", but not with JSON" : "");

	a.passing = a.status == 0 || a.status == 429 || a.status >= 500;
	(void)make_printable(a.why);
	json_decref(document);
	buf_free(&body);
	return a;
}

struct provider_answer provider_get(const char *url, const char *ca)
{
	return ask(&(struct call){ .url = url, .ca = ca });
}

/* ---- the client's secret ---- */

/* HTTP Basic is the standard's default. Where both methods are offered, the form is safer, because providers agree on its encoding. */
bool provider_prefers_basic(const json_t *document)
{
	return !provider_lists(document, "token_endpoint_auth_methods_supported", "client_secret_post");
}

/* An error can quote the request, and so the secret in any of its three spellings. */
static void hide_secret(struct provider_answer *a, const char *secret, const char *credentials)
{
	enum { START_BYTES = 32 }; /* the end of a quotation may be cut off */
	json_t *header = output_base64((const uint8_t *)credentials, strlen(credentials));
	const char *const spellings[] = { secret, strchr(credentials, ':') + 1, json_string_value(header) };

	for (size_t i = 0; i < COUNT_OF(spellings); i++)
		if (memmem(a->why, strlen(a->why), spellings[i], strnlen(spellings[i], START_BYTES)))
			(void)snprintf(a->why, sizeof a->why, "the provider's answer quotes the client secret, so it is not shown");
	json_decref(header);
}

/* A request must have only one method (RFC 6749, section 2.3), and Okta takes a client_id in the form for a second one. */
static struct provider_answer post_once(const struct provider_client *client, bool by_basic, const char *url, json_t *form)
{
	json_t *fields = json_copy(form);
	if (!by_basic)
		cli_set(fields, "client_id", json_string(client->id));
	if (!by_basic && client->secret[0])
		cli_set(fields, "client_secret", json_string(client->secret));

	struct buf sent = { 0 }, credentials = { 0 };
	provider_encode_form(fields, &sent);
	encode(client->id, &credentials);
	buf_append(&credentials, ":", 1);
	encode(client->secret, &credentials);
	buf_append(&credentials, "", 1);

	struct provider_answer a = ask(&(struct call){ .url = url, .ca = client->ca, .form = (const char *)sent.data,
						       .credentials = by_basic ? (const char *)credentials.data : NULL });
	if (client->secret[0] && a.error[0])
		hide_secret(&a, client->secret, (const char *)credentials.data);

	json_decref(fields);
	buf_free(&sent);
	buf_free(&credentials);
	return a;
}

/* The standard's error is invalid_client, but a provider that looks only in the other place reports a missing parameter. */
static bool may_refuse_method(const struct provider_answer *a)
{
	if (a->error[0])
		return !a->passing && choice_has("invalid_client|unauthorized_client|invalid_request", a->error);
	return a->status == 400 || a->status == 401 || a->status == 403;
}

struct provider_answer provider_post_as(struct provider_client *client, const char *url, json_t *form)
{
	const bool has_secret = client->secret[0] != '\0';
	struct provider_answer a = post_once(client, has_secret && client->uses_basic, url, form);

	if (has_secret && may_refuse_method(&a)) {
		const struct provider_answer other = post_once(client, !client->uses_basic, url, form);
		const bool is_refused_too = may_refuse_method(&other);
		if (!is_refused_too)
			a = other;
		if (!is_refused_too && !other.passing)
			client->uses_basic = !client->uses_basic;
	}

	json_decref(form);
	return a;
}

/* A login of version 0.5.0 has no "basic", and has worked with the secret in the form. */
struct provider_answer provider_post(json_t *login, const char *endpoint, json_t *form)
{
	struct provider_client client = { .id = cli_text(login, "client-id"), .ca = cli_text(login, "issuer-ca"),
					  .secret = cli_text(login, "client-secret"), .uses_basic = json_is_true(json_object_get(login, "basic")) };
	const struct provider_answer a = provider_post_as(&client, cli_text(login, endpoint), form);
	cli_set(login, "basic", json_boolean(client.uses_basic));
	return a;
}
