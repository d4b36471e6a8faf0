/* tests/unit/client/test_client_live_interrupt.c: hlk_interrupt from another thread, and what the client keeps. Nothing here has a timeout,
 * so a wait that is not ended hangs until the alarm in main. test_client_live_every.c interrupts each function from a signal handler. */
#include <fcntl.h>
#include <netdb.h>
#include <sys/epoll.h>
#include <sys/stat.h>

#include "live_world.h"

#define INTERRUPTED(call) assert_int_equal((call), HLK_INTERRUPTED)

static struct {
	pthread_t thread;
	struct hlk *client;
	_Atomic bool ready, ready_at_wait;
} other;

int epoll_wait(int fd, struct epoll_event *events, int count, int timeout_ms)
{
	if (timeout_ms != 0 && atomic_exchange(&other.ready_at_wait, false))
		other.ready = true;
	return epoll_pwait(fd, events, count, timeout_ms, NULL);
}

/* Replaces the system's resolver with one that never answers. Only one test uses a host. */
int getaddrinfo(const char *host, const char *port, const struct addrinfo *hints, struct addrinfo **out)
{
	(void)host, (void)port, (void)out;
	while (!(hints->ai_flags & AI_NUMERICHOST)) {
		other.ready = true;
		(void)pause();
	}
	return EAI_NONAME;
}

static bool main_thread_sleeps(void)
{
	char path[64], text[256] = "";

	/* Not /proc/self/stat, because qemu-user makes that file up, without a state. */
	(void)snprintf(path, sizeof path, "/proc/self/task/%d/stat", (int)getpid());
	int fd = open(path, O_RDONLY | O_CLOEXEC);
	ENSURE(read(fd, text, sizeof text - 1) > 0 && close(fd) == 0);
	return strstr(text, ") S ") != NULL;
}

static void *interrupt_sleeper(void *arg)
{
	while (!other.ready || !main_thread_sleeps())
		(void)poll(NULL, 0, 1);
	hlk_interrupt(other.client);
	return arg;
}

/* Another thread interrupts `c` once other.ready is set and this thread sleeps. */
static void interrupt_when_ready(struct hlk *c, bool ready)
{
	other.client = c;
	other.ready = ready;
	OK(pthread_create(&other.thread, NULL, interrupt_sleeper, NULL));
}

static void interrupt_next_wait(struct hlk *c)
{
	interrupt_when_ready(c, false);
	other.ready_at_wait = true;
}

static void join(void)
{
	OK(pthread_join(other.thread, NULL));
}

static void complete(struct hlk *c, struct hlk_task *task, void *ctx)
{
	(void)c, (void)ctx;
	ENSURE(hlk_complete(task, "result", 6) == HLK_OK);
}

static void expect_result(struct hlk *c, uint64_t task)
{
	struct hlk_result result;
	OK(hlk_await_wait(c, task, HLK_FOREVER, &result));
	assert_string_equal(result.state, "done");
	assert_string_equal(result.data, "result");
}

static void the_result_of_an_interrupted_wait_can_be_fetched_later(void **state)
{
	struct hlk *c = live_client(*state);
	struct hlk_result result;
	uint64_t task;
	OK(hlk_submit_wait(c, &((struct hlk_submit_options){ .type = "later", .want_result = true }), "", 0, HLK_FOREVER, &task, NULL));
	interrupt_next_wait(c);
	INTERRUPTED(hlk_await_wait(c, task, HLK_FOREVER, &result));
	join();
	assert_false(hlk_last_error(c)->retryable);
	OK(hlk_worker_run(c, &((struct hlk_serve_options){ .type = "later", .task = complete }), 1));
	expect_result(c, task);
	hlk_close(c, 0);
}

static void keep_call(struct hlk *c, struct hlk_call *call, void *ctx)
{
	(void)c;
	*(struct hlk_call **)ctx = call;
	other.ready = true;
}

static void an_interrupted_call_is_cancelled_at_its_worker(void **state)
{
	struct hlk *c = live_client(*state);
	struct hlk_call *call = NULL;
	struct hlk_answer answer;
	OK(hlk_serve(c, &((struct hlk_serve_options){ .type = "slow", .call = keep_call, .ctx = &call }), NULL));
	OK(hlk_serve_wait(c, HLK_FOREVER));
	interrupt_when_ready(c, false);
	INTERRUPTED(hlk_call_wait(c, &((struct hlk_call_options){ .service = "slow", .deadline_ms = 600000 }), "", 0, &answer));
	join();
	assert_true(hlk_last_error(c)->outcome_unknown);
	UNTIL(c, !hlk_call_wanted(call));
	hlk_close(c, 0);
}

static void an_interrupted_submission_can_be_repeated_without_a_second_task(void **state)
{
	struct broker *b = broker_unix();
	struct hlk *c = open_client(b->url);
	(void)state;
	welcome(b, c, false, 60000);
	interrupt_next_wait(c);
	INTERRUPTED(hlk_submit_wait(c, &((struct hlk_submit_options){ .type = "t" }), "", 0, HLK_FOREVER, NULL, NULL));
	join();
	assert_true(hlk_last_error(c)->outcome_unknown);
	hear(b, c, FRAME_SUBMIT);
	const uint64_t first = b->msg.submit.first_seq;
	interrupt_next_wait(c);
	INTERRUPTED(hlk_submit_repeat_wait(c, HLK_FOREVER, NULL, NULL));
	join();
	hear(b, c, FRAME_SUBMIT);
	assert_int_equal(b->msg.submit.first_seq, first);
	hlk_close(c, 0);
	broker_free(b);
}

static void submit_one(struct hlk *c, struct log *log)
{
	struct hlk_head *head = hlk_head_new(&(struct hlk_submit_options){ .type = "unconfirmed" }, NULL);
	OK(hlk_submit(c, head, "", 0, on_confirm, log));
	hlk_head_free(head);
}

static void an_early_interrupt_ends_one_call_of_that_client_but_not_its_close(void **state)
{
	struct hlk *c = live_client(*state), *stranger = live_client(*state), *beside;
	struct log log = { .confirms = 0 };
	OK(hlk_open(&((struct hlk_options){ .url = *state, .beside = c }), &beside, NULL));
	hlk_interrupt(c);
	hlk_interrupt(c);
	live_sync(stranger);
	OK(hlk_process(c));
	INTERRUPTED(hlk_submit_wait(c, &((struct hlk_submit_options){ .type = "t" }), "", 0, HLK_FOREVER, NULL, NULL));
	assert_false(hlk_last_error(c)->outcome_unknown);
	live_sync(c);
	submit_one(c, &log);
	hlk_interrupt(c);
	hlk_close(c, HLK_FOREVER);
	assert_int_equal(log.confirms, 1);
	INTERRUPTED(hlk_run(beside, HLK_FOREVER));
	hlk_interrupt(c); /* it is closed */
	live_sync(beside);
	hlk_close(beside, 0);
	hlk_close(stranger, 0);
}

static void a_close_that_waits_is_ended_and_reports_what_is_left(void **state)
{
	struct broker *b = broker_unix();
	struct hlk *c = open_client(b->url);
	struct log log = { .refusals = 0 };
	(void)state;
	welcome(b, c, false, 60000);
	submit_one(c, &log);
	interrupt_next_wait(c);
	hlk_close(c, HLK_FOREVER);
	join();
	assert_int_equal(log.code, HLK_CLOSED);
	broker_free(b);
}

static void a_connect_is_ended_during_a_look_up(void **state)
{
	struct hlk *c;
	struct hlk_error error;
	(void)state;
	interrupt_when_ready(NULL, false);
	INTERRUPTED(hlk_connect("tcp://broker.invalid", HLK_FOREVER, &c, &error));
	join();
	assert_null(c);
	assert_string_equal(hlk_error_name(error.code), "INTERRUPTED");
	assert_string_equal(err_name(HLK_INTERRUPTED), "UNKNOWN"); /* the protocol does not use its number */
}

static void a_pipe_without_a_writer_blocks_nothing_for_good(void **state)
{
	struct broker *b = broker_unix();
	struct hlk *c;
	struct hlk_blob blob;
	char path[80];
	(void)state;
	(void)snprintf(path, sizeof path, "%s.pipe", b->path);
	OK(mkfifo(path, 0600));
	OK(hlk_open(&((struct hlk_options){ .url = b->url, .token_file = path }), &c, NULL));
	assert_int_equal(hlk_blob_put_wait(c, &(struct hlk_blob_source){ .path = path }, HLK_FOREVER, &blob, NULL), HLK_INVALID_INPUT);
	interrupt_when_ready(c, true);
	INTERRUPTED(hlk_ready_wait(c, HLK_FOREVER));
	join();
	FILE *file = unlink(path) == 0 ? fopen(path, "we") : NULL;
	assert_true(file && fputs("secret", file) >= 0 && fclose(file) == 0);
	for (int64_t end = now_ms() + PATIENCE_MS; !next_frame(b) && now_ms() < end;) {
		if (b->conn >= 0 && recv(b->conn, &(char){ 0 }, 1, MSG_DONTWAIT | MSG_PEEK) == 0)
			broker_cut(b);
		OK(hlk_run(c, 2));
	}
	assert_true(span_eq(b->msg.hello.token, span_str("secret")));
	hlk_close(c, 0);
	OK(unlink(path));
	broker_free(b);
}

static void a_bridge_stops_waiting(void **state)
{
	struct hlk *from = live_client(*state), *to = live_client("mock://");
	struct hlk_bridge *bridge;
	OK(hlk_bridge_open(&((struct hlk_bridge_options){ .from = from, .to = to }), &bridge, NULL));
	interrupt_when_ready(to, true);
	int code = HLK_OK;
	while (code != HLK_INTERRUPTED && !interrupt_pending(to))
		code = hlk_bridge_run(bridge, HLK_FOREVER);
	join();
	hlk_bridge_close(bridge);
	hlk_close(from, 0);
	hlk_close(to, 0);
}

static void interrupt_and_complete(struct hlk *c, struct hlk_task *task, void *ctx)
{
	hlk_stop(c);
	hlk_interrupt(c);
	complete(c, task, ctx);
}

static int work(struct hlk *c, struct hlk_serve_options options, uint32_t threads)
{
	return threads ? hlk_worker_run_pool(c, &options, threads, 0) : hlk_worker_run(c, &options, 0);
}

static void the_close_delivers_the_result_of_an_interrupted_worker(void **state)
{
	struct hlk *producer = live_client(*state);
	for (uint32_t threads = 0; threads < 2; threads++) {
		struct hlk *c = live_client(*state);
		uint64_t task = live_submit(producer, "last");
		INTERRUPTED(work(c, (struct hlk_serve_options){ .type = "last", .task = interrupt_and_complete }, threads));
		hlk_close(c, HLK_FOREVER);
		expect_result(producer, task);
	}
	hlk_close(producer, 0);
}

/* The broker never confirms, and the window is 1. */
static void submit_until_refused(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct hlk_head *head = hlk_head_new(&(struct hlk_submit_options){ .type = "t" }, NULL);
	ENSURE(hlk_submit(c, head, "", 0, NULL, NULL) == HLK_OK);
	other.ready = true;
	*(int *)ctx = hlk_submit(c, head, "", 0, NULL, NULL);
	hlk_head_free(head);
	complete(c, task, NULL);
}

static void a_handler_that_waits_for_capacity_is_ended_with_its_worker(void **state)
{
	(void)state;
	for (uint32_t threads = 0; threads < 2; threads++) {
		struct broker *b = broker_unix();
		struct hlk *c;
		int code = HLK_OK;
		OK(hlk_open(&((struct hlk_options){ .url = b->url, .window = 1 }), &c, NULL));
		hlk_set_timeout(c, HLK_FOREVER);
		welcome(b, c, false, 60000);
		deliver(b, 1, 7, "x");
		interrupt_when_ready(c, false);
		INTERRUPTED(work(c, (struct hlk_serve_options){ .type = "t.X", .task = submit_until_refused, .ctx = &code }, threads));
		join();
		INTERRUPTED(code);
		OK(hlk_run(c, 0));
		hlk_close(c, 0);
		broker_free(b);
	}
}

static void stop_and_wait_elsewhere(struct hlk *c, struct hlk_task *task, void *elsewhere)
{
	hlk_stop(c);
	hlk_stop(elsewhere);
	live_sync(elsewhere);
	complete(c, task, NULL);
}

static void a_stop_ends_no_wait_of_a_handler(void **state)
{
	struct hlk *c = live_client(*state), *elsewhere = live_client(*state);
	uint64_t task = live_submit(c, "stopped");
	OK(work(c, (struct hlk_serve_options){ .type = "stopped", .task = stop_and_wait_elsewhere, .ctx = elsewhere }, 0));
	expect_result(elsewhere, task);
	hlk_close(c, 0);
	hlk_close(elsewhere, 0);
}

static void *interrupt_all_the_time(void *arg)
{
	while (!other.ready) {
		hlk_interrupt(NULL);
		(void)sched_yield();
	}
	return arg;
}

/* For the sanitizers. */
static void clients_may_open_and_close_while_another_thread_interrupts(void **state)
{
	(void)state;
	other.ready = false;
	OK(pthread_create(&other.thread, NULL, interrupt_all_the_time, NULL));
	for (int i = 0; i < 20; i++) {
		struct hlk *first = open_client("mock://"), *second = open_client("mock://");
		INTERRUPTED(work(first, (struct hlk_serve_options){ .type = "t", .task = complete }, 0));
		hlk_close(i % 2 ? first : second, 0);
		hlk_close(i % 2 ? second : first, 0);
	}
	other.ready = true;
	join();
}

int main(void)
{
	static char mock[] = "mock://";
	static struct live real;
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_prestate(the_result_of_an_interrupted_wait_can_be_fetched_later, real.url),
		cmocka_unit_test_prestate(the_result_of_an_interrupted_wait_can_be_fetched_later, mock),
		cmocka_unit_test_prestate(an_interrupted_call_is_cancelled_at_its_worker, real.url),
		cmocka_unit_test_prestate(an_interrupted_call_is_cancelled_at_its_worker, mock),
		cmocka_unit_test(an_interrupted_submission_can_be_repeated_without_a_second_task),
		cmocka_unit_test_prestate(an_early_interrupt_ends_one_call_of_that_client_but_not_its_close, real.url),
		cmocka_unit_test(a_close_that_waits_is_ended_and_reports_what_is_left),
		cmocka_unit_test(a_connect_is_ended_during_a_look_up),
		cmocka_unit_test(a_pipe_without_a_writer_blocks_nothing_for_good),
		cmocka_unit_test_prestate(a_bridge_stops_waiting, real.url),
		cmocka_unit_test_prestate(the_close_delivers_the_result_of_an_interrupted_worker, real.url),
		cmocka_unit_test(a_handler_that_waits_for_capacity_is_ended_with_its_worker),
		cmocka_unit_test_prestate(a_stop_ends_no_wait_of_a_handler, real.url),
		cmocka_unit_test(clients_may_open_and_close_while_another_thread_interrupts),
	};
	(void)alarm(200);
	live_start(&real, "");
	int failed = cmocka_run_group_tests(tests, NULL, NULL);
	live_kill(&real);
	return failed;
}
