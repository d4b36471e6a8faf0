/* Tasks that a worker has prefetched keep their order in the queue when it stops. */
#include "live_world.h"

enum { TASKS = 6 };

static struct live real;

static void stop_with_all_prefetched(struct hlk *c, struct hlk_task *task, void *ctx)
{
	(void)ctx;
	for (const int64_t end_ms = now_ms() + PATIENCE_MS;; (void)poll(NULL, 0, 1)) {
		struct hlk *locked = shared_enter(c);
		const uint32_t held = c->worker.tasks.count;
		shared_leave(locked, HLK_OK);
		if (held == TASKS)
			break;
		ENSURE(now_ms() < end_ms);
	}

	hlk_stop(c);
	(void)hlk_complete(task, "", 0);
}

static void note_payload(struct hlk *c, struct hlk_task *task, void *ctx)
{
	(void)c;
	note(ctx, hlk_task_info(task)->payload);
	OK(hlk_complete(task, "", 0));
}

static void prefetched_tasks_keep_their_order(void **state)
{
	struct hlk *c = live_client(real.url);
	(void)state;
	for (int at_most_once = 0; at_most_once < 2; at_most_once++) {
		const struct hlk_submit_options options = { .type = "t.Order", .never_again = at_most_once };
		struct log log = { 0 };
		for (int i = 0; i < TASKS; i++)
			OK(hlk_submit_wait(c, &options, (char[]){ (char)('0' + i), '\0' }, 2, PATIENCE_MS, NULL, NULL));

		const struct hlk_serve_options stops = { .type = "t.Order", .credit = TASKS, .task = stop_with_all_prefetched };
		OK(hlk_worker_run_pool(c, &stops, 1, 0));
		OK(hlk_worker_run(c, &((struct hlk_serve_options){ .type = "t.Order", .task = note_payload, .ctx = &log }), TASKS - 1));
		assert_string_equal(log.text, "1 2 3 4 5 ");
	}
	hlk_close(c, 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(prefetched_tasks_keep_their_order) };
	live_start(&real, "");
	const int failed = cmocka_run_group_tests(tests, NULL, NULL);
	live_kill(&real);
	return failed;
}
