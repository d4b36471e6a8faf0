/* Workers with the default total for downloads, and a backlog of payloads that exceeds it. cmocka cannot fail from another thread, so
 * handlers use ENSURE. */
#include "live_world.h"

/* The broker's threshold is 1 KiB. The default total is scaled down, so that it holds one payload. */
enum { LARGE = 3000, TOTAL = LARGE + 100, THREADS = 4 };

struct scene {
	const char *url;
	struct hlk *c;
	_Atomic uint32_t whole, descriptors, warnings;
	struct log batches; /* their sizes */
};

static void count_warning(const char *text, void *ctx)
{
	(void)text;
	((struct scene *)ctx)->warnings++;
}

static void begin(struct scene *s, const char *url)
{
	*s = (struct scene){ .url = url };
	OK(hlk_open(&(struct hlk_options){ .url = url, .warn = count_warning, .ctx = s }, &s->c, NULL));
	OK(hlk_ready_wait(s->c, 3 * PATIENCE_MS));
	s->c->download_max = TOTAL;
}

static void finish(struct scene *s, uint32_t whole, uint32_t descriptors)
{
	assert_int_equal(s->whole, whole);
	assert_int_equal(s->descriptors, descriptors);
	assert_int_equal(s->warnings, 0);
	hlk_close(s->c, PATIENCE_MS);
}

/* Returns the last task. */
static uint64_t submit_large(struct hlk *c, const char *type, uint32_t count)
{
	const struct hlk_submit_options o = { .type = type, .retention_ms = 60000 };
	char text[LARGE];
	uint64_t task = 0;
	for (uint32_t i = 0; i < count; i++)
		ENSURE(hlk_submit_wait(c, &o, memset(text, 'a' + (int)i, LARGE), LARGE, PATIENCE_MS, &task, NULL) == HLK_OK);
	return task;
}

static void count_payload(struct scene *s, enum hlk_payload_kind kind, const char *data, size_t size)
{
	ENSURE(kind == HLK_BLOB || (size == LARGE && strspn(data, (char[]){ data[0], 0 }) == LARGE));
	++*(kind == HLK_BLOB ? &s->descriptors : &s->whole);
}

static void count_task(struct scene *s, const struct hlk_task *task)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	count_payload(s, info->kind, info->payload, info->size);
}

struct held { uint32_t tasks, downloads; };

static struct held held_by(struct hlk *c)
{
	struct held held = { 0 };
	struct hlk *locked = shared_enter(c);
	for (const struct hlk_task *task = c->worker.live; task; task = task->next) {
		held.tasks++;
		held.downloads += task->fetch && task->info.kind == HLK_INLINE;
	}
	shared_leave(locked, HLK_OK);
	return held;
}

#define WAIT_IN_HANDLER(condition)                                                        \
	for (int64_t end_ = now_ms() + PATIENCE_MS; !(condition); (void)poll(NULL, 0, 1)) \
		ENSURE(now_ms() < end_)

/* No handler returns before all threads have a task, so waiting for room would never end. */
static void meet_the_others(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct scene *s = ctx;
	count_task(s, task);
	WAIT_IN_HANDLER(s->whole + s->descriptors >= THREADS);
	ENSURE(held_by(c).downloads <= THREADS + 1);
	ENSURE(hlk_complete(task, "", 0) == HLK_OK);
}

static void each_thread_of_a_pool_gets_its_payload_and_the_prefetch_is_not_downloaded(void **state)
{
	enum { TASKS = 3 * THREADS };
	const char *const urls[] = { *state, "mock://" };
	for (size_t u = 0; u < COUNT_OF(urls); u++) {
		struct scene s;
		const struct hlk_serve_options o = { .type = "pool", .credit = TASKS, .task = meet_the_others, .ctx = &s };
		begin(&s, urls[u]);
		(void)submit_large(s.c, "pool", TASKS);
		OK(hlk_worker_run_pool(s.c, &o, THREADS, TASKS));
		finish(&s, TASKS, 0);
	}
}

static void count_batch(struct hlk *c, struct hlk_task *const *tasks, size_t count, void *ctx)
{
	ENSURE(held_by(c).downloads <= 4 + 1);
	note(&((struct scene *)ctx)->batches, (char[]){ (char)('0' + count), 0 });
	for (size_t i = 0; i < count; i++) {
		count_task(ctx, tasks[i]);
		ENSURE(hlk_complete(tasks[i], "", 0) == HLK_OK);
	}
}

static void after_a_short_batch_each_gets_all_its_payloads_and_the_next_one_waits(void **state)
{
	struct scene s;
	const struct hlk_serve_options by_count = { .type = "batch", .batch = count_batch, .batch_size = 4, .credit = 8,
						    .batch_wait_ms = 3 * PATIENCE_MS, .ctx = &s };
	struct hlk_serve_options by_bytes = by_count;
	by_bytes.batch_size = 8;
	by_bytes.batch_bytes = (uint64_t)4 * LARGE;
	begin(&s, *state);

	(void)submit_large(s.c, "batch", 16);
	OK(hlk_worker_run(s.c, &by_count, 8));
	OK(hlk_worker_run(s.c, &by_bytes, 8));
	assert_string_equal(s.batches.text, "2 4 2 2 4 2 ");
	finish(&s, 16, 0);
}

static void stream_batch(struct hlk *c, struct hlk_task *const *tasks, size_t count, void *ctx)
{
	struct hlk_payload payload;
	assert_in_range(held_by(c).downloads, 0, 2);
	for (size_t i = 0; i < count; i++) {
		const struct hlk_task_info *info = hlk_task_info(tasks[i]);
		count_task(ctx, tasks[i]);
		OK(hlk_payload_of(c, info->kind, info->payload, info->size, &payload));
		OK(hlk_complete(tasks[i], "", 0));
	}
}

static void a_batch_handler_that_streams_exceeds_the_total_by_one_task(void **state)
{
	struct scene s;
	const struct hlk_serve_options o = { .type = "streams", .batch = stream_batch, .batch_size = 8, .batch_wait_ms = 600000, .ctx = &s };
	begin(&s, *state);
	(void)submit_large(s.c, "streams", 8);
	OK(hlk_worker_run(s.c, &o, 8));
	assert_in_range(s.whole, 2, 3); /* the room of the first batch may be free for one more */
	finish(&s, s.whole, 8 - s.whole);
}

static void complete_child(struct hlk *c, struct hlk_task *task, void *ctx)
{
	(void)c;
	count_task(ctx, task);
	ENSURE(hlk_complete(task, "", 0) == HLK_OK);
}

static void answer_child(struct hlk *c, struct hlk_call *call, void *ctx)
{
	const struct hlk_call_info *info = hlk_call_info(call);
	(void)c;
	count_payload(ctx, info->kind, info->payload, info->size);
	ENSURE(hlk_answer(call, "", 0) == HLK_OK);
}

static void wait_for_children(struct hlk *c, struct hlk_task *task, void *ctx)
{
	const char *const url = ((struct scene *)ctx)->url;
	char text[LARGE];
	struct hlk *second;
	struct hlk_result result;
	struct hlk_answer answer;
	ENSURE(hlk_connect(url, PATIENCE_MS, &second, NULL) == HLK_OK);
	ENSURE(hlk_await_wait(second, submit_large(second, "child", 1), PATIENCE_MS, &result) == HLK_OK);
	ENSURE(hlk_call_wait(second, &(struct hlk_call_options){ .service = "child" }, memset(text, 'c', LARGE), LARGE, &answer) == HLK_OK);
	hlk_close(second, 0);
	complete_child(c, task, ctx);
}

static void a_task_and_a_call_of_the_workers_own_thread_do_not_wait_for_the_room_of_a_pool(void **state)
{
	struct scene s;
	begin(&s, *state);
	(void)submit_large(s.c, "parent", 1);
	OK(hlk_serve(s.c, &(struct hlk_serve_options){ .type = "child", .task = complete_child, .call = answer_child, .ctx = &s }, NULL));
	OK(hlk_worker_run_pool(s.c, &(struct hlk_serve_options){ .type = "parent", .task = wait_for_children, .ctx = &s }, 2, 1));
	finish(&s, 3, 0);
}

/* The first task is small, and makes the trial outlast any delay of this test. */
static void stream(struct hlk *c, struct hlk_task *task, void *ctx)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	struct scene *s = ctx;
	struct hlk_payload payload;
	if (info->size == 1) {
		struct hlk *locked = shared_enter(c);
		task->entry->habits.trial_end_ms = client_clock_ms() + (int64_t)10 * PATIENCE_MS;
		shared_leave(locked, HLK_OK);
		(void)submit_large(c, "stream", THREADS);
	} else {
		count_task(s, task);
		WAIT_IN_HANDLER(s->descriptors > 0 || held_by(c).tasks == THREADS);
		ENSURE(hlk_payload_of(c, info->kind, info->payload, info->size, &payload) == HLK_OK && payload.size == LARGE);
		WAIT_IN_HANDLER(s->whole + s->descriptors == THREADS);
	}
	ENSURE(hlk_complete(task, "", 0) == HLK_OK);
}

static void a_pool_that_streams_stays_within_the_total_from_its_first_task(void **state)
{
	struct scene s;
	begin(&s, *state);
	(void)live_submit(s.c, "stream");
	OK(hlk_worker_run_pool(s.c, &(struct hlk_serve_options){ .type = "stream", .task = stream, .ctx = &s }, THREADS, 1 + THREADS));
	finish(&s, 1, THREADS - 1);
}

static void keep(struct hlk *c, struct hlk_task *task, void *ctx)
{
	(void)c;
	count_task(ctx, task);
}

static void a_registration_that_keeps_its_tasks_stays_within_the_total(void **state)
{
	struct scene s;
	begin(&s, *state);
	(void)submit_large(s.c, "kept", 3);
	OK(hlk_serve(s.c, &(struct hlk_serve_options){ .type = "kept", .credit = 3, .task = keep, .ctx = &s }, NULL));
	UNTIL(s.c, s.whole + s.descriptors == 3);
	finish(&s, 1, 2);
}

static void the_environment_turns_downloads_off(void **state)
{
	struct scene s = { .url = *state };
	assert_int_equal(setenv("HILLOCK_DOWNLOAD_MAX", "0", 1), 0);
	OK(hlk_open(&(struct hlk_options){ .url = s.url, .warn = count_warning, .ctx = &s }, &s.c, NULL));
	assert_int_equal(unsetenv("HILLOCK_DOWNLOAD_MAX"), 0);

	OK(hlk_ready_wait(s.c, 3 * PATIENCE_MS));
	(void)submit_large(s.c, "released", 1);
	OK(hlk_worker_run(s.c, &(struct hlk_serve_options){ .type = "released", .task = complete_child, .ctx = &s }, 1));
	finish(&s, 0, 1);
}

/* It returns once the library's thread has taken a step after the time for a warning. */
static void convert_slowly(struct hlk *c, const struct hlk_blob_done *done, void *task)
{
	struct hlk *locked = shared_enter(c);
	const int64_t overdue_ms = c->worker.unsettled_due_ms = ((struct hlk_task *)task)->forgotten_ms = client_clock_ms();
	shared_leave(locked, HLK_OK);

	for (bool has_stepped = false; !has_stepped; (void)poll(NULL, 0, 1)) {
		ENSURE(hlk_progress(task, 0.5, "") == HLK_OK);
		locked = shared_enter(c);
		has_stepped = c->looked_ms > overdue_ms;
		shared_leave(locked, HLK_OK);
	}
	ENSURE(done->code == HLK_OK && hlk_complete(task, "", 0) == HLK_OK);
}

static void download_and_convert(struct hlk *c, struct hlk_task *task, void *ctx)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	struct hlk_payload payload;
	count_task(ctx, task);
	OK(hlk_payload_of(c, info->kind, info->payload, info->size, &payload));
	OK(hlk_payload_get(c, &payload, &(struct hlk_blob_sink){ 0 }, convert_slowly, task, NULL));
}

static void a_task_that_a_slow_callback_settles_causes_no_warning(void **state)
{
	struct scene s;
	begin(&s, *state);
	(void)submit_large(s.c, "convert", 1);
	OK(hlk_worker_run(s.c, &(struct hlk_serve_options){ .type = "convert", .task = download_and_convert, .ctx = &s }, 1));
	finish(&s, 1, 0);
}

int main(void)
{
	struct live b;
	live_start(&b, "blob_threshold = 1KiB\n");
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_prestate(each_thread_of_a_pool_gets_its_payload_and_the_prefetch_is_not_downloaded, b.url),
		cmocka_unit_test_prestate(after_a_short_batch_each_gets_all_its_payloads_and_the_next_one_waits, b.url),
		cmocka_unit_test_prestate(a_batch_handler_that_streams_exceeds_the_total_by_one_task, b.url),
		cmocka_unit_test_prestate(a_task_and_a_call_of_the_workers_own_thread_do_not_wait_for_the_room_of_a_pool, b.url),
		cmocka_unit_test_prestate(a_pool_that_streams_stays_within_the_total_from_its_first_task, b.url),
		cmocka_unit_test_prestate(a_registration_that_keeps_its_tasks_stays_within_the_total, b.url),
		cmocka_unit_test_prestate(the_environment_turns_downloads_off, b.url),
		cmocka_unit_test_prestate(a_task_that_a_slow_callback_settles_causes_no_warning, b.url),
	};
	int failed = cmocka_run_group_tests(tests, NULL, NULL);
	live_kill(&b);
	return failed;
}
