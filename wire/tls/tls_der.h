/* wire/tls/tls_der.h: the fields of certificates that we read ourselves. Private to the files of tls.
 *
 * wolfSSL's X509 objects do not exist for a certificate with an Ed25519 key, and its parser says nothing about a certificate that it
 * refuses. Nothing here checks a signature: only wolfSSL decides whether a certificate is genuine. */
#pragma once

#include "wire/base/span.h"

enum { DER_BOOLEAN = 0x01, DER_INTEGER = 0x02, DER_OID = 0x06, DER_SEQUENCE = 0x30, DER_SET = 0x31 };
enum { DER_NAME_EMAIL = 0x81, DER_NAME_DNS = 0x82, DER_NAME_URI = 0x86, DER_NAME_IP = 0x87 }; /* the tags of alternative names */

/* Takes the next element off `rest`, and returns its tag. 0: there is none, or it is malformed. */
uint8_t tls_der_take(struct span *rest, struct span *body);
/* A time in seconds since 1970. 0: it is earlier, or no time. */
uint64_t tls_der_seconds(uint8_t tag, struct span text);

/* TLS_KEY_ECDSA: on P-256, P-384 or P-521. */
enum tls_key_kind { TLS_KEY_OTHER, TLS_KEY_ECDSA, TLS_KEY_RSA, TLS_KEY_RSA_PSS, TLS_KEY_ED25519, TLS_KEY_ED448 };

/* The spans are the bodies of the elements, and lie in `der`. */
struct tls_cert {
	struct span der;
	struct span serial, issuer, subject;
	struct span common_name; /* the first one; empty without one */
	struct span alt_names;   /* for tls_der_take; empty without the extension */
	struct span key_id, authority_key_id; /* each is empty if the certificate has none */
	uint64_t not_before, not_after;
	enum tls_key_kind key_kind;
	size_t rsa_bits;
	bool has_name_constraints;
};

bool tls_cert_read(struct span der, struct tls_cert *out); /* false: it is not a certificate */
bool tls_cert_is_root(const struct tls_cert *cert);        /* it names itself as its issuer, and no other key as the signer */
bool tls_cert_has_serial_zero(const struct tls_cert *cert);
bool tls_cert_has_edwards_key(const struct tls_cert *cert); /* Ed25519 or Ed448 */
/* Appends a copy with another serial number. Its signature no longer fits. */
void tls_cert_renumber(const struct tls_cert *cert, struct buf *out);

/* A table of certificates is a buffer in which each has its size (u32) before it. */
void tls_certs_add(struct buf *table, struct span der);
struct span tls_certs_next(struct reader *table);
/* Adds the certificates of a PEM text. 0, or wolfSSL's error for the last block that could not be decoded, which is left out. */
int tls_certs_add_pem(struct buf *table, struct span pem);
