/* storage/blob/content_hash.h: the SHA-256 of a blob's content, as a node computes it.
 *
 * libcrypto has faster code for more processors than wire/base/sha256.h has, so a build that links it anyway uses it. The state needs no
 * allocation, and may be copied or dropped at any time. */
#pragma once

#include "wire/base/sha256.h"

struct content_hash {
	union {
		struct sha256 own;
		uint64_t libcrypto[14]; /* a SHA256_CTX */
	};
};

/* As sha256_begin, sha256_add and sha256_end. */
void content_hash_begin(struct content_hash *hash);
void content_hash_add(struct content_hash *hash, struct span bytes);
void content_hash_end(struct content_hash *hash, uint8_t digest[SHA256_BYTES]);
