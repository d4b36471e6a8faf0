/* tests/unit/test_frame_crc32.c: zlib's CRC-32, and the frames that carry it. */
#include <setjmp.h>
#include <stdarg.h>
#include <cmocka.h>

#include "wire/base/crc32_ieee.h"
#include "wire/msg/frame_crc32.h"
#include "wire_samples.h"

static uint32_t by_definition(const uint8_t *bytes, size_t count)
{
	uint32_t state = UINT32_MAX;
	for (size_t i = 0; i < count; i++) {
		state ^= bytes[i];
		for (int bit = 0; bit < 8; bit++)
			state = state >> 1 ^ (state & 1 ? 0xedb88320u : 0);
	}
	return ~state;
}

static void test_every_length_and_cut_matches_the_definition(void **state)
{
	enum { LENGTH_MAX = 400, SHIFTS = 7 };
	uint8_t bytes[LENGTH_MAX + SHIFTS];
	(void)state;
	for (size_t i = 0; i < sizeof bytes; i++)
		bytes[i] = (uint8_t)(i * i * 2654435761u >> 13);

	assert_int_equal(crc32_ieee(0, span_str("123456789")), 0xcbf43926u);

	for (size_t length = 0; length <= LENGTH_MAX; length++) {
		const uint8_t *start = bytes + length % SHIFTS;
		const uint32_t expected = by_definition(start, length);
		for (size_t cut = 0; cut <= length; cut += 13)
			assert_int_equal(crc32_ieee(crc32_ieee(0, span_of(start, cut)), span_of(start + cut, length - cut)), expected);
	}
}

static enum err decode(const struct buf *bytes, struct frame *frame)
{
	static struct msg msg;
	size_t used, need;
	char text[128];
	assert_int_equal(frame_decode(buf_span(bytes), LIMIT_FRAME_BYTES, frame, &used, &need, text), ERR_OK);
	return msg_decode(frame, &msg, text);
}

static void test_a_converted_frame_decodes_unless_a_bit_flips(void **state)
{
	static const uint16_t kinds[] = { FRAME_DELIVER, FRAME_RESULTS, FRAME_UPDATES, FRAME_EVENTS, FRAME_INVOKE, FRAME_ANSWER };
	static struct msg sample;
	static struct sample_space space;
	(void)state;

	for (size_t i = 0; i < COUNT_OF(kinds); i++) {
		struct buf bytes = { 0 };
		struct frame frame;
		sample_message(kinds[i], &sample, &space);
		msg_encode(&bytes, &sample, 0, sample_pieces, COUNT_OF(sample_pieces));

		/* Damage from before the conversion must not get a valid checksum. */
		bytes.data[bytes.len - 8] ^= 0x10;
		frame_use_crc32(&bytes, 0);
		assert_int_equal(decode(&bytes, &frame), ERR_INTEGRITY_MISMATCH);
		bytes.data[bytes.len - 8] ^= 0x10;

		frame_use_crc32(&bytes, 0);
		assert_int_equal(decode(&bytes, &frame), ERR_OK);
		assert_int_equal(frame.flags, FRAME_FLAG_CRC32);

		for (size_t at = bytes.len - frame.payload.len; at < bytes.len; at++) {
			bytes.data[at] ^= 0x10;
			assert_int_equal(decode(&bytes, &frame), ERR_INTEGRITY_MISMATCH);
			bytes.data[at] ^= 0x10;
		}
		buf_free(&bytes);
	}
	buf_free(&space.head);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_every_length_and_cut_matches_the_definition),
		cmocka_unit_test(test_a_converted_frame_decodes_unless_a_bit_flips),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
