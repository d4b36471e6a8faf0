/* wire/tls/tls_trust.c: our word on a certificate behind wolfSSL's; those of clients are kept in our own form, and judged once more when
 * asked. In the flow: beside the handshake, in wolfSSL's callbacks; and beside the sessions, when trust or revocations are read again.
 *
 * 1. What is kept of a client is its name and its chain as bytes. What wolfSSL keeps for nobody is given back as soon as it has judged:
 *    the public key, 17 KB a session.
 * 2. Sessions with the same chain share it. Tickets name it by its hash; a table of fixed size (32 MiB at most) remembers the last ones
 *    for them, and with a ticket for one that it has forgotten there is a full handshake.
 * 3. A callback never makes good what wolfSSL found bad. `good` alone does not say so: wolfSSL 5.5.4 computes it before it looks at names.
 * 4. A second look uses a store of its own, so that what it takes for an issuer is none in a handshake. Only what a CA that is trusted
 *    has made a CA is taken for one. */
#include "tls_impl.h"

#include "wire/base/sha256.h"

#include <wolfssl/openssl/evp.h>
#include <wolfssl/openssl/x509.h>
#include <wolfssl/wolfcrypt/asn.h>
#include <wolfssl/wolfcrypt/error-crypt.h>
#include <wolfssl/wolfcrypt/memory.h>

enum { CERTS_MAX = 16 };

enum err tls_trust_begin(struct tls_ctx *ctx, const struct tls_settings *k, char text[256])
{
	ctx->no_key = wolfSSL_EC_KEY_new();
	ctx->peers = wolfSSL_Malloc(TLS_PEERS * sizeof ctx->peers[0]);
	ctx->judge = wolfSSL_CTX_new(wolfTLSv1_3_server_method());
	if (!ctx->no_key || !ctx->peers || !ctx->judge) {
		(void)snprintf(text, 256, "no memory is left for TLS");
		return ERR_RESOURCE_EXHAUSTED;
	}
	memset(ctx->peers, 0, TLS_PEERS * sizeof ctx->peers[0]);
	struct tls_anchors anchors = { 0 }; /* ctx has them already */
	enum err e = tls_load_trust(ctx->judge, k, &anchors, text);
	tls_anchors_free(&anchors);
	return e;
}

void tls_trust_free(struct tls_ctx *ctx)
{
	for (size_t i = 0; ctx->peers && i < TLS_PEERS; i++)
		tls_peer_unref(ctx->peers[i]);
	wolfSSL_Free(ctx->peers);
	if (ctx->no_key)
		wolfSSL_EC_KEY_free(ctx->no_key);
	if (ctx->judge)
		wolfSSL_CTX_free(ctx->judge);
}

/* ---- chains ---- */

void tls_peer_unref(struct tls_peer *peer)
{
	if (peer && --peer->refs == 0)
		wolfSSL_Free(peer);
}

static struct tls_peer **slot_of(const struct tls_ctx *ctx, const uint8_t id[TLS_PEER_ID_BYTES])
{
	return &ctx->peers[(id[0] | id[1] << 8) % TLS_PEERS];
}

struct tls_peer *tls_peer_find(const struct tls_ctx *ctx, const uint8_t id[TLS_PEER_ID_BYTES])
{
	struct tls_peer *peer = ctx->peers ? *slot_of(ctx, id) : NULL;
	return peer && memcmp(peer->id, id, TLS_PEER_ID_BYTES) == 0 ? peer : NULL;
}

/* NULL: out of memory. */
static struct tls_peer *peer_make(const WOLFSSL_X509_STORE_CTX *store, const uint8_t id[TLS_PEER_ID_BYTES])
{
	size_t size = 0;
	for (int i = 0; i < store->totalCerts; i++)
		size += sizeof(uint32_t) + store->certs[i].length;
	struct tls_peer *peer = wolfSSL_Malloc(sizeof *peer + size);
	if (!peer)
		return NULL;
	*peer = (struct tls_peer){ .refs = 0, .size = (uint32_t)size };
	memcpy(peer->id, id, sizeof peer->id);
	peer->kind = (uint8_t)tls_name_of(span_of(store->certs[0].buffer, store->certs[0].length), peer->name);
	uint8_t *to = peer->chain;
	for (int i = 0; i < store->totalCerts; i++) {
		uint32_t length = store->certs[i].length;
		memcpy(to, &length, sizeof length);
		memcpy(to + sizeof length, store->certs[i].buffer, length);
		to += sizeof length + length;
	}
	return peer;
}

/* The one that is there already, or a new one, which takes the place of an older one in the table, if it is not too long for it. The
 * caller adds its reference. */
static struct tls_peer *peer_of(struct tls_ctx *ctx, const WOLFSSL_X509_STORE_CTX *store)
{
	uint8_t id[TLS_PEER_ID_BYTES];
	struct sha256 hash;
	sha256_begin(&hash);
	for (int i = 0; i < store->totalCerts; i++) {
		uint32_t length = store->certs[i].length;
		sha256_add(&hash, span_of(&length, sizeof length));
		sha256_add(&hash, span_of(store->certs[i].buffer, length));
	}
	sha256_end(&hash, id);
	struct tls_peer *peer = tls_peer_find(ctx, id);
	if (peer)
		return peer;
	peer = peer_make(store, id);
	if (!peer)
		return NULL;
	if (peer->size > TLS_PEER_KEPT_BYTES)
		return peer;
	struct tls_peer **slot = slot_of(ctx, id);
	tls_peer_unref(*slot);
	*slot = peer;
	peer->refs = 1;
	return peer;
}

/* Its key has served when the certificates are judged (the one that signed is elsewhere), and is most of what a parsed one takes. */
static void drop_key(const struct tls_ctx *ctx, WOLFSSL_X509 *x509)
{
	WOLFSSL_X509_PUBKEY *holder = x509 ? wolfSSL_X509_get_X509_PUBKEY(x509) : NULL; /* 5.7.2 has none for Ed25519 */
	WOLFSSL_EVP_PKEY *key = holder ? wolfSSL_X509_PUBKEY_get(holder) : NULL;
	if (!key)
		return;
	(void)wolfSSL_EVP_PKEY_set1_EC_KEY(key, ctx->no_key); /* frees the old one, even where it then does not like an empty one */
	wolfSSL_EVP_PKEY_free(key);
}

static bool refused(int good, const WOLFSSL_X509_STORE_CTX *store)
{
	return !good || store->error != 0;
}

static int judge_client(struct tls *t, const WOLFSSL_X509_STORE_CTX *store)
{
	tls_peer_unref(t->peer);
	tls_ctx_lock(t->ctx);
	t->peer = peer_of(t->ctx, store);
	if (t->peer) {
		t->peer->refs++;
		drop_key(t->ctx, store->current_cert);
	}
	tls_ctx_unlock(t->ctx);
	return t->peer ? 0 : MEMORY_E;
}

/* Of an issuer that was shown: wolfSSL looks at the purposes of the last certificate alone. */
static bool serves(const struct tls *t, const WOLFSSL_BUFFER_INFO *issuer)
{
	DecodedCert cert;
	wc_InitDecodedCert(&cert, issuer->buffer, issuer->length, NULL);
	bool good = wc_ParseCert(&cert, CERT_TYPE, NO_VERIFY, NULL) == 0;
	int purpose = EXTKEYUSE_ANY | (t->ctx->server ? EXTKEYUSE_CLIENT_AUTH : EXTKEYUSE_SERVER_AUTH);
	good = good && (!cert.isCA || !cert.extExtKeyUsageSet || (cert.extExtKeyUsage & purpose) != 0);
	good = good && (!cert.isCA || !cert.extKeyUsageSet || (cert.extKeyUsage & KEYUSE_KEY_CERT_SIGN) != 0);
	wc_FreeDecodedCert(&cert);
	return good;
}

int tls_trust_verify(int good, WOLFSSL_X509_STORE_CTX *store)
{
	struct tls *t = store->userCtx;
	bool own = store->error_depth == 0 && store->totalCerts > 0; /* there may be none: it is asked all the same */
	struct span shown = own ? span_of(store->certs[0].buffer, store->certs[0].length) : span_of(NULL, 0);
	tls_note_chain(t, store, refused(good, store));
	if (refused(good, store)) {
		if (store->error_depth > 0 && t->issuer_error == 0)
			t->issuer_error = store->error;
		/* wolfSSL goes on to look at names, and forgets what it has found before. */
		if (own && !t->ctx->server)
			t->verdict = tls_vouched(t->ctx, wolfSSL_CTX_GetCertManager(t->ctx->wolf), shown);
		return 0;
	}
	if (!own) {
		bool fine = store->error_depth >= store->totalCerts || serves(t, &store->certs[store->error_depth]);
		t->verdict = fine ? 0 : EXTKEYUSE_AUTH_E;
		return fine;
	}
	t->verdict = tls_believe(t, shown);
	if (t->verdict == 0)
		t->verdict = t->ctx->server ? judge_client(t, store) : tls_names_host(shown, t->name);
	if (t->verdict == 0 && !t->ctx->server)
		t->verdict = tls_staple_judge(shown);
	return t->verdict == 0;
}

/* ---- a second look ---- */

int tls_judge(const struct tls_ctx *ctx, const struct tls_peer *peer)
{
	WOLFSSL_CERT_MANAGER *store = ctx->judge ? wolfSSL_CTX_GetCertManager(ctx->judge) : NULL;
	struct span certs[CERTS_MAX];
	uint32_t count = 0;
	for (uint32_t at = 0, length; at < peer->size && count < CERTS_MAX; at += (uint32_t)sizeof length + length) {
		memcpy(&length, peer->chain + at, sizeof length);
		certs[count++] = span_of(peer->chain + at + sizeof length, length);
	}
	if (!store || count == 0)
		return ASN_NO_SIGNER_E;
	for (uint32_t i = count - 1; i > 0; i--) {
		int got = tls_vouched(ctx, store, certs[i]);
		if (got == 0)
			(void)tls_trust_issuer(ctx->judge, certs[i]); /* or it is none: it vouches for nobody */
		else if (got != ASN_NO_SIGNER_E && got != ASN_SELF_SIGNED_E && got != CRL_MISSING)
			return got; /* one from nobody we know may be one too many: the last word is that on the client's own */
	}
	return tls_vouched(ctx, store, certs[0]);
}

enum err tls_recheck(const struct tls *t, const struct tls_ctx *ctx, char text[128])
{
	if (!t->peer)
		return ERR_OK;
	tls_ctx_lock(ctx);
	int got = tls_judge(ctx, t->peer);
	tls_ctx_unlock(ctx);
	const char *reason = tls_reason(got);
	if (got == 0 || got == ASN_AFTER_DATE_E || got == ASN_BEFORE_DATE_E || got == CRL_MISSING || got == CRL_CERT_DATE_ERR ||
	    got == MEMORY_E)
		return ERR_OK;
	(void)snprintf(text, 128, "%s", reason ? reason : "its certificate is no longer trusted");
	return ERR_SECURITY;
}
