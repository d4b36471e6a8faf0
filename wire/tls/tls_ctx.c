/* wire/tls/tls_ctx.c: contexts: from PEM texts to what sessions are made of. In the flow: beside it, at start and at each reload.
 *
 * 1. A context never changes. New certificates are a new context; sessions keep the one they began with.
 * 2. What would make every handshake fail (a key of another certificate, a certificate that has expired) is refused here.
 * 3. Nothing here ever asks the network: an OCSP answer is a file that somebody else renews. */
#include "tls_impl.h"

#include <wolfssl/ocsp.h>
#include <wolfssl/wolfcrypt/error-crypt.h>

enum err tls_blame(const struct tls_settings *k, enum tls_part part, enum err e)
{
	if (e != ERR_OK && k->faulty)
		*k->faulty = part;
	return e;
}

enum err tls_bad(char text[256], const char *what, int code)
{
	char reason[WOLFSSL_MAX_ERROR_SZ] = "";
	if (code != 0)
		(void)wolfSSL_ERR_error_string_n((unsigned long)(code < 0 ? -(long)code : code), reason, sizeof reason);
	(void)snprintf(text, 256, "%s%s%s", what, reason[0] ? ": " : "", reason);
	return ERR_INVALID_INPUT;
}

static const char *suites(void)
{
	if (tls_device() != INVALID_DEVID)
		return "TLS13-AES128-GCM-SHA256:TLS13-AES256-GCM-SHA384:TLS13-CHACHA20-POLY1305-SHA256";
	return "TLS13-CHACHA20-POLY1305-SHA256:TLS13-AES128-GCM-SHA256:TLS13-AES256-GCM-SHA384";
}

/* One that trusts nobody and shows nothing. NULL: wolfSSL lacks memory, or a suite or group of ours. */
void tls_ctx_lock(const struct tls_ctx *ctx)
{
	ENSURE(!ctx->server || pthread_mutex_lock((pthread_mutex_t *)(uintptr_t)&ctx->lock) == 0);
}

void tls_ctx_unlock(const struct tls_ctx *ctx)
{
	ENSURE(!ctx->server || pthread_mutex_unlock((pthread_mutex_t *)(uintptr_t)&ctx->lock) == 0);
}

static struct tls_ctx *context(bool server)
{
	int groups[] = TLS_GROUPS;
	struct tls_ctx *ctx = calloc(1, sizeof *ctx);
	ENSURE(ctx != NULL);
	atomic_init(&ctx->refs, 1);
	pthread_mutexattr_t recursive;
	ENSURE(pthread_mutexattr_init(&recursive) == 0 && pthread_mutexattr_settype(&recursive, PTHREAD_MUTEX_RECURSIVE) == 0);
	ENSURE(pthread_mutex_init(&ctx->lock, &recursive) == 0 && pthread_mutexattr_destroy(&recursive) == 0);
	ctx->server = server;
	WOLFSSL_CTX *wolf = ctx->wolf = wolfSSL_CTX_new(server ? wolfTLSv1_3_server_method() : wolfTLSv1_3_client_method());
	if (wolf && wolfSSL_CTX_set_cipher_list(wolf, suites()) == WOLFSSL_SUCCESS &&
	    wolfSSL_CTX_set_groups(wolf, groups, COUNT_OF(groups)) == WOLFSSL_SUCCESS &&
	    (tls_device() == INVALID_DEVID || wolfSSL_CTX_SetDevId(wolf, tls_device()) == WOLFSSL_SUCCESS)) {
		/* wolfSSL's cache of sessions is one for the process, and would keep their secrets. */
		(void)wolfSSL_CTX_set_session_cache_mode(wolf, WOLFSSL_SESS_CACHE_OFF);
		(void)wolfSSL_CTX_set_session_cache_mode(wolf, WOLFSSL_SESS_CACHE_NO_INTERNAL);
		return ctx;
	}
	tls_ctx_unref(ctx);
	return NULL;
}

/* The certificate in `table` that is named as the issuer of `cert`; of several, the one that expires last. False: there is none. */
static bool find_issuer(const struct buf *table, struct tls_cert *cert)
{
	const struct span wanted = cert->issuer;
	bool found = false;
	for (struct reader r = { .rest = buf_span(table) }; r.rest.len > 0;) {
		struct tls_cert other;
		if (tls_cert_read(tls_certs_next(&r), &other) && span_eq(other.subject, wanted) && (!found || other.not_after > cert->not_after)) {
			*cert = other;
			found = true;
		}
	}
	return found;
}

/* The earliest expiry on the path from our certificate, through the CAs in its file, to the first CA that we trust. */
static uint64_t path_expiry(const struct tls_settings *k)
{
	enum { DEPTH_MAX = 8 };
	struct buf chain = { 0 }, cas = { 0 };
	(void)tls_certs_add_pem(&chain, k->chain);
	if (k->server)
		(void)tls_certs_add_pem(&cas, k->ca);

	struct tls_cert cert;
	bool more = tls_cert_read(tls_certs_next(&(struct reader){ .rest = buf_span(&chain) }), &cert);
	uint64_t earliest = cert.not_after;
	for (int depth = 0; more && depth < DEPTH_MAX; depth++) {
		more = !find_issuer(&cas, &cert) && find_issuer(&chain, &cert);
		if (cert.not_after != 0)
			earliest = MIN_OF(earliest, cert.not_after);
	}
	buf_free(&chain);
	buf_free(&cas);
	return earliest;
}

static enum err check_own(struct tls_ctx *ctx, struct span der, char text[256])
{
	struct tls_cert cert;
	if (!tls_cert_read(der, &cert))
		return tls_bad(text, "certificate: not a PEM certificate", 0);

	const int got = tls_dates(&cert);
	if (got != 0)
		return tls_bad(text, got == ASN_AFTER_DATE_E ? "certificate: it has expired" : "certificate: it is not valid yet", 0);

	/* wolfSSL would load an Ed448 key, and then agree on a signature with nobody but itself. */
	ctx->own_key = cert.key_kind;
	const char *fault = cert.key_kind == TLS_KEY_ED448 ? "has an Ed448 key, which is not supported: use an ECDSA, Ed25519 or RSA key" :
							     tls_cert_fault(&cert);
	if (fault)
		(void)snprintf(text, 256, "certificate: it %s", fault);
	return fault ? ERR_INVALID_INPUT : ERR_OK;
}

/* A peer with wolfSSL may refuse a chain that contains such a root. No peer needs it, because it must have the root already. */
static bool is_left_out(struct span der)
{
	struct tls_cert cert;
	if (!tls_cert_read(der, &cert) || !tls_cert_is_root(&cert))
		return false;
	return tls_cert_has_serial_zero(&cert) || tls_cert_has_edwards_key(&cert) || cert.has_name_constraints;
}

static enum err load_chain(struct tls_ctx *ctx, struct span pem, char text[256])
{
	struct buf table = { 0 }, sent = { 0 };
	int got = tls_certs_add_pem(&table, pem);
	struct reader r = { .rest = buf_span(&table) };
	const struct span own = tls_certs_next(&r);
	enum err e = got != 0 ? tls_bad(text, "certificate", got) : check_own(ctx, own, text);
	if (e == ERR_OK) {
		buf_append(&sent, own.data, own.len);
		while (r.rest.len > 0) {
			const struct span issuer = tls_certs_next(&r);
			if (!is_left_out(issuer))
				buf_append(&sent, issuer.data, issuer.len);
		}
		got = wolfSSL_CTX_use_certificate_chain_buffer_format(ctx->wolf, sent.data, (long)sent.len, WOLFSSL_FILETYPE_ASN1);
		e = got == WOLFSSL_SUCCESS ? ERR_OK : tls_bad(text, "certificate", got);
	}
	buf_free(&table);
	buf_free(&sent);
	return e;
}

static enum err load_own(struct tls_ctx *ctx, const struct tls_settings *k, char text[256])
{
	enum err e = tls_blame(k, TLS_PART_CHAIN, load_chain(ctx, k->chain, text));
	if (e != ERR_OK)
		return e;
	int got = wolfSSL_CTX_use_PrivateKey_buffer(ctx->wolf, k->key.data, (long)k->key.len, WOLFSSL_FILETYPE_PEM);
	if (got != WOLFSSL_SUCCESS)
		return tls_blame(k, TLS_PART_KEY, tls_bad(text, "private key", got));
	return ERR_OK;
}

static enum err trial_result(const struct tls *client, char text[256])
{
	if (client->phase == TLS_OPEN)
		return ERR_OK;
	if (client->failure == ERR_TOO_BIG)
		return ERR_TOO_BIG;
	if (!client->explained)
		return ERR_SECURITY;
	(void)snprintf(text, 256, "certificate: %s", client->text);
	return ERR_UNSUPPORTED;
}

/* A handshake of the certificate with somebody who believes everything: it ends well only where the key is that of the certificate.
 * (wolfSSL_CTX_check_private_key of 5.5.4 does not look.) ERR_TOO_BIG: the peer refuses the chain for its size, whatever the key is.
 * ERR_UNSUPPORTED: the handshake ends before the key is tried, and `text` has the reason. */
static enum err try_handshake(struct span chain, struct span key, char text[256])
{
	const struct tls_settings just_own = { .server = true, .chain = chain, .key = key };
	struct tls_ctx *own = context(true), *trusting = context(false);
	struct tls *a = NULL, *b = NULL;
	uint8_t none[1];
	if (own && trusting && load_own(own, &just_own, text) == ERR_OK) {
		wolfSSL_CTX_set_verify(trusting->wolf, WOLFSSL_VERIFY_NONE, NULL);
		a = tls_new(own, NULL);
		b = tls_new(trusting, "localhost");
	}
	struct tls *sides[] = { b, a, b };
	for (size_t i = 0; a && b && i < COUNT_OF(sides); i++) {
		if (i > 0)
			tls_feed(sides[i], buf_span(&sides[i - 1]->out));
		(void)tls_read(sides[i], none, sizeof none);
	}
	const enum err e = a && b ? trial_result(b, text) : ERR_INVALID_INPUT;
	tls_free(a);
	tls_free(b);
	tls_ctx_unref(own);
	tls_ctx_unref(trusting);
	return e;
}

static enum err prove(const struct tls_settings *k, enum tls_key_kind kind, enum tls_part *faulty, char text[256])
{
	enum { LOOKED_AT = 8 };
	static const char begin[] = "-----BEGIN CERTIFICATE-----";
	struct span rest = k->chain;
	const enum err e = try_handshake(k->chain, k->key, text);
	if (e == ERR_OK)
		return ERR_OK;
	*faulty = TLS_PART_CHAIN;
	if (e == ERR_UNSUPPORTED)
		return ERR_INVALID_INPUT;
	if (e == ERR_TOO_BIG)
		return tls_bad(text, "certificate: it is too large: with its chain it may take about 18 KB as DER, or 24 KB as PEM; "
				     "use fewer names, or a wildcard", 0);
	for (int i = 0; i < LOOKED_AT; i++) {
		const uint8_t *next = memmem(rest.data + 1, rest.len - 1, begin, sizeof begin - 1);
		if (!next)
			break;
		rest = span_of(next, rest.len - (size_t)(next - rest.data));
		if (try_handshake(rest, k->key, text) == ERR_OK)
			return tls_bad(text, "certificate: the certificate of the private key must come first in the file, before the CA certificates", 0);
	}
	if (kind == TLS_KEY_OTHER)
		return tls_bad(text, "certificate: its kind of key is not supported: use P-256, P-384, P-521, Ed25519 or RSA", 0);
	*faulty = TLS_PART_KEY;
	return tls_bad(text, "private key: it does not match the certificate", 0);
}

/* wolfSSL would ask a responder here; the answer is there already. */
static int ocsp_answer(void *arg, const char *url, int url_size, unsigned char *request, int request_size, unsigned char **response)
{
	struct tls_ctx *ctx = arg;
	(void)url;
	(void)url_size;
	(void)request;
	(void)request_size;
	*response = ctx->ocsp.data;
	return (int)ctx->ocsp.len;
}

static void ocsp_keep(void *arg, unsigned char *response)
{
	(void)arg;
	(void)response;
}

bool tls_ctx_stapling(const struct tls_ctx *ctx)
{
	const unsigned char *at = ctx->ocsp.data;
	OcspResponse *answer = ctx->ocsp.len > 0 ? wolfSSL_d2i_OCSP_RESPONSE(NULL, &at, (int)ctx->ocsp.len) : NULL; /* looks at the dates */
	if (answer)
		wolfSSL_OCSP_RESPONSE_free(answer);
	return answer != NULL;
}

static enum err staple(struct tls_ctx *ctx, const struct tls_settings *k, char text[256])
{
	buf_append(&ctx->ocsp, k->ocsp.data, k->ocsp.len);
	/* In this order: switching OCSP on puts wolfSSL's own fetching by HTTP in the callback's place. Off again: it would
	 * also be asked about the certificates of clients. */
	int got = wolfSSL_CTX_EnableOCSPStapling(ctx->wolf);
	if (got == WOLFSSL_SUCCESS) /* the address is not used, but without one wolfSSL does not ask */
		got = wolfSSL_CTX_SetOCSP_OverrideURL(ctx->wolf, "http://stapled");
	if (got == WOLFSSL_SUCCESS)
		got = wolfSSL_CTX_EnableOCSP(ctx->wolf, WOLFSSL_OCSP_NO_NONCE | WOLFSSL_OCSP_URL_OVERRIDE);
	if (got == WOLFSSL_SUCCESS)
		got = wolfSSL_CTX_DisableOCSP(ctx->wolf);
	if (got == WOLFSSL_SUCCESS)
		got = wolfSSL_CTX_SetOCSP_Cb(ctx->wolf, ocsp_answer, ocsp_keep, ctx);
	return got == WOLFSSL_SUCCESS ? ERR_OK : tls_bad(text, "OCSP response", got);
}

/* A client asks for an OCSP answer, and looks at the one that it is shown. */
static enum err ask_for_staple(struct tls_ctx *ctx, const struct tls_settings *k, char text[256])
{
	int got = wolfSSL_CTX_EnableOCSPStapling(ctx->wolf);
	if (got == WOLFSSL_SUCCESS)
		got = wolfSSL_CTX_UseOCSPStapling(ctx->wolf, WOLFSSL_CSR_OCSP, 0);
	if (got == WOLFSSL_SUCCESS && k->ocsp_required)
		got = wolfSSL_CTX_EnableOCSPMustStaple(ctx->wolf);
	return got == WOLFSSL_SUCCESS ? ERR_OK : tls_bad(text, "OCSP", got);
}

static int verify_mode(const struct tls_settings *k)
{
	if (!k->server || k->verify == TLS_VERIFY_OPTIONAL)
		return WOLFSSL_VERIFY_PEER;
	return k->verify == TLS_VERIFY_REQUIRED ? WOLFSSL_VERIFY_PEER | WOLFSSL_VERIFY_FAIL_IF_NO_PEER_CERT : WOLFSSL_VERIFY_NONE;
}

static enum err fill(struct tls_ctx *ctx, const struct tls_settings *k, char text[256])
{
	WOLFSSL_CTX *wolf = ctx->wolf;
	if (k->server && (k->chain.len == 0 || k->key.len == 0))
		return tls_bad(text, "a server needs a certificate and its private key", 0);
	if ((k->chain.len > 0) != (k->key.len > 0))
		return tls_bad(text, "a certificate and its private key must be given together", 0);
	if (k->server && k->verify != TLS_VERIFY_NONE && k->ca.len == 0)
		return tls_bad(text, "verifying client certificates requires the certificates of their CAs", 0);
	enum err e = k->chain.len > 0 ? load_own(ctx, k, text) : ERR_OK;
	if (e == ERR_OK && k->chain.len > 0)
		e = prove(k, ctx->own_key, k->faulty ? k->faulty : &(enum tls_part){ TLS_PART_NONE }, text);
	if (e == ERR_OK)
		e = tls_load_trust(wolf, k, &ctx->anchors, text);
	if (e == ERR_OK && k->ocsp.len > 0)
		e = tls_blame(k, TLS_PART_OCSP, staple(ctx, k, text));
	if (e != ERR_OK)
		return e;
	ctx->expires = k->chain.len > 0 ? path_expiry(k) : 0;
	wolfSSL_CTX_set_verify(wolf, verify_mode(k), k->server && k->verify == TLS_VERIFY_NONE ? NULL : tls_trust_verify);
	ctx->verify = k->server ? k->verify : TLS_VERIFY_REQUIRED;
	if (!k->server)
		return ask_for_staple(ctx, k, text);
	e = k->verify != TLS_VERIFY_NONE ? tls_trust_begin(ctx, k, text) : ERR_OK;
	return e == ERR_OK && !tls_tickets_begin(ctx) ? tls_bad(text, "cannot create session tickets", 0) : e;
}

bool tls_built(void) { return true; }

enum err tls_ctx_new(const struct tls_settings *settings, struct tls_ctx **out, char text[256])
{
	*out = NULL;
	if (!tls_library()) {
		(void)snprintf(text, 256, "cannot initialize wolfSSL");
		return ERR_UNSUPPORTED;
	}
	struct tls_ctx *ctx = context(settings->server);
	enum err e = ctx ? fill(ctx, settings, text) : tls_bad(text, "wolfSSL lacks memory, a cipher suite or a group", 0);
	if (e != ERR_OK) {
		tls_ctx_unref(ctx);
		return e;
	}
	ctx->alpn = settings->alpn;
	*out = ctx;
	return ERR_OK;
}

struct tls_ctx *tls_ctx_ref(struct tls_ctx *ctx)
{
	atomic_fetch_add(&ctx->refs, 1);
	return ctx;
}

void tls_ctx_unref(struct tls_ctx *ctx)
{
	if (!ctx || atomic_fetch_sub(&ctx->refs, 1) > 1)
		return;
	tls_trust_free(ctx);
	explicit_bzero(ctx->keys, sizeof ctx->keys);
	if (ctx->wolf)
		wolfSSL_CTX_free(ctx->wolf);
	buf_free(&ctx->ocsp);
	tls_anchors_free(&ctx->anchors);
	ENSURE(pthread_mutex_destroy(&ctx->lock) == 0);
	free(ctx);
}

uint64_t tls_ctx_expires(const struct tls_ctx *ctx)
{
	return ctx->expires;
}
