/* wire/tls/tls_der.c: see tls_der.h.
 *
 *   Certificate = { tbs { [0] version?, serial, algorithm, issuer, { notBefore, notAfter }, subject, { algorithm, key }, ...,
 *                         [3] extensions? }, algorithm, signature } */
#include "tls_der.h"

#include <time.h>
#include <wolfssl/options.h>
#include <wolfssl/wolfcrypt/asn_public.h>

enum { DER_UTC_TIME = 0x17, DER_TIME = 0x18, DER_VERSION = 0xa0, DER_EXTENSIONS = 0xa3 };
enum { DER_OCTETS = 0x04, DER_KEY_ID = 0x80 };

#define IS_OID(oid, bytes) span_eq(oid, span_of(bytes, sizeof(bytes) - 1))
#define OID_COMMON_NAME "\x55\x04\x03"
#define OID_SUBJECT_KEY_ID "\x55\x1d\x0e"
#define OID_AUTHORITY_KEY_ID "\x55\x1d\x23"
#define OID_ALT_NAMES "\x55\x1d\x11"
#define OID_NAME_CONSTRAINTS "\x55\x1d\x1e"
#define OID_P256 "\x2a\x86\x48\xce\x3d\x03\x01\x07"
#define OID_P384 "\x2b\x81\x04\x00\x22"
#define OID_P521 "\x2b\x81\x04\x00\x23"
#define OID_ED25519 "\x2b\x65\x70"
#define OID_ED448 "\x2b\x65\x71"
#define OID_RSA "\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01"
#define OID_RSA_PSS "\x2a\x86\x48\x86\xf7\x0d\x01\x01\x0a"

uint8_t tls_der_take(struct span *rest, struct span *body)
{
	size_t len = rest->len >= 2 ? rest->data[1] : 0, head = 2;
	if (rest->len < 2)
		return 0;
	if (len & 0x80) {
		head += len & 0x7f;
		len = 0;
		for (size_t i = 2; i < head && head <= 6 && i < rest->len; i++)
			len = len << 8 | rest->data[i];
	}
	if (head > 6 || head > rest->len || len > rest->len - head)
		return 0;
	uint8_t tag = rest->data[0];
	*body = span_sub(*rest, head, len);
	*rest = span_sub(*rest, head + len, rest->len - head - len);
	return tag;
}

/* YYMMDDHHMMSSZ, or with all four digits of the year. */
uint64_t tls_der_seconds(uint8_t tag, struct span text)
{
	char digits[16];
	struct tm t = { .tm_sec = 0 };
	bool is_short = tag == DER_UTC_TIME;
	if ((!is_short && tag != DER_TIME) || text.len >= sizeof digits)
		return 0;
	(void)snprintf(digits, sizeof digits, "%.*s", (int)text.len, (const char *)text.data);
	if (sscanf(digits, is_short ? "%2d%2d%2d%2d%2d%2dZ" : "%4d%2d%2d%2d%2d%2dZ", &t.tm_year, &t.tm_mon, &t.tm_mday, &t.tm_hour, &t.tm_min,
		   &t.tm_sec) != 6)
		return 0;
	t.tm_year += is_short ? (t.tm_year < 50 ? 100 : 0) : -1900;
	t.tm_mon--;
	time_t seconds = timegm(&t);
	return seconds > 0 ? (uint64_t)seconds : 0;
}

/* ---- a certificate ---- */

/* The body of the next element. Empty if that has another tag. */
static struct span body_of(struct span *rest, uint8_t tag)
{
	struct span body;
	return tls_der_take(rest, &body) == tag ? body : span_of(NULL, 0);
}

static uint64_t time_of(struct span *rest)
{
	struct span text = { NULL, 0 };
	const uint8_t tag = tls_der_take(rest, &text);
	return tls_der_seconds(tag, text);
}

/* Name = { set { { oid, value }, ... }, ... } */
static struct span common_name_of(struct span name)
{
	for (struct span set; tls_der_take(&name, &set) == DER_SET;)
		for (struct span pair, value; tls_der_take(&set, &pair) == DER_SEQUENCE;)
			if (IS_OID(body_of(&pair, DER_OID), OID_COMMON_NAME) && tls_der_take(&pair, &value) != 0)
				return value;
	return span_of(NULL, 0);
}

/* AuthorityKeyIdentifier = { [0] keyIdentifier?, [1] issuer?, [2] serial? } */
static struct span authority_key_id_of(struct span value)
{
	struct span fields = body_of(&value, DER_SEQUENCE);
	return body_of(&fields, DER_KEY_ID);
}

/* Extensions = { { oid, critical?, value }, ... } */
static void read_extensions(struct span tagged, struct tls_cert *out)
{
	struct span all = body_of(&tagged, DER_SEQUENCE);
	for (struct span extension; tls_der_take(&all, &extension) == DER_SEQUENCE;) {
		const struct span oid = body_of(&extension, DER_OID);
		struct span value = { NULL, 0 };
		if (tls_der_take(&extension, &value) == DER_BOOLEAN)
			(void)tls_der_take(&extension, &value);

		if (IS_OID(oid, OID_ALT_NAMES))
			out->alt_names = body_of(&value, DER_SEQUENCE);
		else if (IS_OID(oid, OID_NAME_CONSTRAINTS))
			out->has_name_constraints = true;
		else if (IS_OID(oid, OID_SUBJECT_KEY_ID))
			out->key_id = body_of(&value, DER_OCTETS);
		else if (IS_OID(oid, OID_AUTHORITY_KEY_ID))
			out->authority_key_id = authority_key_id_of(value);
	}
}

static enum tls_key_kind key_kind_of(struct span algorithm)
{
	const struct span oid = body_of(&algorithm, DER_OID);
	const struct span curve = body_of(&algorithm, DER_OID);
	if (IS_OID(curve, OID_P256) || IS_OID(curve, OID_P384) || IS_OID(curve, OID_P521))
		return TLS_KEY_ECDSA;
	if (IS_OID(oid, OID_RSA))
		return TLS_KEY_RSA;
	if (IS_OID(oid, OID_RSA_PSS))
		return TLS_KEY_RSA_PSS;
	if (IS_OID(oid, OID_ED25519))
		return TLS_KEY_ED25519;
	return IS_OID(oid, OID_ED448) ? TLS_KEY_ED448 : TLS_KEY_OTHER;
}

static void read_key(struct span info, struct tls_cert *out)
{
	struct span bits;
	out->key_kind = key_kind_of(body_of(&info, DER_SEQUENCE));
	const bool is_rsa = out->key_kind == TLS_KEY_RSA || out->key_kind == TLS_KEY_RSA_PSS;
	if (!is_rsa || tls_der_take(&info, &bits) == 0 || bits.len == 0)
		return;

	bits = span_sub(bits, 1, bits.len - 1); /* the first byte counts the unused bits */
	struct span key = body_of(&bits, DER_SEQUENCE);
	const struct span modulus = body_of(&key, DER_INTEGER);
	const bool has_sign_byte = modulus.len > 0 && modulus.data[0] == 0;
	out->rsa_bits = 8 * (modulus.len - has_sign_byte);
}

bool tls_cert_read(struct span der, struct tls_cert *out)
{
	*out = (struct tls_cert){ .der = der };
	struct span all = body_of(&der, DER_SEQUENCE);
	struct span tbs = body_of(&all, DER_SEQUENCE);
	uint8_t tag = tls_der_take(&tbs, &out->serial);
	if (tag == DER_VERSION)
		tag = tls_der_take(&tbs, &out->serial);

	struct span algorithm, validity, key;
	struct span *const fields[] = { &algorithm, &out->issuer, &validity, &out->subject, &key };
	bool good = tag == DER_INTEGER;
	for (size_t i = 0; good && i < COUNT_OF(fields); i++)
		good = tls_der_take(&tbs, fields[i]) == DER_SEQUENCE;
	if (!good)
		return false;

	out->not_before = time_of(&validity);
	out->not_after = time_of(&validity);
	out->common_name = common_name_of(out->subject);
	read_key(key, out);

	/* Like wolfSSL, we read one list of extensions, and nothing behind it. */
	struct span field;
	do
		tag = tls_der_take(&tbs, &field);
	while (tag != 0 && tag != DER_EXTENSIONS);
	if (tag == DER_EXTENSIONS)
		read_extensions(field, out);
	return true;
}

bool tls_cert_is_root(const struct tls_cert *cert)
{
	/* A CA that changes its key certifies the new one with the old one, under the same name. */
	const bool has_both_ids = cert->authority_key_id.len > 0 && cert->key_id.len > 0;
	const bool has_other_signer = has_both_ids && !span_eq(cert->authority_key_id, cert->key_id);
	return span_eq(cert->issuer, cert->subject) && !has_other_signer;
}

bool tls_cert_has_serial_zero(const struct tls_cert *cert)
{
	return cert->serial.len == 1 && cert->serial.data[0] == 0;
}

bool tls_cert_has_edwards_key(const struct tls_cert *cert)
{
	return cert->key_kind == TLS_KEY_ED25519 || cert->key_kind == TLS_KEY_ED448;
}

static void append_element(struct buf *out, uint8_t tag, struct span body)
{
	uint8_t head[2 + sizeof body.len] = { tag, (uint8_t)body.len };
	size_t digits = 0;
	if (body.len >= 0x80) {
		for (size_t left = body.len; left > 0; left >>= 8)
			digits++;
		head[1] = (uint8_t)(0x80 | digits);
	}
	for (size_t i = 0; i < digits; i++)
		head[2 + i] = (uint8_t)(body.len >> 8 * (digits - 1 - i));

	buf_append(out, head, 2 + digits);
	buf_append(out, body.data, body.len);
}

void tls_cert_renumber(const struct tls_cert *cert, struct buf *out)
{
	/* A root is looked up in its own revocation list, so this must not be a number that it has issued, as 1 would be. */
	static const char serial[] = "serial was zero";
	struct span der = cert->der, field;
	struct span all = body_of(&der, DER_SEQUENCE);
	struct span tbs = body_of(&all, DER_SEQUENCE);
	struct buf new_tbs = { 0 }, new_all = { 0 };

	if (tls_der_take(&tbs, &field) == DER_VERSION) {
		append_element(&new_tbs, DER_VERSION, field);
		(void)tls_der_take(&tbs, &field);
	}
	append_element(&new_tbs, DER_INTEGER, span_str(serial));
	buf_append(&new_tbs, tbs.data, tbs.len);

	append_element(&new_all, DER_SEQUENCE, buf_span(&new_tbs));
	buf_append(&new_all, all.data, all.len);
	append_element(out, DER_SEQUENCE, buf_span(&new_all));
	buf_free(&new_tbs);
	buf_free(&new_all);
}

/* ---- tables of certificates ---- */

void tls_certs_add(struct buf *table, struct span der)
{
	const uint32_t size = (uint32_t)der.len;
	buf_append(table, &size, sizeof size);
	buf_append(table, der.data, der.len);
}

struct span tls_certs_next(struct reader *table)
{
	return read_bytes(table, read_u32(table));
}

int tls_certs_add_pem(struct buf *table, struct span pem)
{
	static const char begin[] = "-----BEGIN CERTIFICATE-----";
	const uint8_t *at = pem.len > 0 ? memmem(pem.data, pem.len, begin, sizeof begin - 1) : NULL;
	int error = 0;
	while (at) {
		const size_t left = pem.len - (size_t)(at - pem.data);
		const uint8_t *next = memmem(at + 1, left - 1, begin, sizeof begin - 1);
		DerBuffer *der = NULL;
		const int got = wc_PemToDer(at, next ? next - at : (long)left, CERT_TYPE, &der, NULL, NULL, NULL);
		if (got == 0)
			tls_certs_add(table, span_of(der->buffer, der->length));
		else
			error = got;
		wc_FreeDer(&der);
		at = next;
	}
	return error;
}
