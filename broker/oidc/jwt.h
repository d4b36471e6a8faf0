/* broker/oidc/jwt.h: the parts and claims of a JWT. libjose and crypto.h check the signature. */
#pragma once

#include <jansson.h>

#include "wire/base/span.h"

struct jwt {
	json_t *parts, *header, *claims;
	struct span signed_text; /* borrowed from the token */
	char algorithm[8];       /* once the signature is found good: the header's, or for EdDSA the key's curve */
};

extern const char jwt_expired[]; /* one of the faults */

/* These return what is wrong, or NULL. Call jwt_free in either case. */
const char *jwt_read(struct span token, struct jwt *out);
const char *jwt_check_times(const struct jwt *jwt, uint64_t now_ms, uint64_t *left_ms);
const char *jwt_check_access_token(const struct jwt *jwt, struct span access_token); /* after the signature */
void jwt_free(struct jwt *jwt);

bool jwt_says(const struct jwt *jwt, const char *claim, const char *value); /* as its value, or in its list */
enum jwt_signature { JWT_SIGNED, JWT_FORGED, JWT_KEY_UNKNOWN };
enum jwt_signature jwt_check_signature(struct jwt *jwt, const json_t *keys);
/* Could any JWT be signed with a key of this list? */
bool jwt_has_signing_key(const json_t *keys);

/* NULL unless it is an object with at most `values_max` values, which are not deeply nested. */
json_t *jwt_load_object(struct span json, size_t values_max);
const char *jwt_text(const json_t *object, const char *name); /* "" unless that member is a text */
