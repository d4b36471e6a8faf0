/* broker/daemon/providers.h: connects the identity providers (broker/oidc/oidc.h) to the process's log and sandbox. */
#pragma once

#include "broker/oidc/oidc.h"
#include "broker/settings/config.h"
#include "sandbox.h"

enum { PROVIDER_PATHS = 16 + 3 * OIDC_PROVIDERS_MAX };

struct oidc *providers_open(struct config *c); /* `c` must outlive it */
/* The files that their threads read. Returns how many. */
uint32_t providers_paths(const struct oidc *oidc, struct sandbox_path out[PROVIDER_PATHS]);
