/* broker/oidc/mismatch.h: the refusals of a JWT whose issuer or audience is not in the setting oidc.
 *
 * 1. They quote a token that nobody has verified, so each quotation is short and printable ASCII. */
#pragma once

#include <jansson.h>

#include "spec.h"

enum { MISMATCH_BYTES = 160 };

void mismatch_of_issuer(const json_t *claims, char out[MISMATCH_BYTES]);
/* It also lists the audiences of the providers with that issuer. They are client ids, which every login page shows. */
void mismatch_of_audience(const json_t *claims, const struct oidc_spec *spec, const char *issuer, char out[MISMATCH_BYTES]);
/* For a JWT from the userinfo endpoint. Without `is_issuer`, its audience is wrong. */
void mismatch_of_userinfo(const json_t *claims, bool is_issuer, char out[MISMATCH_BYTES]);
