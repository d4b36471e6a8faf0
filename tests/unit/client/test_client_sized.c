/* Programs know other lengths of the public structs than the library does: clientlib/client/sized.c, old_entries.c. This is one that
 * says them itself; the functions without _sized are those of version 0.1.0. Programs as they are built: tests/compat. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#define HLK_PLAIN
#include "clientlib/hillock.h"

#define UPTO(type, field) offsetof(struct hlk_##type, field)

static const struct hlk_submit_options task = { .type = "a.v1.B", .never_again = true, .fail_fast = true };

static void test_what_a_program_does_not_know_is_not_read(void **state)
{
	(void)state;
	struct hlk_submit_options options = task;
	struct hlk_error error;
	options.again = true; /* contradicts never_again */
	assert_null(hlk_head_new_sized(&options, sizeof options, &error, sizeof error));
	assert_int_equal(error.code, HLK_INVALID_INPUT);
	struct hlk_head *head = hlk_head_new_sized(&options, UPTO(submit_options, again), &error, sizeof error);
	assert_non_null(head);
	hlk_head_free(head);
}

static void test_what_a_program_does_not_have_is_not_written(void **state)
{
	(void)state;
	struct hlk_error error;
	memset(&error, 0xa5, sizeof error);
	assert_null(hlk_head_new_sized(&(struct hlk_submit_options){ .type = NULL }, sizeof task, &error, UPTO(error, text) + 4));
	assert_int_equal(error.code, HLK_INVALID_INPUT);
	assert_int_not_equal((unsigned char)error.text[3], 0xa5);
	for (size_t i = 4; i < sizeof error.text; i++)
		assert_int_equal((unsigned char)error.text[i], 0xa5);
}

static void test_what_only_the_program_knows_is_zero(void **state)
{
	(void)state;
	struct { struct hlk_error error; char later[64]; } long_one;
	memset(&long_one, 0xa5, sizeof long_one);
	assert_null(hlk_head_new_sized(&(struct hlk_submit_options){ .type = NULL }, sizeof task, &long_one.error, sizeof long_one));
	for (size_t i = 0; i < sizeof long_one.later; i++)
		assert_int_equal(long_one.later[i], 0);
}

/* Its options end with a byte, and padding of which nobody has said anything. */
static void test_a_program_of_before_goes_on(void **state)
{
	(void)state;
	struct hlk *c;
	struct hlk_result result = { .task = 0 };
	struct hlk_submit_options *options = malloc(sizeof *options);
	uint64_t id;
	assert_non_null(options);
	memset(options, 0xff, sizeof *options);
	memcpy(options, &(struct hlk_submit_options){ .type = "a.v1.B" }, UPTO(submit_options, fail_fast) + 1);
	assert_int_equal(hlk_connect("mock://", 1000, &c, NULL), HLK_OK);
	assert_int_equal(hlk_submit_wait(c, options, "x", 1, 1000, &id, NULL), HLK_OK);
	assert_int_equal(hlk_task_cancel(c, id, "enough"), HLK_OK);
	assert_int_equal(hlk_await_wait(c, id, 1000, &result), HLK_OK);
	assert_string_equal(result.state, "cancelled");
	hlk_close(c, 0);
	free(options);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_what_a_program_does_not_know_is_not_read),
		cmocka_unit_test(test_what_a_program_does_not_have_is_not_written),
		cmocka_unit_test(test_what_only_the_program_knows_is_zero),
		cmocka_unit_test(test_a_program_of_before_goes_on),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
