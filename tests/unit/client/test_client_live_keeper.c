/* While a callback blocks under hlk_worker_run, the session goes on, and no callback runs on another thread. A second client with a loop
 * of its own looks at the broker from inside the handler. Under TSan this also shows that the keeper shares nothing without the lock. */
#include "live_world.h"

struct scene {
	const char *url;
	struct hlk *worker, *observer, *beside;
	pthread_t owner;
	bool in_handler;
	uint64_t tasks[4];
	uint32_t runs, signals, settled, parts;
	struct log log;
};

#define EVENTUALLY(condition)                                        \
	for (int64_t end_ = now_ms() + PATIENCE_MS; !(condition);) { \
		assert_true(now_ms() < end_);                        \
		(void)poll(NULL, 0, 2);                              \
	}

struct seen { char state[32], progress[32]; uint32_t acquired; };

static void take_row(const struct hlk_task_row *row, void *ctx)
{
	struct seen *seen = ctx;
	(void)snprintf(seen->state, sizeof seen->state, "%s", row->state);
	(void)snprintf(seen->progress, sizeof seen->progress, "%s", row->progress_text ? row->progress_text : "");
	seen->acquired = row->acquired;
}

static struct seen look(const struct scene *s, uint64_t task)
{
	struct seen seen = { .acquired = 0 };
	OK(hlk_task_show(s->observer, task, take_row, &seen));
	return seen;
}

static bool is(const struct scene *s, uint64_t task, const char *state)
{
	const struct seen seen = look(s, task);
	return strcmp(seen.state, state) == 0;
}

static bool shows(const struct scene *s, uint64_t task, const char *progress)
{
	const struct seen seen = look(s, task);
	return strcmp(seen.progress, progress) == 0;
}

static uint32_t connections(struct hlk *c)
{
	struct hlk *locked = shared_enter(c);
	uint32_t lost = c->holder.connection;
	shared_leave(locked, HLK_OK);
	return lost;
}

/* Returns once the library has connected again. */
static void cut(struct hlk *c)
{
	struct hlk *locked = shared_enter(c);
	uint32_t before = connections(c);
	assert_int_equal(shutdown(c->link.fd, SHUT_RDWR), 0);
	shared_leave(locked, HLK_OK);
	EVENTUALLY(connections(c) != before && hlk_connected(c));
}

static void called(struct scene *s, const char *what)
{
	assert_true(pthread_equal(pthread_self(), s->owner));
	assert_false(s->in_handler);
	if (!strstr(s->log.text, what))
		note(&s->log, what);
}

static void state_changed(struct hlk *c, bool connected, const char *detail, void *ctx)
{
	(void)c;
	called(ctx, connected ? detail : "down");
}

static void begin(struct scene *s, void **state, const char *type, int tasks)
{
	*s = (struct scene){ .url = *state, .owner = pthread_self(), .observer = live_client(*state) };
	const struct hlk_options o = { .url = s->url, .backoff_min_ms = 1, .backoff_max_ms = 20, .state = state_changed, .ctx = s };
	OK(hlk_open(&o, &s->worker, NULL));
	OK(hlk_ready_wait(s->worker, PATIENCE_MS));
	for (int i = 0; i < tasks; i++)
		s->tasks[i] = live_submit(s->observer, type);
}

static void end(struct scene *s)
{
	hlk_close(s->beside, PATIENCE_MS);
	hlk_close(s->worker, PATIENCE_MS);
	hlk_close(s->observer, 0);
}

static void run(struct scene *s, struct hlk_serve_options o, uint64_t count)
{
	o.ctx = s;
	OK(hlk_worker_run(s->worker, &o, count));
}

/* ---- the session ---- */

static void quick_then_long(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct scene *s = ctx;
	if (++s->runs == 3) {
		const char *broker = hlk_broker(c);
		s->in_handler = true;
		assert_int_equal(hlk_progress(task, 2, NULL), HLK_INVALID_INPUT);
		EVENTUALLY(is(s, s->tasks[1], "done") && is(s, s->tasks[2], "started"));
		cut(c);
		OK(hlk_progress(task, 0.5, "half"));
		EVENTUALLY(shows(s, s->tasks[2], "half"));
		assert_string_equal(broker, hlk_broker(s->observer));
		assert_non_null(strstr(hlk_last_error(c)->text, "progress"));
		s->in_handler = false;
	}
	OK(hlk_complete(task, "", 0));
}

static void reports_leave_and_the_session_resumes_under_a_handler(void **state)
{
	struct scene s;
	begin(&s, state, "resume", 3);
	run(&s, (struct hlk_serve_options){ .type = "resume", .credit = 4, .task = quick_then_long }, 3);
	assert_string_equal(s.log.text, "new session down resumed ");
	assert_true(is(&s, s.tasks[2], "done"));
	assert_int_equal(look(&s, s.tasks[2]).acquired, 1);
	end(&s);
}

static void block_in_confirm(struct hlk *c, const struct hlk_confirmed *answer, void *ctx)
{
	(void)ctx;
	cut(c);
	OK(answer->code);
	hlk_stop(c);
}

static void a_callback_that_is_no_handler_may_block_too(void **state)
{
	struct scene s;
	begin(&s, state, "none", 0);
	struct hlk_head *head = hlk_head_new(&(struct hlk_submit_options){ .type = "other" }, NULL);
	OK(hlk_submit(s.worker, head, "", 0, block_in_confirm, &s));
	run(&s, (struct hlk_serve_options){ .type = "none", .task = quick_then_long }, 0);
	assert_string_equal(s.log.text, "new session down resumed ");
	hlk_head_free(head);
	end(&s);
}

/* ---- signals ---- */

static void settle_at_signal(struct hlk *c, struct hlk_task *task, const char *signal, void *ctx)
{
	struct scene *s = ctx;
	(void)c;
	assert_true(pthread_equal(pthread_self(), s->owner));
	assert_string_equal(signal, "cancel");
	s->signals++;
	OK(hlk_confirm_cancel(task));
}

static void count_settled(struct hlk *c, uint64_t task, uint32_t attempt, int code, void *ctx)
{
	struct scene *s = ctx;
	(void)c, (void)task, (void)attempt;
	OK(code);
	s->settled++;
	called(s, "settled");
}

static void until_cancelled(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct scene *s = ctx;
	(void)c;
	assert_false(hlk_task_cancelled(task));
	OK(hlk_task_cancel(s->observer, s->tasks[0], "enough"));
	EVENTUALLY(hlk_task_cancelled(task));
	assert_memory_equal(hlk_task_info(task)->payload, "x", 1);
	OK(hlk_confirm_cancel(task));
}

static void a_cancel_reaches_a_handler_and_its_signal_callback_may_settle_the_task(void **state)
{
	for (uint32_t with_callback = 0; with_callback < 2; with_callback++) {
		struct scene s;
		begin(&s, state, "cancel", 1);
		hlk_on_settled(s.worker, count_settled, &s);
		run(&s, (struct hlk_serve_options){ .type = "cancel", .task = until_cancelled, .signal = with_callback ? settle_at_signal : NULL }, 1);
		assert_int_equal(s.signals, with_callback);
		assert_int_equal(s.settled, 1);
		assert_true(is(&s, s.tasks[0], "cancelled"));
		end(&s);
	}
}

static void stop_while_running(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct scene *s = ctx;
	s->runs++;
	s->tasks[2] = live_submit(s->observer, "stop");
	EVENTUALLY(is(s, s->tasks[2], "leased"));
	hlk_stop(c);
	EVENTUALLY(is(s, s->tasks[1], "ready") && is(s, s->tasks[2], "ready"));
	OK(hlk_complete(task, "", 0));
}

static void a_stop_returns_the_tasks_that_wait_behind_a_long_one(void **state)
{
	struct scene s;
	begin(&s, state, "stop", 2);
	run(&s, (struct hlk_serve_options){ .type = "stop", .credit = 4, .task = stop_while_running }, 0);
	assert_int_equal(s.runs, 1);
	assert_true(is(&s, s.tasks[0], "done"));
	end(&s);
}

/* ---- every other callback ---- */

static void got_confirm(struct hlk *c, const struct hlk_confirmed *answer, void *ctx)
{
	(void)c;
	OK(answer->code);
	called(ctx, "confirm");
}

static void got_published(struct hlk *c, const struct hlk_published *published, void *ctx)
{
	(void)c;
	OK(published->code);
	called(ctx, "published");
}

static void got_event(struct hlk *c, const struct hlk_event *event, void *ctx)
{
	(void)c;
	assert_memory_equal(event->payload, "news", 4);
	called(ctx, "event");
}

static void got_subscribed(struct hlk *c, uint32_t id, int code, const struct hlk_subscription_counts *counts, void *ctx)
{
	(void)c, (void)id, (void)counts;
	OK(code);
	called(ctx, "subscribed");
}

static void got_result(struct hlk *c, const struct hlk_result *result, void *ctx)
{
	(void)c;
	called(ctx, result->code == HLK_TIMEOUT ? "late" : result->state);
}

static void got_answer(struct hlk *c, const struct hlk_answer *answer, void *ctx)
{
	(void)c;
	called(ctx, hlk_error_name(answer->code));
}

static void got_change(struct hlk *c, uint32_t watch, enum hlk_change kind, const struct hlk_entry_row *row, void *ctx)
{
	(void)c, (void)watch, (void)row;
	called(ctx, kind == HLK_CHANGE_REFUSED ? "unwatched" : "change");
}

static void got_binding(struct hlk *c, uint32_t binding, enum hlk_binding_state to, uint32_t legs, void *ctx)
{
	(void)c, (void)binding, (void)to, (void)legs;
	called(ctx, "binding");
}

static void got_blob(struct hlk *c, const struct hlk_blob_done *done, void *ctx)
{
	(void)c;
	OK(done->code);
	called(ctx, done->blob.size == 6 ? "streamed" : done->blob.size == 3 ? "written" : "uploaded");
}

static int64_t read_stream(void *ctx, uint64_t offset, void *out, size_t room)
{
	called(ctx, "read");
	assert_true(room >= 6);
	memcpy(out, "stream", 6);
	return offset == 0 ? 6 : 0;
}

static int write_stream(struct hlk *c, uint64_t offset, const void *data, size_t size, void *ctx)
{
	(void)c, (void)offset, (void)data, (void)size;
	called(ctx, "write");
	return HLK_OK;
}

static void got_token(int code, const struct hlk_access_row *row, void *ctx)
{
	(void)code, (void)row;
	called(ctx, "token");
}

static void ask_for_everything(struct hlk *c, struct scene *s, struct hlk_topic *topic)
{
	struct hlk_blob blob;
	struct hlk_head *head = hlk_head_new(&(struct hlk_submit_options){ .type = "other" }, NULL);
	OK(hlk_blob_put_wait(s->observer, &(struct hlk_blob_source){ .data = "abc", .size = 3 }, PATIENCE_MS, &blob, NULL));
	OK(hlk_submit(c, head, "", 0, got_confirm, s));
	OK(hlk_publish(c, topic, "", 0, got_published, s));
	OK(hlk_subscribe(c, &(struct hlk_subscribe_options){ .pattern = "news", .event = got_event, .state = got_subscribed, .ctx = s }, NULL));
	OK(hlk_await(c, s->tasks[1], HLK_FOREVER, got_result, s));
	OK(hlk_await(c, s->tasks[2], 1, got_result, s));
	OK(hlk_call(c, &(struct hlk_call_options){ .service = "all", .type = "hillock.Ping" }, "", 0, got_answer, s, NULL));
	OK(hlk_call(c, &(struct hlk_call_options){ .service = "absent", .wait = true }, "", 0, got_answer, s, NULL));
	OK(hlk_directory_watch(c, "all", NULL, got_change, s, NULL));
	OK(hlk_directory_watch(c, "all", "not a predicate (", got_change, s, NULL));
	OK(hlk_bind(c, &(struct hlk_bind_options){ .service = "all", .state = got_binding, .ctx = s }, NULL));
	OK(hlk_blob_put(c, &(struct hlk_blob_source){ .data = "bytes", .size = 5 }, got_blob, s, NULL));
	OK(hlk_blob_put(c, &(struct hlk_blob_source){ .read = read_stream, .read_ctx = s }, got_blob, s, NULL));
	OK(hlk_blob_get(c, blob.digest, &(struct hlk_blob_sink){ .write = write_stream, .write_ctx = s }, got_blob, s, NULL));
	OK(hlk_access_token_ask(c, NULL, got_token, s));
	hlk_head_free(head);
}

static bool has_arrived(struct hlk *c, enum frame_kind kind)
{
	struct hlk *locked = shared_enter(c);
	const struct buf *later = &c->handlers.later;
	bool found = false;
	for (size_t at = 0; at < later->len && !found; at += 8) {
		struct frame frame;
		size_t used, need;
		char text[128];
		found = frame_decode(span_of(later->data + at, later->len - at), LIMIT_FRAME_BYTES, &frame, &used, &need, text) == ERR_OK &&
			frame.kind == kind;
	}
	shared_leave(locked, HLK_OK);
	return found;
}

static void cause_everything(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct scene *s = ctx;
	struct hlk_topic *own = hlk_topic_new(c, &(struct hlk_topic_options){ .type = "own" }, NULL);
	struct hlk_topic *news = hlk_topic_new(s->observer, &(struct hlk_topic_options){ .type = "news", .always = true }, NULL);
	s->in_handler = true;
	s->tasks[1] = live_submit(s->observer, "other");
	s->tasks[2] = live_submit(s->observer, "other");
	OK(hlk_task_cancel(s->observer, s->tasks[1], "enough"));
	ask_for_everything(c, s, own);
	OK(hlk_complete(task, "", 0));
	EVENTUALLY(hlk_publish_wait(s->observer, news, "news", 4, PATIENCE_MS, NULL) == HLK_OK && has_arrived(c, FRAME_EVENTS));
	EVENTUALLY(is(s, s->tasks[0], "done"));
	EVENTUALLY(has_arrived(c, FRAME_ANSWER) && has_arrived(c, FRAME_BLOB_DATA) && has_arrived(c, FRAME_RESULTS));
	cut(c);
	hlk_topic_free(own);
	hlk_topic_free(news);
	s->in_handler = false;
}

static void no_callback_runs_under_a_handler_and_none_is_lost(void **state)
{
	static const char *const expected[] = { "confirm", "published", "subscribed", "event", "cancelled", "late", "OK", "NETWORK", "change",
						"unwatched", "binding", "uploaded", "read", "streamed", "write", "written", "token", "settled" };
	struct scene s;
	begin(&s, state, "all", 1);
	hlk_on_settled(s.worker, count_settled, &s);
	run(&s, (struct hlk_serve_options){ .type = "all", .task = cause_everything }, 1);
	for (size_t i = 0; i < COUNT_OF(expected); i++)
		UNTIL(s.worker, strstr(s.log.text, expected[i]));
	end(&s);
}

/* ---- a client beside the worker ---- */

enum { PARTS = 300 };

static void count_part(struct hlk *c, const struct hlk_confirmed *answer, void *ctx)
{
	struct scene *s = ctx;
	(void)c;
	OK(answer->code);
	assert_true(pthread_equal(pthread_self(), s->owner));
	s->parts++;
}

static void split(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct scene *s = ctx;
	struct hlk_head *head = hlk_head_new(&(struct hlk_submit_options){ .type = "part" }, NULL);
	OK(hlk_open(&(struct hlk_options){ .url = s->url, .window = 16, .beside = c }, &s->beside, NULL));
	for (int i = 0; i < PARTS; i++)
		EVENTUALLY(hlk_submit(s->beside, head, "", 0, count_part, s) == HLK_OK);
	hlk_head_free(head);
	OK(hlk_complete(task, "", 0));
}

static void a_handler_submits_more_than_a_window_through_a_client_beside(void **state)
{
	for (int event_loop = 0; event_loop < 2; event_loop++) {
		struct scene s;
		const struct hlk_serve_options o = { .type = "split", .task = split, .ctx = &s };
		begin(&s, state, "split", 1);
		OK(event_loop ? hlk_serve(s.worker, &o, NULL) : hlk_worker_run(s.worker, &o, 1));
		UNTIL(s.worker, s.parts == PARTS);
		end(&s);
	}
}

/* ---- fork ---- */

static void fork_and_use(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct scene *s = ctx;
	for (int i = 0; i < 20; i++) {
		int status = -1;
		OK(hlk_progress(task, 0, "forking")); /* so that the keeper is at work */
		pid_t child = fork();
		if (child == 0)
			_exit(hlk_flush(c) == HLK_OK);
		assert_int_equal(waitpid(child, &status, 0), child);
		assert_int_equal(status, 0);
	}
	EVENTUALLY(shows(s, s->tasks[0], "forking"));
	OK(hlk_complete(task, "", 0));
}

static void the_child_of_a_handler_gets_an_error_and_does_not_hang(void **state)
{
	struct scene s;
	begin(&s, state, "fork", 1);
	run(&s, (struct hlk_serve_options){ .type = "fork", .task = fork_and_use }, 1);
	assert_string_equal(s.log.text, "new session ");
	assert_true(is(&s, s.tasks[0], "done"));
	end(&s);
}

int main(void)
{
	struct live b;
	live_start(&b, "");
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_prestate(reports_leave_and_the_session_resumes_under_a_handler, b.url),
		cmocka_unit_test_prestate(a_callback_that_is_no_handler_may_block_too, b.url),
		cmocka_unit_test_prestate(a_cancel_reaches_a_handler_and_its_signal_callback_may_settle_the_task, b.url),
		cmocka_unit_test_prestate(a_stop_returns_the_tasks_that_wait_behind_a_long_one, b.url),
		cmocka_unit_test_prestate(no_callback_runs_under_a_handler_and_none_is_lost, b.url),
		cmocka_unit_test_prestate(a_handler_submits_more_than_a_window_through_a_client_beside, b.url),
		cmocka_unit_test_prestate(the_child_of_a_handler_gets_an_error_and_does_not_hang, b.url),
	};
	int failed = cmocka_run_group_tests(tests, NULL, NULL);
	live_kill(&b);
	return failed;
}
