/* broker/oidc/fetch.h: gets a provider's public keys. It blocks, so only the provider's thread calls it. */
#pragma once

#include <jansson.h>
#include <stdatomic.h>

#include "spec.h"

/* Returns a JSON array of keys, or NULL with the reason. It gives up soon after `stop` is set. */
json_t *fetch_keys(const struct provider_spec *p, atomic_bool *stop, char why[256]);
