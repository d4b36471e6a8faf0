/* tests/unit/client/test_client_live_every.c: every function of the headers, with empty, usual and far too large arguments: plainly, from a
 * handler, after a cut, and from the last callback of a close. Against a real broker and mock://. every_call.py writes the calls.
 *
 * It must hold: the answer is a code of the header, the client works on, and the sanitizers find nothing. EVERY_ROUNDS=N draws more.
 * A last test calls each with usual arguments while the broker is frozen, and sends a signal when it waits. */
#include <sys/epoll.h>

#include "live_world.h"

#include "clientlib/hillock_bridge.h"

enum place { PLAINLY, IN_A_HANDLER, AFTER_A_CUT, IN_THE_CLOSE, PLACES, BROKER_FROZEN };
enum { LARGE = (1 << 20) + 8 };
struct function { const char *name; int (*call)(void); const char *arguments; };

static struct {
	const struct function *function;
	const char *url;
	struct hlk *c, *other, *opened;
	struct hlk_task *task;
	struct hlk_call *call;
	struct hlk_head *head;
	struct hlk_topic *topic;
	struct hlk_bridge *bridge, *bridged;
	enum place place;
	uint64_t dice;
	uint32_t tried;
	bool signal_at_wait, waited;
} x;
static struct live frozen;
static uint64_t zeros[LARGE / 8], room[LARGE];
static char long_text[LARGE + 1];

static uint32_t draw(uint32_t below)
{
	if (x.place == BROKER_FROZEN)
		return 1;
	x.dice = x.dice * 6364136223846793005u + 1442695040888963407u;
	return (uint32_t)(x.dice >> 33) % below;
}

static bool seldom(void) { return draw(6) == 0; }
static size_t some_size(void) { return (const size_t[]){ 0, 1, 1, 1, 255, 256, 4097, LARGE }[draw(8)]; }
static const char *some_text(void) { return long_text + LARGE - some_size(); }
static uint64_t some_number(void) { return (const uint64_t[]){ 0, 1, 1, 2, 65537, INT32_MAX, INT64_MAX, UINT64_MAX }[draw(8)]; }

/* hlk_bridge_run does not wait in epoll_wait: test_client_interrupt.c has it. */
static int some_time(int least)
{
	return x.signal_at_wait && !strstr(x.function->name, "bridge") ? PATIENCE_MS : least + (int)draw(3);
}

#include "every_call.inc"

static void interrupt_client(int number)
{
	(void)number;
	hlk_interrupt(x.opened ? x.opened : x.c); /* hlk_connect has set x.opened before it waits */
}

/* Replaces the system's. The signal comes at the worst moment: after the library has decided to sleep. */
int epoll_wait(int fd, struct epoll_event *events, int count, int timeout_ms)
{
	if (x.signal_at_wait && timeout_ms != 0 && !x.waited) {
		x.waited = true;
		assert_int_equal(raise(SIGUSR1), 0);
	}
	return epoll_pwait(fd, events, count, timeout_ms, NULL);
}

static void try_while_frozen(void)
{
	x.tried++;
	room[0] = 0;
	assert_int_equal(kill(frozen.pid, SIGSTOP), 0);
	assert_int_equal(waitpid(frozen.pid, NULL, WUNTRACED), frozen.pid);
	if (strcmp(x.function->name, "hlk_ready_wait") == 0)
		net_fail(x.c, HLK_NETWORK, "cut");
	x.signal_at_wait = true;
	int code = x.function->call();
	x.signal_at_wait = false;
	assert_int_equal(kill(frozen.pid, SIGCONT), 0);
	if (x.waited != (code == HLK_INTERRUPTED))
		fail_msg("%s returns %s %s a signal", x.function->name, hlk_error_name(code), x.waited ? "after" : "without");
	if (x.waited && strcmp(x.function->name, "hlk_connect") != 0)
		assert_int_equal(hlk_last_error(x.c)->code, HLK_INTERRUPTED);
	assert_int_equal(interrupt_take(x.c) != HLK_OK, strcmp(x.function->name, "hlk_interrupt") == 0);
}

static void try_at(enum place place)
{
	if (place != x.place || x.tried++ > 0)
		return;
	room[0] = 0;
	hlk_set_timeout(x.c, 200);
	hlk_stop(x.c); /* a worker returns at once */
	int code = x.function->call();
	if (strcmp(hlk_error_name(code), hlk_error_name(9999)) == 0)
		fail_msg("%s answers %d", x.function->name, code);
	(void)interrupt_take(x.c); /* if the function was hlk_interrupt */
	hlk_set_timeout(x.c, PATIENCE_MS);
}

static void got_task(struct hlk *c, struct hlk_task *task, void *ctx)
{
	(void)c, (void)ctx;
	x.task = task;
}

static void got_call(struct hlk *c, struct hlk_call *call, void *ctx)
{
	(void)c, (void)ctx;
	x.call = call;
	try_at(IN_A_HANDLER);
}

static void got_answer(struct hlk *c, const struct hlk_answer *answer, void *ctx)
{
	(void)c, (void)ctx;
	if (answer->code == HLK_CLOSED)
		try_at(IN_THE_CLOSE);
}

static void one_round(const char *url, const struct function *function, enum place place, uint64_t seed)
{
	char type[32];
	bool bridge = strstr(function->name, "bridge") != NULL;
	if ((bridge || strstr(function->arguments, "x.topic")) && place == IN_THE_CLOSE)
		return; /* these end before their clients */
	x = (__typeof__(x)){ .function = function, .url = url, .c = live_client(url), .place = place, .dice = seed };
	(void)snprintf(type, sizeof type, "own%llu", (unsigned long long)seed);
	x.head = hlk_head_new(&(struct hlk_submit_options){ .type = "t" }, NULL);
	x.topic = hlk_topic_new(x.c, &(struct hlk_topic_options){ .type = "t" }, NULL);
	x.other = bridge ? live_client("mock://") : NULL;
	const struct hlk_bridge_options over = { .from = x.c, .to = x.other, .events = (const char *[]){ "t" }, .event_count = 1 };
	if (bridge)
		OK(hlk_bridge_open(&over, &x.bridge, NULL));
	OK(hlk_serve(x.c, &((struct hlk_serve_options){ .type = type, .task = got_task, .call = got_call }), NULL));
	if (strstr(function->arguments, "x.task") && live_submit(x.c, type))
		UNTIL(x.c, x.task);
	OK(hlk_call(x.c, &((struct hlk_call_options){ .service = type, .stream = true, .wait = true }), "", 0, got_answer, NULL, NULL));
	UNTIL(x.c, x.call);
	try_at(PLAINLY);
	if (place == AFTER_A_CUT)
		net_fail(x.c, HLK_NETWORK, "cut");
	try_at(AFTER_A_CUT);
	if (place == BROKER_FROZEN)
		try_while_frozen();
	if (hlk_directory_list(x.c, "-", NULL, live_no_row, NULL) != HLK_OK)
		fail_msg("after %s at place %d: %s", function->name, (int)place, hlk_last_error(x.c)->text);
	hlk_bridge_close(x.bridged);
	hlk_bridge_close(x.bridge);
	hlk_topic_free(x.topic);
	hlk_close(x.c, 0);
	assert_true(x.tried > 0);
	hlk_close(x.other, 0);
	hlk_close(x.opened, 0);
	hlk_head_free(x.head);
}

static void every_function_bears_every_place_and_its_limits(void **state)
{
	const char *asked = getenv("EVERY_ROUNDS");
	uint64_t rounds = asked ? strtoull(asked, NULL, 10) : 2;
	assert_true(COUNT_OF(functions) > 200);
	for (uint64_t i = 0; i < rounds * PLACES * COUNT_OF(functions); i++)
		one_round(*state, &functions[i / PLACES % COUNT_OF(functions)], (enum place)(i % PLACES), i);
}

/* With their usual arguments these functions return before they wait. hlk_blob_put_end would need a broker with S3. */
static const struct hlk_payload absent_blob = { .kind = HLK_BLOB, .size = 1, .blob = { .size = 1 } };

static int repeat_submission(void)
{
	(void)hlk_submit_wait(x.c, &(struct hlk_submit_options){ .type = "t" }, "", 0, PATIENCE_MS, NULL, NULL);
	x.waited = false;
	return hlk_submit_repeat_wait(x.c, PATIENCE_MS, NULL, NULL);
}

static int wait_for_registration(void)
{
	OK(hlk_serve(x.c, &((struct hlk_serve_options){ .type = "more", .task = got_task }), NULL));
	return hlk_serve_wait(x.c, PATIENCE_MS);
}

static int unserve_service(void) { return hlk_unserve_service(x.c, "t", NULL, NULL); }
static int list_tasks(void) { return hlk_task_list(x.c, "t", "ready", 1, room, no_hlk_task_row_fn, NULL); }
static int configure_queue(void) { return hlk_queue_configure(x.c, "t", &(struct hlk_setting){ "max_attempts", 1 }, 1); }
static int limit_keys(void) { return hlk_queue_limit(x.c, "t", &(struct hlk_key_limit){ .pattern = "k", .concurrency = 1 }); }
static int send_message(void) { return hlk_task_send(x.c, &(struct hlk_message){ .task = 1, .topic = "t" }, NULL); }
static int read_payload(void) { return hlk_payload_read_wait(x.c, &absent_blob, 1, PATIENCE_MS, &(const void *){ 0 }, &(size_t){ 0 }); }
static int save_payload(void) { return hlk_payload_file_wait(x.c, &absent_blob, "payload", PATIENCE_MS); }

static int put_blob(void)
{
	return hlk_blob_put_wait(x.c, &(struct hlk_blob_source){ .data = "x", .size = 1 }, PATIENCE_MS, &(struct hlk_blob){ 0 }, NULL);
}

static const struct function *with_arguments_that_wait(const struct function *function)
{
	static const struct function better[] = {
		{ "hlk_submit_repeat_wait", repeat_submission, "" },
		{ "hlk_serve_wait", wait_for_registration, "" },
		{ "hlk_unserve_service", unserve_service, "" },
		{ "hlk_task_list", list_tasks, "" },
		{ "hlk_queue_configure", configure_queue, "" },
		{ "hlk_queue_limit", limit_keys, "" },
		{ "hlk_task_send", send_message, "" },
		{ "hlk_payload_read_wait", read_payload, "" },
		{ "hlk_payload_file_wait", save_payload, "" },
		{ "hlk_blob_put_wait", put_blob, "" },
	};
	for (size_t i = 0; i < COUNT_OF(better); i++)
		if (strcmp(better[i].name, function->name) == 0)
			return &better[i];
	return function;
}

static void a_signal_ends_every_function_that_waits_and_the_client_works_on(void **state)
{
	uint32_t waited = 0;
	(void)state;
	assert_int_equal(sigaction(SIGUSR1, &(struct sigaction){ .sa_handler = interrupt_client, .sa_flags = SA_RESTART }, NULL), 0);
	live_start(&frozen, "");
	for (uint64_t i = 0; i < COUNT_OF(functions); i++) {
		const struct function *function = with_arguments_that_wait(&functions[i]);
		one_round(frozen.url, function, BROKER_FROZEN, i);
		waited += x.waited;
		/* Steps wait only in a handler of hlk_worker_run: test_client_live_steps_workers.c interrupts each of them. */
		if (!x.waited && (function != &functions[i] || (strstr(function->name, "_wait") && !strstr(function->name, "hlk_step_"))))
			fail_msg("%s did not wait", function->name);
	}
	assert_true(waited >= 127);
	live_kill(&frozen);
}

int main(void)
{
	static char mock[] = "mock://";
	static struct live real;
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_prestate(every_function_bears_every_place_and_its_limits, mock),
		cmocka_unit_test_prestate(every_function_bears_every_place_and_its_limits, real.url),
		cmocka_unit_test(a_signal_ends_every_function_that_waits_and_the_client_works_on),
	};
	memset(long_text, 't', LARGE);
	live_start(&real, "");
	ENSURE(chdir(real.dir) == 0); /* texts are paths, too */
	int failed = cmocka_run_group_tests(tests, NULL, NULL);
	live_kill(&real);
	return failed;
}
