/* hlk_worker_run_pool, against a broker and against the mock. cmocka cannot fail from another thread, so handlers use ENSURE. */
#include "live_world.h"

enum { THREADS = 4, MANY = 600, PARTS = 20 };

struct scene {
	struct hlk *worker, *observer;
	struct hlk_head *head;
	pthread_t owner;
	pthread_barrier_t all;
	_Atomic uint32_t runs, signals;
	uint32_t confirms, settled;
};

static void begin(struct scene *s, const char *url, const char *type, int tasks)
{
	*s = (struct scene){ .owner = pthread_self() };
	OK(hlk_open(&(struct hlk_options){ .url = url, .window = 16 }, &s->worker, NULL));
	struct hlk_head *head = hlk_head_new(&(struct hlk_submit_options){ .type = type }, NULL);
	for (int i = 0; i < tasks; i++)
		UNTIL(s->worker, hlk_submit(s->worker, head, "x", 1, NULL, NULL) == HLK_OK);
	hlk_head_free(head);
}

static void count_settled(struct hlk *c, uint64_t task, uint32_t attempt, int code, void *ctx)
{
	struct scene *s = ctx;
	(void)c, (void)task, (void)attempt;
	ENSURE(pthread_equal(pthread_self(), s->owner) && code == HLK_OK);
	s->settled++;
}

static void run(struct scene *s, struct hlk_serve_options o, uint32_t threads, uint64_t count)
{
	o.ctx = s;
	hlk_on_settled(s->worker, count_settled, s);
	OK(hlk_worker_run_pool(s->worker, &o, threads, count));
	hlk_close(s->worker, PATIENCE_MS);
}

static void meet(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct scene *s = ctx;
	const int level = 100 + (int)atomic_fetch_add(&s->runs, 1);
	char own[32];
	sigset_t blocked;
	(void)snprintf(own, sizeof own, "level %d", level);
	ENSURE(pthread_sigmask(SIG_BLOCK, NULL, &blocked) == 0 && !sigismember(&blocked, SIGTERM));
	ENSURE(!pthread_equal(pthread_self(), s->owner));
	ENSURE(hlk_ready_wait(c, 1) == HLK_WRONG_STATE && hlk_run(c, 1) == HLK_WRONG_STATE);
	ENSURE(hlk_log(task, level, "") == HLK_INVALID_INPUT);
	(void)pthread_barrier_wait(&s->all);
	ENSURE(strstr(hlk_last_error(c)->text, own) != NULL);
	ENSURE(hlk_complete(task, "", 0) == HLK_OK);
}

static void handlers_run_at_the_same_time_and_each_has_its_own_error(void **state)
{
	const char *const urls[] = { *state, "mock://" };
	for (size_t i = 0; i < COUNT_OF(urls); i++) {
		struct scene s;
		begin(&s, urls[i], "meet", 3 * THREADS);
		assert_int_equal(pthread_barrier_init(&s.all, NULL, THREADS), 0);
		run(&s, (struct hlk_serve_options){ .type = "meet", .task = meet }, THREADS, 3ull * THREADS);
		assert_int_equal(s.settled, 3 * THREADS);
		assert_int_equal(pthread_barrier_destroy(&s.all), 0);
	}
}

static void count_confirm(struct hlk *c, const struct hlk_confirmed *answer, void *ctx)
{
	struct scene *s = ctx;
	(void)c;
	ENSURE(pthread_equal(pthread_self(), s->owner) && answer->code == HLK_OK);
	s->confirms++;
}

static void say_much(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct scene *s = ctx;
	for (int i = atomic_fetch_add(&s->runs, 1) % 50 ? PARTS : 0; i < PARTS; i++)
		ENSURE(hlk_submit(c, s->head, "", 0, count_confirm, s) == HLK_OK && hlk_yield(task, "y", 1) == HLK_OK);
	ENSURE(hlk_progress(task, 1, NULL) == HLK_OK && hlk_complete(task, "", 0) == HLK_OK);
}

static void handlers_wait_for_room_and_every_task_runs_once(void **state)
{
	const char *const urls[] = { *state, "mock://" };
	for (size_t i = 0; i < COUNT_OF(urls); i++) {
		struct scene s;
		begin(&s, urls[i], "much", MANY);
		s.head = hlk_head_new(&(struct hlk_submit_options){ .type = "part" }, NULL);
		run(&s, (struct hlk_serve_options){ .type = "much", .credit = 64, .task = say_much }, THREADS, MANY);
		assert_int_equal(s.runs, MANY);
		assert_int_equal(s.settled, MANY);
		assert_int_equal(s.confirms, MANY / 50 * PARTS);
		hlk_head_free(s.head);
	}
}

static void wait_for_cancel(struct hlk_task *task)
{
	for (int64_t end = now_ms() + PATIENCE_MS; !hlk_task_cancelled(task); (void)poll(NULL, 0, 1))
		ENSURE(now_ms() < end);
}

static void cancel_itself(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct scene *s = ctx;
	(void)c;
	ENSURE(hlk_task_cancel(s->observer, hlk_task_info(task)->id, "enough") == HLK_OK);
	wait_for_cancel(task);
	(void)poll(NULL, 0, (int)(s->runs++ % 3)); /* before, during or after the signal callback */
	ENSURE(hlk_task_info(task)->size == 1 && hlk_confirm_cancel(task) == HLK_OK);
}

static void settle_at_signal(struct hlk *c, struct hlk_task *task, const char *signal, void *ctx)
{
	struct scene *s = ctx;
	(void)c;
	ENSURE(pthread_equal(pthread_self(), s->owner) && strcmp(signal, "cancel") == 0);
	s->signals++;
	(void)poll(NULL, 0, 1);
	ENSURE(hlk_task_info(task)->size == 1 && hlk_confirm_cancel(task) == HLK_OK);
}

static void a_handler_and_its_signal_callback_may_both_settle_the_task(void **state)
{
	struct scene s;
	begin(&s, *state, "both", 30);
	s.observer = live_client(*state);
	run(&s, (struct hlk_serve_options){ .type = "both", .task = cancel_itself, .signal = settle_at_signal }, 1, 30);
	assert_int_equal(s.settled, 30);
	assert_true(s.signals > 0);
	hlk_close(s.observer, 0);
}

static void stop_twice(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct scene *s = ctx;
	s->runs++;
	hlk_stop(c);
	while (atomic_load(&c->worker.stop))
		(void)poll(NULL, 0, 1);
	ENSURE(!hlk_task_cancelled(task));
	hlk_stop(c);
	wait_for_cancel(task);
	ENSURE(hlk_confirm_cancel(task) == HLK_OK);
}

static void take_ready(const struct hlk_queue_row *row, void *ctx)
{
	*(uint64_t *)ctx = row->ready;
}

static void a_stop_begins_no_task_and_a_second_one_cancels_those_that_run(void **state)
{
	struct scene s;
	uint64_t ready = 0;
	begin(&s, *state, "twice", 5);
	run(&s, (struct hlk_serve_options){ .type = "twice", .credit = 8, .task = stop_twice }, 1, 0);
	assert_int_equal(s.runs, 1);
	struct hlk *c = live_client(*state);
	OK(hlk_queue_show(c, "twice", take_ready, &ready));
	assert_int_equal(ready, 5);
	hlk_close(c, 0);
}

static void a_pool_needs_threads_and_a_handler(void **state)
{
	struct hlk *c = open_client("mock://");
	const struct hlk_serve_options o = { .type = "t", .task = meet };
	(void)state;
	assert_int_equal(hlk_worker_run_pool(c, &o, 0, 0), HLK_INVALID_INPUT);
	assert_int_equal(hlk_worker_run_pool(c, &o, 4097, 0), HLK_INVALID_INPUT);
	assert_int_equal(hlk_worker_run_pool(c, &(struct hlk_serve_options){ .type = "t" }, 1, 0), HLK_INVALID_INPUT);
	hlk_close(c, 0);
}

int main(void)
{
	struct live b;
	live_start(&b, "");
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_prestate(handlers_run_at_the_same_time_and_each_has_its_own_error, b.url),
		cmocka_unit_test_prestate(handlers_wait_for_room_and_every_task_runs_once, b.url),
		cmocka_unit_test_prestate(a_handler_and_its_signal_callback_may_both_settle_the_task, b.url),
		cmocka_unit_test_prestate(a_stop_begins_no_task_and_a_second_one_cancels_those_that_run, b.url),
		cmocka_unit_test(a_pool_needs_threads_and_a_handler),
	};
	int failed = cmocka_run_group_tests(tests, NULL, NULL);
	live_kill(&b);
	return failed;
}
