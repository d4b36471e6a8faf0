/* storage/blob/blob_s3_renew.c: fetches and renews temporary credentials. It runs on the helper thread, beside the requests to S3.
 *
 * 1. At most one fetch is under way. It reads the token file again.
 * 2. Credentials are renewed after half of their remaining lifetime. A fetch that fails leaves the old ones in use, and is retried.
 * 3. A request to S3 waits for a fetch only while the source is healthy. Otherwise it fails at once, as in any outage. */
#include "blob_s3_impl.h"

#include "wire/base/backoff.h"

#define SECOND_NS 1000000000ull

enum { FETCH_TIMEOUT_S = 10, RETRY_MAX_S = 10, RENEW_MAX_S = 3600, REFUSED_PAUSE_S = 30, RESPONSE_MAX = 64 << 10 };

static void wipe(struct buf *b)
{
	if (b->data)
		explicit_bzero(b->data, b->cap);
	buf_free(b);
}

void s3_renewal_cancel(struct s3 *s3)
{
	struct s3_renewal *n = &s3->renewal;
	if (n->easy) {
		(void)curl_multi_remove_handle(s3->multi, n->easy);
		curl_easy_cleanup(n->easy);
	}
	n->easy = NULL;
	wipe(&n->sent);
	wipe(&n->response);
}

static void fetch_failed(struct s3 *s3, const char *cause)
{
	struct s3_renewal *n = &s3->renewal;
	const char *source = s3->source.kind == S3_SOURCE_WEB_IDENTITY ? "STS" : "the container endpoint";
	(void)snprintf(n->cause, sizeof n->cause, "no credentials from %s: %.110s", source, cause);
	n->due_ns = s3_now_ns() + backoff_double(1, n->failures++, RETRY_MAX_S) * SECOND_NS;
	s3_keys_publish(s3, NULL, n->cause);
	s3_renewal_cancel(s3);
}

static size_t on_response(char *data, size_t size, size_t count, void *ctx)
{
	struct buf *response = ctx;
	if (size * count > RESPONSE_MAX - response->len)
		return 0;
	buf_append(response, data, size * count);
	return size * count;
}

/* Sets `token` to one line of text with a terminating zero. It is empty if the source needs no token. */
static bool read_token(const struct s3_source *source, struct buf *token, char text[S3_SOURCE_TEXT])
{
	const int err = source->token_file ? s3_read_secret(source->token_file, token) : 0;
	if (err) {
		(void)snprintf(text, S3_SOURCE_TEXT, "cannot read the token file (%s): %s", strerror(-err), source->token_file);
		return false;
	}
	if (!source->token_file && source->token)
		s3_append(token, source->token);
	while (token->len > 0 && token->data[token->len - 1] <= ' ')
		token->len--;
	bool good = token->len > 0 || !source->token_file;
	for (size_t i = 0; i < token->len; i++)
		good = good && token->data[i] >= ' ';
	buf_append(token, "", 1);
	if (!good)
		(void)snprintf(text, S3_SOURCE_TEXT, "the token is empty, or is not one line of text");
	return good;
}

static void prepare_web_identity(struct s3_renewal *n, const struct s3_source *source, const char *token)
{
	s3_append(&n->sent, "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&RoleArn=");
	s3_encode(&n->sent, source->role, false);
	s3_append(&n->sent, "&RoleSessionName=");
	s3_encode(&n->sent, source->session, false);
	s3_append(&n->sent, "&WebIdentityToken=");
	s3_encode(&n->sent, token, false);
	buf_append(&n->sent, "", 1);
	(void)curl_easy_setopt(n->easy, CURLOPT_POSTFIELDS, (const char *)n->sent.data);
}

static void prepare_container(struct s3_renewal *n, const char *token)
{
	s3_append(&n->sent, "Authorization: "); /* libcurl leaves out a header without a value */
	buf_append(&n->sent, token, strlen(token) + 1);
	n->header = (struct curl_slist){ .data = (char *)n->sent.data };
	(void)curl_easy_setopt(n->easy, CURLOPT_HTTPHEADER, &n->header);
	(void)curl_easy_setopt(n->easy, CURLOPT_PROXY, ""); /* a proxy would see the token, and cannot reach a local agent */
}

static void fetch_begin(struct s3 *s3)
{
	struct s3_renewal *n = &s3->renewal;
	struct buf token = { NULL, 0, 0 };
	char text[S3_SOURCE_TEXT];
	if (!read_token(&s3->source, &token, text)) {
		wipe(&token);
		fetch_failed(s3, text);
		return;
	}
	n->easy = s3_easy_new(s3);
	n->error[0] = '\0';
	if (s3->source.kind == S3_SOURCE_WEB_IDENTITY)
		prepare_web_identity(n, &s3->source, (const char *)token.data);
	else
		prepare_container(n, (const char *)token.data);
	wipe(&token);
	(void)curl_easy_setopt(n->easy, CURLOPT_URL, s3->source.url);
	(void)curl_easy_setopt(n->easy, CURLOPT_TIMEOUT, (long)FETCH_TIMEOUT_S);
	(void)curl_easy_setopt(n->easy, CURLOPT_FORBID_REUSE, 1L);
	(void)curl_easy_setopt(n->easy, CURLOPT_WRITEFUNCTION, on_response);
	(void)curl_easy_setopt(n->easy, CURLOPT_WRITEDATA, &n->response);
	(void)curl_easy_setopt(n->easy, CURLOPT_ERRORBUFFER, n->error);
	ENSURE(curl_multi_add_handle(s3->multi, n->easy) == CURLM_OK);
}

void s3_renewal_done(struct s3 *s3, CURLcode result)
{
	struct s3_renewal *n = &s3->renewal;
	const int64_t now_s = s3_wall_s();
	struct s3_grant grant;
	char text[S3_SOURCE_TEXT];
	long status = 0;
	(void)curl_easy_getinfo(n->easy, CURLINFO_RESPONSE_CODE, &status);
	if (result == CURLE_WRITE_ERROR) {
		fetch_failed(s3, "the response is longer than 64 KiB");
	} else if (result != CURLE_OK) {
		fetch_failed(s3, n->error[0] ? n->error : curl_easy_strerror(result));
	} else if (!s3_grant_parse(s3->source.kind, status, buf_span(&n->response), now_s, &grant, text)) {
		fetch_failed(s3, text);
	} else {
		n->failures = 0;
		n->due_ns = s3_now_ns() + (uint64_t)MIN_OF((grant.expires_s - now_s + 1) / 2, (int64_t)RENEW_MAX_S) * SECOND_NS;
		s3_keys_publish(s3, &grant, NULL);
		s3_keys_forget(&grant.keys);
		s3_renewal_cancel(s3);
	}
}

bool s3_keys_valid(const struct s3 *s3)
{
	return s3->source.kind == S3_SOURCE_FIXED_KEYS || s3_wall_s() < s3->health.credentials_expire_s;
}

uint64_t s3_renewal_due_ns(const struct s3 *s3)
{
	const struct s3_renewal *n = &s3->renewal;
	if (s3->source.kind == S3_SOURCE_FIXED_KEYS || n->easy)
		return UINT64_MAX;
	return n->failures == 0 && !s3_keys_valid(s3) ? 0 : n->due_ns; /* the clock may have jumped */
}

void s3_renewal_turn(struct s3 *s3)
{
	if (s3_renewal_due_ns(s3) <= s3_now_ns())
		fetch_begin(s3);
}

void s3_renewal_hasten(struct s3 *s3)
{
	struct s3_renewal *n = &s3->renewal;
	if (n->failures > 0 || s3_now_ns() < n->hasten_from_ns)
		return;
	n->due_ns = 0;
	n->hasten_from_ns = s3_now_ns() + REFUSED_PAUSE_S * SECOND_NS;
}

bool s3_renewal_holds(const struct s3_req *r)
{
	const struct s3_renewal *n = &r->s3->renewal;
	return n->failures == 0 && (!s3_keys_valid(r->s3) || (n->easy && r->keys_renewed));
}
