/* wire/tls/tls_lists.c: until when revocation lists are good. wolfSSL looks at that only when somebody shows a certificate, and then
 * refuses everybody.
 *
 *   CertificateList = { tbs { version?, algorithm, issuer, thisUpdate, nextUpdate?, ... }, ... } */
#include "tls_impl.h"

#include <wolfssl/wolfcrypt/asn_public.h>

static uint64_t list_expires(struct span der)
{
	struct span all, tbs, part;
	if (tls_der_take(&der, &all) != DER_SEQUENCE || tls_der_take(&all, &tbs) != DER_SEQUENCE)
		return 0;
	uint8_t tag = tls_der_take(&tbs, &part);
	if (tag == DER_INTEGER)
		tag = tls_der_take(&tbs, &part);
	for (int i = 0; i < 3 && tag != 0; i++) /* algorithm, issuer, thisUpdate */
		tag = tls_der_take(&tbs, &part);
	return tls_der_seconds(tag, part);
}

uint64_t tls_lists_expire(struct span pem)
{
	static const char begin[] = "-----BEGIN X509 CRL-----";
	uint64_t first = 0;
	const char *end = (const char *)pem.data + pem.len, *at = pem.len ? memmem(pem.data, pem.len, begin, sizeof begin - 1) : NULL;
	while (at) {
		DerBuffer *der = NULL;
		if (wc_PemToDer((const unsigned char *)at, end - at, CRL_TYPE, &der, NULL, NULL, NULL) == 0) {
			uint64_t expires = list_expires(span_of(der->buffer, der->length));
			first = expires > 0 && (first == 0 || expires < first) ? expires : first;
		}
		wc_FreeDer(&der);
		at = memmem(at + 1, (size_t)(end - at - 1), begin, sizeof begin - 1);
	}
	return first;
}
