/* storage/blob/blob_s3_identity.c: see blob_s3_identity.h. */
#include "blob_s3_identity.h"

#include <curl/curl.h>
#include <jansson.h>
#include <time.h>

#include "wire/base/local_address.h"
#include "xml.h"

#define LETTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
#define DIGITS "0123456789"
#define ECS_HOST "169.254.170.2"

enum { HTTP_OK = 200, HTTP_REDIRECTS = 3, WORD_MAX = 64 };
_Static_assert((int)XML_TEXT >= (int)S3_TOKEN, "a session token from STS fits");

static bool refuse(char text[S3_SOURCE_TEXT], const char *subject, const char *problem)
{
	(void)snprintf(text, S3_SOURCE_TEXT, "%s %s", subject, problem);
	return false;
}

static bool consists_of(const char *text, const char *allowed)
{
	return text[strspn(text, allowed)] == '\0';
}

/* ---- the source ---- */

static const char *variable(char *(*lookup)(const char *name), const char *name)
{
	const char *value = lookup(name);
	return value && value[0] ? value : NULL;
}

/* Loopback, and the agents of ECS and EKS. libcurl resolves "localhost" itself, always to loopback. */
static bool is_local(const char *host)
{
	static const char *const agents[] = { ECS_HOST, "169.254.170.23", "[fd00:ec2::23]" };
	for (size_t i = 0; i < COUNT_OF(agents); i++)
		if (strcasecmp(host, agents[i]) == 0)
			return true;
	return (loopback_form_of(span_str(host)) & (LOOPBACK_IPV4 | LOOPBACK_IPV6 | LOOPBACK_NAME | LOOPBACK_NAME_UPPER)) != 0;
}

/* libcurl's own parser finds the host, so the host that is checked is the one that gets the request. */
static bool set_url(struct s3_source *out, const char *name, const char *base, const char *path, char text[S3_SOURCE_TEXT])
{
	CURLU *url = curl_url();
	char *host = NULL;
	ENSURE(url != NULL);
	const bool fits = snprintf(out->url, sizeof out->url, "%s%s", base, path) < (int)sizeof out->url;
	const bool tls = strncmp(out->url, "https://", strlen("https://")) == 0;
	bool good = fits && (tls || strncmp(out->url, "http://", strlen("http://")) == 0) &&
		    curl_url_set(url, CURLUPART_URL, out->url, CURLU_DISALLOW_USER) == CURLUE_OK &&
		    curl_url_get(url, CURLUPART_HOST, &host, 0) == CURLUE_OK;
	if (!good)
		(void)refuse(text, name, "does not give a valid http:// or https:// URL without a user name");
	else if (!tls && out->kind == S3_SOURCE_CONTAINER && !is_local(host))
		good = refuse(text, name, "must use https://, unless its host is a loopback address or the agent of ECS or EKS");
	curl_free(host);
	curl_url_cleanup(url);
	return good;
}

static bool find_web_identity(char *(*lookup)(const char *name), const char *region, struct s3_source *out, char text[S3_SOURCE_TEXT])
{
	const char *endpoint = variable(lookup, "AWS_ENDPOINT_URL_STS"), *own_region = variable(lookup, "AWS_REGION");
	const char *session = variable(lookup, "AWS_ROLE_SESSION_NAME");
	char regional[S3_HOST];
	out->kind = S3_SOURCE_WEB_IDENTITY;
	out->role = variable(lookup, "AWS_ROLE_ARN");
	out->session = session ? session : "hillock";
	if (!out->role)
		return refuse(text, "AWS_ROLE_ARN", "must be set, because AWS_WEB_IDENTITY_TOKEN_FILE is set");
	if (endpoint)
		return set_url(out, "AWS_ENDPOINT_URL_STS", endpoint, "", text);
	region = own_region ? own_region : region;
	if (strlen(region) > WORD_MAX || !consists_of(region, LETTERS DIGITS "-"))
		return refuse(text, own_region ? "AWS_REGION" : "the region", "must consist of letters, digits and hyphens");
	const bool china = strncmp(region, "cn-", strlen("cn-")) == 0;
	(void)snprintf(regional, sizeof regional, "https://sts.%s.amazonaws.com%s/", region, china ? ".cn" : "");
	return set_url(out, "AWS_REGION", regional, "", text);
}

bool s3_source_find(char *(*lookup)(const char *name), const char *region, struct s3_source *out, char text[S3_SOURCE_TEXT])
{
	static const char relative_name[] = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", full_name[] = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
	const char *relative = variable(lookup, relative_name), *full = variable(lookup, full_name);
	*out = (struct s3_source){ .kind = S3_SOURCE_FIXED_KEYS };
	if (variable(lookup, "AWS_ACCESS_KEY_ID") || variable(lookup, "AWS_SECRET_ACCESS_KEY"))
		return true;
	out->token_file = variable(lookup, "AWS_WEB_IDENTITY_TOKEN_FILE");
	if (out->token_file)
		return find_web_identity(lookup, region, out, text);
	if (!relative && !full)
		return true;
	out->kind = S3_SOURCE_CONTAINER;
	out->token_file = variable(lookup, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
	out->token = variable(lookup, "AWS_CONTAINER_AUTHORIZATION_TOKEN");
	if (!relative)
		return set_url(out, full_name, full, "", text);
	if (relative[0] != '/')
		return refuse(text, relative_name, "must begin with a slash");
	return set_url(out, relative_name, "http://" ECS_HOST, relative, text);
}

/* ---- its response ---- */

struct response {
	struct s3_keys *keys;
	char expiration[WORD_MAX], code[WORD_MAX];
	size_t token_bytes;
};

/* Keys go into headers, so a value that is too long or is not printable ASCII counts as missing. */
static void keep_value(char *out, size_t size, const char *value)
{
	size_t len = 0;
	while (value[len] > ' ' && value[len] <= '~')
		len++;
	if (value[len] == '\0' && len < size)
		memcpy(out, value, len + 1);
}

static bool keep_field(void *ctx, const char *name, uint32_t depth, const char *value)
{
	struct response *r = ctx;
	const bool is_token = strcmp(name, "SessionToken") == 0 || strcmp(name, "Token") == 0;
	(void)depth;
	if (is_token)
		r->token_bytes = strlen(value);

	if (strcmp(name, "AccessKeyId") == 0)
		keep_value(r->keys->id, sizeof r->keys->id, value);
	else if (strcmp(name, "SecretAccessKey") == 0)
		keep_value(r->keys->secret, sizeof r->keys->secret, value);
	else if (is_token)
		keep_value(r->keys->token, sizeof r->keys->token, value);
	else if (strcmp(name, "Expiration") == 0)
		keep_value(r->expiration, sizeof r->expiration, value);
	else if (strcasecmp(name, "Code") == 0 && consists_of(value, LETTERS))
		keep_value(r->code, sizeof r->code, value);
	return true;
}

static bool read_json(struct span body, struct response *r)
{
	json_t *root = body.len > 0 ? json_loadb((const char *)body.data, body.len, 0, NULL) : NULL;
	const bool good = json_is_object(root);
	for (void *at = json_object_iter(root); at; at = json_object_iter_next(root, at)) {
		const char *value = json_string_value(json_object_iter_value(at));
		if (value)
			(void)keep_field(r, json_object_iter_key(at), 0, value);
	}
	json_decref(root);
	return good;
}

/* RFC 3339, such as 2026-12-24T17:00:00.123Z. Returns Unix time, or -1. */
static int64_t parse_time(const char *text)
{
	struct tm date = { 0 }, zone = { 0 };
	const char *rest = strptime(text, "%Y-%m-%dT%H:%M:%S", &date);
	if (rest && *rest == '.')
		rest += 1 + strspn(rest + 1, DIGITS);
	rest = rest ? strptime(rest, "%z", &zone) : NULL;
	return rest && !*rest ? (int64_t)timegm(&date) - zone.tm_gmtoff : -1;
}

static const char *missing_field(const struct s3_grant *grant)
{
	if (!grant->keys.id[0])
		return "AccessKeyId";
	if (!grant->keys.secret[0])
		return "SecretAccessKey";
	if (!grant->keys.token[0])
		return "session token";
	return grant->expires_s < 0 ? "Expiration" : NULL;
}

bool s3_grant_parse(enum s3_source_kind kind, long status, struct span body, int64_t now_s, struct s3_grant *out, char text[S3_SOURCE_TEXT])
{
	struct response r = { .keys = &out->keys };
	const bool json = kind == S3_SOURCE_CONTAINER;
	s3_keys_forget(&out->keys);
	const bool parsed = json ? read_json(body, &r) : xml_read(body, &(struct xml_reader){ NULL, keep_field, &r });
	out->expires_s = parse_time(r.expiration);
	if (status / 100 == HTTP_REDIRECTS)
		(void)snprintf(text, S3_SOURCE_TEXT, "HTTP %ld, and redirects are not followed", status);
	else if (status != HTTP_OK)
		(void)snprintf(text, S3_SOURCE_TEXT, "HTTP %ld%s%s", status, r.code[0] ? " " : "", r.code);
	else if (!parsed)
		(void)refuse(text, "the response is not", json ? "a JSON object" : "valid XML, or a value in it is too long");
	else if (r.token_bytes > S3_TOKEN)
		(void)snprintf(text, S3_SOURCE_TEXT, "the session token has %zu bytes, and the limit is %d", r.token_bytes, S3_TOKEN);
	else if (missing_field(out))
		(void)refuse(text, "the response has no valid", missing_field(out));
	else if (out->expires_s <= now_s)
		(void)snprintf(text, S3_SOURCE_TEXT, "they expired %lld s ago; check the clock", (long long)(now_s - out->expires_s));
	else
		return true;
	s3_keys_forget(&out->keys);
	return false;
}
