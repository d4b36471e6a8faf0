/* wire/base/sha256_avx2.c: see sha256_avx2.h.
 *
 * The rounds of a block need the result of the block before, but its message schedule does not. So vectors compute the schedules of
 * eight blocks at once, and only the rounds run one after the other. No branch and no index depends on the bytes. */
#include "sha256_avx2.h"

#include "sha256.h"
#include "sha256_x86.h"

#ifdef __x86_64__
#define WITH_AVX2 __attribute__((target("avx2,bmi,bmi2")))
#define ROTATE(x, n) ((x) >> (n) | (x) << (32 - (n)))

enum { ROUNDS = 64, BLOCK_WORDS = 16 };

typedef uint32_t lanes __attribute__((vector_size(4 * SHA256_AVX2_BLOCKS))); /* one word of each block */

bool sha256_avx2_is_available(void)
{
	return __builtin_cpu_supports("avx2") && __builtin_cpu_supports("bmi") && __builtin_cpu_supports("bmi2");
}

/* The input of each round: its word of the schedule, plus its constant. */
WITH_AVX2 static void schedule(const uint8_t *in, lanes inputs[ROUNDS])
{
	for (size_t block = 0; block < SHA256_AVX2_BLOCKS; block++) {
#pragma GCC unroll 16
		for (size_t i = 0; i < BLOCK_WORDS; i++) {
			uint32_t word;
			memcpy(&word, in + block * SHA256_BLOCK + i * sizeof word, sizeof word);
			inputs[i][block] = __builtin_bswap32(word);
		}
	}

	for (size_t i = BLOCK_WORDS; i < ROUNDS; i++) {
		const lanes x = inputs[i - 15], y = inputs[i - 2];
		const lanes sigma0 = ROTATE(x, 7) ^ ROTATE(x, 18) ^ x >> 3;
		const lanes sigma1 = ROTATE(y, 17) ^ ROTATE(y, 19) ^ y >> 10;
		inputs[i] = inputs[i - 16] + sigma0 + inputs[i - 7] + sigma1;
	}

	for (size_t i = 0; i < ROUNDS; i++)
		inputs[i] += sha256_k[i];
}

/* As in sha256.c, the variables stay in their places, and round `i` finds the first one `i` places earlier. */
WITH_AVX2 static void run_rounds(uint32_t state[8], const lanes inputs[ROUNDS], size_t block)
{
	uint32_t v[8] = { state[0], state[1], state[2], state[3], state[4], state[5], state[6], state[7] };

	for (const lanes *input = inputs; input < inputs + ROUNDS; input += 8) {
#pragma GCC unroll 8
		for (unsigned i = 0; i < 8; i++) {
			const uint32_t a = v[(0 - i) % 8], b = v[(1 - i) % 8], c = v[(2 - i) % 8];
			const uint32_t e = v[(4 - i) % 8], f = v[(5 - i) % 8], g = v[(6 - i) % 8];
			const uint32_t choice = g ^ (e & (f ^ g)), majority = b ^ ((a ^ b) & (b ^ c));

			const uint32_t sum = v[(7 - i) % 8] + input[i][block] + choice + (ROTATE(e, 6) ^ ROTATE(e, 11) ^ ROTATE(e, 25));
			v[(3 - i) % 8] += sum;
			v[(7 - i) % 8] = sum + majority + (ROTATE(a, 2) ^ ROTATE(a, 13) ^ ROTATE(a, 22));
		}
	}

#pragma GCC unroll 8
	for (size_t i = 0; i < 8; i++)
		state[i] += v[i];
}

WITH_AVX2 void sha256_avx2(uint32_t state[8], const uint8_t *in, size_t groups)
{
	lanes inputs[ROUNDS] = { 0 };

	for (size_t group = 0; group < groups; group++) {
		schedule(in + group * SHA256_AVX2_BLOCKS * SHA256_BLOCK, inputs);
		for (size_t block = 0; block < SHA256_AVX2_BLOCKS; block++)
			run_rounds(state, inputs, block);
	}

	explicit_bzero(inputs, sizeof inputs);
}

#else
bool sha256_avx2_is_available(void)
{
	return false;
}

void sha256_avx2(uint32_t state[8], const uint8_t *in, size_t groups) /* NOLINT(readability-non-const-parameter) */
{
	(void)state;
	(void)in;
	(void)groups;
	ENSURE(false);
}
#endif
