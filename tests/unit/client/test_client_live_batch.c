/* Batch handlers, against a broker and against the mock. cmocka cannot fail from another thread, so handlers use ENSURE. */
#include "live_world.h"

enum { HOUR_MS = 3600000, THREADS = 3 };

/* `text` has one word for each batch: the first bytes of its payloads. */
struct seen { char text[128]; struct hlk_task *kept[8]; _Atomic uint32_t tasks, batches; pthread_barrier_t all; };

static void submit_as(struct hlk *c, struct hlk_submit_options o, const char *payloads, uint64_t *last)
{
	o.retention_ms = HOUR_MS;
	for (const char *p = payloads; *p; p++)
		OK(hlk_submit_wait(c, &o, p, 1, PATIENCE_MS, last, NULL));
}

static uint64_t submit(struct hlk *c, const char *type, const char *flow_key, const char *payloads)
{
	uint64_t last = 0;
	submit_as(c, (struct hlk_submit_options){ .type = type, .flow_key = flow_key, .max_attempts = 1 }, payloads, &last);
	return last;
}

static char letter_of(const struct hlk_task *task)
{
	return *(const char *)hlk_task_info(task)->payload;
}

static void keep(struct hlk *c, struct hlk_task *const *tasks, size_t count, void *ctx)
{
	struct seen *s = ctx;
	char *end = s->text + strlen(s->text);
	(void)c;
	for (size_t i = 0; i < count; i++) {
		*end++ = letter_of(tasks[i]);
		s->kept[i] = tasks[i];
	}
	*end = ' ';
	s->tasks += (uint32_t)count;
	s->batches++;
}

/* A batch with a '!' fails as a whole. */
static void echo(struct hlk *c, struct hlk_task *const *tasks, size_t count, void *ctx)
{
	bool bad = false;
	keep(c, tasks, count, ctx);
	for (size_t i = 0; i < count; i++)
		bad = bad || letter_of(tasks[i]) == '!';
	ENSURE(!bad || hlk_fail_batch(c, tasks, count, HLK_TRANSIENT, 0, "bad") == HLK_OK);
	for (size_t i = 0; i < count && !bad; i++)
		ENSURE(hlk_complete(tasks[i], hlk_task_info(tasks[i])->payload, 1) == HLK_OK);
}

static struct hlk_serve_options batches_of(const char *type, uint32_t size, struct seen *s)
{
	return (struct hlk_serve_options){ .type = type, .batch = echo, .batch_size = size, .batch_wait_ms = HOUR_MS, .ctx = s };
}

static void declare(struct hlk *c, struct hlk_serve_options o)
{
	OK(hlk_serve(c, &o, NULL));
	OK(hlk_serve_wait(c, PATIENCE_MS));
}

static void copy_state(const struct hlk_task_row *row, void *ctx)
{
	(void)snprintf(ctx, 32, "%s %u", row->state, row->failed);
}

/* Its state and its failed attempts. */
static const char *state_of(struct hlk *c, uint64_t task)
{
	static char text[32];
	OK(hlk_task_show(c, task, copy_state, text));
	return text;
}

static void a_batch_has_one_flow_key_and_starts_when_it_is_full(void **state)
{
	struct seen s = { .text = "" };
	struct hlk *c = live_client(*state);
	struct hlk_serve_options o = batches_of("keys", 3, &s);
	o.credit = 9;
	declare(c, o);
	uint64_t waiting = submit(c, "keys", "acme", "ab");
	(void)submit(c, "keys", "other", "XYZ");
	UNTIL(c, s.batches == 1);
	assert_string_equal(state_of(c, waiting), "leased 0"); /* not started, so its attempt timeout does not run */
	(void)submit(c, "keys", "acme", "c");
	UNTIL(c, s.batches == 2);
	assert_string_equal(s.text, "XYZ abc ");
	hlk_close(c, PATIENCE_MS);
}

static void a_batch_also_starts_by_time_by_bytes_or_without_credit(void **state)
{
	struct seen timed = { .text = "" }, heavy = { .text = "" }, stuck = { .text = "" };
	struct hlk *c = live_client(*state);
	struct hlk_serve_options o = batches_of("timed", 8, &timed);
	o.batch_wait_ms = 20;
	declare(c, o);
	o = batches_of("heavy", 8, &heavy);
	o.batch_bytes = 2;
	declare(c, o);
	declare(c, batches_of("stuck", 3, &stuck));
	int64_t before_ms = now_ms();
	(void)submit(c, "timed", NULL, "a");
	UNTIL(c, timed.batches == 1);
	assert_true(now_ms() - before_ms >= 20);
	(void)submit(c, "heavy", NULL, "abcd");
	(void)submit(c, "stuck", "one", "ab");
	(void)submit(c, "stuck", "two", "X");
	UNTIL(c, heavy.batches == 2 && stuck.batches == 1);
	assert_string_equal(heavy.text, "ab cd ");
	assert_string_equal(stuck.text, "ab ");
	hlk_close(c, PATIENCE_MS);
}

static void the_broker_fills_one_batch_before_the_next(void **state)
{
	struct seen s = { .text = "" };
	struct hlk *producer = live_client(*state), *workers[3];
	for (size_t i = 0; i < COUNT_OF(workers); i++) {
		struct hlk_serve_options o = batches_of("fill", 4, &s);
		o.credit = 16;
		OK(hlk_open(&(struct hlk_options){ .url = *state, .beside = producer }, &workers[i], NULL));
		declare(workers[i], o);
	}
	for (const char *p = "aAbBcCdD"; *p; p++)
		(void)submit(producer, "fill", *p >= 'a' ? "small" : "capital", (char[]){ *p, 0 });
	UNTIL(producer, s.batches == 2);
	assert_true(strstr(s.text, "abcd ") && strstr(s.text, "ABCD "));
	struct hlk_head *head = hlk_head_new(&(struct hlk_submit_options){ .type = "fill" }, NULL);
	for (int i = 0; i < 8; i++) /* an even split of this burst would fill no batch */
		OK(hlk_submit(producer, head, "x", 1, NULL, NULL));
	UNTIL(producer, s.batches == 4);
	hlk_head_free(head);
	for (size_t i = 0; i < COUNT_OF(workers); i++)
		hlk_close(workers[i], PATIENCE_MS);
	hlk_close(producer, PATIENCE_MS);
}

static void one_bad_task_costs_the_others_no_attempt(void **state)
{
	const char *const urls[] = { *state, "mock://" };
	for (size_t i = 0; i < COUNT_OF(urls); i++) {
		struct seen s = { .text = "" };
		struct hlk *c = live_client(urls[i]);
		const uint64_t tasks[] = { submit(c, "bad", NULL, "a"), submit(c, "bad", NULL, "!"), submit(c, "bad", NULL, "b") };
		const struct hlk_serve_options o = batches_of("bad", 3, &s);
		OK(hlk_worker_run(c, &o, 6));
		assert_int_equal(s.batches, 4);
		assert_string_equal(state_of(c, tasks[0]), "done 0");
		assert_string_equal(state_of(c, tasks[1]), "dead 1");
		assert_string_equal(state_of(c, tasks[2]), "done 0");
		hlk_close(c, PATIENCE_MS);
	}
}

static void a_cancelled_task_leaves_its_batch_and_a_busy_handler_gets_no_other(void **state)
{
	struct seen s = { .text = "" };
	struct hlk *c = live_client(*state);
	struct hlk_serve_options o = batches_of("cancel", 2, &s);
	struct hlk_result result;
	o.batch = keep;
	o.batch_concurrency = 1;
	o.credit = 6;
	declare(c, o);
	uint64_t cancelled = submit(c, "cancel", NULL, "x");
	live_sync(c);
	OK(hlk_task_cancel(c, cancelled, "test"));
	OK(hlk_await_wait(c, cancelled, PATIENCE_MS, &result));
	assert_int_equal(result.code, HLK_CANCELLED);
	(void)submit(c, "cancel", NULL, "abcd");
	live_sync(c);
	OK(hlk_complete(s.kept[0], "", 0));
	live_sync(c);
	assert_string_equal(s.text, "ab ");
	OK(hlk_complete(s.kept[1], "", 0));
	UNTIL(c, s.batches == 2);
	assert_string_equal(s.text, "ab cd ");
	hlk_close(c, 0);
}

static void meet(struct hlk *c, struct hlk_task *const *tasks, size_t count, void *ctx)
{
	struct seen *s = ctx;
	(void)c;
	(void)pthread_barrier_wait(&s->all);
	s->batches++;
	for (size_t i = 0; i < count; i++)
		ENSURE(hlk_complete(tasks[i], "", 0) == HLK_OK);
}

static void a_pool_runs_several_batches_at_once(void **state)
{
	const char *const urls[] = { *state, "mock://" };
	for (size_t i = 0; i < COUNT_OF(urls); i++) {
		struct seen s = { .text = "" };
		struct hlk *c = live_client(urls[i]);
		struct hlk_serve_options o = batches_of("pool", 2, &s);
		o.batch = meet;
		(void)submit(c, "pool", NULL, "abcdefghijkl");
		assert_int_equal(pthread_barrier_init(&s.all, NULL, THREADS), 0);
		OK(hlk_worker_run_pool(c, &o, THREADS, 12));
		assert_int_equal(s.batches, 6);
		assert_int_equal(pthread_barrier_destroy(&s.all), 0);
		hlk_close(c, PATIENCE_MS);
	}
}

static void echo_and_stop(struct hlk *c, struct hlk_task *const *tasks, size_t count, void *ctx)
{
	hlk_stop(c);
	echo(c, tasks, count, ctx);
}

static void a_stop_requeues_the_tasks_that_wait_for_a_batch(void **state)
{
	for (uint32_t threads = 0; threads < 2; threads++) {
		struct seen s = { .text = "" };
		struct hlk *c = live_client(*state);
		struct hlk_serve_options o = batches_of(threads ? "stop.pool" : "stop", 2, &s);
		uint64_t waiting = submit(c, o.type, "alone", "X");
		(void)submit(c, o.type, NULL, "ab");
		o.batch = echo_and_stop;
		o.credit = 8;
		OK(threads ? hlk_worker_run_pool(c, &o, threads, 0) : hlk_worker_run(c, &o, 0));
		assert_string_equal(s.text, "ab ");
		assert_string_equal(state_of(c, waiting), "ready 0");
		hlk_close(c, PATIENCE_MS);
	}
}

static void a_pool_thread_starts_a_batch_when_its_time_is_up(void **state)
{
	struct seen s = { .text = "" };
	struct hlk *c = live_client(*state);
	struct hlk_serve_options o = batches_of("late", 4, &s);
	o.batch = echo_and_stop;
	o.batch_wait_ms = 10;
	(void)submit(c, "late", NULL, "a");
	OK(hlk_worker_run_pool(c, &o, 2, 0));
	assert_string_equal(s.text, "a ");
	hlk_close(c, PATIENCE_MS);
}

static void note_parent(const struct hlk_task_row *row, void *ctx)
{
	*(uint64_t *)ctx = row->parent;
}

static void a_child_inherits_from_its_parent(void **state)
{
	struct seen s = { .text = "" };
	struct hlk *c = live_client(*state), *other = live_client(*state);
	struct hlk_serve_options o = batches_of("family", 1, &s);
	struct hlk_submit_options child = { .type = "family" };
	uint64_t parent = 0, id = 0, shown = 0;
	o.batch = keep;
	o.credit = 8;
	declare(c, o);
	submit_as(c, (struct hlk_submit_options){ .type = "family", .flow_key = "acme", .trace = "t", .priority = 9, .cost = 3 }, "p", &parent);
	UNTIL(c, s.batches == 1);
	assert_int_equal(hlk_task_info(s.kept[0])->cost, 3);
	const uint64_t proof = hlk_task_proof(s.kept[0]);
	hlk_task_inherit(s.kept[0], &child, true);
	const struct hlk_submit_options named = { .type = "family", .parent = parent, .parent_proof = proof ^ 2 };
	assert_int_equal(hlk_submit_wait(other, &named, "x", 1, PATIENCE_MS, NULL, NULL), HLK_PERMISSION);
	const struct { struct hlk *by; uint64_t proof, parent; } cases[] = { { c, 0, parent }, { other, proof, parent }, { other, proof ^ 2, 0 } };
	for (uint32_t i = 0; i < COUNT_OF(cases); i++) {
		child.parent_proof = cases[i].proof;
		submit_as(cases[i].by, child, "c", &id);
		OK(hlk_task_show(c, id, note_parent, &shown));
		assert_int_equal(shown, cases[i].parent);
		UNTIL(c, s.batches == 2 + i);
		const struct hlk_task_info *info = hlk_task_info(s.kept[0]);
		assert_true(info->parent == 0 && info->priority == 9 && info->cost == 1);
		assert_string_equal(info->flow_key, "acme");
		assert_string_equal(info->trace, "t");
	}
	hlk_close(other, 0);
	hlk_close(c, 0);
}

static void options_that_cannot_work_are_refused(void **state)
{
	struct hlk *c = open_client("mock://");
	const struct hlk_serve_options bad[] = {
		{ .type = "t", .batch = echo }, { .type = "t", .batch = echo, .batch_size = 4, .credit = 3 },
		{ .type = "t", .batch = echo, .batch_size = 4, .manual_credit = true }, { .type = "t", .batch_size = 4 },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(bad); i++)
		assert_int_equal(hlk_serve(c, &bad[i], NULL), HLK_INVALID_INPUT);
	hlk_close(c, 0);
}

int main(void)
{
	struct live b;
	live_start(&b, "");
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_prestate(a_batch_has_one_flow_key_and_starts_when_it_is_full, b.url),
		cmocka_unit_test_prestate(a_batch_also_starts_by_time_by_bytes_or_without_credit, b.url),
		cmocka_unit_test_prestate(the_broker_fills_one_batch_before_the_next, b.url),
		cmocka_unit_test_prestate(one_bad_task_costs_the_others_no_attempt, b.url),
		cmocka_unit_test_prestate(a_cancelled_task_leaves_its_batch_and_a_busy_handler_gets_no_other, b.url),
		cmocka_unit_test_prestate(a_pool_runs_several_batches_at_once, b.url),
		cmocka_unit_test_prestate(a_stop_requeues_the_tasks_that_wait_for_a_batch, b.url),
		cmocka_unit_test_prestate(a_pool_thread_starts_a_batch_when_its_time_is_up, b.url),
		cmocka_unit_test_prestate(a_child_inherits_from_its_parent, b.url),
		cmocka_unit_test(options_that_cannot_work_are_refused),
	};
	int failed = cmocka_run_group_tests(tests, NULL, NULL);
	live_kill(&b);
	return failed;
}
