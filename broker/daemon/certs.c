/* broker/daemon/certs.c: the contract stands in certs.h. Key files are zeroed in memory once they were read. */
#include "certs.h"

#include "host.h"

enum { FILE_BYTES_MAX = 16 << 20, FILES = 5, KEY_BYTES_MIN = 16, KEY_BYTES_MAX = 64 << 10 };

static enum err load(const char *path, uint32_t which, struct buf *out, char text[256])
{
	static const enum tls_pem kinds[] = { TLS_PEM_CERTIFICATE, TLS_PEM_KEY, TLS_PEM_CERTIFICATE, TLS_PEM_CRL }; /* the answer is DER */
	enum err e = host_read_file(path, FILE_BYTES_MAX, out, text);
	const char *wrong = e == ERR_OK && which < COUNT_OF(kinds) ? tls_pem_fault(kinds[which], buf_span(out)) : NULL;
	if (wrong)
		(void)snprintf(text, 256, "%.100s: %s", path, wrong);
	return wrong ? ERR_INVALID_INPUT : e;
}

static enum err make(const char *const paths[FILES], enum tls_verify verify, const char *alpn, struct tls_ctx **out, char text[256])
{
	struct buf files[FILES] = { { NULL, 0, 0 } };
	enum err e = ERR_OK;
	for (uint32_t i = 0; i < FILES && e == ERR_OK; i++)
		if (paths[i][0])
			e = load(paths[i], i, &files[i], text);
	if (e == ERR_OK) {
		const struct tls_settings settings = { .server = paths[0][0] != 0, .verify = verify, .alpn = alpn,
			.chain = buf_span(&files[0]), .key = buf_span(&files[1]), .ca = buf_span(&files[2]),
			.crl = buf_span(&files[3]), .ocsp = buf_span(&files[4]) };
		e = tls_ctx_new(&settings, out, text);
	}
	for (uint32_t i = 0; i < FILES; i++) {
		if (files[i].data)
			explicit_bzero(files[i].data, files[i].cap);
		buf_free(&files[i]);
	}
	return e;
}

enum err certs_load_for(const struct config *c, const char *alpn, struct tls_ctx **out, char text[256])
{
	const char *const paths[FILES] = { c->tls_cert, c->tls_key, c->tls_ca, c->tls_crl, c->tls_ocsp };
	*out = NULL;
	return c->tls_cert[0] ? make(paths, (enum tls_verify)c->tls_verify, alpn, out, text) : ERR_OK;
}

enum err certs_load(const struct config *c, struct tls_ctx **out, char text[256])
{
	return certs_load_for(c, TLS_ALPN, out, text);
}

enum err certs_load_links(const struct config *c, struct tls_ctx **accepts, struct tls_ctx **dials, char text[256])
{
	const char *const own[FILES] = { c->tls_cert, c->tls_key, c->tls_ca, "", c->tls_ocsp };
	const char *const trusted[FILES] = { "", "", c->tls_ca, c->tls_crl, "" };
	*accepts = *dials = NULL;
	if (!c->tls_cert[0] || !c->tls_ca[0])
		return ERR_OK;
	enum err e = make(own, TLS_VERIFY_NONE, NULL, accepts, text);
	if (e == ERR_OK && (e = make(trusted, TLS_VERIFY_NONE, NULL, dials, text)) != ERR_OK)
		tls_ctx_unref(*accepts);
	return e;
}

enum err certs_load_key(const struct config *c, struct buf *out, char text[256])
{
	char why[256];
	enum err e = host_read_file(c->cluster_key, KEY_BYTES_MAX, out, why);
	if (out->len >= 3 && memcmp(out->data, "\xef\xbb\xbf", 3) == 0) /* of an editor */
		buf_consume(out, 3);
	while (out->len > 0 && memchr(" \t\r\n", out->data[out->len - 1], 4))
		out->len--;
	if (e == ERR_OK && out->len >= KEY_BYTES_MIN)
		return ERR_OK;
	if (e == ERR_OK)
		(void)snprintf(text, 256, "cluster_key: %.150s has %zu bytes, and a key has at least %d", c->cluster_key, out->len, KEY_BYTES_MIN);
	else
		(void)snprintf(text, 256, "cluster_key: %.240s", why);
	return ERR_INVALID_INPUT;
}
