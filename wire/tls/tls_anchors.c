/* wire/tls/tls_anchors.c: whom a side trusts, and what was revoked. In the flow: beside it, as a context is made; and behind wolfSSL's
 * word on a certificate.
 *
 * 1. wolfSSL makes each certificate that it loads as a CA a "trusted peer" as well, and who shows one with the name and signature of a
 *    trusted peer is believed, whatever key is in it. So all trust is loaded here, and made undone of that at once.
 * 2. A certificate that may not issue others vouches for itself alone. Only these are trusted peers, and who was let in as one of them must
 *    have shown the very same bytes, or come from a CA.
 * 3. Nothing here asks the network: revocation lists are files that somebody else renews.
 * 4. Nobody checks the signature of a trusted CA, so one whose serial number wolfSSL refuses is loaded with another. */
#include "tls_impl.h"
#include "tls_warning.h"

#include <time.h>
#include <wolfssl/wolfcrypt/asn.h>
#include <wolfssl/wolfcrypt/error-crypt.h>
#include <wolfssl/wolfcrypt/rsa.h>

/* ---- certificates ---- */

static bool may_issue(struct span der)
{
	DecodedCert cert;
	wc_InitDecodedCert(&cert, der.data, (word32)der.len, NULL);
	bool good = wc_ParseCert(&cert, CERT_TYPE, NO_VERIFY, NULL) == 0;
	bool old = cert.selfSigned && cert.extensionsSz == 0; /* it has no room to say what it is */
	good = good && (cert.isCA || old) && (!cert.extKeyUsageSet || (cert.extKeyUsage & KEYUSE_KEY_CERT_SIGN) != 0);
	wc_FreeDecodedCert(&cert);
	return good;
}

int tls_trust_issuer(WOLFSSL_CTX *wolf, struct span der)
{
	if (!may_issue(der))
		return NOT_CA_ERROR;
	int got = wolfSSL_CTX_load_verify_buffer_ex(wolf, der.data, (long)der.len, WOLFSSL_FILETYPE_ASN1, 0, 0);
	int undone = wolfSSL_CTX_Unload_trust_peers(wolf);
	return got != WOLFSSL_SUCCESS ? got : undone != WOLFSSL_SUCCESS ? undone : 0;
}

int tls_dates(const struct tls_cert *cert)
{
	const uint64_t now = (uint64_t)time(NULL);
	if (cert->not_after < now)
		return ASN_AFTER_DATE_E;
	return cert->not_before > now ? ASN_BEFORE_DATE_E : 0;
}

static int trust_alone(WOLFSSL_CTX *wolf, struct span der)
{
	int got = wolfSSL_CTX_trust_peer_buffer(wolf, der.data, (long)der.len, WOLFSSL_FILETYPE_ASN1);
	return got == WOLFSSL_SUCCESS ? 0 : got;
}

/* Several public roots have the serial number 0, among them those of GoDaddy and Starfield. */
static int trust_renumbered(WOLFSSL_CTX *wolf, const struct tls_cert *cert)
{
	struct buf copy = { 0 };
	tls_cert_renumber(cert, &copy);
	const int got = tls_trust_issuer(wolf, buf_span(&copy));
	buf_free(&copy);
	return got;
}

/* 0, or wolfSSL's error. Sets *fault if the cause is known. */
static int trust(WOLFSSL_CTX *wolf, struct span der, struct buf *alone, const char **fault)
{
	struct tls_cert cert;
	if (!tls_cert_read(der, &cert))
		return ASN_PARSE_E;

	/* wolfSSL would load a key that is too large, and then call each signature invalid. */
	int got = cert.rsa_bits > RSA_MAX_SIZE ? RSA_KEY_SIZE_E :
		  tls_refuses_serial(&cert) ? trust_renumbered(wolf, &cert) : tls_trust_issuer(wolf, der);
	if (got == NOT_CA_ERROR) {
		got = trust_alone(wolf, der);
		if (got == 0)
			tls_certs_add(alone, der);
	}
	if (got != 0)
		*fault = tls_cert_fault(&cert);
	return got;
}

/* One certificate among a system's hundred that this library cannot use must not cost the others. */
static enum err load_certificates(WOLFSSL_CTX *wolf, const struct tls_settings *k, struct tls_anchors *anchors, char text[256])
{
	struct buf all = { 0 };
	const char *fault = NULL;
	bool good = false, has_large_key = false;
	int got = tls_certs_add_pem(&all, k->ca);
	for (struct reader r = { .rest = buf_span(&all) }; r.rest.len > 0;) {
		const struct span der = tls_certs_next(&r);
		const int error = trust(wolf, der, &anchors->alone, &fault);
		good = good || error == 0;
		has_large_key = has_large_key || error == RSA_KEY_SIZE_E;
		if (error != 0) {
			got = error;
			tls_certs_add(&anchors->dropped, der);
		}
	}
	buf_free(&all);

	/* Releases up to 0.5.0 load such a file, and a broker may never need it. A handshake that does is refused with the cause. */
	if (!good && has_large_key) {
		anchors->warning = "no certificate is trusted, because wolfSSL cannot use an RSA key of over " WC_STRINGIFY(RSA_MAX_SIZE)
				   " bits: use a CA with a smaller key";
		return ERR_OK;
	}
	if (!good && fault) {
		(void)snprintf(text, 256, "trusted certificates: a certificate %s", fault);
		return ERR_INVALID_INPUT;
	}
	if (!good)
		return tls_bad(text, "trusted certificates", got != 0 ? got : ASN_NO_PEM_HEADER);

	got = 0; /* again: each CA has undone those before it */
	for (struct reader r = { .rest = buf_span(&anchors->alone) }; got == 0 && r.rest.len > 0;)
		got = trust_alone(wolf, tls_certs_next(&r));
	return got == 0 ? ERR_OK : tls_bad(text, "trusted certificates", got);
}

const char *tls_ca_warning(const struct tls_ctx *ctx)
{
	return ctx ? ctx->anchors.warning : NULL;
}

void tls_anchors_free(struct tls_anchors *anchors)
{
	buf_free(&anchors->alone);
	buf_free(&anchors->dropped);
}

/* ---- revocation lists ---- */

/* wolfSSL would fetch a list that is missing from the address in the certificate, and everything would wait for it. */
static int no_fetching(WOLFSSL_CRL *crl, const char *url, int size)
{
	(void)crl;
	(void)url;
	(void)size;
	return -1;
}

/* wolfSSL takes one list at a time. */
static enum err load_crls(WOLFSSL_CTX *wolf, struct span pem, char text[256])
{
	static const char begin[] = "-----BEGIN X509 CRL-----";
	const char *at = memmem(pem.data, pem.len, begin, sizeof begin - 1), *end = (const char *)pem.data + pem.len;
	if (!at)
		return tls_bad(text, "revocation list: it contains no \"BEGIN X509 CRL\"", 0);
	int got = wolfSSL_CTX_EnableCRL(wolf, WOLFSSL_CRL_CHECK | WOLFSSL_CRL_CHECKALL);
	if (got == WOLFSSL_SUCCESS) /* behind it: switching on sets the other one */
		got = wolfSSL_CTX_SetCRL_IOCb(wolf, no_fetching);
	while (at && got == WOLFSSL_SUCCESS) {
		const char *next = memmem(at + 1, (size_t)(end - at - 1), begin, sizeof begin - 1);
		got = wolfSSL_CTX_LoadCRLBuffer(wolf, (const unsigned char *)at, (long)((next ? next : end) - at),
						WOLFSSL_FILETYPE_PEM);
		at = next;
	}
	if (got == WOLFSSL_SUCCESS)
		return ERR_OK;
	const uint64_t expires = tls_lists_expire(pem); /* wolfSSL calls that a parsing error */
	bool old = expires > 0 && expires < (uint64_t)time(NULL);
	return old ? tls_bad(text, "revocation list: it has expired", 0) : tls_bad(text, "revocation list", got);
}

enum err tls_load_trust(WOLFSSL_CTX *wolf, const struct tls_settings *k, struct tls_anchors *anchors, char text[256])
{
	enum err e = k->ca.len > 0 ? tls_blame(k, TLS_PART_CA, load_certificates(wolf, k, anchors, text)) : ERR_OK;
	return e == ERR_OK && k->crl.len > 0 ? tls_blame(k, TLS_PART_CRL, load_crls(wolf, k->crl, text)) : e;
}

/* ---- a certificate that was shown ---- */

static bool trusted_alone(const struct tls_ctx *ctx, struct span der)
{
	struct reader r = { .rest = buf_span(&ctx->anchors.alone) };
	while (r.rest.len > 0)
		if (span_eq(tls_certs_next(&r), der))
			return true;
	return false;
}

int tls_vouched(const struct tls_ctx *ctx, WOLFSSL_CERT_MANAGER *store, struct span der)
{
	int got = wolfSSL_CertManagerVerifyBuffer(store, der.data, (long)der.len, WOLFSSL_FILETYPE_ASN1);
	if (got == WOLFSSL_SUCCESS)
		return 0;
	if ((got != ASN_NO_SIGNER_E && got != ASN_SELF_SIGNED_E) || !trusted_alone(ctx, der))
		return got;
	struct tls_cert cert;
	return tls_cert_read(der, &cert) ? tls_dates(&cert) : ASN_PARSE_E;
}

int tls_believe(const struct tls *t, struct span der)
{
	return t->ctx->anchors.alone.len > 0 ? tls_vouched(t->ctx, wolfSSL_CTX_GetCertManager(t->ctx->wolf), der) : 0;
}
