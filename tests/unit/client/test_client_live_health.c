/* The health probes of workers that use the library. */
#include "live_world.h"

static struct live real;
static struct sockaddr_in probe_address;

/* Returns a socket that holds a free port, which the variable now names. */
static int choose_port(void)
{
	char text[32];
	socklen_t size = sizeof probe_address;
	const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	probe_address = (struct sockaddr_in){ .sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
	assert_int_equal(bind(fd, (struct sockaddr *)(void *)&probe_address, size), 0);
	assert_int_equal(getsockname(fd, (struct sockaddr *)(void *)&probe_address, &size), 0);
	(void)snprintf(text, sizeof text, "127.0.0.1:%u", (unsigned)ntohs(probe_address.sin_port));
	assert_int_equal(setenv(HEALTH_VARIABLE, text, 1), 0);
	return fd;
}

static int setup(void **state)
{
	(void)state;
	return close(choose_port());
}

/* Does the probe get this status and text? Status 0 stands for a closed port. */
static bool answers(const char *path, int status, const char *text)
{
	char response[512] = "", head[32], tail[128];
	const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
	const bool open = connect(fd, (struct sockaddr *)(void *)&probe_address, sizeof probe_address) == 0;
	if (open && dprintf(fd, "GET %s HTTP/1.1\r\n\r\n", path) > 0)
		(void)recv(fd, response, sizeof response - 1, MSG_WAITALL);
	(void)close(fd);

	(void)snprintf(head, sizeof head, "HTTP/1.1 %d ", status);
	(void)snprintf(tail, sizeof tail, "\r\n\r\n%s\n", text);
	return status == 0 ? !open : strstr(response, head) && strstr(response, tail);
}

static bool is_closed(void) { return answers("/", 0, ""); }

/* For handlers, which cannot use cmocka's assertions in a pool thread. */
static void await_answer(const char *path, int status, const char *text)
{
	for (const int64_t end_ms = now_ms() + (int64_t)3 * PATIENCE_MS; !answers(path, status, text); (void)poll(NULL, 0, 10))
		ENSURE(now_ms() < end_ms);
}

static void ignore_call(struct hlk *c, struct hlk_call *call, void *ctx) { (void)c, (void)call, (void)ctx; }

static const struct hlk_serve_options calls_only = { .type = "t.Calls", .call = ignore_call };

static void all_workers_of_a_process_share_the_port(void **state)
{
	struct hlk *c = live_client(real.url), *mock = live_client("mock://"), *away;
	char nowhere[96];
	(void)state;
	(void)live_submit(c, "t.Unserved");
	OK(hlk_serve(mock, &calls_only, NULL));
	assert_true(is_closed());

	OK(hlk_serve(c, &calls_only, NULL));
	assert_true(answers("/readyz", 503, "not connected to the broker"));
	UNTIL(c, answers("/readyz", 200, "ready"));

	(void)snprintf(nowhere, sizeof nowhere, "%s.missing", real.url);
	OK(hlk_open(&((struct hlk_options){ .url = nowhere, .beside = c }), &away, NULL));
	OK(hlk_serve(away, &calls_only, NULL));
	OK(hlk_process(c));
	assert_true(answers("/readyz", 503, "not connected to the broker") && answers("/healthz", 200, "ok"));
	hlk_close(away, 0);
	assert_true(answers("/readyz", 200, "ready"));

	hlk_close(c, 0);
	assert_true(is_closed());
	hlk_close(mock, 0);
}

static void a_refused_registration_is_not_ready(void **state)
{
	struct hlk *c = live_client(real.url);
	(void)state;
	OK(hlk_serve(c, &((struct hlk_serve_options){ .type = "t.Calls", .call = ignore_call, .params = "=" }), NULL));
	assert_int_equal(hlk_serve_wait(c, PATIENCE_MS), HLK_INVALID_INPUT);
	assert_true(answers("/readyz", 503, "not connected to the broker"));
	hlk_close(c, 0);
}

static void a_loop_that_does_not_run_is_unhealthy(void **state)
{
	struct hlk *c = live_client(real.url);
	(void)state;
	OK(hlk_serve(c, &calls_only, NULL));
	OK(hlk_serve_wait(c, PATIENCE_MS));
	assert_true(client_next_due(c) <= c->health.stepped_ms + HEALTH_STEP_MS);

	c->health.stepped_ms -= HEALTH_STALLED_MS;
	assert_true(answers("/healthz", 503, "the loop that sends heartbeats has not run for 60 s"));
	OK(hlk_process(c));
	assert_true(answers("/healthz", 200, "ok"));
	hlk_close(c, 0);
}

static void block_and_stop(struct hlk *c, struct hlk_task *task, void *ctx)
{
	(void)ctx;
	await_answer("/readyz", 200, "ready");
	hlk_stop(c);
	await_answer("/readyz", 503, "stopping");
	await_answer("/healthz", 200, "ok");
	(void)hlk_complete(task, "", 0);
}

static void block_and_stop_batch(struct hlk *c, struct hlk_task *const *tasks, size_t count, void *ctx)
{
	ENSURE(count == 1);
	block_and_stop(c, tasks[0], ctx);
}

static void a_blocking_handler_is_healthy_until_its_worker_returns(void **state)
{
	const struct hlk_serve_options single = { .type = "t.Blocks", .task = block_and_stop };
	const struct hlk_serve_options batches = { .type = "t.Blocks", .batch = block_and_stop_batch, .batch_size = 1 };
	struct hlk *c = live_client(real.url);
	(void)state;
	for (int style = 0; style < 4; style++) {
		const struct hlk_serve_options *options = style % 2 ? &batches : &single;
		(void)live_submit(c, "t.Blocks");
		OK(style < 2 ? hlk_worker_run(c, options, 0) : hlk_worker_run_pool(c, options, 2, 0));
		assert_true(is_closed());
	}
	hlk_close(c, 0);
}

static void hang_until_noticed(struct hlk *c, struct hlk_task *task, void *ctx)
{
	(void)c, (void)ctx;
	await_answer("/healthz", 503, "a handler is stuck");
	await_answer("/readyz", 503, "a handler is stuck");
	(void)hlk_confirm_cancel(task);
}

static void a_stuck_handler_is_unhealthy(void **state)
{
	const struct hlk_submit_options limited = { .type = "t.Hangs", .max_attempts = 1, .execution_ms = 100 };
	struct hlk *c = live_client(real.url);
	(void)state;
	OK(hlk_submit_wait(c, &limited, "", 0, PATIENCE_MS, NULL, NULL));
	OK(hlk_worker_run(c, &((struct hlk_serve_options){ .type = "t.Hangs", .task = hang_until_noticed }), 1));
	hlk_close(c, 0);
}

static void a_child_of_fork_does_not_listen(void **state)
{
	struct hlk *c = live_client(real.url);
	int status = 0;
	(void)state;
	OK(hlk_serve(c, &calls_only, NULL));

	const pid_t child = fork();
	if (child == 0)
		_exit(hlk_serve(c, &calls_only, NULL) != HLK_OK || c->health.watched);
	assert_int_equal(waitpid(child, &status, 0), child);
	assert_int_equal(status, 0);
	assert_true(answers("/healthz", 200, "ok"));
	hlk_close(c, 0);
}

static void a_bad_address_fails_the_start(void **state)
{
	static const char *const bad[] = { "8080", ":", ":0", ":65536", ":80x", "::1:80", "[::1]", "[]:80", "[::1:80", "http://localhost:80" };
	struct hlk *c = live_client(real.url);
	(void)state;
	for (size_t i = 0; i < COUNT_OF(bad); i++) {
		assert_int_equal(setenv(HEALTH_VARIABLE, bad[i], 1), 0);
		assert_int_equal(hlk_worker_run(c, &calls_only, 0), HLK_INVALID_INPUT);
		assert_non_null(strstr(hlk_last_error(c)->text, "HILLOCK_HEALTH_LISTEN must be HOST:PORT"));
	}

	const int taken = choose_port();
	assert_int_equal(hlk_serve(c, &calls_only, NULL), HLK_INVALID_INPUT);
	assert_non_null(strstr(hlk_last_error(c)->text, strerror(EADDRINUSE)));
	assert_int_equal(c->worker.entry_count, 0);
	(void)close(taken);
	hlk_close(c, 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup(all_workers_of_a_process_share_the_port, setup),
		cmocka_unit_test_setup(a_refused_registration_is_not_ready, setup),
		cmocka_unit_test_setup(a_loop_that_does_not_run_is_unhealthy, setup),
		cmocka_unit_test_setup(a_blocking_handler_is_healthy_until_its_worker_returns, setup),
		cmocka_unit_test_setup(a_stuck_handler_is_unhealthy, setup),
		cmocka_unit_test_setup(a_child_of_fork_does_not_listen, setup),
		cmocka_unit_test(a_bad_address_fails_the_start),
	};
	live_start(&real, "");
	const int failed = cmocka_run_group_tests(tests, NULL, NULL);
	live_kill(&real);
	return failed;
}
