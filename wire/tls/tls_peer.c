/* wire/tls/tls_peer.c: who the other side is, and why it is not: names in certificates, and reasons in words.
 *
 * In the flow: beside TLS; a name goes from here to the session as its principal.
 *
 * 1. A name with a NUL or another control character in it is no name: what is compared must be what was signed.
 * 2. A client only talks to the name it asked for: by the alternative names of the certificate, where there are any. wolfSSL would also
 *    take an URI for the name of a host. */
#include "tls_impl.h"

#include <arpa/inet.h>
#include <wolfssl/openssl/x509.h>
#include <wolfssl/wolfcrypt/error-crypt.h>

/* An address as wolfSSL spells those in certificates. False: it is a name. */
static bool address_of(const char *name, char out[48])
{
	uint8_t b[16];
	if (inet_pton(AF_INET, name, b) == 1) {
		(void)snprintf(out, 48, "%u.%u.%u.%u", b[0], b[1], b[2], b[3]);
		return true;
	}
	if (inet_pton(AF_INET6, name, b) != 1)
		return false;
	for (int i = 0; i < 8; i++)
		(void)snprintf(out + 5 * i, 6, "%02X%02X%s", b[2 * i], b[2 * i + 1], i < 7 ? ":" : "");
	return true;
}

bool tls_expect(struct tls *t, const char *name)
{
	size_t len = strlen(name);
	if (len == 0 || len > TLS_NAME_BYTES)
		return false;
	char address[48];
	memcpy(t->name, name, len + 1);
	if (address_of(name, address))
		return wolfSSL_X509_VERIFY_PARAM_set1_ip_asc(wolfSSL_get0_param(t->wolf), address) == WOLFSSL_SUCCESS;
	return wolfSSL_UseSNI(t->wolf, WOLFSSL_SNI_HOST_NAME, name, (unsigned short)len) == WOLFSSL_SUCCESS &&
	       wolfSSL_check_domain_name(t->wolf, name) == WOLFSSL_SUCCESS;
}

/* ---- names ---- */

static bool take_name(struct span from, char out[TLS_NAME_BYTES + 1])
{
	if (from.len == 0 || from.len > TLS_NAME_BYTES)
		return false;
	for (size_t i = 0; i < from.len; i++)
		if (from.data[i] < ' ' || from.data[i] == 0x7f)
			return false;
	memcpy(out, from.data, from.len);
	out[from.len] = 0;
	return true;
}

/* Of several, the last that can be used. Principals are stored under that name, so the choice must not change. */
static bool find_name(struct span names, uint8_t wanted, char out[TLS_NAME_BYTES + 1])
{
	bool found = false;
	struct span name;
	for (uint8_t tag; (tag = tls_der_take(&names, &name)) != 0;)
		if (tag == wanted && take_name(name, out))
			found = true;
	return found;
}

enum tls_name_kind tls_name_of(struct span der, char out[TLS_NAME_BYTES + 1])
{
	static const struct { uint8_t tag; enum tls_name_kind kind; } order[] = {
		{ DER_NAME_URI, TLS_NAME_URI }, { DER_NAME_DNS, TLS_NAME_DNS }, { DER_NAME_EMAIL, TLS_NAME_EMAIL },
	};
	struct tls_cert cert;
	out[0] = 0;
	if (!tls_cert_read(der, &cert))
		return TLS_NAME_NONE;
	for (size_t i = 0; i < COUNT_OF(order); i++)
		if (find_name(cert.alt_names, order[i].tag, out))
			return order[i].kind;
	return take_name(cert.common_name, out) ? TLS_NAME_CN : TLS_NAME_NONE;
}

/* A name in a certificate, perhaps with a star in it, which wolfSSL has held against `host`. */
static bool covers(const char *name, const char *host)
{
	return strchr(name, '*') || strcasecmp(name, host) == 0;
}

int tls_names_host(struct span der, const char *host)
{
	char text[TLS_NAME_BYTES + 1];
	uint8_t address[16];
	int size = inet_pton(AF_INET, host, address) == 1 ? 4 : inet_pton(AF_INET6, host, address) == 1 ? 16 : 0;
	bool any = false, found = false;
	struct tls_cert cert;
	struct span name;
	if (!tls_cert_read(der, &cert))
		return ASN_PARSE_E;
	for (uint8_t tag; (tag = tls_der_take(&cert.alt_names, &name)) != 0;) {
		any = any || tag == DER_NAME_DNS || tag == DER_NAME_IP;
		found = found || (tag == DER_NAME_DNS && take_name(name, text) && covers(text, host)) ||
			(tag == DER_NAME_IP && size > 0 && span_eq(name, span_of(address, (size_t)size)));
	}
	found = found || (!any && take_name(cert.common_name, text) && covers(text, host));
	return found ? 0 : size > 0 ? IPADDR_MISMATCH : DOMAIN_NAME_MISMATCH;
}

enum tls_name_kind tls_peer_name(struct tls *t, char out[TLS_NAME_BYTES + 1])
{
	(void)snprintf(out, TLS_NAME_BYTES + 1, "%s", t->peer ? t->peer->name : "");
	return t->peer ? (enum tls_name_kind)t->peer->kind : TLS_NAME_NONE;
}

const char *tls_name_kind_text(enum tls_name_kind kind)
{
	static const char *const texts[] = { "", "uri", "dns", "email", "cn" };
	return texts[kind];
}

/* ---- reasons ---- */

struct reason { int code; enum err err; const char *text; };

static const struct reason reasons[] = {
	{ ASN_AFTER_DATE_E, ERR_SECURITY, "its certificate, or a revocation list, has expired" },
	{ ASN_BEFORE_DATE_E, ERR_SECURITY, "its certificate is not valid yet" },
	{ CRL_CERT_DATE_ERR, ERR_SECURITY, "the revocation list has expired" },
	{ ASN_NO_SIGNER_E, ERR_SECURITY, "its certificate is from an untrusted issuer (unknown CA)" },
	{ ASN_SELF_SIGNED_E, ERR_SECURITY, "its certificate is self-signed (unknown CA)" },
	{ ASN_SIG_CONFIRM_E, ERR_SECURITY, "the signature of its certificate is invalid" },
	{ DOMAIN_NAME_MISMATCH, ERR_SECURITY, "its certificate is for another name" },
	{ IPADDR_MISMATCH, ERR_SECURITY, "its certificate is for another address" },
	{ CRL_CERT_REVOKED, ERR_SECURITY, "its certificate was revoked" },
	{ OCSP_CERT_REVOKED, ERR_SECURITY, "its certificate was revoked, according to its stapled OCSP response" },
	{ BAD_CERTIFICATE_STATUS_ERROR, ERR_SECURITY, "its stapled OCSP response is invalid: expired, or for another certificate" },
	{ BAD_OCSP_RESPONDER, ERR_SECURITY, "its stapled OCSP response is signed by a responder that its CA has not authorized" },
	{ OCSP_CERT_UNKNOWN, ERR_SECURITY, "it stapled no OCSP response, which is required here" },
	{ OCSP_LOOKUP_FAIL, ERR_SECURITY, "it stapled no OCSP response, which its certificate requires (must-staple)" },
	{ PSK_KEY_ERROR, ERR_SECURITY, "it tried to resume a session without new keys (no forward secrecy)" },
	{ CRL_MISSING, ERR_SECURITY, "there is no revocation list for the CA of its certificate" },
	{ EXTKEYUSE_AUTH_E, ERR_SECURITY, "its certificate, or that of its CA, is for another purpose" },
	{ KEYUSE_SIGNATURE_E, ERR_SECURITY, "its certificate, or that of its CA, is for another purpose" },
	{ NOT_CA_ERROR, ERR_SECURITY, "its certificate was issued by a certificate that is not a CA" },
	{ ASN_NAME_INVALID_E, ERR_SECURITY, "its certificate fails the name constraints of its CA. wolfSSL also checks IP addresses and URIs "
					    "against the permitted domains: issue it with permitted DNS names only" },
	{ NO_PEER_CERT, ERR_PERMISSION, "it sent no certificate" },
	{ UNKNOWN_ALPN_PROTOCOL_NAME_E, ERR_VERSION, "it speaks another protocol inside TLS" },
	{ MATCH_SUITE_ERROR, ERR_VERSION, "no cipher suite in common" },
	{ BAD_KEY_SHARE_DATA, ERR_VERSION, "no key exchange group in common: it must offer X25519, P-256 or P-384" },
	{ VERSION_ERROR, ERR_VERSION, "it does not speak TLS 1.3" },
	{ UNSUPPORTED_PROTO_VERSION, ERR_VERSION, "it does not speak TLS 1.3" },
	{ UNKNOWN_RECORD_TYPE, ERR_MALFORMED, "it does not speak TLS" },
	{ SANITY_CIPHER_E, ERR_MALFORMED, "it sent an empty record" },
	{ SANITY_MSG_E, ERR_MALFORMED, "its handshake is malformed" },
	{ HANDSHAKE_SIZE_ERROR, ERR_TOO_BIG, "its handshake is too large" },
	{ MEMORY_E, ERR_RESOURCE_EXHAUSTED, "no memory is left for TLS" },
	{ MEMORY_ERROR, ERR_RESOURCE_EXHAUSTED, "no memory is left for TLS" },
};

/* What the peer said of us. */
static const struct reason alerts[] = {
	{ bad_certificate, ERR_PERMISSION, "it rejected our certificate" },
	{ 43, ERR_PERMISSION, "it rejected our certificate (unsupported)" },
	{ certificate_revoked, ERR_PERMISSION, "it reports that our certificate was revoked" },
	{ certificate_expired, ERR_PERMISSION, "it reports that our certificate has expired" },
	{ 46, ERR_PERMISSION, "it rejected our certificate" },
	{ unknown_ca, ERR_PERMISSION, "it does not know the CA of our certificate" },
	{ 49, ERR_PERMISSION, "it denies us access" },
	{ certificate_required, ERR_PERMISSION, "it requires a client certificate: set tls_cert and tls_key" },
	{ no_application_protocol, ERR_VERSION, "it does not speak " TLS_ALPN },
	{ protocol_version, ERR_VERSION, "no TLS version in common" },
	{ handshake_failure, ERR_VERSION, "no TLS parameters in common: check its key exchange groups and the type of its key" },
};

static const struct reason *find(const struct reason *table, size_t count, int code)
{
	for (size_t i = 0; i < count; i++)
		if (table[i].code == code)
			return &table[i];
	return NULL;
}

const char *tls_reason(int wolf_error)
{
	const struct reason *reason = find(reasons, COUNT_OF(reasons), wolf_error);
	return reason ? reason->text : NULL;
}

void tls_fail(struct tls *t, int wolf_error)
{
	WOLFSSL_ALERT_HISTORY history = { .last_rx = { .code = -1 } };
	int alert = tls_clear_alert(t);
	if (t->verdict != 0)
		wolf_error = t->verdict;
	else if (alert >= 0)
		wolf_error = FATAL_ERROR;
	else if (wolfSSL_get_alert_history(t->wolf, &history) == WOLFSSL_SUCCESS)
		alert = history.last_rx.code;

	t->explained = tls_explain(t, wolf_error, alert);
	if (t->explained) {
		t->phase = TLS_FAILED;
		t->failure = ERR_SECURITY;
		return;
	}

	const struct reason *reason = find(reasons, COUNT_OF(reasons), wolf_error);
	if (wolf_error == FATAL_ERROR)
		reason = find(alerts, COUNT_OF(alerts), alert);
	t->phase = TLS_FAILED;
	t->failure = reason ? reason->err : ERR_MALFORMED;
	bool other_name = wolf_error == DOMAIN_NAME_MISMATCH || wolf_error == IPADDR_MISMATCH;
	char detail[WOLFSSL_MAX_ERROR_SZ] = "";
	if (!reason && wolf_error == FATAL_ERROR)
		(void)snprintf(detail, sizeof detail, "it ended the session with alert %d", alert);
	else if (!reason)
		(void)wolfSSL_ERR_error_string_n((unsigned long)-(long)wolf_error, detail, sizeof detail);

	/* Before version 1.23.4, nginx offers only TLS 1.2 to a back end unless it is told otherwise. */
	const bool is_old_client = t->ctx->server && (wolf_error == VERSION_ERROR || wolf_error == UNSUPPORTED_PROTO_VERSION);
	const char *more = other_name ? " than " : is_old_client ? ": enable it there (in nginx: proxy_ssl_protocols TLSv1.3)" : "";
	(void)snprintf(t->text, sizeof t->text, "%s%s%.100s", reason ? reason->text : detail, more, other_name ? t->name : "");
}
