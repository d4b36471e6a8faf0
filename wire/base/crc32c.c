/* wire/base/crc32c.c: CRC-32C over borrowed bytes. Constant data only; any thread may call it.
 *
 * The processor's instruction takes three cycles to answer but starts once per cycle, so long input is cut into
 * three lanes that run side by side. Joining them means moving a lane's register over the bytes that follow it,
 * which is one carry-less multiplication by a constant, x^(8 * bytes - 33) modulo the polynomial.
 *
 * 1. Every path gives the same value; which one runs depends on the processor and the length only. */
#include "crc32c.h"

/* One table entry is the sum of the entries of its bits, so the compiler can build the table. */
#define BIT(n, i, value) (((n) >> (i)) & 1u ? (value) : 0u)
#define T1(n, a, b, c, d, e, f, g, h) \
	(BIT(n, 0, a) ^ BIT(n, 1, b) ^ BIT(n, 2, c) ^ BIT(n, 3, d) ^ BIT(n, 4, e) ^ BIT(n, 5, f) ^ BIT(n, 6, g) ^ BIT(n, 7, h))
#define T4(n, ...) T1(n, __VA_ARGS__), T1((n) + 1u, __VA_ARGS__), T1((n) + 2u, __VA_ARGS__), T1((n) + 3u, __VA_ARGS__)
#define T16(n, ...) T4(n, __VA_ARGS__), T4((n) + 4u, __VA_ARGS__), T4((n) + 8u, __VA_ARGS__), T4((n) + 12u, __VA_ARGS__)
#define T64(n, ...) T16(n, __VA_ARGS__), T16((n) + 16u, __VA_ARGS__), T16((n) + 32u, __VA_ARGS__), T16((n) + 48u, __VA_ARGS__)
#define TABLE(...) { T64(0u, __VA_ARGS__), T64(64u, __VA_ARGS__), T64(128u, __VA_ARGS__), T64(192u, __VA_ARGS__) }
/* tables[k][n] is the register after the byte n and k zero bytes. */
static const uint32_t tables[8][256] = {
	TABLE(0xf26b8303U, 0xe13b70f7U, 0xc79a971fU, 0x8ad958cfU, 0x105ec76fU, 0x20bd8edeU, 0x417b1dbcU, 0x82f63b78U),
	TABLE(0x13a29877U, 0x274530eeU, 0x4e8a61dcU, 0x9d14c3b8U, 0x3fc5f181U, 0x7f8be302U, 0xff17c604U, 0xfbc3faf9U),
	TABLE(0xa541927eU, 0x4f6f520dU, 0x9edea41aU, 0x38513ec5U, 0x70a27d8aU, 0xe144fb14U, 0xc76580d9U, 0x8b277743U),
	TABLE(0xdd45aab8U, 0xbf672381U, 0x7b2231f3U, 0xf64463e6U, 0xe964b13dU, 0xd725148bU, 0xaba65fe7U, 0x52a0c93fU),
	TABLE(0x38116facU, 0x7022df58U, 0xe045beb0U, 0xc5670b91U, 0x8f2261d3U, 0x1ba8b557U, 0x37516aaeU, 0x6ea2d55cU),
	TABLE(0xef306b19U, 0xdb8ca0c3U, 0xb2f53777U, 0x6006181fU, 0xc00c303eU, 0x85f4168dU, 0x0e045bebU, 0x1c08b7d6U),
	TABLE(0x68032cc8U, 0xd0065990U, 0xa5e0c5d1U, 0x4e2dfd53U, 0x9c5bfaa6U, 0x3d5b83bdU, 0x7ab7077aU, 0xf56e0ef4U),
	TABLE(0x493c7d27U, 0x9278fa4eU, 0x211d826dU, 0x423b04daU, 0x847609b4U, 0x0d006599U, 0x1a00cb32U, 0x34019664U),
};

static inline uint64_t load_u64(const uint8_t *at)
{
	uint64_t v;
	_Static_assert(__BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__, "the first byte is the lowest");
	memcpy(&v, at, sizeof v);
	return v;
}

/* Slice-by-8, for processors without the instruction. */
static uint32_t update_table(uint32_t state, const uint8_t *at, size_t len)
{
	for (; len >= 8; at += 8, len -= 8) {
		uint64_t v = load_u64(at) ^ state;
		state = tables[7][v & 0xff] ^ tables[6][v >> 8 & 0xff] ^ tables[5][v >> 16 & 0xff] ^ tables[4][v >> 24 & 0xff] ^
			tables[3][v >> 32 & 0xff] ^ tables[2][v >> 40 & 0xff] ^ tables[1][v >> 48 & 0xff] ^ tables[0][v >> 56];
	}
	for (; len > 0; at++, len--)
		state = (state >> 8) ^ tables[0][(state ^ *at) & 0xff];
	return state;
}

/* Each architecture supplies two instructions, and a test for each that runs on every processor. */
#if defined(__x86_64__)
#include <nmmintrin.h>
#include <wmmintrin.h>

#define WITH_CRC __attribute__((target("sse4.2")))
#define WITH_MULTIPLY __attribute__((target("sse4.2,pclmul")))
#define HAS_CRC __builtin_cpu_supports("sse4.2")
#define HAS_MULTIPLY __builtin_cpu_supports("pclmul")
#define CRC_U8(state, byte) _mm_crc32_u8(state, byte)
#define CRC_U64(state, word) _mm_crc32_u64(state, word)
#define MULTIPLY(a, b) ((uint64_t)_mm_cvtsi128_si64(_mm_clmulepi64_si128(_mm_cvtsi64_si128((int64_t)(a)), _mm_cvtsi64_si128(b), 0)))
#elif defined(__aarch64__)
#include <arm_neon.h>
#include <sys/auxv.h>

#ifdef __clang__ /* before version 16, its arm_acle.h needs -march for the whole file */
#define WITH_CRC __attribute__((target("crc")))
#define WITH_MULTIPLY __attribute__((target("crc,aes")))
#define CRC_U8(state, byte) __builtin_arm_crc32cb(state, byte)
#define CRC_U64(state, word) ((uint64_t)__builtin_arm_crc32cd((uint32_t)(state), word))
#else
#include <arm_acle.h>

#define WITH_CRC __attribute__((target("+crc")))
#define WITH_MULTIPLY __attribute__((target("+crc+crypto")))
#define CRC_U8(state, byte) __crc32cb(state, byte)
#define CRC_U64(state, word) ((uint64_t)__crc32cd((uint32_t)(state), word))
#endif
#define HAS_CRC ((getauxval(AT_HWCAP) & HWCAP_CRC32) != 0)
#define HAS_MULTIPLY ((getauxval(AT_HWCAP) & HWCAP_PMULL) != 0)
#define MULTIPLY(a, b) ((uint64_t)vmull_p64((poly64_t)(a), (poly64_t)(b)))
#endif

#ifdef WITH_CRC
WITH_CRC __attribute__((always_inline)) static inline uint64_t update_words(uint64_t state, const uint8_t **at, size_t count)
{
#pragma GCC unroll 8
	for (size_t i = 0; i < count; i++)
		state = CRC_U64(state, load_u64(*at + 8 * i));
	*at += 8 * count;
	return state;
}

/* Returns the finished sum, so that crc32c can jump here for short input. */
WITH_CRC static uint32_t finish_words(uint32_t state, const uint8_t *at, size_t len)
{
	uint64_t wide = state;
	for (size_t blocks = len / 64; blocks > 0; blocks--)
		wide = update_words(wide, &at, 8);
	if (len & 32)
		wide = update_words(wide, &at, 4);
	if (len & 16)
		wide = update_words(wide, &at, 2);
	if (len & 8)
		wide = update_words(wide, &at, 1);

	state = (uint32_t)wide;
	for (size_t i = 0; i < len % 8; i++)
		state = CRC_U8(state, at[i]);
	return ~state;
}

/* The register after it has passed over the zero bytes that `power` stands for. */
WITH_MULTIPLY static uint64_t moved(uint64_t state, uint32_t power)
{
	return CRC_U64(0, MULTIPLY(state, power));
}

/* Whole blocks of three lanes of `lane` bytes; power1 and power2 move over one and two lanes. */
WITH_MULTIPLY static uint32_t update_lanes(uint32_t state, const uint8_t *at, size_t blocks, size_t lane, uint32_t power1, uint32_t power2)
{
	uint64_t a = state;
	for (; blocks > 0; blocks--, at += 3 * lane) {
		uint64_t b = 0, c = 0;
		for (size_t i = 0; i < lane; i += 8) {
			a = CRC_U64(a, load_u64(at + i));
			b = CRC_U64(b, load_u64(at + lane + i));
			c = CRC_U64(c, load_u64(at + 2 * lane + i));
		}
		a = moved(a, power2) ^ moved(b, power1) ^ c;
	}
	return (uint32_t)a;
}

enum { LANE_LONG = 1024, LANE_SHORT = 128 };

__attribute__((noinline)) static uint32_t finish_any(uint32_t state, const uint8_t *at, size_t len)
{
	if (!HAS_CRC)
		return ~update_table(state, at, len);
	if (HAS_MULTIPLY) {
		size_t blocks = len / ((size_t)3 * LANE_LONG), done = blocks * 3 * LANE_LONG;
		state = update_lanes(state, at, blocks, LANE_LONG, 0x170076fa, 0xa51b6135);
		at += done;
		len -= done;
		blocks = len / ((size_t)3 * LANE_SHORT);
		done = blocks * 3 * LANE_SHORT;
		state = update_lanes(state, at, blocks, LANE_SHORT, 0x0d3b6092, 0xb9e02b86);
		at += done;
		len -= done;
	}
	return finish_words(state, at, len);
}

uint32_t crc32c(uint32_t crc, struct span bytes)
{
	if (bytes.len < (size_t)3 * LANE_SHORT && HAS_CRC)
		return finish_words(~crc, bytes.data, bytes.len);
	return finish_any(~crc, bytes.data, bytes.len);
}
#else
uint32_t crc32c(uint32_t crc, struct span bytes)
{
	return ~update_table(~crc, bytes.data, bytes.len);
}
#endif

/* ---- sums of parts, without the bytes ---- */

#define POLYNOMIAL 0x82f63b78u

/* x to the power of 8 * 2^i, modulo the polynomial; the lowest power is the highest bit. */
static const uint32_t powers[32] = {
	0x00800000, 0x00008000, 0x82f63b78, 0x6ea2d55c, 0x18b8ea18, 0x510ac59a, 0xb82be955, 0xb8fdb1e7,
	0x88e56f72, 0x74c360a4, 0xe4172b16, 0x0d65762a, 0x35d73a62, 0x28461564, 0xbf455269, 0xe2ea32dc,
	0xfe7740e6, 0xf946610b, 0x3c204f8f, 0x538586e3, 0x59726915, 0x734d5309, 0xbc1ac763, 0x7d0722cc,
	0xd289cabe, 0xe94ca9bc, 0x05b74f3f, 0xa51e1f42, 0x40000000, 0x20000000, 0x08000000, 0x00800000,
};

static uint32_t product(uint32_t a, uint32_t b)
{
	uint32_t sum = 0;
	for (; a != 0; a <<= 1) {
		sum ^= a >> 31 ? b : 0;
		b = b >> 1 ^ (b & 1 ? POLYNOMIAL : 0);
	}
	return sum;
}

uint32_t crc32c_join(uint32_t a, uint32_t b, uint32_t b_len)
{
	for (uint32_t i = 0; b_len != 0; i++, b_len >>= 1)
		if (b_len & 1)
			a = product(powers[i], a);
	return a ^ b;
}

uint32_t crc32c_without_zeros(uint32_t crc, uint32_t count)
{
	uint32_t state = ~crc;
	for (uint32_t bits = 8 * count; bits > 0; bits--)
		state = state >> 31 ? (state ^ POLYNOMIAL) << 1 | 1 : state << 1;
	return ~state;
}
