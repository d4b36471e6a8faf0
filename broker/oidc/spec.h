/* broker/oidc/spec.h: reads the setting oidc. */
#pragma once

#include "wire/base/err.h"
#include "wire/base/span.h"

enum { OIDC_PROVIDERS_MAX = 8, OIDC_AUDIENCES_MAX = 8, OIDC_SPEC_BYTES = 4096, OIDC_URL_BYTES = 2048 };

struct provider_spec {
	const char *name, *issuer;
	const char *audiences[OIDC_AUDIENCES_MAX];
	uint32_t audience_count;
	const char *keys;            /* a URL or an absolute path; NULL: the issuer's discovery document names it */
	const char *ca, *token_file; /* may be NULL */
	uint64_t refresh_ms;
	bool trusts_email;           /* the claim email counts without email_verified */
};

struct oidc_spec {
	struct provider_spec at[OIDC_PROVIDERS_MAX];
	uint32_t count;
	char text[OIDC_SPEC_BYTES]; /* the strings are in here */
};

/* ERR_INVALID_INPUT with the reason. */
enum err oidc_spec_read(const char *setting, struct oidc_spec *out, char why[256]) MUST_CHECK;
bool oidc_built(void);
