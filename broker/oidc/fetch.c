/* broker/oidc/fetch.c: see fetch.h. */
#include "fetch.h"

#include <errno.h>

#include "request.h"
#include "wire/base/file_fault.h"
#include "wire/base/local_address.h"
#include "wire/base/system_ca.h"
#include "wire/base/token.h"

enum { DOCUMENT_BYTES = 1 << 20, KEYS_MAX = 64 };

static int on_progress(void *stop, curl_off_t a, curl_off_t b, curl_off_t c, curl_off_t d)
{
	(void)a, (void)b, (void)c, (void)d;
	return atomic_load((atomic_bool *)stop);
}

static void free_token(char *token)
{
	if (token)
		explicit_bzero(token, TOKEN_MAX + 1);
	free(token);
}

/* NULL with the reason. */
static char *read_token(const char *path, char why[256])
{
	char *token = malloc(TOKEN_MAX + 1);
	ENSURE(token != NULL);
	FILE *file = fopen(path, "re");
	if (file && fgets(token, TOKEN_MAX + 1, file)) {
		token[strcspn(token, TOKEN_SPACE)] = '\0';
	} else {
		(void)snprintf(why, 256, "cannot read %.150s: %s", path, file ? "it is empty" : strerror(errno));
		free_token(token);
		token = NULL;
	}

	if (file)
		(void)fclose(file);
	return token;
}

/* libcurl's own message would name neither the cause nor where the path comes from. */
static bool can_read_cas(const struct provider_spec *p, char why[256])
{
	const char *path = p->ca ? p->ca : system_ca_find().file;
	const char *fault = path ? file_fault(path, FILE_NEEDS_CONTENT) : NULL;
	if (fault)
		(void)snprintf(why, 256, "cannot read the CAs in %.150s (see %s): %s", path, p->ca ? "the option ca" : "SSL_CERT_FILE", fault);
	return !fault;
}

static json_t *get(const struct provider_spec *p, const char *url, atomic_bool *stop, char why[256])
{
	if (strncmp(url, "https:", 6) == 0 && !can_read_cas(p, why))
		return NULL;
	char *token = p->token_file ? read_token(p->token_file, why) : NULL;
	if (p->token_file && !token)
		return NULL;

	struct request r;
	request_open(&r, p, url, token, DOCUMENT_BYTES);
	free_token(token);
	(void)curl_easy_setopt(r.curl, CURLOPT_XFERINFOFUNCTION, on_progress);
	(void)curl_easy_setopt(r.curl, CURLOPT_XFERINFODATA, stop);
	(void)curl_easy_setopt(r.curl, CURLOPT_NOPROGRESS, 0L);
	const CURLcode code = curl_easy_perform(r.curl);
	const long status = request_status(&r);

	const bool has_body = code == CURLE_OK && status == 200 && r.body.len > 0;
	json_t *document = has_body ? json_loadb((const char *)r.body.data, r.body.len, 0, NULL) : NULL;
	if (code != CURLE_OK)
		(void)snprintf(why, 256, "%.120s: %.120s", url, code == CURLE_WRITE_ERROR ? "the answer is larger than 1 MiB" : r.error);
	else if (!document)
		(void)snprintf(why, 256, "%.120s answers with status %ld%s", url, status, status == 200 ? ", but not with JSON" : "");
	request_close(&r);
	return document;
}

/* A URL of the discovery document, or NULL unless it is as safe as the issuer's. */
static const char *safe_url(const struct provider_spec *p, const json_t *document, const char *name)
{
	const char *url = json_string_value(json_object_get(document, name));
	if (!url || !url_is_https_or_loopback(url))
		return NULL;

	const bool issuer_has_tls = p->issuer[4] == 's';
	const bool url_has_tls = url[4] == 's';
	return url_has_tls || !issuer_has_tls ? url : NULL;
}

static json_t *get_by_discovery(const struct provider_spec *p, atomic_bool *stop, char userinfo[OIDC_URL_BYTES], char why[256])
{
	char url[OIDC_SPEC_BYTES + 64];
	size_t size = strlen(p->issuer);
	(void)snprintf(url, sizeof url, "%.*s/.well-known/openid-configuration", (int)(size - (p->issuer[size - 1] == '/')), p->issuer);
	json_t *found = get(p, url, stop, why), *set = NULL;
	const char *issuer = json_string_value(json_object_get(found, "issuer")), *keys = safe_url(p, found, "jwks_uri");
	const char *endpoint = safe_url(p, found, "userinfo_endpoint");
	if (endpoint && strlen(endpoint) < OIDC_URL_BYTES)
		memcpy(userinfo, endpoint, strlen(endpoint) + 1);

	if (issuer && strstr(issuer, "{tenantid}"))
		(void)snprintf(why, 256, "its discovery document is for many tenants; put the id of yours into the issuer: %.150s", issuer);
	else if (found && (!issuer || strcmp(issuer, p->issuer) != 0))
		(void)snprintf(why, 256, "its discovery document names another issuer: %.150s", issuer ? issuer : "none");
	else if (found && !keys)
		(void)snprintf(why, 256, "its discovery document has no https:// URL as jwks_uri");
	else if (found)
		set = get(p, keys, stop, why);
	json_decref(found);
	return set;
}

json_t *fetch_keys(const struct provider_spec *p, atomic_bool *stop, char userinfo[OIDC_URL_BYTES], char why[256])
{
	json_error_t error;
	bool is_file = p->keys && p->keys[0] == '/';
	userinfo[0] = '\0';
	json_t *set = is_file ? json_load_file(p->keys, 0, &error) :
		      p->keys ? get(p, p->keys, stop, why) : get_by_discovery(p, stop, userinfo, why);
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
