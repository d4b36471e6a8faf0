/* storage/blob/content_hash.c: see content_hash.h. */
#include "content_hash.h"

#ifdef HILLOCK_LIBCRYPTO
/* The EVP functions that replace these would load a configuration file and providers, which the sandbox can forbid. */
#define OPENSSL_SUPPRESS_DEPRECATED
#include <openssl/sha.h>
#endif

#if defined(HILLOCK_LIBCRYPTO) && !defined(OPENSSL_NO_DEPRECATED_3_0)
_Static_assert(sizeof(SHA256_CTX) <= sizeof(((struct content_hash *)NULL)->libcrypto), "the state fits");

static SHA256_CTX *context_of(struct content_hash *hash)
{
	return (SHA256_CTX *)(void *)hash->libcrypto;
}

void content_hash_begin(struct content_hash *hash)
{
	const int succeeded = SHA256_Init(context_of(hash));
	ENSURE(succeeded);
}

void content_hash_add(struct content_hash *hash, struct span bytes)
{
	const int succeeded = SHA256_Update(context_of(hash), bytes.data, bytes.len);
	ENSURE(succeeded);
}

void content_hash_end(struct content_hash *hash, uint8_t digest[SHA256_BYTES])
{
	const int succeeded = SHA256_Final(digest, context_of(hash));
	ENSURE(succeeded);
}

#else
void content_hash_begin(struct content_hash *hash)
{
	sha256_begin(&hash->own);
}

void content_hash_add(struct content_hash *hash, struct span bytes)
{
	sha256_add(&hash->own, bytes);
}

void content_hash_end(struct content_hash *hash, uint8_t digest[SHA256_BYTES])
{
	sha256_end(&hash->own, digest);
}
#endif
