/* mock:// marks the last attempt, and spends the credit of a pool, as a broker does. */
#include "tests/unit/client_world.h"

static void submit(struct hlk *c, struct hlk_submit_options options)
{
	assert_int_equal(hlk_submit_wait(c, &options, "", 0, PATIENCE_MS, NULL, NULL), HLK_OK);
}

static void return_once_then_fail(struct hlk *c, struct hlk_task *task, void *ctx)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	(void)c;
	note(ctx, info->last_attempt ? "last" : "more");
	assert_int_equal(info->attempt == 1 ? hlk_release(task, 0) : hlk_fail(task, HLK_TRANSIENT, 0, "no", 0), HLK_OK);
}

static void a_returned_delivery_does_not_bring_the_last_attempt_nearer(void **state)
{
	struct hlk *c = open_client("mock://");
	struct log log = { 0 };
	(void)state;
	submit(c, (struct hlk_submit_options){ .type = "t.X", .max_attempts = 2 });

	const struct hlk_serve_options options = { .type = "t.X", .task = return_once_then_fail, .ctx = &log };
	assert_int_equal(hlk_worker_run(c, &options, 3), HLK_OK);
	assert_string_equal(log.text, "more more last ");
	hlk_close(c, 0);
}

static void note_type(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct log *log = ctx;
	(void)c;
	note(log, hlk_task_info(task)->type);
	log->tasks++;
	assert_int_equal(hlk_complete(task, "", 0), HLK_OK);
}

static void a_pool_takes_the_highest_priority_and_equal_ones_in_turn(void **state)
{
	static const char *const types[] = { "a", "b", "urgent" };
	struct hlk *c = open_client("mock://");
	struct log log = { 0 };
	(void)state;
	for (size_t i = 0; i < 2 * COUNT_OF(types); i++)
		submit(c, (struct hlk_submit_options){ .type = types[i / 2], .priority = i / 2 == 2 ? 9 : 0 });

	for (size_t i = 0; i < COUNT_OF(types); i++) {
		const struct hlk_serve_options options = { .type = types[i], .pool = 1, .task = note_type, .ctx = &log };
		assert_int_equal(hlk_serve(c, &options, NULL), HLK_OK);
	}
	UNTIL(c, log.tasks == 6);
	assert_string_equal(log.text, "urgent urgent a b a b ");
	hlk_close(c, 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(a_returned_delivery_does_not_bring_the_last_attempt_nearer),
		cmocka_unit_test(a_pool_takes_the_highest_priority_and_equal_ones_in_turn),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
