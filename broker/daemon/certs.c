/* broker/daemon/certs.c: the contract stands in certs.h. Key files are zeroed in memory once they were read. */
#include "certs.h"

#include "broker/links/keys.h"
#include "host.h"
#include "lookup.h"
#include "wire/tls/tls_warning.h"

enum { FILES = 5, KEY_FILE_BYTES_MAX = KEYS_MAX * (64 << 10) };

static enum err load(const char *path, uint32_t which, struct buf *out, char text[256])
{
	static const enum tls_pem kinds[] = { TLS_PEM_CERTIFICATE, TLS_PEM_KEY, TLS_PEM_CERTIFICATE, TLS_PEM_CRL }; /* the answer is DER */
	enum err e = lookup_read_file(path, LOOKUP_FILE_BYTES_MAX, out, text);
	const char *wrong = e == ERR_OK && which < COUNT_OF(kinds) ? tls_pem_fault(kinds[which], buf_span(out)) : NULL;
	if (wrong)
		(void)snprintf(text, 256, "%.100s: %s", path, wrong);
	return wrong ? ERR_INVALID_INPUT : e;
}

static enum err make(const char *const paths[FILES], enum tls_verify verify, const char *alpn, struct tls_ctx **out,
		     enum tls_part *faulty, char text[256])
{
	static const enum tls_part parts[FILES] = { TLS_PART_CHAIN, TLS_PART_KEY, TLS_PART_CA, TLS_PART_CRL, TLS_PART_OCSP };
	struct buf files[FILES] = { { NULL, 0, 0 } };
	enum err e = ERR_OK;
	for (uint32_t i = 0; i < FILES && e == ERR_OK; i++) {
		e = paths[i][0] ? load(paths[i], i, &files[i], text) : ERR_OK;
		if (e != ERR_OK && faulty)
			*faulty = parts[i];
	}
	if (e == ERR_OK) {
		const struct tls_settings settings = { .server = paths[0][0] != 0, .verify = verify, .alpn = alpn,
			.chain = buf_span(&files[0]), .key = buf_span(&files[1]), .ca = buf_span(&files[2]),
			.crl = buf_span(&files[3]), .ocsp = buf_span(&files[4]), .faulty = faulty };
		e = tls_ctx_new(&settings, out, text);
	}
	for (uint32_t i = 0; i < FILES; i++) {
		if (files[i].data)
			explicit_bzero(files[i].data, files[i].cap);
		buf_free(&files[i]);
	}
	return e;
}

static enum err load_all(const struct config *c, const char *alpn, struct tls_ctx **out, enum tls_part *faulty, char text[256])
{
	const char *const paths[FILES] = { c->tls_cert, c->tls_key, c->tls_ca, c->tls_crl, c->tls_ocsp };
	*out = NULL;
	return c->tls_cert[0] ? make(paths, (enum tls_verify)c->tls_verify, alpn, out, faulty, text) : ERR_OK;
}

enum err certs_load_for(const struct config *c, const char *alpn, struct tls_ctx **out, char text[256])
{
	return load_all(c, alpn, out, NULL, text);
}

enum err certs_check(const struct config *c, struct tls_ctx **out, enum tls_part *faulty, char text[256])
{
	return load_all(c, TLS_ALPN, out, faulty, text);
}

enum err certs_load(const struct config *c, struct tls_ctx **out, char text[256])
{
	return certs_load_for(c, TLS_ALPN, out, text);
}

void certs_warn(struct config *c, const struct tls_ctx *tls)
{
	const char *warning = tls_ca_warning(tls);
	if (warning)
		config_warn(c, "tls_ca: %.200s: %s", c->tls_ca, warning);
}

enum err certs_load_links(const struct config *c, struct tls_ctx **accepts, struct tls_ctx **dials, char text[256])
{
	const char *const own[FILES] = { c->tls_cert, c->tls_key, c->tls_ca, "", c->tls_ocsp };
	const char *const trusted[FILES] = { "", "", c->tls_ca, c->tls_crl, "" };
	*accepts = *dials = NULL;
	if (!c->tls_cert[0] || !c->tls_ca[0])
		return ERR_OK;
	enum err e = make(own, TLS_VERIFY_NONE, NULL, accepts, NULL, text);
	if (e == ERR_OK && (e = make(trusted, TLS_VERIFY_NONE, NULL, dials, NULL, text)) != ERR_OK)
		tls_ctx_unref(*accepts);
	return e;
}

static enum err check_keys(const char *path, struct span file, char text[256])
{
	struct keys keys;
	if (!keys_read(file, &keys)) {
		(void)snprintf(text, 256, "cluster_key: %.150s contains more than %d keys", path, KEYS_MAX);
		return ERR_INVALID_INPUT;
	}
	for (uint32_t i = 0; i < keys.count; i++) {
		char which[32] = "";
		if (keys.at[i].len >= KEY_BYTES_MIN)
			continue;
		if (keys.count > 1)
			(void)snprintf(which, sizeof which, "key %u of ", i + 1);
		(void)snprintf(text, 256, "cluster_key: %s%.140s has %zu bytes, but a key needs at least %d", which, path, keys.at[i].len, KEY_BYTES_MIN);
		return ERR_INVALID_INPUT;
	}
	return ERR_OK;
}

enum err certs_load_key(struct config *c, struct buf *out, char text[256])
{
	char why[256];
	if (lookup_read_file(c->cluster_key, KEY_FILE_BYTES_MAX, out, why) != ERR_OK) {
		(void)snprintf(text, 256, "cluster_key: %.240s", why);
		return ERR_INVALID_INPUT;
	}
	enum err e = check_keys(c->cluster_key, buf_span(out), text);
	if (e == ERR_OK && host_others_read(c->cluster_key))
		config_warn(c, "cluster_key: %.200s is readable by its group or by all users, and the key gives full access to the cluster: "
			    "make the broker's user its owner, and run chmod 600 on it", c->cluster_key);
	return e;
}

void certs_free_key(struct buf *key)
{
	if (key->data)
		explicit_bzero(key->data, key->cap);
	buf_free(key);
}
