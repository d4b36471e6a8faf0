/* tests/unit/broker/test_flow_fair.c: `fair = key` shares the time of simulated workers. */
#include "flow_world.h"

#define TEST(name) static void test_##name(void **state __attribute__((unused)))

enum { WORKERS_MAX = 8, TENANTS_MAX = 8, BACKLOG = 4000 };

struct tenant {
	const char *principal, *key, *requirements;
	uint64_t task_ms;
	uint32_t backlog; /* 0 = BACKLOG, which never runs out */
	uint64_t first, worked_ms;
};

static void submit_for(struct tenant *tenant)
{
	const struct task_head head = { .flow_key = span_str(tenant->key), .requirements = span_str(tenant->requirements) };
	tenant->first = submit_as("q", tenant->principal, tenant->backlog ? tenant->backlog : BACKLOG, head);
}

static struct tenant *tenant_of(struct tenant *tenants, uint64_t task)
{
	while (task - tenants->first >= (tenants->backlog ? tenants->backlog : BACKLOG))
		tenants++;
	return tenants;
}

/* Returns the percentage of the workers' time that the first tenant got. A tenant with a backlog of 1 submits again after each task. */
static uint64_t share_of_first(struct tenant *tenants, uint32_t count, uint32_t workers, uint64_t ms)
{
	enum { STEP_MS = 10 };
	struct { uint64_t task, end_ms; struct tenant *tenant; } at[WORKERS_MAX] = { { 0, 0, NULL } };
	SET(s.fair = FAIR_KEY);
	for (uint32_t i = 0; i < count; i++)
		submit_for(&tenants[i]);
	for (uint64_t end_ms = w->now_ms + ms; w->now_ms < end_ms; pass(STEP_MS))
		for (uint32_t i = 0; i < workers; i++) {
			struct tenant *done = at[i].task && at[i].end_ms <= w->now_ms ? at[i].tenant : NULL;
			if (done)
				finish(at[i].task);
			if (done && done->backlog == 1)
				submit_for(done);
			if (done || !at[i].task) {
				at[i].task = take();
				at[i].tenant = tenant_of(tenants, at[i].task);
				at[i].end_ms = w->now_ms + at[i].tenant->task_ms;
				world_report(w, worker, at[i].task, REPORT_START, 0);
			}
			at[i].tenant->worked_ms += STEP_MS;
		}
	return (100 * tenants[0].worked_ms + workers * ms / 2) / (workers * ms);
}
#define SHARE(tenants, workers, ms) share_of_first(tenants, COUNT_OF(tenants), workers, ms)

TEST(a_result_that_waits_for_the_disk_is_not_charged_as_work)
{
	SET(s.fair = FAIR_KEY);
	uint64_t a = submit("a", 2), b = submit("b", 2);
	assert_true(take() == a && take() == b);
	world_report(w, worker, a, REPORT_START, 0);
	world_report(w, worker, b, REPORT_START, 0);
	pass(30);
	assert_int_equal(world_say(w, worker, world_item(w, b, REPORT_COMPLETE), NULL), ERR_OK);
	w->now_ms += 20;
	finish(a);
	assert_int_equal(take(), b + 1);
}

/* Runs `count` tasks of 10 ms, one at a time, and returns how many of them were before the task `end`. */
static uint32_t turns_before(uint64_t end, uint32_t count)
{
	uint32_t turns = 0;
	for (uint32_t i = 0; i < count; i++) {
		const uint64_t task = take();
		world_report(w, worker, task, REPORT_START, 0);
		pass(10);
		finish(task);
		turns += task < end;
	}
	verify();
	return turns;
}

/* Another worker starts the first task of key "a", and runs it for `ms`. *b is the first task of key "b". */
static struct holder *start_elsewhere(uint64_t ms, uint64_t *b)
{
	struct holder *other = tasks_holder_new(w->t, NULL);
	uint64_t task = 0;
	SET(s.fair = FAIR_KEY, s.backoff_min_ms = 10, s.backoff_max_ms = 10);
	(void)submit("a", BACKLOG);
	assert_int_equal(world_lease(w, "q", other, 1, &task), 1);
	world_report(w, other, task, REPORT_START, 0);
	pass(ms);
	*b = submit("b", BACKLOG);
	return other;
}

static void lose(struct holder *holder)
{
	tasks_holder_lost(w->t, LOG(w), holder, w->now_ms);
	world_flush(w);
}

TEST(the_wait_for_a_lost_worker_is_not_charged)
{
	uint64_t b;
	struct holder *other = start_elsewhere(10, &b);
	flow_holder_away(w->t, other, w->now_ms);
	assert_in_range(turns_before(b, 300), 145, 155);

	lose(other);
	assert_in_range(turns_before(b, 100), 45, 55);
}

TEST(a_lost_worker_is_charged_until_it_was_last_heard)
{
	uint64_t b;
	struct holder *other = start_elsewhere(15LL * SECOND, &b);
	flow_holder_away(w->t, other, w->now_ms - 14ULL * SECOND);
	lose(other);

	assert_in_range(turns_before(b, 95), 0, 2);
	assert_in_range(turns_before(b, 100), 40, 55);
}

TEST(a_worker_that_returns_with_its_task_is_charged_for_all_of_it)
{
	uint64_t b, task;
	struct holder *other = start_elsewhere(10, &b);
	flow_holder_away(w->t, other, w->now_ms);
	pass(SECOND);
	flow_holder_back(w->t, other);
	verify();

	assert_int_equal(tasks_holder_list(other, &task, 1), 1);
	world_report(w, other, task, REPORT_COMPLETE, 0);
	lose(other);
	assert_in_range(turns_before(b, 95), 0, 2);
	assert_in_range(turns_before(b, 100), 40, 55);
}

TEST(the_wait_for_a_worker_after_a_restart_is_not_charged)
{
	SET(s.fair = FAIR_KEY);
	(void)submit("a", BACKLOG);
	world_report(w, worker, take(), REPORT_START, 0);
	const uint64_t b = submit("b", BACKLOG);
	for (int i = 0; i < 8; i++) /* until the log has its lease */
		pass(SECOND / 4);

	crash();
	assert_true(tasks_wait_for_holders(w->t));
	assert_in_range(turns_before(b, 400), 195, 205);
	assert_in_range(turns_before(b, 400), 195, 205);
}

TEST(keys_with_equal_tasks_are_served_in_the_order_of_the_log_despite_prefetch)
{
	enum { KEYS = 10, TASKS = 600, PREFETCH = 25 };
	char key[16];
	SET(s.fair = FAIR_KEY);
	for (int i = 0; i < TASKS; i++) {
		(void)snprintf(key, sizeof key, "key %d", i % KEYS);
		(void)submit(key, 1);
	}
	uint64_t held[TASKS];
	for (uint32_t taken = 0, done = 0; taken < TASKS; pass(100)) {
		for (; taken < TASKS && taken - done < PREFETCH; taken++) {
			held[taken] = take();
			assert_in_range(held[taken] + 2ULL * KEYS, taken + 1, taken + 1 + 4 * KEYS);
		}
		for (int i = 0; i < 13; i++, done++) {
			world_report(w, worker, held[done], REPORT_START, 0);
			finish(held[done]);
		}
	}
}

TEST(slow_and_fast_tenants_get_the_same_worker_time)
{
	struct tenant tenants[] = { { .key = "slow", .task_ms = 2000 }, { .key = "fast", .task_ms = 20 } };
	assert_in_range(SHARE(tenants, 8, 10LL * SECOND), 45, 55);
}

TEST(that_also_holds_for_one_worker_and_tasks_without_a_key)
{
	struct tenant tenants[] = { { .task_ms = 2000 }, { .key = "fast", .task_ms = 20 } };
	assert_in_range(SHARE(tenants, 1, 40LL * SECOND), 45, 55);
}

TEST(and_for_different_requirements)
{
	struct tenant tenants[] = { { .key = "slow", .requirements = "a == 1", .task_ms = 2000 }, { .key = "fast", .task_ms = 20 } };
	assert_in_range(SHARE(tenants, 4, 20LL * SECOND), 45, 55);
}

TEST(a_key_does_not_shed_its_usage_between_two_tasks)
{
	struct tenant tenants[] = { { .key = "slow", .task_ms = 2000, .backlog = 1 }, { .key = "fast", .task_ms = 20 } };
	assert_in_range(SHARE(tenants, 1, 40LL * SECOND), 45, 55);
}

TEST(weights_divide_the_time)
{
	struct tenant tenants[] = { { .key = "gold", .task_ms = 50 }, { .key = "plain", .task_ms = 200 } };
	assert_int_equal(except("go*", -1, -1, -1, 3), ERR_OK);
	assert_in_range(SHARE(tenants, 4, 10LL * SECOND), 72, 78);
}

TEST(a_principal_gains_nothing_by_inventing_keys)
{
	struct tenant tenants[] = { { "honest", "a", .task_ms = 20 }, { "greedy", "b", .task_ms = 500 }, { "greedy", "c", .task_ms = 500 },
				    { "greedy", "d", .task_ms = 500 }, { "greedy", "e", "x == 1", .task_ms = 500 } };
	assert_in_range(SHARE(tenants, 4, 10LL * SECOND), 45, 55);
}

TEST(a_new_key_waits_for_one_task_of_a_large_backlog_and_priority_comes_first)
{
	SET(s.fair = FAIR_KEY);
	(void)submit("large", BACKLOG);
	for (uint64_t round = 0; round < 20; round++) {
		uint64_t running = take(), small = submit("small", 1), urgent = SUBMIT("large", 1, .priority = 9);
		pass(round * 7 % 50);
		finish(running);
		assert_int_equal(take(), urgent);
		assert_int_equal(take(), small);
		finish_all();
	}
}

TEST(a_key_saves_up_no_time_while_a_limit_holds_it)
{
	SET(s.fair = FAIR_KEY);
	uint64_t held = submit("held", 100), busy = submit("busy", 1000);
	release_and_pause(take(), 10LL * SECOND);
	uint32_t served = 0;
	for (int i = 0; i < 220; i++) {
		uint64_t task = take();
		served += task >= held && task < busy;
		pass(50);
		finish(task);
	}
	assert_in_range(served, 9, 12);
}

int main(void)
{
#define CASE(name) cmocka_unit_test_setup_teardown(test_##name, open_world, close_world)
	const struct CMUnitTest tests[] = {
		CASE(a_result_that_waits_for_the_disk_is_not_charged_as_work),
		CASE(the_wait_for_a_lost_worker_is_not_charged),
		CASE(a_lost_worker_is_charged_until_it_was_last_heard),
		CASE(a_worker_that_returns_with_its_task_is_charged_for_all_of_it),
		CASE(the_wait_for_a_worker_after_a_restart_is_not_charged),
		CASE(keys_with_equal_tasks_are_served_in_the_order_of_the_log_despite_prefetch),
		CASE(slow_and_fast_tenants_get_the_same_worker_time),
		CASE(that_also_holds_for_one_worker_and_tasks_without_a_key),
		CASE(and_for_different_requirements),
		CASE(a_key_does_not_shed_its_usage_between_two_tasks),
		CASE(weights_divide_the_time),
		CASE(a_principal_gains_nothing_by_inventing_keys),
		CASE(a_new_key_waits_for_one_task_of_a_large_backlog_and_priority_comes_first),
		CASE(a_key_saves_up_no_time_while_a_limit_holds_it),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
