/* tests/unit/client/test_client_live.c: what hillock.h promises of deadlines, credit, back-pressure, event loops and costs. Against a real
 * broker, and against mock:// where one client is enough. */
#include <dirent.h>
#include <malloc.h>

#include "live_world.h"

static struct live real;
static char big[600000];

static void complete(struct hlk *c, struct hlk_task *task, void *ctx)
{
	(void)c;
	((struct log *)ctx)->tasks++;
	OK(hlk_complete(task, "", 0));
}

static void keep(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct log *log = ctx;
	(void)c;
	log->kept[log->tasks++ % 8] = task;
}

static void pong(struct hlk *c, struct hlk_call *call, void *ctx)
{
	(void)c, (void)ctx;
	OK(hlk_answer(call, "pong", 4));
}

static void answered(struct hlk *c, const struct hlk_answer *answer, void *ctx)
{
	struct log *log = ctx;
	(void)c;
	log->last += answer->more;
	log->results += !answer->more;
	log->code = answer->code;
}

static uint32_t serve_as(struct hlk *c, struct hlk_serve_options o)
{
	uint32_t entry = 0;
	OK(hlk_serve(c, &o, &entry));
	OK(hlk_serve_wait(c, PATIENCE_MS));
	return entry;
}

static int outcome(struct hlk *c, uint64_t task)
{
	struct hlk_result result;
	OK(hlk_await_wait(c, task, PATIENCE_MS, &result));
	return result.code;
}

static uint32_t files_in(const char *path)
{
	uint32_t count = 0;
	DIR *dir = opendir(path);
	ENSURE(dir != NULL);
	while (readdir(dir))
		count++;
	(void)closedir(dir);
	return count;
}

/* ---- deadlines ---- */

static void a_deadline_counts_from_the_call_however_long_the_loop_was_idle(void **state)
{
	struct hlk *c = live_client(*state);
	struct log log = { .tasks = 0 };
	(void)serve_as(c, (struct hlk_serve_options){ .type = "idle", .call = pong });
	c->now_ms -= 60000;
	OK(hlk_call(c, &(struct hlk_call_options){ .service = "idle" }, "", 0, answered, &log, NULL));
	UNTIL(c, log.results == 1);
	OK(log.code);
	hlk_close(c, 0);
}

static void die_and_stop(struct hlk *c, struct hlk_task *task, void *ctx)
{
	live_kill(ctx);
	OK(hlk_complete(task, big, sizeof big));
	hlk_stop(c);
}

static void a_stopped_worker_returns_although_nobody_takes_its_large_result(void **state)
{
	struct live b;
	(void)state;
	live_start(&b, "");
	struct hlk *c = live_client(b.url);
	(void)live_submit(c, "t");
	hlk_set_timeout(c, 100);
	OK(hlk_worker_run(c, &((struct hlk_serve_options){ .type = "t", .task = die_and_stop, .ctx = &b }), 0));
	hlk_close(c, 0);
}

static void what_was_awaited_ends_with_a_code_at_another_store(void **state)
{
	struct log log = { .tasks = 0 };
	struct live a;
	char urls[160];
	live_start(&a, "");
	hlk_close(live_client(a.url), 0);
	(void)snprintf(urls, sizeof urls, "%s,%s", a.url, (const char *)*state);
	struct hlk *c = live_client(urls);
	hlk_on_result(c, on_result, &log);
	OK(hlk_await(c, live_submit(c, "mine"), HLK_FOREVER, on_result, &log));
	OK(hlk_submit_wait(c, &((struct hlk_submit_options){ .type = "mine", .want_result = true }), "", 0, PATIENCE_MS, NULL, NULL));
	live_kill(&a);
	UNTIL(c, log.results == 2);
	assert_int_equal(log.code, HLK_FOREIGN);
	assert_string_equal(log.text, "unknown unknown ");
	hlk_close(c, 0);
}

/* ---- credit and declarations ---- */

static void a_refused_entry_or_description_costs_nothing_else(void **state)
{
	struct hlk *c = live_client(*state);
	struct log log = { .tasks = 0 };
	const struct hlk_serve_options typo = { .type = "typo", .task = complete, .params = "model=llama 3 8b" };
	uint32_t entry = serve_as(c, (struct hlk_serve_options){ .type = "good", .task = complete, .ctx = &log });
	for (int i = 0; i < 4; i++) {
		uint64_t task = live_submit(c, "good");
		OK(i % 2 ? hlk_serve(c, &typo, NULL) : hlk_serve_describe(c, entry, &typo));
		assert_int_equal(hlk_serve_wait(c, PATIENCE_MS), HLK_INVALID_INPUT);
		OK(outcome(c, task));
		net_fail(c, HLK_NETWORK, "cut");
		OK(outcome(c, live_submit(c, "good")));
	}
	hlk_close(c, 0);
}

static void one_credit_is_one_task_for_all_types_of_a_pool_however_they_are_described(void **state)
{
	static const char *const types[] = { "pool.a", "pool.b" };
	struct hlk *c = live_client(*state);
	struct log log = { .tasks = 0 };
	uint32_t entry = 0;
	for (int i = 0; i < 8; i++)
		(void)live_submit(c, types[i % 2]);
	for (int i = 0; i < 2; i++)
		entry = serve_as(c, (struct hlk_serve_options){ .type = types[i], .task = keep, .ctx = &log, .pool = 1 });
	for (uint32_t i = 0; i < 8; i++) {
		UNTIL(c, log.tasks > i);
		live_sync(c);
		assert_int_equal(log.tasks, i + 1);
		OK(hlk_complete(log.kept[i], "", 0));
		OK(hlk_flush(c));
		(void)poll(NULL, 0, 5); /* the next one is on its way */
		OK(hlk_serve_describe(c, entry, &(struct hlk_serve_options){ .cost = i + 1 }));
		OK(hlk_flush(c));
	}
	hlk_close(c, 0);
}

static void count_event(struct hlk *c, const struct hlk_event *event, void *ctx)
{
	(void)c, (void)event;
	((struct log *)ctx)->results++;
}

static void the_credit_of_a_subscription_outlives_a_cut(void **state)
{
	struct hlk *c = live_client(*state), *p = live_client(*state);
	struct log log = { .tasks = 0 };
	const struct hlk_subscribe_options o = { .pattern = "news", .manual_credit = true, .event = count_event, .ctx = &log };
	struct hlk_topic *topic = hlk_topic_new(p, &(struct hlk_topic_options){ .type = "news" }, NULL);
	struct hlk_published published;
	uint32_t id = 0;
	OK(hlk_subscribe_wait(c, &o, PATIENCE_MS, &id));
	OK(hlk_subscription_credit(c, id, 3));
	for (uint32_t i = 1; i <= 5; i++) {
		net_fail(c, HLK_NETWORK, "cut");
		live_sync(c);
		OK(hlk_publish_wait(p, topic, "x", 1, PATIENCE_MS, &published));
		live_sync(c);
		assert_int_equal(log.results, MIN_OF(i, 3u));
	}
	hlk_topic_free(topic);
	hlk_close(c, 0);
	hlk_close(p, 0);
}

static void a_run_leaves_no_entry_behind(void **state)
{
	struct hlk *c = live_client(*state);
	struct log log = { .tasks = 0 };
	for (int i = 0; i < 20; i++) {
		(void)live_submit(c, "runs");
		OK(hlk_worker_run(c, &((struct hlk_serve_options){ .type = "runs", .task = complete, .ctx = &log }), 1));
	}
	live_sync(c);
	assert_int_equal(log.tasks, 20);
	assert_int_equal(c->worker.entry_count, 0);
	hlk_close(c, 0);
}

/* ---- back-pressure ---- */

#define AGAIN_UNTIL_OK(call)                                                      \
	for (int64_t end_ = now_ms() + PATIENCE_MS, code_; (code_ = (call)) != HLK_OK;) \
	assert_true(code_ == HLK_AGAIN && now_ms() < end_)

static void say_much(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct hlk_head *head = hlk_head_new(&(struct hlk_submit_options){ .type = "part" }, NULL);
	for (int i = 0; i < 10000; i++)
		AGAIN_UNTIL_OK(hlk_submit(c, head, "x", 1, on_confirm, ctx));
	for (int i = 0; i < 360; i++)
		AGAIN_UNTIL_OK(hlk_yield(task, big, 200000));
	assert_memory_equal(hlk_task_info(task)->payload, "x", 1);
	hlk_head_free(head);
	complete(c, task, ctx);
}

static void a_handler_says_more_than_may_be_under_way(void **state)
{
	for (int loop = 0; loop < 2; loop++) {
		struct hlk *c = live_client(*state);
		struct log log = { .tasks = 0 };
		const struct hlk_serve_options o = { .type = "much", .task = say_much, .ctx = &log };
		uint64_t task = live_submit(c, "much");
		OK(loop ? hlk_serve(c, &o, NULL) : hlk_worker_run(c, &o, 1));
		UNTIL(c, log.tasks == 1);
		OK(outcome(c, task));
		assert_int_equal(log.confirms, 10000);
		hlk_close(c, 0);
	}
}

static void yield_what_is_not_there(struct hlk *c, struct hlk_task *task, void *ctx)
{
	OK(hlk_yield_payload(task, &((struct hlk_payload){ .kind = HLK_BLOB, .size = 9, .blob = { { 7 }, 9 } })));
	complete(c, task, ctx);
}

static void a_refused_yield_fails_the_attempt(void **state)
{
	struct hlk *c = live_client(*state);
	struct log log = { .tasks = 0 };
	(void)serve_as(c, (struct hlk_serve_options){ .type = "yield", .task = yield_what_is_not_there, .ctx = &log });
	assert_int_not_equal(outcome(c, live_submit(c, "yield")), HLK_OK);
	hlk_close(c, 0);
}

static void keep_call(struct hlk *c, struct hlk_call *call, void *ctx)
{
	(void)c;
	*(struct hlk_call **)ctx = call;
}

static void a_slow_caller_slows_its_stream_and_gets_all_of_it(void **state)
{
	enum { PARTS = 1000 };
	struct hlk *c = live_client(*state), *holder = live_client(*state);
	struct hlk_call *call = NULL;
	struct log log = { .tasks = 0 };
	uint32_t sent = 0;
	(void)serve_as(holder, (struct hlk_serve_options){ .type = "stream", .call = keep_call, .ctx = &call });
	OK(hlk_call(c, &((struct hlk_call_options){ .service = "stream", .stream = true, .deadline_ms = 120000 }), "", 0, answered, &log, NULL));
	OK(hlk_flush(c));
	UNTIL(holder, call && hlk_call_wanted(call));
	for (; sent < PARTS && hlk_answer_part(call, big, 100000) == HLK_OK; sent++)
		live_sync(holder);
	assert_in_range(sent, 1, PARTS - 1);
	for (; sent < PARTS; sent++)
		UNTIL(holder, hlk_process(c) == HLK_OK && hlk_answer_part(call, big, 100000) == HLK_OK);
	OK(hlk_answer(call, "", 0));
	UNTIL(c, hlk_process(holder) == HLK_OK && log.results == 1);
	OK(log.code);
	assert_int_equal(log.last, PARTS);
	hlk_close(c, 0);
	hlk_close(holder, 0);
}

/* ---- event loops ---- */

static void whatever_is_to_be_sent_wakes_a_poll(void **state)
{
	struct hlk *c = live_client(*state);
	struct hlk_topic *topic = hlk_topic_new(c, &((struct hlk_topic_options){ .type = "wake", .always = true }), NULL);
	struct pollfd p = { hlk_fd(c), POLLIN, 0 };
	struct log log = { .tasks = 0 };
	for (int what = 0; what < 5; what++) {
		while (poll(&p, 1, 20) > 0)
			OK(hlk_process(c));
		if (what == 0)
			submit_some(c, 1, &log);
		else if (what == 1)
			OK(hlk_publish(c, topic, "", 0, NULL, NULL));
		else if (what == 2)
			OK(hlk_await(c, 1, HLK_FOREVER, on_result, &log));
		else if (what == 3)
			OK(hlk_call(c, &(struct hlk_call_options){ .service = "wake" }, "", 0, answered, &log, NULL));
		else
			OK(hlk_serve(c, &((struct hlk_serve_options){ .type = "wake", .call = pong }), NULL));
		assert_int_equal(poll(&p, 1, 0), 1);
	}
	hlk_topic_free(topic);
	hlk_close(c, 0);
}

static void a_hundred_thousand_awaits_are_answered(void **state)
{
	struct hlk *c = live_client(*state);
	struct log log = { .tasks = 0 };
	for (uint64_t i = 0; i < 100000; i++)
		OK(hlk_await(c, 1000000 + i, 600000, on_result, &log));
	UNTIL(c, log.results == 100000);
	assert_int_equal(log.code, HLK_NOT_FOUND);
	hlk_close(c, 0);
}

static void unwatch(struct hlk *c, uint32_t watch, enum hlk_change kind, const struct hlk_entry_row *row, void *ctx)
{
	(void)row;
	if (kind != HLK_CHANGE_JOINED)
		return;
	((struct log *)ctx)->results++;
	OK(hlk_directory_unwatch(c, watch));
	OK(hlk_flush(c));
}

static void a_watch_ends_in_its_own_callback(void **state)
{
	struct hlk *c = live_client(*state);
	struct log log = { .tasks = 0 };
	for (int i = 0; i < 3; i++)
		(void)serve_as(c, (struct hlk_serve_options){ .type = "watched", .call = pong });
	OK(hlk_directory_watch(c, "watched", NULL, unwatch, &log, NULL));
	live_sync(c);
	assert_int_equal(log.results, 1);
	hlk_close(c, 0);
}

static void block(struct hlk *c, struct hlk_task *task, void *ctx)
{
	(void)poll(NULL, 0, 2500);
	OK(hlk_progress(task, 0.5, "half"));
	complete(c, task, ctx);
}

static void a_worker_that_blocks_keeps_its_task(void **state)
{
	struct log log = { .tasks = 0 };
	struct live b;
	(void)state;
	live_start(&b, "heartbeat = 500ms\nsession_grace = 100ms\nqueue_lease = 1500ms\n");
	struct hlk *c = live_client(b.url);
	uint64_t task = live_submit(c, "t");
	OK(hlk_worker_run(c, &((struct hlk_serve_options){ .type = "t", .task = block, .ctx = &log }), 1));
	OK(outcome(c, task));
	hlk_close(c, 0);
	live_kill(&b);
}

static void a_client_beside_another_takes_one_descriptor_eight_kib_and_no_thread(void **state)
{
	enum { MANY = 100 };
	struct hlk *first = live_client(*state), *others[MANY];
	struct log log = { .tasks = 0 };
	(void)live_submit(first, "warm");
	uint32_t fds = files_in("/proc/self/fd"), threads = files_in("/proc/self/task");
	size_t bytes = mallinfo2().uordblks; /* under a sanitizer that stands still */
	for (int i = 0; i < MANY; i++) {
		OK(hlk_open(&((struct hlk_options){ .url = *state, .beside = first }), &others[i], NULL));
		(void)serve_as(others[i], (struct hlk_serve_options){ .type = "many", .task = complete, .ctx = &log });
	}
	for (int i = 0; i < MANY; i++)
		OK(outcome(first, live_submit(first, "many")));
	assert_in_range((mallinfo2().uordblks - bytes) / MANY, 0, 8192);
	assert_int_equal(files_in("/proc/self/fd"), fds + MANY);
	assert_true(files_in("/proc/self/task") <= threads);
	hlk_close(first, 0);
	for (int i = 0; i < MANY; i++)
		hlk_close(others[i], 0);
}

#define REAL(test) cmocka_unit_test_prestate(test, real.url)
#define BOTH(test) REAL(test), { #test " (mock)", test, NULL, NULL, mock }

int main(void)
{
	static char mock[] = "mock://";
	const struct CMUnitTest tests[] = {
		BOTH(a_deadline_counts_from_the_call_however_long_the_loop_was_idle),
		REAL(a_stopped_worker_returns_although_nobody_takes_its_large_result),
		BOTH(a_refused_entry_or_description_costs_nothing_else),
		REAL(what_was_awaited_ends_with_a_code_at_another_store),
		BOTH(one_credit_is_one_task_for_all_types_of_a_pool_however_they_are_described),
		REAL(the_credit_of_a_subscription_outlives_a_cut),
		BOTH(a_run_leaves_no_entry_behind),
		BOTH(a_handler_says_more_than_may_be_under_way),
		BOTH(a_refused_yield_fails_the_attempt),
		REAL(a_slow_caller_slows_its_stream_and_gets_all_of_it),
		BOTH(whatever_is_to_be_sent_wakes_a_poll),
		BOTH(a_hundred_thousand_awaits_are_answered),
		BOTH(a_watch_ends_in_its_own_callback),
		REAL(a_worker_that_blocks_keeps_its_task),
		REAL(a_client_beside_another_takes_one_descriptor_eight_kib_and_no_thread),
	};
	live_start(&real, "");
	int failed = cmocka_run_group_tests(tests, NULL, NULL);
	live_kill(&real);
	return failed;
}
