/* broker/oidc/oidc_none.c: replaces oidc.c in a build without single sign-on, where the setting oidc is refused. */
#include "oidc.h"

bool oidc_built(void) { return false; }

struct oidc *oidc_open(const char *setting, oidc_news_fn *news, void *ctx)
{
	(void)setting, (void)news, (void)ctx;
	return NULL;
}

void oidc_start(struct oidc *o) { (void)o; }
void oidc_close(struct oidc *o) { (void)o; }

static enum err refuse_jwt(struct providers *p, struct span token, struct vouched *out)
{
	(void)p, (void)token;
	(void)snprintf(out->refusal, sizeof out->refusal, "this hillockd was built without single sign-on, so it accepts no JWT");
	return ERR_PERMISSION;
}

static uint64_t no_outage(struct providers *p, struct span provider)
{
	(void)p, (void)provider;
	return 0;
}

static const char *no_name(struct providers *p, uint32_t index)
{
	(void)p, (void)index;
	return NULL;
}

/* An empty list instead of NULL, whose refusals would recommend the setting oidc. Nothing writes through the pointer. */
struct providers *oidc_providers(struct oidc *o)
{
	static const struct providers none = { .verify = refuse_jwt, .down_ms = no_outage, .excused_ms = no_outage, .name = no_name };
	(void)o;
	return (struct providers *)&none;
}

const struct oidc_spec *oidc_spec_of(const struct oidc *o)
{
	(void)o;
	return NULL;
}
