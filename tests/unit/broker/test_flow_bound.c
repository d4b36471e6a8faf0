/* tests/unit/broker/test_flow_bound.c: single cases of the bounds of `fair = key`. tests/simbroker/fairness.h has the mixed workloads. */
#include "flow_world.h"

#include "broker/tasks/flow/flow.h"

enum { SLOWEST_MS = 100, BACKLOGS = 3 };

static uint64_t add(const char *key, uint64_t parent)
{
	return submit_as("q", NULL, 1, (struct task_head){ .flow_key = span_str(key), .parent = parent });
}

/* One worker serves the backlogs. Returns the task that it has finished. */
static uint64_t work_once(void)
{
	uint64_t task = take();
	world_report(w, worker, task, REPORT_START, 0);
	pass(SLOWEST_MS);
	finish(task);
	return task;
}

static void test_a_new_key_does_not_wait_for_a_slow_task_that_has_ended(void **state)
{
	(void)state;
	SET(s.fair = FAIR_KEY);
	uint64_t slow = add("slow", 0);
	assert_int_equal(take(), slow);
	world_report(w, worker, slow, REPORT_START, 0);
	for (uint32_t i = 0; i < 2000; i++)
		(void)add((const char *[BACKLOGS]){ NULL, "a", "b" }[i % BACKLOGS], 0);
	for (uint32_t i = 0; i < 1000; i++)
		(void)work_once();
	finish(slow);
	uint64_t fresh = add("fresh", 0);
	for (uint32_t waited = 0; work_once() != fresh; waited++)
		assert_in_range(waited, 0, SECOND / SLOWEST_MS + BACKLOGS);
}

static void test_a_principal_with_other_work_gets_its_turn_at_a_limited_key(void **state)
{
	const struct task_head shared = { .flow_key = span_str("shared") };
	uint32_t ran = 0;
	(void)state;
	SET(s.fair = FAIR_KEY, s.key_concurrency = 1);
	uint64_t first = submit_as("q", "busy", 100, shared);
	(void)submit_as("q", "busy", 400, (struct task_head){ .cost = 0 });
	(void)submit_as("q", "other", 100, shared);
	for (uint32_t round = 0; round < 40; round++) {
		const uint64_t tasks[] = { take(), take(), take() };
		for (size_t i = 0; i < COUNT_OF(tasks); i++)
			world_report(w, worker, tasks[i], REPORT_START, 0);
		pass(SLOWEST_MS);
		for (size_t i = 0; i < COUNT_OF(tasks); i++) {
			finish(tasks[i]);
			ran += tasks[i] < first + 100;
		}
	}
	assert_in_range(ran, 19, 21);
}

static void test_the_children_of_waiting_parents_take_turns_with_other_keys(void **state)
{
	uint32_t children = 0;
	(void)state;
	SET(s.fair = FAIR_KEY, s.key_concurrency = 1);
	uint64_t parent = add("family", 0);
	assert_int_equal(take(), parent);
	world_report(w, worker, parent, REPORT_START, 0);
	for (uint32_t i = 0; i < 40; i++) {
		flow_awaited(w->t, add("family", parent), 1);
		(void)add("other", 0);
	}
	for (uint32_t i = 0; i < 40; i++)
		children += (work_once() - parent) % 2 == 1; /* every second task is a child */
	assert_in_range(children, 15, 25);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_a_new_key_does_not_wait_for_a_slow_task_that_has_ended, open_world, close_world),
		cmocka_unit_test_setup_teardown(test_a_principal_with_other_work_gets_its_turn_at_a_limited_key, open_world, close_world),
		cmocka_unit_test_setup_teardown(test_the_children_of_waiting_parents_take_turns_with_other_keys, open_world, close_world),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
