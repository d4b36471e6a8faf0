/* broker/oidc/oidc_none.c: replaces oidc.c in a build without libjose or libcurl, where the setting oidc is refused. */
#include "oidc.h"

bool oidc_built(void) { return false; }

struct oidc *oidc_open(const char *setting, oidc_news_fn *news, void *ctx)
{
	(void)setting, (void)news, (void)ctx;
	return NULL;
}

void oidc_start(struct oidc *o) { (void)o; }
void oidc_close(struct oidc *o) { (void)o; }

struct providers *oidc_providers(struct oidc *o)
{
	(void)o;
	return NULL;
}

const struct oidc_spec *oidc_spec_of(const struct oidc *o)
{
	(void)o;
	return NULL;
}
