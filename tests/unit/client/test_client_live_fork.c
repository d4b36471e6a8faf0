/* A child of fork uses a client that its parent opened: beside a living parent, as in a preforking server, and after daemon(). */
#include "live_world.h"

static void take_total(const struct hlk_queue_row *row, void *ctx)
{
	*(uint64_t *)ctx = row->submitted_total;
}

static uint64_t submitted(struct hlk *c, const char *queue)
{
	uint64_t total = 0;
	OK(hlk_queue_show(c, queue, take_total, &total));
	return total;
}

static bool submits(struct hlk *c, const char *type)
{
	bool duplicate = true;
	return hlk_submit_wait(c, &(struct hlk_submit_options){ .type = type }, "", 0, PATIENCE_MS, NULL, &duplicate) == HLK_OK && !duplicate;
}

static void count_state(struct hlk *c, bool connected, const char *detail, void *ctx)
{
	(void)c, (void)connected;
	note(ctx, detail);
}

static void reap(pid_t child)
{
	int status = -1;
	assert_int_equal(waitpid(child, &status, 0), child);
	assert_int_equal(status, 0);
}

static void children_submit_through_an_inherited_client_and_the_parent_keeps_its_session(void **state)
{
	struct log log = { .tasks = 0 }, states = { .tasks = 0 };
	struct hlk *c;
	hlk_close(live_client(*state), 0); /* the broker is up */
	OK(hlk_open(&(struct hlk_options){ .url = *state, .state = count_state, .ctx = &states }, &c, NULL));
	serve(c, 1, false, &log);
	uint64_t task = live_submit(c, "t.X");
	UNTIL(c, log.tasks == 1);
	struct hlk_head *head = hlk_head_new(&(struct hlk_submit_options){ .type = "forked" }, NULL);
	OK(hlk_submit(c, head, "", 0, NULL, NULL)); /* unconfirmed at each fork */
	for (int i = 0; i < 3; i++) {
		pid_t child = fork();
		if (child == 0) {
			bool good = i == 0 || (submits(c, "forked") && strstr(log.text, "lease-lost") && hlk_complete(log.kept[0], "child", 5) == HLK_OK);
			hlk_close(c, PATIENCE_MS);
			_exit(!good);
		}
		reap(child);
	}
	assert_true(submits(c, "forked"));
	assert_int_equal(submitted(c, "forked"), 4);
	struct hlk_result result;
	OK(hlk_complete(log.kept[0], "parent", 6));
	OK(hlk_await_wait(c, task, PATIENCE_MS, &result));
	assert_memory_equal(result.data, "parent", 6);
	assert_string_equal(states.text, "new session ");
	hlk_head_free(head);
	hlk_close(c, 0);
}

/* Takes a task, forks and exits. Its child finishes the task, polling the descriptor that the parent was given. */
static void daemonize_with_a_task(const char *url, int gone)
{
	struct log log = { .tasks = 0 };
	struct hlk *c;
	char byte;
	ENSURE(hlk_connect(url, PATIENCE_MS, &c, NULL) == HLK_OK);
	ENSURE(hlk_serve(c, &(struct hlk_serve_options){ .type = "t.X", .task = on_task, .ctx = &log }, NULL) == HLK_OK);
	hlk_on_settled(c, on_settled, &log);
	struct pollfd fd = { hlk_fd(c), POLLIN, 0 };
	while (log.tasks == 0)
		(void)hlk_run(c, 100);
	if (fork() != 0)
		_exit(0);
	(void)alarm(PATIENCE_MS / 1000);
	ENSURE(read(gone, &byte, 1) == 1 && hlk_complete(log.kept[0], "daemon", 6) == HLK_OK);
	while (log.confirms == 0 && poll(&fd, 1, -1) == 1)
		(void)hlk_process(c);
	hlk_close(c, 0);
	_exit(0);
}

static void a_daemon_continues_the_session_of_its_parent(void **state)
{
	struct hlk *c = live_client(*state);
	struct hlk_result result;
	uint64_t task = live_submit(c, "t.X");
	int gone[2];
	assert_int_equal(pipe(gone), 0);
	pid_t parent = fork();
	if (parent == 0)
		daemonize_with_a_task(*state, gone[0]);
	reap(parent);
	assert_int_equal(write(gone[1], "x", 1), 1);
	OK(hlk_await_wait(c, task, PATIENCE_MS, &result));
	OK(result.code);
	assert_memory_equal(result.data, "daemon", 6);
	assert_true(close(gone[0]) == 0 && close(gone[1]) == 0);
	hlk_close(c, 0);
}

/* Forks two children and exits. Each of them submits when it has read a byte from `go`, and then writes one to `done`. */
static void leave_two_children(const char *url, int go, int done)
{
	struct hlk *c;
	char byte;
	ENSURE(hlk_connect(url, PATIENCE_MS, &c, NULL) == HLK_OK);
	for (int i = 0; i < 2; i++) {
		if (fork() == 0) {
			(void)alarm(2 * PATIENCE_MS / 1000);
			byte = (char)(read(go, &byte, 1) == 1 && submits(c, "orphaned"));
			_exit(write(done, &byte, 1) != 1);
		}
	}
	_exit(0);
}

static void children_that_outlive_their_parent_each_make_a_task(void **state)
{
	struct hlk *c = live_client(*state);
	int go[2], done[2];
	assert_int_equal(pipe(go), 0);
	assert_int_equal(pipe(done), 0);
	pid_t parent = fork();
	if (parent == 0)
		leave_two_children(*state, go[0], done[1]);
	reap(parent);
	assert_int_equal(close(done[1]), 0);
	for (int i = 0; i < 2; i++) {
		char good = 0;
		assert_true(write(go[1], "x", 1) == 1 && read(done[0], &good, 1) == 1 && good);
	}
	assert_int_equal(submitted(c, "orphaned"), 2);
	assert_true(close(go[0]) == 0 && close(go[1]) == 0 && close(done[0]) == 0);
	hlk_close(c, 0);
}

int main(void)
{
	struct live b;
	live_start(&b, "");
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_prestate(children_submit_through_an_inherited_client_and_the_parent_keeps_its_session, b.url),
		cmocka_unit_test_prestate(a_daemon_continues_the_session_of_its_parent, b.url),
		cmocka_unit_test_prestate(children_that_outlive_their_parent_each_make_a_task, b.url),
	};
	int failed = cmocka_run_group_tests(tests, NULL, NULL);
	live_kill(&b);
	return failed;
}
