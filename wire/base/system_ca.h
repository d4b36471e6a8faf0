/* wire/base/system_ca.h: finds the CA certificates that this system trusts. Distributions keep them in different places.
 *
 * The Python package has the same list of bundles, in _tls.py. */
#pragma once

#include <limits.h>

#include "base.h"

struct system_ca {
	const char *file; /* a bundle in PEM: SSL_CERT_FILE, else the distribution's. NULL = there is none */
	const char *dirs; /* directories with one certificate per file, separated by ':': SSL_CERT_DIR. NULL = none */
};

/* The strings are static or belong to the environment. At least one is set: without a bundle, `dirs` defaults to /etc/ssl/certs. */
struct system_ca system_ca_find(void);
/* Copies the first directory of `*dirs` to `out`, and advances `*dirs`. Returns false at the end. */
bool system_ca_next_dir(const char **dirs, char out[PATH_MAX]);
