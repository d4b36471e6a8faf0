/* tools/cmd/login/proof.c: see proof.h. */
#include "proof.h"

#include <sys/random.h>

#include "tools/cmd/cli.h"
#include "wire/base/sha256.h"

static void base64_url(const uint8_t bytes[SHA256_BYTES], char out[PROOF_CHARS + 1])
{
	json_t *text = output_base64(bytes, SHA256_BYTES);
	(void)snprintf(out, PROOF_CHARS + 1, "%.*s", PROOF_CHARS, json_string_value(text));
	json_decref(text);

	for (char *at = out; (at = strpbrk(at, "+/"));)
		*at = *at == '+' ? '-' : '_';
}

void proof_random(char out[PROOF_CHARS + 1])
{
	uint8_t bytes[SHA256_BYTES];
	ENSURE(getrandom(bytes, sizeof bytes, 0) == sizeof bytes);
	base64_url(bytes, out);
}

struct proof proof_make(void)
{
	struct proof proof;
	proof_random(proof.verifier);

	struct sha256 hash;
	uint8_t digest[SHA256_BYTES];
	sha256_begin(&hash);
	sha256_add(&hash, span_str(proof.verifier));
	sha256_end(&hash, digest);
	base64_url(digest, proof.challenge);
	return proof;
}
