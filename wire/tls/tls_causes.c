/* wire/tls/tls_causes.c: why wolfSSL refuses a certificate that other TLS libraries accept, and what to do about it. In the flow: after
 * the refusal. Its own errors name no cause, or a wrong one: "parse error", "out of memory", "unknown CA".
 *
 * Nothing here changes whether a certificate is accepted. */
#include "tls_impl.h"

#include <wolfssl/wolfcrypt/asn.h>
#include <wolfssl/wolfcrypt/error-crypt.h>
#include <wolfssl/wolfcrypt/rsa.h>

enum { SHOWN_MAX = 16 };

#define A_CA "a CA certificate in its chain"
#define PSS_FAULT "has an RSA-PSS key, which wolfSSL cannot use with other TLS libraries: issue it with a plain RSA key"

/* The certificates that the peer has sent, in their order. */
struct shown {
	struct tls_cert certs[SHOWN_MAX];
	size_t count;
	size_t first_ca; /* 1, or 0 if the peer's own certificate is missing */
};

struct parsed { int error; bool is_ca, has_key_usage; };

static struct parsed parse(struct span der)
{
	DecodedCert cert;
	wc_InitDecodedCert(&cert, der.data, (word32)der.len, NULL);
	struct parsed parsed = { .error = wc_ParseCert(&cert, CERT_TYPE, NO_VERIFY, NULL) };
	parsed.is_ca = cert.isCA;
	parsed.has_key_usage = cert.extKeyUsageSet;
	wc_FreeDecodedCert(&cert);
	return parsed;
}

bool tls_refuses_serial(const struct tls_cert *cert)
{
	return tls_cert_has_serial_zero(cert) && parse(cert->der).error == ASN_PARSE_E;
}

const char *tls_cert_fault(const struct tls_cert *cert)
{
	if (cert->rsa_bits > RSA_MAX_SIZE)
		return "has an RSA key of over " WC_STRINGIFY(RSA_MAX_SIZE) " bits, which wolfSSL cannot use: issue it with a smaller key";
	if (tls_refuses_serial(cert))
		return "has the serial number 0, which this wolfSSL refuses: issue it with another number";

	switch (parse(cert->der).error) {
	case 0:
	case MEMORY_E:
		return NULL;
	case ASN_CRIT_EXT_E:
		return "has a critical extension that wolfSSL does not know: issue it without that extension";
	case KEYUSAGE_E:
		return "has the key usage keyCertSign without being a CA: issue it without that usage";
#ifdef WOLFSSL_MAX_ALT_NAMES
	case ASN_ALT_NAME_E:
		return "has over " WC_STRINGIFY(WOLFSSL_MAX_ALT_NAMES) " alternative names, which this wolfSSL cannot read, or a malformed one: "
		       "issue it with fewer names";
#endif
	default:
		return "has a field or algorithm that wolfSSL cannot read: issue it again with a usual key and fewer extensions";
	}
}

void tls_note_chain(struct tls *t, const WOLFSSL_X509_STORE_CTX *store, bool is_refused)
{
	if (store->totalCerts > 0)
		t->leaf_bytes = store->certs[0].length;
	if (!is_refused || t->refused_chain.len > 0)
		return;

	for (int i = 0; i < store->totalCerts; i++)
		tls_certs_add(&t->refused_chain, span_of(store->certs[i].buffer, store->certs[i].length));
}

/* wolfSSL's own copy of the chain lacks each certificate of over 2 KB. */
static void read_kept_by_wolfssl(const struct tls *t, struct shown *out)
{
	WOLFSSL_X509_CHAIN *chain = wolfSSL_get_peer_chain(t->wolf);
	for (int i = 0; chain && i < wolfSSL_get_chain_count(chain) && out->count < SHOWN_MAX; i++) {
		const struct span der = span_of(wolfSSL_get_chain_cert(chain, i), (size_t)wolfSSL_get_chain_length(chain, i));
		out->count += tls_cert_read(der, &out->certs[out->count]);
	}
}

static void read_shown(const struct tls *t, struct shown *out)
{
	out->count = out->first_ca = 0;
	for (struct reader r = { .rest = buf_span(&t->refused_chain) }; r.rest.len > 0 && out->count < SHOWN_MAX;)
		out->count += tls_cert_read(tls_certs_next(&r), &out->certs[out->count]);
	if (t->refused_chain.len == 0)
		read_kept_by_wolfssl(t, out);
	if (out->count == 0)
		return;

	const struct span first = out->certs[0].der;
	const bool has_leaf = t->leaf_bytes > 0 ? first.len == t->leaf_bytes : !parse(first).is_ca;
	out->first_ca = has_leaf ? 1 : 0;
}

/* The fault of a certificate that the peer has sent, if it leads to this error. */
static const char *shown_fault(const struct tls_cert *cert, bool is_leaf, int wolf_error)
{
	/* 5.7.2 cannot make an X509 object of such a CA for our callback, and calls that a lack of memory. */
	const bool lacks_object = LIBWOLFSSL_VERSION_HEX > 0x05005004 && !is_leaf && tls_cert_has_edwards_key(cert);
	if (wolf_error == MEMORY_E)
		return lacks_object ? "has an Ed25519 or Ed448 key, which this wolfSSL accepts only in the file of trusted CAs: "
				      "put it there, and leave it out of the chain" : NULL;

	if (is_leaf && cert->key_kind == TLS_KEY_RSA_PSS && wolf_error == INVALID_PARAMETER)
		return PSS_FAULT;
	if (!is_leaf && tls_cert_is_root(cert) && tls_refuses_serial(cert))
		return "has the serial number 0, which this wolfSSL accepts only in the file of trusted CAs: leave that root out of the chain";
	return tls_cert_fault(cert);
}

/* False: `fault` is NULL. */
static bool say(struct tls *t, const char *subject, const char *fault)
{
	if (fault)
		(void)snprintf(t->text, sizeof t->text, "%s %s", subject, fault);
	return fault != NULL;
}

/* The CA is unknown because it could not be loaded. */
static bool explain_dropped(struct tls *t, const struct tls_cert *issued)
{
	for (struct reader r = { .rest = buf_span(&t->ctx->anchors.dropped) }; r.rest.len > 0;) {
		struct tls_cert ca;
		if (!tls_cert_read(tls_certs_next(&r), &ca) || !span_eq(ca.subject, issued->issuer))
			continue;

		const char *fault = tls_cert_fault(&ca);
		return say(t, "its CA is in the file of trusted CAs, but", fault ? fault : "wolfSSL has not loaded it");
	}
	return false;
}

/* The CA is genuine, but wolfSSL has not taken it as an issuer. */
static bool explain_usage(struct tls *t, const struct tls_cert *cert)
{
	const struct parsed parsed = parse(cert->der);
	if (!parsed.is_ca || parsed.has_key_usage || tls_cert_is_root(cert) ||
	    tls_vouched(t->ctx, wolfSSL_CTX_GetCertManager(t->ctx->wolf), cert->der) != 0)
		return false;
	return say(t, A_CA, "lacks the extension keyUsage, which wolfSSL requires: issue it with keyCertSign, or add it to the trusted CAs");
}

/* wolfSSL checks a chain from its end, and does not sort it. */
static bool explain_order(struct tls *t, const struct shown *shown, size_t at)
{
	for (size_t before = shown->first_ca; before < at && !tls_cert_is_root(&shown->certs[at]); before++)
		if (span_eq(shown->certs[before].subject, shown->certs[at].issuer))
			return say(t, "its chain", "is out of order: each certificate must come before that of its issuer");
	return false;
}

/* wolfSSL stops at the CA certificate, which OpenSSL adds by itself. Leaving it out is no remedy if the peer's own one fails too. */
static bool explain_constraints(struct tls *t, const struct shown *shown)
{
	WOLFSSL_CERT_MANAGER *store = wolfSSL_CTX_GetCertManager(t->ctx->wolf);
	if (shown->first_ca > 0 && tls_vouched(t->ctx, store, shown->certs[0].der) == ASN_NAME_INVALID_E)
		return say(t, tls_reason(ASN_NAME_INVALID_E), "and send it without that CA (with OpenSSL, put it into its file twice)");

	/* The constraints of its issuers do not apply to a trusted CA. */
	return say(t, A_CA, "fails name constraints. wolfSSL also checks its common name against the permitted domains: "
			    "leave it out of the chain, and add it to the trusted CAs only if you trust it for every name");
}

bool tls_explain(struct tls *t, int wolf_error, int alert)
{
	if (t->phase != TLS_HANDSHAKE)
		return false;
	if (wolf_error == FATAL_ERROR)
		return alert == illegal_parameter && t->ctx->own_key == TLS_KEY_RSA_PSS && say(t, "our certificate", PSS_FAULT);

	struct shown shown;
	read_shown(t, &shown);
	if (t->issuer_error == ASN_NAME_INVALID_E)
		return explain_constraints(t, &shown);

	const bool lacks_issuer = wolf_error == ASN_NO_SIGNER_E || wolf_error == ASN_SELF_SIGNED_E || wolf_error == NOT_CA_ERROR;
	const bool is_unclear = !tls_reason(wolf_error) || wolf_error == ASN_SIG_CONFIRM_E || wolf_error == MEMORY_E ||
				t->issuer_error == ASN_CRIT_EXT_E; /* wolfSSL skips that CA, and then misses it */
	for (size_t i = 0; i < shown.count; i++) {
		const struct tls_cert *cert = &shown.certs[i];
		const bool is_leaf = i < shown.first_ca;
		if (lacks_issuer && (explain_dropped(t, cert) || explain_order(t, &shown, i) || (!is_leaf && explain_usage(t, cert))))
			return true;
		if (is_unclear && say(t, is_leaf ? "its certificate" : A_CA, shown_fault(cert, is_leaf, wolf_error)))
			return true;
	}
	return false;
}
