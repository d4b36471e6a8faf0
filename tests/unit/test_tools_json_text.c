/* Tests of tools/cmd/output/json_text.c, against Jansson, and of base64.c. */
#include <setjmp.h>
#include <stdarg.h>

#include "tools/cmd/output/base64.c"
#include "tools/cmd/output/json_text.c"

#include <cmocka.h>

static void assert_written_as_by_jansson(json_t *value)
{
	struct buf text = { 0 };
	char *expected = json_dumps(value, JSON_COMPACT | JSON_ENCODE_ANY);
	json_text_append(value, &text);
	assert_int_equal(text.len, strlen(expected));
	assert_memory_equal(text.data, expected, text.len);

	if (json_is_string(value))
		assert_int_equal(json_text_escaped_size(span_of(json_string_value(value), json_string_length(value))) + 2, text.len);
	free(expected);
	buf_free(&text);
	json_decref(value);
}

static void compare_bytes(const void *bytes, size_t size)
{
	json_t *string = json_stringn(bytes, size);
	assert_int_equal(json_text_is_utf8(span_of(bytes, size)), string != NULL);
	if (string)
		assert_written_as_by_jansson(string);
}

static void test_each_byte_is_written_as_by_jansson_in_each_place(void **state)
{
	(void)state;
	for (unsigned byte = 0; byte <= UINT8_MAX; byte++) {
		for (size_t at = 0; at < 20; at++) {
			char text[] = "plain, \xc3\xbc and more text";
			text[at] = (char)byte;
			compare_bytes(text, sizeof text - 1);
			compare_bytes(text, at + 1);
		}
	}
	compare_bytes("", 0);

	char long_text[3 * SLICE_BYTES];
	for (size_t i = 0; i < sizeof long_text; i++)
		long_text[i] = i < SLICE_BYTES ? '"' : (char)(i * i % 127);
	compare_bytes(long_text, sizeof long_text);
}

static void test_the_same_sequences_are_utf8(void **state)
{
	static const uint8_t edges[] = { 0, 0x7f, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbf, 0xc0 };
	const size_t count = COUNT_OF(edges);
	(void)state;
	for (unsigned first = 0x80; first <= UINT8_MAX; first++) {
		for (size_t i = 0; i < count * count * count; i++) {
			const uint8_t bytes[] = { (uint8_t)first, edges[i % count], edges[i / count % count], edges[i / count / count] };
			for (size_t size = 2; size <= sizeof bytes; size++)
				compare_bytes(bytes, size);
		}
	}
}

static void test_documents_are_written_as_by_jansson(void **state)
{
	static const char *const documents[] = {
		"{}", "[]", "null", "[true,false,null,-9223372036854775808,0,0.1,1e300,-2.0,[[],{}]]",
		"{\"z\":1,\"a\\n/\":{\"b\":[\"\\u0000\"]},\"\":\"\"}",
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(documents); i++)
		assert_written_as_by_jansson(json_loads(documents[i], JSON_DECODE_ANY | JSON_ALLOW_NUL, NULL));
}

static void test_the_position_of_a_member_is_not_that_of_a_nested_one(void **state)
{
	struct buf text = { 0 };
	json_t *object = json_loads("{\"a\":{\"key\":1},\"key\":2}", 0, NULL);
	(void)state;
	const size_t position = json_text_append_object(object, "key", &text);
	assert_int_equal(position, text.len - strlen("2}"));
	assert_int_equal(json_text_append_object(object, "other", &text), 0);
	buf_free(&text);
	json_decref(object);
}

static void test_base64_has_the_vectors_of_its_rfc(void **state)
{
	static const char *const texts[] = { "", "Zg==", "Zm8=", "Zm9v", "Zm9vYg==", "Zm9vYmE=", "Zm9vYmFy" };
	(void)state;
	for (size_t size = 0; size < COUNT_OF(texts); size++) {
		struct buf text = { 0 }, bytes = { 0 };
		base64_encode(span_of("foobar", size), &text);
		assert_true(span_eq(buf_span(&text), span_str(texts[size])));
		assert_true(base64_decode(buf_span(&text), &bytes) && span_eq(buf_span(&bytes), span_of("foobar", size)));
		buf_free(&text);
		buf_free(&bytes);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_each_byte_is_written_as_by_jansson_in_each_place),
		cmocka_unit_test(test_the_same_sequences_are_utf8),
		cmocka_unit_test(test_documents_are_written_as_by_jansson),
		cmocka_unit_test(test_the_position_of_a_member_is_not_that_of_a_nested_one),
		cmocka_unit_test(test_base64_has_the_vectors_of_its_rfc),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
