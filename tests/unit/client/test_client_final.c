/* The client library at its ends: a broker that refuses the client for good, hlk_close with callbacks outstanding, and fork. */
#include <pthread.h>
#include <stdatomic.h>
#include <sys/syscall.h>
#include <sys/wait.h>

#include "tests/unit/client_world.h"

#include "clientlib/hillock_blob.h"

/* ---- final refusals ---- */

/* A thread that answers every new connection with one error, while the test's thread blocks. */
struct refuser { struct broker *b; pthread_t thread; struct msg error; _Atomic uint32_t logins; _Atomic bool stop; };

static void *refuse_all(void *arg)
{
	struct refuser *r = arg;
	while (!r->stop) {
		(void)poll(&(struct pollfd){ r->b->conn < 0 ? r->b->listener : r->b->conn, POLLIN, 0 }, 1, 2);
		if (!next_frame(r->b))
			continue;
		r->logins++;
		say(r->b, &r->error, 0, NULL);
		broker_cut(r->b);
	}
	return NULL;
}

static struct refuser *refuser_start(struct broker *b, enum err code, uint32_t item)
{
	struct refuser *r = calloc(1, sizeof *r);
	assert_non_null(r);
	r->b = b;
	r->error.kind = FRAME_ERROR;
	r->error.error = (struct msg_error){ .code = (uint16_t)code, .kind = FRAME_HELLO, .fatal = true, .item = item,
					     .text = span_str("go away") };
	assert_int_equal(pthread_create(&r->thread, NULL, refuse_all, r), 0);
	return r;
}

static uint32_t refuser_end(struct refuser *r)
{
	r->stop = true;
	assert_int_equal(pthread_join(r->thread, NULL), 0);
	uint32_t logins = r->logins;
	free(r);
	return logins;
}

static void evict(struct broker *b, enum err code)
{
	say(b, &(struct msg){ .kind = FRAME_GOODBYE, .goodbye = { .code = (uint16_t)code, .text = span_str("go away") } }, 0, NULL);
	broker_cut(b);
}

static struct hlk *open_with(const struct broker *b, const char *token_file, uint32_t backoff_max_ms)
{
	struct hlk *c = NULL;
	const struct hlk_options o = { .url = b->url, .token_file = token_file, .backoff_min_ms = 1, .backoff_max_ms = backoff_max_ms };
	assert_int_equal(hlk_open(&o, &c, NULL), HLK_OK);
	hlk_set_timeout(c, HLK_FOREVER);
	return c;
}

enum { WAITS = 12 };

static int wait_for_ever(struct hlk *c, int which)
{
	static const uint8_t digest[HLK_DIGEST_BYTES] = { 1 };
	struct log log = { .tasks = 0 };
	struct hlk_result result;
	struct hlk_answer answer;
	struct hlk_blob blob;
	char url[64];
	uint32_t transfer;
	switch (which) {
	case 0: return hlk_submit_wait(c, &(struct hlk_submit_options){ .type = "t.X" }, "x", 1, HLK_FOREVER, NULL, NULL);
	case 1: return hlk_await_wait(c, 7, HLK_FOREVER, &result);
	case 2: return hlk_await_updates_wait(c, 7, 0, HLK_FOREVER, &result);
	case 3: return hlk_publish_wait(c, hlk_topic_new(c, &(struct hlk_topic_options){ .type = "t.E" }, NULL), "x", 1, HLK_FOREVER, NULL);
	case 4: return hlk_call_wait(c, &(struct hlk_call_options){ .service = "t.S", .deadline_ms = 600000 }, "x", 1, &answer);
	case 5: return hlk_blob_put_wait(c, &(struct hlk_blob_source){ .data = "x", .size = 1 }, HLK_FOREVER, &blob, NULL);
	case 6: return hlk_blob_get_wait(c, digest, &(struct hlk_blob_sink){ .max = 1 }, HLK_FOREVER, NULL);
	case 7: return hlk_blob_put_url(c, &(struct hlk_blob){ .size = 1 }, NULL, HLK_FOREVER, url, sizeof url, &transfer);
	case 8: return hlk_queue_pause(c, "q", true);
	case 9: return hlk_worker_run(c, &(struct hlk_serve_options){ .type = "t.X", .task = on_task, .ctx = &log }, 0);
	case 10: return hlk_directory_list(c, NULL, NULL, NULL, NULL);
	default: return hlk_serve_wait(c, HLK_FOREVER);
	}
}

/* The session has ended when the wait starts, and the refusal of the next login arrives during the wait. A hang ends in SIGALRM. */
static void test_every_wait_ends_with_the_refusal_that_arrives_during_it(void **state)
{
	static const struct { enum err sent; uint32_t item; int code; } refusals[] = {
		{ ERR_PERMISSION, 0, HLK_PERMISSION }, { ERR_VERSION, 0, ERR_VERSION }, { ERR_RESOURCE_EXHAUSTED, 1, HLK_PERMISSION } };
	(void)state;
	for (size_t i = 0; i < (size_t)COUNT_OF(refusals) * WAITS; i++) {
		struct broker *b = broker_tcp();
		struct hlk *c = open_with(b, NULL, 60000);
		struct log log = { .tasks = 0 };
		welcome(b, c, false, 60000);
		evict(b, ERR_PERMISSION);
		UNTIL(c, !hlk_connected(c));
		struct refuser *r = refuser_start(b, refusals[i / WAITS].sent, refusals[i / WAITS].item);
		for (int again = 0; again < 2; again++) {
			assert_int_equal(wait_for_ever(c, (int)(i % WAITS)), refusals[i / WAITS].code);
			assert_non_null(strstr(hlk_last_error(c)->text, "go away"));
		}
		submit_some(c, 1, &log);
		hlk_close(c, HLK_FOREVER);
		assert_int_equal(log.code, HLK_CLOSED);
		assert_int_equal(refuser_end(r), 1);
		broker_free(b);
	}
}

static void test_a_displaced_client_loses_its_tasks_and_its_wait(void **state)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_with(b, NULL, 60000);
	struct log log = { .tasks = 0 };
	(void)state;
	serve(c, 1, false, &log);
	welcome(b, c, false, 60000);
	deliver(b, 1, 5, "x");
	UNTIL(c, log.tasks == 1);
	evict(b, ERR_DISPLACED);
	assert_int_equal(wait_for_ever(c, 1), HLK_DISPLACED);
	assert_int_equal(hlk_refused(c), HLK_DISPLACED);
	UNTIL(c, strstr(log.text, "lease-lost"));
	hlk_close(c, 0);
	broker_free(b);
}

static void write_file(const char *path, const char *text)
{
	FILE *f = fopen(path, "w");
	assert_non_null(f);
	assert_true(fputs(text, f) >= 0);
	assert_int_equal(fclose(f), 0);
}

static void test_a_refused_client_dials_again_only_when_its_token_has_changed(void **state)
{
	char path[] = "/tmp/test_client_final.XXXXXX";
	(void)state;
	assert_int_equal(close(mkstemp(path)), 0);
	for (int blocking = 0; blocking < 2; blocking++) {
		struct broker *b = broker_tcp();
		struct hlk *c = open_with(b, path, 60000);
		struct refuser *r = refuser_start(b, ERR_PERMISSION, 0);
		write_file(path, "old");
		assert_int_equal(hlk_ready_wait(c, HLK_FOREVER), HLK_PERMISSION);
		write_file(path, "old\n");
		for (int64_t end = now_ms() + 100; now_ms() < end;) /* the usual backoff would dial six times */
			assert_int_equal(hlk_run(c, 10), HLK_OK);
		assert_int_equal(hlk_ready_wait(c, HLK_FOREVER), HLK_PERMISSION);
		assert_int_equal(refuser_end(r), 1);
		write_file(path, "new");
		if (blocking) {
			(void)hlk_ready_wait(c, 0);
			assert_int_equal(hlk_refused(c), HLK_OK);
		}
		hear(b, c, FRAME_HELLO);
		assert_true(span_eq(b->msg.hello.token, span_str("new")));
		assert_int_equal(hlk_refused(c), HLK_OK);
		hlk_close(c, 0);
		broker_free(b);
	}
	assert_int_equal(unlink(path), 0);
}

static void test_a_renewed_token_is_shown_before_the_one_in_the_unchanged_file(void **state)
{
	char path[] = "/tmp/test_client_final.XXXXXX";
	struct buf spec = { 0 };
	(void)state;
	assert_int_equal(close(mkstemp(path)), 0);
	write_file(path, "hla1_01");
	struct broker *b = broker_tcp();
	struct hlk *c = open_with(b, path, 60000);
	welcome(b, c, false, 60000);
	hear(b, c, FRAME_REQUEST);
	access_info_encode(&spec, &(struct access_info){ .secret = span_str("hla1_02"), .lifetime_ms = 600000 });
	const struct span specs[] = { buf_span(&spec) };
	say(b, &(struct msg){ .kind = FRAME_REPLY, .reply = { .specs = specs, .spec_count = 1 } }, b->frame.correlation, NULL);
	evict(b, ERR_UNAVAILABLE);
	hear(b, c, FRAME_HELLO);
	assert_true(span_eq(b->msg.hello.token, span_str("hla1_02")));
	say(b, &(struct msg){ .kind = FRAME_ERROR, .error = { .code = ERR_PERMISSION, .fatal = true } }, 0, NULL);
	broker_cut(b);
	hear(b, c, FRAME_HELLO);
	assert_true(span_eq(b->msg.hello.token, span_str("hla1_01")));
	hlk_close(c, 0);
	broker_free(b);
	buf_free(&spec);
	assert_int_equal(unlink(path), 0);
}

static void test_a_program_that_only_makes_blocking_calls_tries_again_after_the_pause(void **state)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_with(b, NULL, 1);
	struct refuser *r = refuser_start(b, ERR_PERMISSION, 0);
	(void)state;
	for (int64_t end = now_ms() + PATIENCE_MS; r->logins < 2; (void)poll(NULL, 0, 1)) {
		assert_true(now_ms() < end);
		assert_int_equal(hlk_ready_wait(c, HLK_FOREVER), HLK_PERMISSION);
	}
	(void)refuser_end(r);
	hlk_close(c, 0);
	broker_free(b);
}

/* ---- hlk_close ---- */

struct ending { struct hlk *other; struct hlk_topic *topic, *other_topic; struct log log; uint32_t calls; };

/* Uses a task, a topic and the client beside, and tries to start something new. */
static void use_everything(struct hlk *c, int code, struct ending *e)
{
	struct hlk_task *task = e->log.kept[e->calls];
	assert_int_equal(code, HLK_CLOSED);
	assert_int_equal(hlk_task_info(task)->id, 10 + e->calls++);
	assert_memory_equal(hlk_task_info(task)->payload, "held", 4);
	assert_int_equal(hlk_release(task, 0), HLK_OK);
	assert_int_equal(hlk_publish(c, e->topic, "x", 1, NULL, NULL), HLK_CLOSED);
	assert_int_equal(hlk_await(c, 9, HLK_FOREVER, on_result, &e->log), HLK_CLOSED);
	assert_int_equal(hlk_publish(e->other, e->other_topic, "x", 1, NULL, NULL), HLK_OK);
}

static void end_submit(struct hlk *c, const struct hlk_confirmed *x, void *ctx) { use_everything(c, x->code, ctx); }
static void end_await(struct hlk *c, const struct hlk_result *x, void *ctx) { use_everything(c, x->code, ctx); }
static void end_publish(struct hlk *c, const struct hlk_published *x, void *ctx) { use_everything(c, x->code, ctx); }
static void end_call(struct hlk *c, const struct hlk_answer *x, void *ctx) { use_everything(c, x->code, ctx); }
static void end_blob(struct hlk *c, const struct hlk_blob_done *x, void *ctx) { use_everything(c, x->code, ctx); }

static void test_callbacks_at_close_find_everything_alive_and_what_they_settle_is_sent(void **state)
{
	enum { KINDS = 5 };
	static const uint8_t digest[HLK_DIGEST_BYTES] = { 1 };
	const struct hlk_topic_options topic = { .type = "t.E", .always = true };
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct hlk_head *head = hlk_head_new(&(struct hlk_submit_options){ .type = "t.Y" }, NULL);
	struct ending e = { .topic = hlk_topic_new(c, &topic, NULL) };
	uint32_t released = 0;
	(void)state;
	assert_int_equal(hlk_open(&(struct hlk_options){ .url = "mock://", .beside = c }, &e.other, NULL), HLK_OK);
	e.other_topic = hlk_topic_new(e.other, &topic, NULL);
	serve(c, KINDS, false, &e.log);
	welcome(b, c, false, 60000);
	for (uint32_t i = 0; i < KINDS; i++)
		deliver(b, 1, 10 + i, "held");
	UNTIL(c, e.log.tasks == KINDS);
	assert_int_equal(hlk_submit(c, head, "x", 1, end_submit, &e), HLK_OK);
	assert_int_equal(hlk_await(c, 7, HLK_FOREVER, end_await, &e), HLK_OK);
	assert_int_equal(hlk_publish(c, e.topic, "x", 1, end_publish, &e), HLK_OK);
	assert_int_equal(hlk_call(c, &(struct hlk_call_options){ .service = "t.S" }, "x", 1, end_call, &e, NULL), HLK_OK);
	assert_int_equal(hlk_blob_locate(c, digest, end_blob, &e, NULL), HLK_OK);
	hlk_head_free(head);
	hlk_close(c, 0);
	assert_int_equal(e.calls, KINDS);
	do {
		UNTIL(e.other, next_frame(b));
		for (uint32_t i = 0; b->msg.kind == FRAME_REPORT && i < b->msg.report.count; i++)
			released += b->msg.report.items[i].verb == REPORT_RELEASE;
	} while (b->msg.kind != FRAME_GOODBYE);
	assert_int_equal(released, KINDS);
	hlk_close(e.other, 0);
	broker_free(b);
}

/* ---- fork ---- */

static void test_a_child_that_keeps_the_descriptors_neither_wakes_the_parent_nor_keeps_its_connection(void **state)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	int gate[2];
	char byte;
	(void)state;
	welcome(b, c, false, 60000);
	assert_int_equal(pipe(gate), 0);
	pid_t child = (pid_t)syscall(SYS_clone, SIGCHLD, 0, 0, 0, 0); /* runs no fork handlers */
	if (child == 0)
		_exit(close(gate[1]) != 0 || read(gate[0], &byte, 1) != 0);
	int old = dup(b->conn);
	evict(b, ERR_UNAVAILABLE);
	welcome(b, c, true, 60000);
	UNTIL(c, recv(old, &byte, 1, MSG_DONTWAIT) == 0);
	assert_int_equal(shutdown(old, SHUT_WR), 0);
	UNTIL(c, poll(&(struct pollfd){ hlk_fd(c), POLLIN, 0 }, 1, 20) == 0);
	assert_true(close(gate[1]) == 0 && waitpid(child, NULL, 0) == child && close(gate[0]) == 0 && close(old) == 0);
	hlk_close(c, 0);
	broker_free(b);
}

static bool child_is_refused(struct hlk *c, const struct log *log)
{
	struct hlk *other = NULL;
	bool refused = hlk_run(c, HLK_FOREVER) == HLK_CLOSED && hlk_process(c) == HLK_CLOSED && hlk_flush(c) == HLK_CLOSED && !hlk_connected(c) &&
		       hlk_open(&(struct hlk_options){ .url = "mock://", .beside = c }, &other, NULL) == HLK_INVALID_INPUT;
	refused = refused && hlk_progress(log->kept[0], 0.5, "") == HLK_CLOSED && hlk_extend(log->kept[0], 1) == HLK_CLOSED &&
		  hlk_yield(log->kept[0], "x", 1) == HLK_CLOSED && hlk_complete(log->kept[0], "x", 1) == HLK_CLOSED;
	for (int i = 0; i < WAITS; i++)
		refused = refused && wait_for_ever(c, i) == HLK_CLOSED && strstr(hlk_last_error(c)->text, "fork");
	hlk_close(c, HLK_FOREVER);
	return refused && log->refusals == 0 && hlk_connect("mock://", PATIENCE_MS, &other, NULL) == HLK_OK;
}

static void fork_in_handler(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct log *log = ctx;
	int status;
	on_task(c, task, log);
	submit_some(c, 1, log);
	pid_t child = fork();
	if (child == 0) {
		(void)alarm(PATIENCE_MS / 1000);
		_exit(!child_is_refused(c, log));
	}
	assert_int_equal(waitpid(child, &status, 0), child);
	assert_int_equal(status, 0);
}

static void test_a_child_that_is_forked_in_a_handler_gets_errors_and_sends_nothing(void **state)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct log log = { .tasks = 0 };
	(void)state;
	assert_int_equal(hlk_serve(c, &(struct hlk_serve_options){ .type = "t.X", .task = fork_in_handler, .ctx = &log }, NULL), HLK_OK);
	welcome(b, c, false, 60000);
	deliver(b, 1, 5, "x");
	hear(b, c, FRAME_SUBMIT);
	confirm(b, b->msg.submit.producer, (struct confirm_run){ 1, 51, 1, ERR_OK, 0, 0 }, NULL);
	UNTIL(c, log.confirms == 1);
	while (next_frame(b))
		assert_true(b->msg.kind != FRAME_SUBMIT && b->msg.kind != FRAME_GOODBYE);
	hlk_close(c, 0);
	broker_free(b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_every_wait_ends_with_the_refusal_that_arrives_during_it),
		cmocka_unit_test(test_a_displaced_client_loses_its_tasks_and_its_wait),
		cmocka_unit_test(test_a_refused_client_dials_again_only_when_its_token_has_changed),
		cmocka_unit_test(test_a_renewed_token_is_shown_before_the_one_in_the_unchanged_file),
		cmocka_unit_test(test_a_program_that_only_makes_blocking_calls_tries_again_after_the_pause),
		cmocka_unit_test(test_callbacks_at_close_find_everything_alive_and_what_they_settle_is_sent),
		cmocka_unit_test(test_a_child_that_keeps_the_descriptors_neither_wakes_the_parent_nor_keeps_its_connection),
		cmocka_unit_test(test_a_child_that_is_forked_in_a_handler_gets_errors_and_sends_nothing),
	};
	(void)alarm(30);
	return cmocka_run_group_tests(tests, NULL, NULL);
}
