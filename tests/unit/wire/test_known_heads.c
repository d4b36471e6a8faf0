/* tests/unit/wire/test_known_heads.c: a head that was accepted before changes nothing about how a SUBMIT is judged. */
#include <setjmp.h>
#include <stdarg.h>

#include "wire/msg/known_heads.h"

#include <cmocka.h>

static struct memo heads;
static struct buf head;

static void use_head(struct task_head fields)
{
	fields.type = span_str("shop.Bill");
	head.len = 0;
	task_head_encode(&head, &fields);
}

static bool head_is_known(void)
{
	return memo_has(memo_slot_for(&heads, buf_span(&head)), buf_span(&head));
}

/* Decodes a frame of `count` empty tasks without the known heads, and twice with them. All three answers must be the same. */
static enum err decode(uint32_t count, struct span keys)
{
	static const uint32_t sizes[LIMIT_FRAME_ITEMS];
	static struct msg m;
	const struct msg_submit submit = { .producer = 1, .first_seq = 1, .head = buf_span(&head), .sizes = { sizes, count }, .keys = keys };
	struct buf bytes = { NULL, 0, 0 };
	msg_encode_submit(&bytes, &submit, NULL, 0);

	struct frame frame;
	size_t used, need;
	char expected_text[128] = "";
	assert_int_equal(frame_decode(buf_span(&bytes), LIMIT_FRAME_BYTES, &frame, &used, &need, expected_text), ERR_OK);
	const enum err expected = msg_decode(&frame, &m, expected_text);

	for (int round = 0; round < 2; round++) {
		char text[128] = "";
		assert_int_equal(msg_decode_known(&frame, &heads, &m, text), expected);
		assert_string_equal(text, expected_text);
	}
	buf_free(&bytes);
	return expected;
}

static const struct span no_keys;

static void a_head_for_one_task_is_still_refused_for_many(void **state)
{
	(void)state;
	static const uint64_t after[LIMIT_AFTER];
	const struct task_head single[] = {
		{ .key = span_str("k") },
		{ .dedup = DEDUP_UNIQUE, .dedup_key = span_str("k") },
		{ .after_group = span_str("g") },
		{ .after = span_of(after, (LIMIT_AFTER_EDGES / LIMIT_FRAME_ITEMS + 1) * sizeof *after) },
	};

	for (size_t i = 0; i < COUNT_OF(single); i++) {
		use_head(single[i]);
		assert_int_equal(decode(1, no_keys), ERR_OK);
		assert_int_not_equal(decode(LIMIT_FRAME_ITEMS, no_keys), ERR_OK);
	}
}

static void key_lists_and_blob_references_are_checked_every_time(void **state)
{
	(void)state;
	use_head((struct task_head){ .retention_ms = 600000 });
	assert_int_equal(decode(2, no_keys), ERR_OK);
	assert_true(head_is_known());
	assert_int_not_equal(decode(2, span_str("no list")), ERR_OK);

	use_head((struct task_head){ .payload = PAYLOAD_BLOB });
	assert_int_not_equal(decode(1, no_keys), ERR_OK);
}

/* There are far more of these heads than slots, so many meet the known one. */
static void a_changed_or_cut_head_is_not_taken_for_the_known_one(void **state)
{
	(void)state;
	use_head((struct task_head){ .priority = 1, .header_count = 1, .headers = { { span_str("a"), span_str("b") } } });

	for (size_t bit = 0; bit < head.len * 8; bit++) {
		assert_int_equal(decode(1, no_keys), ERR_OK);
		assert_true(head_is_known());
		head.data[bit / 8] ^= (uint8_t)(1u << bit % 8);
		(void)decode(1, no_keys);
		head.data[bit / 8] ^= (uint8_t)(1u << bit % 8);
	}

	while (--head.len > 0)
		(void)decode(1, no_keys);
	assert_int_not_equal(decode(1, no_keys), ERR_OK);
}

static void a_long_head_is_accepted_but_not_kept(void **state)
{
	(void)state;
	static const char value[MEMO_BYTES_MAX];
	for (size_t len = 0; len <= sizeof value; len++) {
		use_head((struct task_head){ .header_count = 1, .headers = { { span_str("a"), span_of(value, len) } } });
		assert_int_equal(decode(1, no_keys), ERR_OK);
		assert_int_equal(head_is_known(), head.len <= MEMO_BYTES_MAX);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_head_for_one_task_is_still_refused_for_many),
		cmocka_unit_test(key_lists_and_blob_references_are_checked_every_time),
		cmocka_unit_test(a_changed_or_cut_head_is_not_taken_for_the_known_one),
		cmocka_unit_test(a_long_head_is_accepted_but_not_kept),
	};
	const int failed = cmocka_run_group_tests(tests, NULL, NULL);
	buf_free(&head);
	return failed;
}
