/* broker/oidc/jwt.c: see jwt.h. */
#include "jwt.h"

#include <jose/b64.h>
#include <jose/jwk.h>
#include <jose/jws.h>

#include "crypto.h"

enum { CLOCK_SKEW_S = 60, LIFETIME_MAX_S = 366 * 86400, UNNAMED_KEYS_MAX = 4 };

/* Anybody can send a JWT, and it is parsed before its signature is checked. libjose parses the header again for each key. */
enum { DEPTH_MAX = 32, HEADER_VALUES_MAX = 64, CLAIM_VALUES_MAX = 2048 };

const char *jwt_text(const json_t *object, const char *name)
{
	const json_t *value = json_object_get(object, name);
	return json_is_string(value) && strlen(json_string_value(value)) == json_string_length(value) ? json_string_value(value) : "";
}

/* Only algorithms with a public key. With HS256, anybody could sign with the provider's published key. */
static const char *key_type_for(const char *algorithm)
{
	if (strcmp(algorithm, "EdDSA") == 0 || strcmp(algorithm, "Ed25519") == 0 || strcmp(algorithm, "Ed448") == 0)
		return "OKP";

	bool sized = strlen(algorithm) == 5 && (strcmp(algorithm + 1, "S256") == 0 || strcmp(algorithm + 1, "S384") == 0 ||
						strcmp(algorithm + 1, "S512") == 0);
	return !sized ? NULL : algorithm[0] == 'R' || algorithm[0] == 'P' ? "RSA" : algorithm[0] == 'E' ? "EC" : NULL;
}

/* Counts brackets and commas outside of strings. It allocates nothing, and leaves the syntax to the parser. */
static bool is_simple(struct span json, size_t values_max)
{
	size_t depth = 0, values = 0;
	bool in_string = false;
	for (size_t i = 0; i < json.len && depth <= DEPTH_MAX; i++) {
		const uint8_t c = json.data[i];
		if (in_string && c == '\\') {
			i++;
		} else if (c == '"') {
			in_string = !in_string;
		} else if (!in_string) {
			const bool opens = c == '{' || c == '[';
			depth += opens;
			depth -= (c == '}' || c == ']') && depth > 0;
			values += opens || c == ',';
		}
	}
	return depth <= DEPTH_MAX && values <= values_max;
}

json_t *jwt_load_object(struct span json, size_t values_max)
{
	json_t *value = json.len > 0 && is_simple(json, values_max) ? json_loadb((const char *)json.data, json.len, 0, NULL) : NULL;
	if (json_is_object(value))
		return value;
	json_decref(value);
	return NULL;
}

static const char malformed[] = "the token is not a well-formed JWT";

/* Returns what is wrong, or NULL. */
static const char *read_part(const json_t *encoded, size_t values_max, json_t **out)
{
	const size_t size = jose_b64_dec(encoded, NULL, 0);
	if (size == 0 || size == SIZE_MAX)
		return malformed;

	struct buf json = { 0 };
	const char *fault = malformed;
	if (jose_b64_dec(encoded, buf_extend(&json, size), size) == size) {
		*out = jwt_load_object(buf_span(&json), values_max);
		if (!*out && !is_simple(buf_span(&json), values_max))
			fault = "the JWT has more than 2048 values (64 in its header), or nests them more than 32 deep";
	}
	buf_free(&json);
	return *out ? NULL : fault;
}

const char *jwt_read(struct span token, struct jwt *out)
{
	const char *text = (const char *)token.data, *end = text + token.len;
	const char *first = memchr(text, '.', token.len), *second = first ? memchr(first + 1, '.', (size_t)(end - first - 1)) : NULL;
	*out = (struct jwt){ .signed_text = span_of(text, second ? (size_t)(second - text) : 0) };
	if (second)
		out->parts = json_pack("{ss%ss%ss%}", "protected", text, (size_t)(first - text), "payload", first + 1, (size_t)(second - first - 1),
				       "signature", second + 1, (size_t)(end - second - 1));
	if (!out->parts)
		return malformed;

	const char *fault = read_part(json_object_get(out->parts, "protected"), HEADER_VALUES_MAX, &out->header);
	if (!fault && json_object_get(out->header, "enc"))
		fault = "the JWT is encrypted; the broker needs one that is only signed";
	if (!fault)
		fault = read_part(json_object_get(out->parts, "payload"), CLAIM_VALUES_MAX, &out->claims);
	if (fault)
		return fault;

	if (!key_type_for(jwt_text(out->header, "alg")))
		return "the JWT must be signed with EdDSA, or with RS, PS or ES 256, 384 or 512";
	if (json_object_get(out->header, "crit"))
		return "the JWT has a critical extension, which the broker does not know";
	/* A logout token has the issuer, audience and subject of an ID token. */
	return json_object_get(out->claims, "events") ? "the JWT announces an event, so it is no credential" : NULL;
}

void jwt_free(struct jwt *jwt)
{
	json_decref(jwt->parts);
	json_decref(jwt->header);
	json_decref(jwt->claims);
}

const char jwt_expired[] = "the JWT has expired";

const char *jwt_check_times(const struct jwt *jwt, uint64_t now_ms, uint64_t *left_ms)
{
	static const char *const starts[] = { "nbf", "iat" };
	const json_t *end = json_object_get(jwt->claims, "exp");
	const double now = (double)now_ms / 1000, left = json_number_value(end) - now;
	if (!json_is_number(end))
		return "the JWT has no expiry";
	if (left <= 0)
		return jwt_expired;
	for (size_t i = 0; i < COUNT_OF(starts); i++) {
		const json_t *start = json_object_get(jwt->claims, starts[i]);
		if (start && (!json_is_number(start) || json_number_value(start) > now + CLOCK_SKEW_S))
			return "the JWT is not valid yet; check the clocks";
	}
	*left_ms = (uint64_t)(1000 * (left < LIFETIME_MAX_S ? left : LIFETIME_MAX_S)) + 1;
	return NULL;
}

static bool is_text(const json_t *value, const char *text)
{
	return json_is_string(value) && span_eq(span_of(json_string_value(value), json_string_length(value)), span_str(text));
}

bool jwt_says(const struct jwt *jwt, const char *claim, const char *value)
{
	const json_t *said = json_object_get(jwt->claims, claim);
	bool found = is_text(said, value);
	for (size_t i = 0; i < json_array_size(said); i++)
		found = found || is_text(json_array_get(said, i), value);
	return found;
}

static void ignore_error(void *ctx, const char *file, int line, uint64_t code, const char *format, va_list arguments)
{
	(void)ctx, (void)file, (void)line, (void)code, (void)format, (void)arguments;
}

/* By default libjose prints why a key does not fit. Any client could then fill the log with lines that are not in its format. */
static bool jose_verifies(const struct jwt *jwt, const json_t *key)
{
	jose_cfg_t *quiet = jose_cfg();
	ENSURE(quiet != NULL);
	jose_cfg_set_err_func(quiet, ignore_error, NULL);

	const bool is_signed = jose_jws_ver(quiet, jwt->parts, NULL, key, false);
	jose_cfg_decref(quiet);
	return is_signed;
}

/* A key set can also have keys for encryption. A key need not name its algorithm. EdDSA stands for the algorithm of either curve. */
static bool key_allows(const json_t *key, const char *algorithm)
{
	const char *named = jwt_text(key, "alg");
	if (!jose_jwk_prm(NULL, key, false, "verify"))
		return false;
	if (strcmp(jwt_text(key, "kty"), "OKP") != 0)
		return !named[0] || strcmp(named, algorithm) == 0;

	const char *curve = jwt_text(key, "crv");
	const bool is_for_signing = !named[0] || strcmp(named, "EdDSA") == 0 || strcmp(named, curve) == 0;
	return is_for_signing && (strcmp(algorithm, "EdDSA") == 0 || strcmp(algorithm, curve) == 0);
}

static bool is_signing_key(const json_t *key)
{
	static const char *const algorithms[] = { "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512",
						  "Ed25519", "Ed448" };
	const char *type = jwt_text(key, "kty");
	if (!jwt_text(key, strcmp(type, "RSA") == 0 ? "n" : "x")[0])
		return false;

	for (size_t i = 0; i < COUNT_OF(algorithms); i++)
		if (strcmp(type, key_type_for(algorithms[i])) == 0 && key_allows(key, algorithms[i]))
			return true;
	return false;
}

bool jwt_has_signing_key(const json_t *keys)
{
	for (size_t i = 0; i < json_array_size(keys); i++)
		if (is_signing_key(json_array_get(keys, i)))
			return true;
	return false;
}

static bool is_signed_with(struct jwt *jwt, const json_t *key)
{
	const bool is_eddsa = strcmp(jwt_text(key, "kty"), "OKP") == 0;
	const char *algorithm = is_eddsa ? jwt_text(key, "crv") : jwt_text(jwt->header, "alg");
	(void)snprintf(jwt->algorithm, sizeof jwt->algorithm, "%s", algorithm);

	if (is_eddsa)
		return crypto_eddsa_verify(algorithm, json_object_get(key, "x"), jwt->signed_text, json_object_get(jwt->parts, "signature"));
	return jose_verifies(jwt, key);
}

enum jwt_signature jwt_check_signature(struct jwt *jwt, const json_t *keys)
{
	const char *id = jwt_text(jwt->header, "kid"), *algorithm = jwt_text(jwt->header, "alg"), *type = key_type_for(algorithm);
	bool is_known = false;
	uint32_t tried = 0;
	for (size_t i = 0; i < json_array_size(keys) && tried < UNNAMED_KEYS_MAX; i++) {
		const json_t *key = json_array_get(keys, i);
		if ((id[0] && strcmp(id, jwt_text(key, "kid")) != 0) || strcmp(type, jwt_text(key, "kty")) != 0)
			continue;
		is_known = id[0] != '\0';
		if (!key_allows(key, algorithm))
			continue;

		tried++;
		if (is_signed_with(jwt, key))
			return JWT_SIGNED;
	}
	return is_known ? JWT_FORGED : JWT_KEY_UNKNOWN;
}

const char *jwt_check_access_token(const struct jwt *jwt, struct span access_token)
{
	bool fits_a_header = access_token.len > 0;
	for (size_t i = 0; i < access_token.len; i++)
		fits_a_header = fits_a_header && access_token.data[i] > ' ' && access_token.data[i] <= '~';
	if (!fits_a_header)
		return "the access token after the ID token must be printable ASCII without spaces";
	if (!jwt_text(jwt->claims, "sub")[0])
		return "the ID token has no sub, so no access token can be matched with it";

	const json_t *hash = json_object_get(jwt->claims, "at_hash");
	if (hash && !crypto_is_token_hash(jwt->algorithm, access_token, hash))
		return "the access token was not issued with the ID token: it does not match at_hash";
	return NULL;
}
