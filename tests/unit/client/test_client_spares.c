/* The clients of a loop reuse each other's memory for deliveries and reports (spares.h). No task may see that. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "clientlib/hillock.h"

enum { PATIENCE_MS = 60000, LARGEST = 9000 };

static void echo_or_hold(struct hlk *c, struct hlk_task *task, void *ctx)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	(void)c;

	if (info->header_count > 0)
		*(struct hlk_task **)ctx = task;
	else
		assert_int_equal(hlk_complete(task, info->payload, info->size), HLK_OK);
}

static struct hlk *worker_beside(struct hlk *other, struct hlk_task **held)
{
	const struct hlk_serve_options serve = { .type = "t", .task = echo_or_hold, .ctx = held, .credit = 2 };
	struct hlk *c;

	assert_int_equal(hlk_open(&(struct hlk_options){ .url = "mock://", .beside = other }, &c, NULL), HLK_OK);
	assert_int_equal(hlk_serve(c, &serve, NULL), HLK_OK);
	return c;
}

static void echo_all_sizes(struct hlk *c, char filler)
{
	static const size_t sizes[] = { 1, 300, 20, 3000, LARGEST, 5 };
	char payload[LARGEST];
	struct hlk_result result;
	uint64_t task;

	for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) {
		memset(payload, filler++, sizes[i]);
		assert_int_equal(hlk_submit_wait(c, &(struct hlk_submit_options){ .type = "t" }, payload, sizes[i], PATIENCE_MS, &task, NULL),
				 HLK_OK);
		assert_int_equal(hlk_await_wait(c, task, PATIENCE_MS, &result), HLK_OK);
		assert_int_equal(result.size, sizes[i]);
		assert_memory_equal(result.data, payload, sizes[i]);
	}
}

static void a_held_task_keeps_its_bytes_while_others_come_and_go(void **state)
{
	const struct hlk_header header = { "hold", "yes" };
	const struct hlk_submit_options hold = { .type = "t", .headers = &header, .header_count = 1 };
	struct hlk_task *held = NULL;
	struct hlk *first = worker_beside(NULL, &held), *second = worker_beside(first, &held);
	uint64_t task;
	(void)state;

	echo_all_sizes(first, 'a');
	assert_int_equal(hlk_submit_wait(second, &hold, "mine", sizeof "mine", PATIENCE_MS, &task, NULL), HLK_OK);
	echo_all_sizes(second, 'h');
	echo_all_sizes(first, 'p');
	hlk_close(first, 0);
	echo_all_sizes(second, 'A');

	assert_non_null(held);
	assert_string_equal(hlk_task_info(held)->payload, "mine");
	assert_string_equal(hlk_task_info(held)->headers[0].value, "yes");
	hlk_close(second, 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(a_held_task_keeps_its_bytes_while_others_come_and_go) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
