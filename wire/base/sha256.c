/* wire/base/sha256.c: see sha256.h. In the flow: HELLO's token -> SHA256 -> compared with what the log has; content of a blob -> SHA256
 * -> its name.
 *
 * 1. No branch and no index depends on the bytes, only on how many there are. */
#include "sha256.h"

#include "sha256_avx2.h"
#include "sha256_x86.h"

enum { LONG_BLOCKS = 16 }; /* in one piece: worth the question what the processor can do */

const uint32_t sha256_k[64] = {
	0x428a2f98, 0x71374491, 0xb5c0fbcf, 0xe9b5dba5, 0x3956c25b, 0x59f111f1, 0x923f82a4, 0xab1c5ed5, 0xd807aa98, 0x12835b01, 0x243185be,
	0x550c7dc3, 0x72be5d74, 0x80deb1fe, 0x9bdc06a7, 0xc19bf174, 0xe49b69c1, 0xefbe4786, 0x0fc19dc6, 0x240ca1cc, 0x2de92c6f, 0x4a7484aa,
	0x5cb0a9dc, 0x76f988da, 0x983e5152, 0xa831c66d, 0xb00327c8, 0xbf597fc7, 0xc6e00bf3, 0xd5a79147, 0x06ca6351, 0x14292967, 0x27b70a85,
	0x2e1b2138, 0x4d2c6dfc, 0x53380d13, 0x650a7354, 0x766a0abb, 0x81c2c92e, 0x92722c85, 0xa2bfe8a1, 0xa81a664b, 0xc24b8b70, 0xc76c51a3,
	0xd192e819, 0xd6990624, 0xf40e3585, 0x106aa070, 0x19a4c116, 0x1e376c08, 0x2748774c, 0x34b0bcb5, 0x391c0cb3, 0x4ed8aa4a, 0x5b9cca4f,
	0x682e6ff3, 0x748f82ee, 0x78a5636f, 0x84c87814, 0x8cc70208, 0x90befffa, 0xa4506ceb, 0xbef9a3f7, 0xc67178f2,
};

static uint32_t turn(uint32_t x, unsigned n)
{
	return x >> n | x << (32 - n);
}

/* FIPS 180-4 shifts its eight variables by one place in each round. Here they stay, and round `i` finds the first one `i` places earlier.
 * Once the rounds are unrolled, every index is a constant, so the variables live in registers. */
static inline void round_of(uint32_t v[8], unsigned i, uint32_t input)
{
	const uint32_t a = v[(0 - i) % 8], b = v[(1 - i) % 8], c = v[(2 - i) % 8];
	const uint32_t e = v[(4 - i) % 8], f = v[(5 - i) % 8], g = v[(6 - i) % 8];
	uint32_t *d = &v[(3 - i) % 8], *h = &v[(7 - i) % 8];

	const uint32_t choice = g ^ (e & (f ^ g)), majority = b ^ ((a ^ b) & (b ^ c));
	*h += input + choice + turn(e ^ turn(e ^ turn(e, 14), 5), 6);
	*d += *h;
	*h += majority + turn(a ^ turn(a ^ turn(a, 9), 11), 2);
}

/* `w` has the last 16 words of the message schedule. */
static inline uint32_t next_word(uint32_t w[16], unsigned i)
{
	const uint32_t x = w[(i + 1) % 16], y = w[(i + 14) % 16];
	w[i] += w[(i + 9) % 16] + (turn(x ^ turn(x, 11), 7) ^ x >> 3) + (turn(y ^ turn(y, 2), 17) ^ y >> 10);
	return w[i];
}

static void plain_blocks(uint32_t h[8], const uint8_t *in, size_t count)
{
	uint32_t w[16];
	for (; count > 0; count--) {
		uint32_t v[8] = { h[0], h[1], h[2], h[3], h[4], h[5], h[6], h[7] };
#pragma GCC unroll 16
		for (unsigned i = 0; i < 16; i++, in += 4) {
			w[i] = (uint32_t)in[0] << 24 | (uint32_t)in[1] << 16 | (uint32_t)in[2] << 8 | in[3];
			round_of(v, i, sha256_k[i] + w[i]);
		}
		for (unsigned done = 16; done < 64; done += 16) {
#pragma GCC unroll 16
			for (unsigned i = 0; i < 16; i++)
				round_of(v, i, sha256_k[done + i] + next_word(w, i));
		}
#pragma GCC unroll 8
		for (unsigned i = 0; i < 8; i++)
			h[i] += v[i];
	}
	explicit_bzero(w, sizeof w);
}

void sha256_begin(struct sha256 *s)
{
	*s = (struct sha256){ .h = { 0x6a09e667, 0xbb67ae85, 0x3c6ef372, 0xa54ff53a, 0x510e527f, 0x9b05688c, 0x1f83d9ab, 0x5be0cd19 } };
}

static void add_blocks(struct sha256 *s, const uint8_t *in, size_t count)
{
	if (s->path == SHA256_NOT_ASKED && count >= LONG_BLOCKS)
		s->path = sha256_x86_has() ? SHA256_X86 : sha256_avx2_is_available() ? SHA256_AVX2 : SHA256_PLAIN;

	if (s->path == SHA256_AVX2 && count >= SHA256_AVX2_BLOCKS) {
		const size_t rest = count % SHA256_AVX2_BLOCKS;
		sha256_avx2(s->h, in, count / SHA256_AVX2_BLOCKS);
		in += (count - rest) * SHA256_BLOCK;
		count = rest;
	}

	if (s->path == SHA256_X86)
		sha256_x86(s->h, in, count);
	else
		plain_blocks(s->h, in, count);
}

void sha256_add(struct sha256 *s, struct span bytes)
{
	while (bytes.len > 0) {
		size_t at = s->bytes % SHA256_BLOCK, whole = bytes.len / SHA256_BLOCK, n = whole * SHA256_BLOCK;
		if (at == 0 && whole > 0) {
			add_blocks(s, bytes.data, whole);
		} else {
			n = MIN_OF(bytes.len, SHA256_BLOCK - at);
			memcpy(s->block + at, bytes.data, n);
			if (at + n == SHA256_BLOCK)
				add_blocks(s, s->block, 1);
		}
		s->bytes += n;
		bytes = span_sub(bytes, n, bytes.len - n);
	}
}

void sha256_end(struct sha256 *s, uint8_t out[SHA256_BYTES])
{
	static const uint8_t pad[SHA256_BLOCK] = { 0x80 };
	uint64_t bits = s->bytes * 8;
	uint8_t length[8];
	for (int i = 0; i < 8; i++)
		length[i] = (uint8_t)(bits >> (56 - 8 * i));
	size_t at = s->bytes % SHA256_BLOCK;
	sha256_add(s, span_of(pad, (at < 56 ? 56 : 120) - at));
	sha256_add(s, span_of(length, sizeof length));
	for (int i = 0; i < 32; i++)
		out[i] = (uint8_t)(s->h[i / 4] >> (24 - 8 * (i % 4)));
	explicit_bzero(s, sizeof *s);
}

void hmac_sha256(struct span key, struct span bytes, uint8_t out[SHA256_BYTES])
{
	uint8_t pad[SHA256_BLOCK] = { 0 };
	struct sha256 s;
	if (key.len > SHA256_BLOCK) {
		sha256_begin(&s);
		sha256_add(&s, key);
		sha256_end(&s, pad);
	} else if (key.len > 0) {
		memcpy(pad, key.data, key.len);
	}
	for (int i = 0; i < SHA256_BLOCK; i++)
		pad[i] ^= 0x36;
	sha256_begin(&s);
	sha256_add(&s, span_of(pad, sizeof pad));
	sha256_add(&s, bytes);
	sha256_end(&s, out);
	for (int i = 0; i < SHA256_BLOCK; i++)
		pad[i] ^= 0x36 ^ 0x5c;
	sha256_begin(&s);
	sha256_add(&s, span_of(pad, sizeof pad));
	sha256_add(&s, span_of(out, SHA256_BYTES));
	sha256_end(&s, out);
	explicit_bzero(pad, sizeof pad);
}

bool bytes_same(const uint8_t *a, const uint8_t *b, size_t count)
{
	volatile uint8_t differs = 0;
	for (size_t i = 0; i < count; i++)
		differs = (uint8_t)(differs | (a[i] ^ b[i]));
	return differs == 0;
}
