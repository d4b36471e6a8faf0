/* stuck_abort_ms ends a process whose handler hangs, and no other. Each worker is a child process, and all run at the same time. */
#include <sys/resource.h>

#include "live_world.h"

enum { LIMIT_MS = 200, BEYOND_STUCK_MS = 5800 };

static void hang(struct hlk *c, struct hlk_task *task, void *ctx)
{
	(void)c, (void)task, (void)ctx;
	for (;;)
		(void)pause();
}

/* The task with a time limit overruns it briefly. The other one is settled, and its handler goes on meanwhile. */
static void clean_up(struct hlk *c, struct hlk_task *task, void *ctx)
{
	(void)c, (void)ctx;
	bool limited = hlk_task_info(task)->size > 0;
	if (!limited)
		ENSURE(hlk_complete(task, "", 0) == HLK_OK);
	(void)poll(NULL, 0, 5 * LIMIT_MS);
	if (limited)
		(void)hlk_complete(task, "", 0);
}

/* The task after the one that overruns gets its memory. */
static void slow_unless_limited(struct hlk *c, struct hlk_task *task, void *ctx)
{
	(void)c, (void)ctx;
	(void)poll(NULL, 0, hlk_task_info(task)->size > 0 ? 3 * LIMIT_MS : BEYOND_STUCK_MS);
	(void)hlk_complete(task, "", 0);
}

static void slow_batch(struct hlk *c, struct hlk_task *const *tasks, size_t count, void *ctx)
{
	(void)c, (void)ctx;
	ENSURE(count == 2);
	(void)poll(NULL, 0, BEYOND_STUCK_MS);
	for (size_t i = 0; i < count; i++)
		(void)hlk_complete(tasks[i], "", 0);
}

/* Submits and serves `count` tasks, of which the second has a time limit. */
static pid_t start_worker(const char *url, uint32_t count, struct hlk_serve_options o)
{
	pid_t pid = fork();
	assert_true(pid >= 0);
	if (pid > 0)
		return pid;
	struct hlk *c;
	uint64_t task;
	(void)signal(SIGABRT, SIG_DFL);
	(void)alarm(60);
	ENSURE(setrlimit(RLIMIT_CORE, &(struct rlimit){ 0, 0 }) == 0 && hlk_open(&(struct hlk_options){ .url = url }, &c, NULL) == HLK_OK);
	for (uint32_t i = 0; i < count; i++) {
		const bool limited = i == 1;
		const struct hlk_submit_options options = { .type = o.type, .max_attempts = 1, .execution_ms = (uint64_t)limited * LIMIT_MS };
		ENSURE(hlk_submit_wait(c, &options, "x", limited, 3 * PATIENCE_MS, &task, NULL) == HLK_OK);
	}
	o.stuck_abort_ms = 1;
	_exit(hlk_worker_run_pool(c, &o, 2, count));
}

static void only_a_hung_handler_ends_the_process(void **state)
{
	const pid_t workers[] = {
		start_worker(*state, 2, (struct hlk_serve_options){ .type = "hang", .task = hang }),
		start_worker(*state, 2, (struct hlk_serve_options){ .type = "clean", .task = clean_up }),
		start_worker(*state, 2, (struct hlk_serve_options){ .type = "batch", .batch = slow_batch, .batch_size = 2,
								    .batch_wait_ms = PATIENCE_MS }),
		start_worker(*state, 3, (struct hlk_serve_options){ .type = "reuse", .task = slow_unless_limited, .credit = 2 }),
	};
	for (size_t i = 0; i < COUNT_OF(workers); i++) {
		int status = 0;
		assert_int_equal(waitpid(workers[i], &status, 0), workers[i]);
		assert_int_equal(WTERMSIG(status), i == 0 ? SIGABRT : 0);
		assert_int_equal(WEXITSTATUS(status), 0);
	}
}

int main(void)
{
	struct live b;
	live_start(&b, "");
	const struct CMUnitTest tests[] = { cmocka_unit_test_prestate(only_a_hung_handler_ends_the_process, b.url) };
	int failed = cmocka_run_group_tests(tests, NULL, NULL);
	live_kill(&b);
	return failed;
}
