/* broker/oidc/fetch.c: see fetch.h. Redirects are not followed. */
#include "fetch.h"

#include <curl/curl.h>
#include <errno.h>

#include "wire/base/token.h"

enum { DOCUMENT_BYTES = 1 << 20, TIMEOUT_MS = 10000, KEYS_MAX = 64 };

static size_t on_data(char *data, size_t size, size_t count, void *body)
{
	if (((struct buf *)body)->len + size * count > DOCUMENT_BYTES)
		return 0;
	buf_append(body, data, size * count);
	return size * count;
}

static int on_progress(void *stop, curl_off_t a, curl_off_t b, curl_off_t c, curl_off_t d)
{
	(void)a, (void)b, (void)c, (void)d;
	return atomic_load((atomic_bool *)stop);
}

static bool read_token(const char *path, char token[TOKEN_MAX + 1], char why[256])
{
	FILE *file = fopen(path, "re");
	bool good = file && fgets(token, TOKEN_MAX + 1, file);
	if (!good)
		(void)snprintf(why, 256, "cannot read %.150s: %s", path, file ? "it is empty" : strerror(errno));
	else
		token[strcspn(token, TOKEN_SPACE)] = '\0';
	if (file)
		(void)fclose(file);
	return good;
}

static json_t *get(const struct provider_spec *p, const char *url, atomic_bool *stop, char why[256])
{
	char token[TOKEN_MAX + 1], error[CURL_ERROR_SIZE] = "";
	struct buf body = { NULL, 0, 0 };
	long status = 0;
	if (p->token_file && !read_token(p->token_file, token, why))
		return NULL;
	CURL *curl = curl_easy_init();
	ENSURE(curl != NULL);
	(void)curl_easy_setopt(curl, CURLOPT_URL, url);
	(void)curl_easy_setopt(curl, CURLOPT_PROTOCOLS_STR, "http,https");
	(void)curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
	(void)curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, (long)TIMEOUT_MS);
	(void)curl_easy_setopt(curl, CURLOPT_ERRORBUFFER, error);
	(void)curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, on_data);
	(void)curl_easy_setopt(curl, CURLOPT_WRITEDATA, &body);
	(void)curl_easy_setopt(curl, CURLOPT_XFERINFOFUNCTION, on_progress);
	(void)curl_easy_setopt(curl, CURLOPT_XFERINFODATA, stop);
	(void)curl_easy_setopt(curl, CURLOPT_NOPROGRESS, 0L);
	if (strncmp(url, "http:", 5) == 0) /* it is on this machine */
		(void)curl_easy_setopt(curl, CURLOPT_PROXY, "");
	if (p->ca) {
		(void)curl_easy_setopt(curl, CURLOPT_CAINFO, p->ca);
		(void)curl_easy_setopt(curl, CURLOPT_CAPATH, NULL);
	}
	if (p->token_file) {
		(void)curl_easy_setopt(curl, CURLOPT_HTTPAUTH, CURLAUTH_BEARER);
		(void)curl_easy_setopt(curl, CURLOPT_XOAUTH2_BEARER, token);
	}
	CURLcode code = curl_easy_perform(curl);
	(void)curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
	curl_easy_cleanup(curl);
	explicit_bzero(token, sizeof token);
	json_t *document = code == CURLE_OK && status == 200 && body.len > 0 ? json_loadb((const char *)body.data, body.len, 0, NULL) : NULL;
	if (code != CURLE_OK)
		(void)snprintf(why, 256, "%.120s: %.120s", url, code == CURLE_WRITE_ERROR ? "the answer is larger than 1 MiB" : error);
	else if (!document)
		(void)snprintf(why, 256, "%.120s answers with status %ld%s", url, status, status == 200 ? ", but not with JSON" : "");
	buf_free(&body);
	return document;
}

static json_t *get_by_discovery(const struct provider_spec *p, atomic_bool *stop, char why[256])
{
	char url[OIDC_SPEC_BYTES + 64];
	size_t size = strlen(p->issuer);
	(void)snprintf(url, sizeof url, "%.*s/.well-known/openid-configuration", (int)(size - (p->issuer[size - 1] == '/')), p->issuer);
	json_t *found = get(p, url, stop, why), *set = NULL;
	const char *issuer = json_string_value(json_object_get(found, "issuer")), *keys = json_string_value(json_object_get(found, "jwks_uri"));
	if (found && (!issuer || strcmp(issuer, p->issuer) != 0))
		(void)snprintf(why, 256, "its discovery document names another issuer: %.150s", issuer ? issuer : "none");
	else if (found && (!keys || !oidc_url_is_safe(keys) || (keys[4] != 's' && p->issuer[4] == 's')))
		(void)snprintf(why, 256, "its discovery document has no https:// URL as jwks_uri");
	else if (found)
		set = get(p, keys, stop, why);
	json_decref(found);
	return set;
}

json_t *fetch_keys(const struct provider_spec *p, atomic_bool *stop, char why[256])
{
	json_error_t error;
	bool is_file = p->keys && p->keys[0] == '/';
	json_t *set = is_file ? json_load_file(p->keys, 0, &error) : p->keys ? get(p, p->keys, stop, why) : get_by_discovery(p, stop, why);
	json_t *keys = json_object_get(set, "keys");
	bool good = json_is_array(keys) && json_array_size(keys) <= KEYS_MAX;
	if (!set && is_file)
		(void)snprintf(why, 256, "%.90s: %s", p->keys, error.text);
	else if (set && !good)
		(void)snprintf(why, 256, "its key set has no list \"keys\" of at most %d keys", KEYS_MAX);
	keys = good ? json_incref(keys) : NULL;
	json_decref(set);
	return keys;
}
