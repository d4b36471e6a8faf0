/* fuzz/fuzz_jwt.c: JWTs, which any client can send before it has logged in, the key sets that check them, and the setting oidc.
 *
 * The first byte chooses what the rest is. The harness encodes and signs a header and claims, because a fuzzer could do neither.
 * Nothing is fetched: no provider's thread is started, and a key set and a userinfo answer are read from memory.
 *
 * Properties: only a token that was signed here logs in, and only with the provider's issuer and audience, before its expiry.
 * A userinfo answer changes no claim of the ID token, and cannot verify an address that it does not name.
 * The userinfo cache keeps its limits.
 * A refusal has a reason and names no principal. The note for the log is printable.
 * Nothing is written to standard error, which is the broker's log and has a fixed format. */
#include <jose/jose.h>
#include <openssl/evp.h>
#include <stdio_ext.h>
#include <sys/mman.h>
#include <unistd.h>

#include "broker/oidc/oidc.c" /* to give the provider its keys without a fetch */
#include "text.h"
#include "wire/base/local_address.h"
#include "wire/base/token.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define ISSUER "https://idp.invalid"
#define AUDIENCE "hillock"

enum input_kind { INPUT_TOKEN, INPUT_SIGNED, INPUT_FORGED, INPUT_KEY_SET, INPUT_SETTING, INPUT_EDDSA, INPUT_PAIR, INPUT_CACHE,
		  INPUT_KINDS };
enum { WALL_MS = 1000 };

static struct oidc *oidc;
static struct access *realm;
static json_t *signing_key;
static EVP_PKEY *edwards_key;
static jose_cfg_t *quiet_signer;

static void ignore_signing_error(void *ctx, const char *file, int line, uint64_t code, const char *format, va_list arguments)
{
	(void)ctx, (void)file, (void)line, (void)code, (void)format, (void)arguments;
}

static void add_principal(const char *name, const char *claim)
{
	const uint8_t head[8] = { 3, ACCESS_OP_PRINCIPAL_ADD };
	struct buf body = { 0 };
	struct applied applied = { 0 };
	buf_append(&body, head, sizeof head);
	access_info_encode(&body, &(struct access_info){ .name = span_str(name), .claims = { span_str(claim) }, .claim_count = 1 });

	access_apply(realm, &(struct log_entry){ 0 }, &(struct log_record){ .kind = REC_ACCESS, .body = buf_span(&body) }, &applied);
	ENSURE(applied.code == ERR_OK);
	buf_free(&body);
}

/* Returns the public key. */
static json_t *make_edwards_key(void)
{
	uint8_t bytes[32];
	size_t size = sizeof bytes;
	ENSURE(getentropy(bytes, size) == 0);
	edwards_key = EVP_PKEY_new_raw_private_key(EVP_PKEY_ED25519, NULL, bytes, size);
	ENSURE(edwards_key && EVP_PKEY_get_raw_public_key(edwards_key, bytes, &size) == 1);
	return json_pack("{ssssssso}", "kty", "OKP", "crv", "Ed25519", "kid", "two", "x", jose_b64_enc(bytes, size));
}

static void set_up(void)
{
	quiet_signer = jose_cfg();
	jose_cfg_set_err_func(quiet_signer, ignore_signing_error, NULL);
	signing_key = json_pack("{ssss}", "alg", "ES256", "kid", "one");
	ENSURE(jose_jwk_gen(NULL, signing_key));
	json_t *public_key = json_deep_copy(signing_key);
	ENSURE(jose_jwk_pub(NULL, public_key));

	oidc = oidc_open("idp issuer=" ISSUER " audience=" AUDIENCE, NULL, NULL);
	oidc->at[0].keys = json_pack("[oo]", public_key, make_edwards_key());

	realm = access_new();
	access_use_providers(realm, oidc_providers(oidc));
	add_principal("ann", "idp:sub=ann");
	add_principal("bob", "idp:email=bob@example.com");
	add_principal("staff", "idp:realm.roles=staff*");
}

/* ---- making tokens ---- */

static struct span take_line(struct span *rest)
{
	const uint8_t *end = rest->len > 0 ? memchr(rest->data, '\n', rest->len) : NULL;
	const struct span line = span_sub(*rest, 0, end ? (size_t)(end - rest->data) : rest->len);
	const size_t taken = line.len + (end != NULL);
	*rest = span_sub(*rest, taken, rest->len - taken);
	return line;
}

static void append_base64(struct buf *out, struct span bytes)
{
	const size_t size = jose_b64_enc_buf(bytes.data, bytes.len, NULL, 0);
	if (size > 0)
		ENSURE(jose_b64_enc_buf(bytes.data, bytes.len, buf_extend(out, size), size) == size);
}

/* Appends the signature of the two parts in `token`. Returns false if the header does not allow one with the harness's key. */
static bool append_signature(struct buf *token, size_t header_size)
{
	const char *text = (const char *)token->data;
	json_t *jws = json_pack("{ss%}", "payload", text + header_size + 1, token->len - header_size - 2);
	json_t *header = json_pack("{ss%}", "protected", text, header_size);
	const bool is_signed = jose_jws_sig(quiet_signer, jws, header, signing_key);

	const json_t *signature = json_object_get(jws, "signature");
	if (is_signed)
		buf_append(token, json_string_value(signature), json_string_length(signature));
	json_decref(header);
	json_decref(jws);
	return is_signed;
}

/* Takes a line each for the header and the claims, and appends both with their dots. Returns the size of the header. */
static size_t append_header_and_claims(struct buf *token, struct span *lines)
{
	append_base64(token, take_line(lines));
	const size_t header_size = token->len;
	buf_append(token, ".", 1);
	append_base64(token, take_line(lines));
	buf_append(token, ".", 1);
	return header_size;
}

/* ---- properties ---- */

/* Output stays in the buffer, where expect_silence can see it. */
static void hold_stderr(void)
{
	static char buffer[BUFSIZ];
	ENSURE(setvbuf(stderr, buffer, _IOFBF, sizeof buffer) == 0);
}

static void expect_silence(void)
{
	const size_t written = __fpending(stderr);
	ENSURE(fflush(stderr) == 0 && setvbuf(stderr, NULL, _IONBF, 0) == 0);
	ENSURE(written == 0);
}

static void check_accepted_claims(struct span token)
{
	struct jwt jwt;
	const uint8_t *mark = memchr(token.data, TOKEN_USERINFO[0], token.len);
	ENSURE(jwt_read(span_sub(token, 0, mark ? (size_t)(mark - token.data) : token.len), &jwt) == NULL);
	const char *issuer = json_string_value(json_object_get(jwt.claims, "iss"));
	ENSURE(issuer && strcmp(issuer, ISSUER) == 0 && jwt_says(&jwt, "aud", AUDIENCE));
	ENSURE(json_number_value(json_object_get(jwt.claims, "exp")) + 60 > (double)time(NULL));
	jwt_free(&jwt);
}

static void log_in(struct span token, bool is_signed)
{
	struct who who;
	struct login_report report = { .is_no_guess = false };
	hold_stderr();
	const enum err e = access_login(realm, &(struct credentials){ .token = token, .uid = -1, .report = &report }, WALL_MS, &who);
	expect_silence();
	for (const char *c = report.refusal; *c; c++)
		ENSURE(*c >= ' ' && *c <= '~');
	for (const char *c = report.person; *c; c++)
		ENSURE(*c >= ' ' && *c <= '~');

	if (e != ERR_OK) {
		ENSURE(who.kind == WHO_OPEN && who.name[0] == '\0');
		ENSURE(report.refusal[0] != '\0' || !token_is_jwt(token));
		return;
	}
	ENSURE(is_signed && who.kind == WHO_PRINCIPAL && access_is_by_claim(realm, &who));
	ENSURE(access_valid(realm, &who, WALL_MS) && !access_valid(realm, &who, who.until_ms));
	check_accepted_claims(token);
}

/* A forged token gets the third line as its signature. */
static void as_claims(struct span lines, bool signs)
{
	struct buf token = { 0 };
	const size_t header_size = append_header_and_claims(&token, &lines);
	if (!signs)
		append_base64(&token, lines);
	const bool is_signed = signs && append_signature(&token, header_size);

	log_in(buf_span(&token), is_signed);
	buf_free(&token);
}

/* The signature is always Ed25519, so it counts only if the header says so. */
static void as_eddsa(struct span lines)
{
	struct buf token = { 0 };
	uint8_t signature[64];
	size_t size = sizeof signature;
	(void)append_header_and_claims(&token, &lines);
	EVP_MD_CTX *context = EVP_MD_CTX_new();
	ENSURE(EVP_DigestSignInit(context, NULL, NULL, NULL, edwards_key) == 1);
	ENSURE(EVP_DigestSign(context, signature, &size, token.data, token.len - 1) == 1);
	EVP_MD_CTX_free(context);
	append_base64(&token, span_of(signature, size));

	struct jwt jwt;
	const char *algorithm = jwt_read(buf_span(&token), &jwt) ? "" : jwt_text(jwt.header, "alg");
	log_in(buf_span(&token), strcmp(algorithm, "EdDSA") == 0 || strcmp(algorithm, "Ed25519") == 0);
	jwt_free(&jwt);
	buf_free(&token);
}

static void check_merge(const json_t *own, json_t *userinfo)
{
	json_t *merged = json_deep_copy(own);
	claims_add_userinfo(merged, userinfo);

	const json_t *email = json_object_get(merged, "email"), *verified = json_object_get(merged, "email_verified");
	const bool is_own_pair = json_equal(email, json_object_get(own, "email")) && json_equal(verified, json_object_get(own, "email_verified"));
	const bool is_other_pair = json_equal(email, json_object_get(userinfo, "email")) &&
				   json_equal(verified, json_object_get(userinfo, "email_verified"));
	ENSURE(!email || !verified || is_own_pair || is_other_pair);

	const char *name;
	json_t *value;
	json_object_foreach(merged, name, value) {
		const json_t *before = json_object_get(own, name);
		ENSURE(!before || json_equal(before, value) || strcmp(name, "email_verified") == 0);
	}
	json_decref(merged);
}

/* The third line is the access token, and the rest is the userinfo answer. */
static void as_pair(struct span lines)
{
	struct buf token = { 0 };
	const bool is_signed = append_signature(&token, append_header_and_claims(&token, &lines));
	const struct span access_token = take_line(&lines);

	struct jwt jwt;
	json_t *userinfo = jwt_load_object(lines, USERINFO_ANSWER_BYTES);
	if (!jwt_read(buf_span(&token), &jwt) && userinfo)
		check_merge(jwt.claims, userinfo);
	jwt_free(&jwt);
	json_decref(userinfo);

	buf_append(&token, TOKEN_USERINFO, 1);
	if (access_token.len > 0)
		buf_append(&token, access_token.data, access_token.len);
	log_in(buf_span(&token), is_signed);
	buf_free(&token);
}

/* Each two bytes are a step: the first chooses the action and the person, and the second the token or the time. */
static void as_cache_steps(struct span steps)
{
	static const char *const people[] = { "ann", "bob" };
	static const enum err results[] = { ERR_OK, ERR_OK, ERR_PERMISSION, ERR_UNAVAILABLE };
	struct userinfo_cache cache = { .count = 0 };
	uint64_t now_ms = 1;

	for (size_t i = 0; i + 1 < steps.len; i += 2) {
		const uint8_t action = steps.data[i] % 3, choice = steps.data[i] / 3, value = steps.data[i + 1];
		const struct userinfo_question q = { { value % 4, 0, value, choice % 2 }, people[choice % 2], span_str("token"), 20000 };
		struct userinfo_lookup *started = action == 1 ? userinfo_cache_start(&cache, now_ms) : NULL;

		if (action == 0 && !userinfo_cache_find(&cache, q.key, now_ms)) {
			const bool is_added = userinfo_cache_add(&cache, &q, now_ms) == ERR_OK;
			ENSURE(is_added == (userinfo_cache_find(&cache, q.key, now_ms) != NULL));
		}
		if (started)
			userinfo_cache_finish(&cache, started, results[choice % COUNT_OF(results)], "{}", now_ms);
		now_ms += action == 2 ? 50u * value : 0;
		ENSURE(cache.count <= 64 * COUNT_OF(people));
	}

	userinfo_cache_clear(&cache);
	ENSURE(cache.count == 0 && cache.bytes == 0 && !cache.newest);
}

static json_t *read_key_set(struct span document)
{
	char path[32], endpoint[OIDC_URL_BYTES], why[256] = "";
	atomic_bool stop = false;
	const int fd = memfd_create("keys", MFD_CLOEXEC);
	ENSURE(fd >= 0 && write(fd, document.data, document.len) == (ssize_t)document.len);
	(void)snprintf(path, sizeof path, "/proc/self/fd/%d", fd);

	json_t *keys = fetch_keys(&(struct provider_spec){ .keys = path }, &stop, endpoint, why);
	ENSURE(keys || why[0] != '\0');
	(void)close(fd);
	return keys;
}

/* Two lines make a token, and the rest is the key set. It cannot have the harness's key, which is new in each process. */
static void as_key_set(struct span lines)
{
	struct buf token = { 0 };
	struct jwt jwt;
	const size_t header_size = append_header_and_claims(&token, &lines);
	const bool is_signed = append_signature(&token, header_size);
	if (!is_signed)
		append_base64(&token, span_str("some bytes in place of a signature"));
	json_t *keys = read_key_set(lines);

	hold_stderr();
	const bool is_accepted = jwt_read(buf_span(&token), &jwt) == NULL && jwt_check_signature(&jwt, keys) == JWT_SIGNED;
	expect_silence();
	ENSURE(!is_accepted);

	jwt_free(&jwt);
	json_decref(keys);
	buf_free(&token);
}

static void as_setting(struct span bytes)
{
	static struct oidc_spec spec;
	char why[256] = "", *setting = text_copy(bytes.data, bytes.len);
	const enum err e = oidc_spec_read(setting, &spec, why);
	ENSURE(e == ERR_OK || why[0] != '\0');

	for (const struct provider_spec *p = spec.at; e == ERR_OK && p < spec.at + spec.count; p++) {
		const bool has_key_file = p->keys && p->keys[0] == '/';
		ENSURE(p->name[0] && p->issuer[0] && p->audience_count > 0 && p->audiences[0][0]);
		ENSURE(has_key_file || url_is_https_or_loopback(p->keys ? p->keys : p->issuer));
	}
	free(setting);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
	if (size < 2)
		return 0;
	if (!oidc)
		set_up();

	const struct span rest = span_of(data + 1, size - 1);
	const enum input_kind kind = data[0] % INPUT_KINDS;
	if (kind == INPUT_TOKEN)
		log_in(rest, false);
	else if (kind == INPUT_KEY_SET)
		as_key_set(rest);
	else if (kind == INPUT_SETTING)
		as_setting(rest);
	else if (kind == INPUT_EDDSA)
		as_eddsa(rest);
	else if (kind == INPUT_PAIR)
		as_pair(rest);
	else if (kind == INPUT_CACHE)
		as_cache_steps(rest);
	else
		as_claims(rest, kind == INPUT_SIGNED);
	return 0;
}
