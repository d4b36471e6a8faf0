/* tools/cmd/output/base64.c: see base64.h. */
#include "base64.h"

static const char digits[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

static inline void encode_three(const uint8_t from[3], uint8_t to[4])
{
	const uint32_t bits = (uint32_t)from[0] << 16 | (uint32_t)from[1] << 8 | from[2];
	to[0] = (uint8_t)digits[bits >> 18];
	to[1] = (uint8_t)digits[bits >> 12 & 63];
	to[2] = (uint8_t)digits[bits >> 6 & 63];
	to[3] = (uint8_t)digits[bits & 63];
}

void base64_encode(struct span bytes, struct buf *out)
{
	uint8_t *to = buf_extend(out, base64_size(bytes.len));
	size_t at = 0;
	for (; at + 3 <= bytes.len; at += 3, to += 4)
		encode_three(bytes.data + at, to);

	const size_t left = bytes.len - at;
	if (left == 0)
		return;

	uint8_t last[3] = { 0 };
	memcpy(last, bytes.data + at, left);
	encode_three(last, to);
	memset(to + left + 1, '=', 3 - left);
}

bool base64_decode(struct span text, struct buf *out)
{
	uint32_t bits = 0, bit_count = 0;
	size_t symbols = 0, padding = 0;
	for (size_t i = 0; i < text.len; i++) {
		uint8_t c = text.data[i];
		const char *digit = memchr(digits, c, sizeof digits - 1);
		if (c == ' ' || c == '\n' || c == '\r')
			continue;
		symbols++;
		padding += c == '=';
		if (c == '=')
			continue;
		if (!digit || padding > 0)
			return false;
		bits = bits << 6 | (uint32_t)(digit - digits);
		bit_count += 6;
		if (bit_count >= 8) {
			bit_count -= 8;
			*buf_extend(out, 1) = (uint8_t)(bits >> bit_count);
		}
	}
	return symbols % 4 == 0 && padding <= 2;
}
