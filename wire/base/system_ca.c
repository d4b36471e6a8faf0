/* wire/base/system_ca.c: see system_ca.h. */
#include "system_ca.h"

#include <sys/stat.h>

static const char *const bundles[] = {
	"/etc/ssl/certs/ca-certificates.crt",                /* Debian, Ubuntu, Alpine, Arch, Gentoo, NixOS */
	"/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", /* Fedora, RHEL, Amazon Linux */
	"/etc/pki/tls/certs/ca-bundle.crt",                  /* their older name */
	"/etc/ssl/certs/ca-bundle.crt",
	"/etc/ssl/ca-bundle.pem",                            /* SUSE */
	"/var/lib/ca-certificates/ca-bundle.pem",
	"/etc/pki/tls/cert.pem",                             /* OpenSSL's default name, in its usual directories */
	"/etc/ssl/cert.pem",
};

static const char *variable(const char *name)
{
	const char *value = secure_getenv(name);
	return value && value[0] ? value : NULL;
}

struct system_ca system_ca_find(void)
{
	struct system_ca found = { variable("SSL_CERT_FILE"), variable("SSL_CERT_DIR") };
	for (size_t i = 0; i < COUNT_OF(bundles) && !found.file; i++) {
		struct stat st;
		if (stat(bundles[i], &st) == 0 && S_ISREG(st.st_mode) && st.st_size > 0)
			found.file = bundles[i];
	}
	if (!found.file && !found.dirs)
		found.dirs = "/etc/ssl/certs";
	return found;
}

bool system_ca_next_dir(const char **dirs, char out[PATH_MAX])
{
	const char *at = *dirs ? *dirs + strspn(*dirs, ":") : "";
	size_t len = strcspn(at, ":");
	(void)snprintf(out, PATH_MAX, "%.*s", (int)MIN_OF(len, (size_t)PATH_MAX - 1), at);
	*dirs = at + len;
	return len > 0;
}
