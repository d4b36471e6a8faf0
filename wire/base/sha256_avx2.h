/* wire/base/sha256_avx2.h: SHA-256 for x86 processors that have AVX2, but no SHA instructions. Private to sha256.c. */
#pragma once

#include "span.h"

enum { SHA256_AVX2_BLOCKS = 8 };

bool sha256_avx2_is_available(void);
/* Adds `groups` times SHA256_AVX2_BLOCKS blocks to the state. */
void sha256_avx2(uint32_t state[8], const uint8_t *in, size_t groups);
