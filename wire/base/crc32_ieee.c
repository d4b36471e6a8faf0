/* wire/base/crc32_ieee.c: see crc32_ieee.h. The client library has no dependencies, so it cannot take this from zlib.
 *
 * `state` is the CRC without its final inversion. All paths give the same value. */
#include "crc32_ieee.h"

/* An entry of a table is the sum of the entries of its bits, so the compiler can build it. */
#define IF_BIT(n, bit, value) ((n) >> (bit) & 1u ? (value) : 0u)
#define ENTRY(n, a, b, c, d, e, f, g, h)                                          \
	(IF_BIT(n, 0, a) ^ IF_BIT(n, 1, b) ^ IF_BIT(n, 2, c) ^ IF_BIT(n, 3, d) ^ \
	 IF_BIT(n, 4, e) ^ IF_BIT(n, 5, f) ^ IF_BIT(n, 6, g) ^ IF_BIT(n, 7, h))
#define ROW_4(n, ...) ENTRY(n, __VA_ARGS__), ENTRY((n) + 1u, __VA_ARGS__), ENTRY((n) + 2u, __VA_ARGS__), ENTRY((n) + 3u, __VA_ARGS__)
#define ROW_16(n, ...) ROW_4(n, __VA_ARGS__), ROW_4((n) + 4u, __VA_ARGS__), ROW_4((n) + 8u, __VA_ARGS__), ROW_4((n) + 12u, __VA_ARGS__)
#define ROW_64(n, ...) \
	ROW_16(n, __VA_ARGS__), ROW_16((n) + 16u, __VA_ARGS__), ROW_16((n) + 32u, __VA_ARGS__), ROW_16((n) + 48u, __VA_ARGS__)
#define TABLE(...) { ROW_64(0u, __VA_ARGS__), ROW_64(64u, __VA_ARGS__), ROW_64(128u, __VA_ARGS__), ROW_64(192u, __VA_ARGS__) }

/* tables[k][n] is the state after the byte n and k zero bytes. */
static const uint32_t tables[4][256] = {
	TABLE(0x77073096U, 0xee0e612cU, 0x076dc419U, 0x0edb8832U, 0x1db71064U, 0x3b6e20c8U, 0x76dc4190U, 0xedb88320U),
	TABLE(0x191b3141U, 0x32366282U, 0x646cc504U, 0xc8d98a08U, 0x4ac21251U, 0x958424a2U, 0xf0794f05U, 0x3b83984bU),
	TABLE(0x01c26a37U, 0x0384d46eU, 0x0709a8dcU, 0x0e1351b8U, 0x1c26a370U, 0x384d46e0U, 0x709a8dc0U, 0xe1351b80U),
	TABLE(0xb8bc6765U, 0xaa09c88bU, 0x8f629757U, 0xc5b428efU, 0x5019579fU, 0xa032af3eU, 0x9b14583dU, 0xed59b63bU),
};

static uint32_t add_bytes(uint32_t state, const uint8_t *bytes, size_t count)
{
	for (; count >= 4; bytes += 4, count -= 4)
		state = tables[3][(state ^ bytes[0]) & 0xff] ^ tables[2][(state >> 8 ^ bytes[1]) & 0xff] ^
			tables[1][(state >> 16 ^ bytes[2]) & 0xff] ^ tables[0][state >> 24 ^ bytes[3]];

	for (; count > 0; bytes++, count--)
		state = state >> 8 ^ tables[0][(state ^ *bytes) & 0xff];
	return state;
}

#if defined(__x86_64__)
#include <wmmintrin.h>

#define ACCELERATED __attribute__((target("pclmul")))
#define IS_ACCELERATED __builtin_cpu_supports("pclmul")
enum { BLOCK = 16, LANES = 4, STRIDE = LANES * BLOCK };

ACCELERATED static __m128i load(const uint8_t *bytes)
{
	__m128i block;
	memcpy(&block, bytes, sizeof block);
	return block;
}

/* A block changes the CRC as much as its product with a power of x does, if that product is added to a later block. `powers` has that
 * power for each half of the block, modulo the polynomial. */
ACCELERATED static __m128i fold(__m128i block, __m128i powers, __m128i later)
{
	return _mm_clmulepi64_si128(block, powers, 0x00) ^ _mm_clmulepi64_si128(block, powers, 0x11) ^ later;
}

/* Folds all blocks into the last one. Four lanes hide the latency of the multiplication. */
ACCELERATED static uint32_t add_blocks(uint32_t state, const uint8_t *bytes, size_t count)
{
	const __m128i over_stride = _mm_set_epi64x(0x1c6e41596, 0x154442bd4);
	const __m128i over_block = _mm_set_epi64x(0x0ccaa009e, 0x1751997d0);
	const uint8_t *end = bytes + count * BLOCK;

	__m128i sum = load(bytes) ^ _mm_cvtsi32_si128((int)state);
	bytes += BLOCK;

	if (count >= LANES) {
		__m128i second = load(bytes), third = load(bytes + BLOCK), fourth = load(bytes + (size_t)2 * BLOCK);
		for (bytes += STRIDE - BLOCK; end - bytes >= STRIDE; bytes += STRIDE) {
			sum = fold(sum, over_stride, load(bytes));
			second = fold(second, over_stride, load(bytes + BLOCK));
			third = fold(third, over_stride, load(bytes + (size_t)2 * BLOCK));
			fourth = fold(fourth, over_stride, load(bytes + (size_t)3 * BLOCK));
		}
		sum = fold(fold(fold(sum, over_block, second), over_block, third), over_block, fourth);
	}

	for (; bytes < end; bytes += BLOCK)
		sum = fold(sum, over_block, load(bytes));

	uint8_t last[BLOCK];
	memcpy(last, &sum, sizeof last);
	return add_bytes(0, last, sizeof last);
}

#elif defined(__aarch64__)
#include <sys/auxv.h>

#ifdef __clang__ /* before version 16, its arm_acle.h needs -march for the whole file */
#define ACCELERATED __attribute__((target("crc")))
#define ADD_WORD __builtin_arm_crc32d
#else
#include <arm_acle.h>

#define ACCELERATED __attribute__((target("+crc")))
#define ADD_WORD __crc32d
#endif
#define IS_ACCELERATED ((getauxval(AT_HWCAP) & HWCAP_CRC32) != 0)
enum { BLOCK = 8 };

ACCELERATED static uint32_t add_blocks(uint32_t state, const uint8_t *bytes, size_t count)
{
	for (size_t i = 0; i < count; i++) {
		uint64_t word;
		memcpy(&word, bytes + i * BLOCK, sizeof word);
		state = ADD_WORD(state, word);
	}
	return state;
}
#endif

uint32_t crc32_ieee(uint32_t crc, struct span bytes)
{
	uint32_t state = ~crc;

#ifdef ACCELERATED
	if (bytes.len >= BLOCK && IS_ACCELERATED) {
		const size_t rest = bytes.len % BLOCK;
		state = add_blocks(state, bytes.data, bytes.len / BLOCK);
		bytes = span_sub(bytes, bytes.len - rest, rest);
	}
#endif

	return ~add_bytes(state, bytes.data, bytes.len);
}
