/* A handler that acts for its user can be tested against the mock. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "clientlib/hillock.h"

static void task_says_who(struct hlk *c, struct hlk_task *task, void *ctx)
{
	const char *who = hlk_task_info(task)->principal;
	(void)c;
	(void)ctx;
	assert_int_equal(hlk_complete(task, who, strlen(who) + 1), HLK_OK);
}

static void call_says_who(struct hlk *c, struct hlk_call *call, void *ctx)
{
	const char *who = hlk_call_info(call)->principal;
	(void)c;
	(void)ctx;
	assert_int_equal(hlk_answer(call, who, strlen(who) + 1), HLK_OK);
}

static void row_is_of(const struct hlk_task_row *row, void *ctx)
{
	assert_string_equal(row->principal, ctx);
}

static void work_keeps_the_principal_it_came_with(void **state)
{
	char names[][4] = { "ann", "", "bob" }, too_long[66] = "";
	uint64_t tasks[3];
	struct hlk *c;
	struct hlk_result result;
	struct hlk_answer answer;
	(void)state;
	assert_int_equal(hlk_connect("mock://", 60000, &c, NULL), HLK_OK);
	for (int i = 0; i < 3; i++) {
		assert_int_equal(hlk_mock_principal(c, names[i]), HLK_OK);
		assert_int_equal(hlk_submit_wait(c, &(struct hlk_submit_options){ .type = "t", .key = "k" }, "", 0, 60000, &tasks[i], NULL), HLK_OK);
	}
	assert_int_equal(hlk_mock_principal(c, memset(too_long, 'x', sizeof too_long - 1)), HLK_TOO_BIG);
	assert_int_equal(hlk_serve(c, &(struct hlk_serve_options){ .type = "t", .task = task_says_who, .call = call_says_who }, NULL), HLK_OK);
	for (int i = 0; i < 3; i++) {
		assert_int_equal(hlk_await_wait(c, tasks[i], 60000, &result), HLK_OK);
		assert_string_equal(result.data, names[i]);
		assert_int_equal(hlk_task_show(c, tasks[i], row_is_of, names[i]), HLK_OK);
	}
	assert_int_equal(hlk_call_wait(c, &(struct hlk_call_options){ .service = "t" }, "", 0, &answer), HLK_OK);
	assert_string_equal(answer.data, "bob");
	hlk_close(c, 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(work_keeps_the_principal_it_came_with) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
