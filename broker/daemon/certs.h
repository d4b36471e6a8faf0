/* broker/daemon/certs.h: from the files that the configuration names to what TLS connections are made of. main.c uses it at the start
 * and at each reload; nothing here runs in the path of a task. */
#pragma once

#include "broker/settings/config.h"

/* ERR_OK with *out NULL where no certificate is configured. ERR_IO, ERR_INVALID_INPUT: text says which file, and why. Reading and
 * checking takes some milliseconds, and the loop stands still for them. */
enum err certs_load(const struct config *c, struct tls_ctx **out, char text[256]) MUST_CHECK;
enum err certs_load_for(const struct config *c, const char *alpn, struct tls_ctx **out, char text[256]) MUST_CHECK;
/* As certs_load. An error that is about one of the files sets *faulty. */
enum err certs_check(const struct config *c, struct tls_ctx **out, enum tls_part *faulty, char text[256]) MUST_CHECK;
/* Adds a warning to `c` if `tls`, which may be NULL, can use none of the certificates in tls_ca. */
void certs_warn(struct config *c, const struct tls_ctx *tls);
/* As certs_load, for links between nodes: who is dialled shows its certificate, and who dials checks it. */
enum err certs_load_links(const struct config *c, struct tls_ctx **accepts, struct tls_ctx **dials, char text[256]) MUST_CHECK;
/* Reads and checks the file cluster_key (broker/links/keys.h). Adds a warning to `c` if other users can read it. */
enum err certs_load_key(struct config *c, struct buf *out, char text[256]) MUST_CHECK;
void certs_free_key(struct buf *key);
