/* tools/cmd/login/provider.c: see provider.h. */
#include "provider.h"

#include <ctype.h>
#include <dlfcn.h>
#ifdef HILLOCK_HAS_CURL
#define CURL_DISABLE_TYPECHECK
#include <curl/curl.h>
#endif

#include "wire/base/system_ca.h"

char *make_printable(char *text)
{
	for (char *at = text; *at; at++)
		if (*at < ' ' || *at > '~')
			*at = '?';
	return text;
}

bool provider_url_is_safe(const char *url)
{
	size_t host = strncmp(url, "http://127.0.0.1", 16) == 0 || strncmp(url, "http://localhost", 16) == 0 ? 16 :
		      strncmp(url, "http://[::1]", 12) == 0 ? 12 : 0;
	const char *path = url + host + (url[host] == ':' ? 1 + strspn(url + host + 1, "0123456789") : 0);
	return host ? !*path || *path == '/' : strncmp(url, "https://", 8) == 0;
}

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
static long transfer(const char *url, const char *ca, const char *form, struct buf *body, char why[WHY_BYTES])
{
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
	if (form)
		(void)curl.setopt(easy, CURLOPT_POSTFIELDS, form);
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

static long transfer(const char *url, const char *ca, const char *form, struct buf *body, char why[WHY_BYTES])
{
	(void)url, (void)ca, (void)form, (void)body;
	(void)snprintf(why, WHY_BYTES, "this hillock was built without single sign-on (libcurl)");
	return -1;
}
#endif

static void encode_form(json_t *form, struct buf *out)
{
	const char *name;
	json_t *value;
	json_object_foreach(form, name, value) {
		buf_append(out, "&", out->len > 0);
		buf_append(out, name, strlen(name));
		buf_append(out, "=", 1);
		for (const char *at = json_string_value(value); *at; at++) {
			char code[4];
			buf_append(out, code, (size_t)snprintf(code, sizeof code, isalnum((uint8_t)*at) ? "%c" : "%%%02X", (uint8_t)*at));
		}
	}
	buf_append(out, "", 1);
}

struct provider_answer provider_ask(const char *url, const char *ca, json_t *form)
{
	struct provider_answer a = { 0 };
	struct buf sent = { 0 }, body = { 0 };
	long status = -1;
	encode_form(form, &sent);
	if (provider_url_is_safe(url))
		status = transfer(url, ca, form ? (const char *)sent.data : NULL, &body, a.why);
	else
		(void)snprintf(a.why, sizeof a.why, "\"%.200s\" is not an https:// URL", url);
	json_t *document = status > 0 && body.len > 0 ? json_loadb((const char *)body.data, body.len, 0, NULL) : NULL;
	const char *detail = cli_text(document, "error_description");
	(void)snprintf(a.error, sizeof a.error, "%s", cli_text(document, "error"));
	if (a.error[0])
		(void)snprintf(a.why, sizeof a.why, "%s%s%.300s", a.error, detail[0] ? ": " : "", detail);
	else if (status == 200 && json_is_object(document))
		a.body = json_incref(document);
	else if (status > 0)
		(void)snprintf(a.why, sizeof a.why, "%.200s answers with status %ld%s", url, status, status == 200 ? ", but not with JSON" : "");
	a.status = status;
	a.passing = status == 0 || status == 429 || status >= 500;
	(void)make_printable(a.why);
	json_decref(document);
	json_decref(form);
	buf_free(&sent);
	buf_free(&body);
	return a;
}

struct provider_answer provider_post(const json_t *login, const char *endpoint, json_t *form)
{
	cli_set(form, "client_id", json_string(cli_text(login, "client-id")));
	if (cli_text(login, "client-secret")[0])
		cli_set(form, "client_secret", json_string(cli_text(login, "client-secret")));
	return provider_ask(cli_text(login, endpoint), cli_text(login, "issuer-ca"), form);
}
