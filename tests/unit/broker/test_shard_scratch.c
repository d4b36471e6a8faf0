/* tests/unit/broker/test_shard_scratch.c: the finished tasks of a scratch queue stay out of plain lists, through crashes and after the
 * queue's removal, and they are the first to leave a full history. */
#include "history_world.h"

#include "broker/session/session.h"
#include "wire/msg/later.h"

#define QUEUE "shop.Bill"

static void ask(struct realm *r, uint16_t verb, int64_t scratch)
{
	struct msg_request m = { .verb = verb, .name = span_str(QUEUE), .settings = QUEUE_SETTINGS_UNSET };
	m.settings.scratch = scratch;
	assert_int_equal(client_ask(&r->c, m)->code, ERR_OK);
}

/* A queue with a worker cannot be removed. */
static void remove_queue(struct realm *r)
{
	crash(r, SIM_KILL);
	start(r);
	ask(r, VERB_QUEUE_REMOVE, -1);
}

#define LIST(r, ...) FIND(r, .verb = VERB_TASK_LIST, .skips_scratch = true, __VA_ARGS__)

static void assert_lists(struct realm *r, uint32_t plain, uint32_t all)
{
	assert_int_equal(LIST(r, .newest_first = true), plain);
	assert_int_equal(LIST(r, .state = TASK_DONE), plain);
	assert_int_equal(LIST(r, .state = TASK_DONE, .newest_first = true, .limit = 2), plain);
	assert_int_equal(FIND(r, .verb = VERB_TASK_FIND, .state = TASK_DONE, .from_ms = 1, .skips_scratch = true), plain);

	/* An erasure selects with these. */
	assert_int_equal(FIND(r, .verb = VERB_TASK_FIND, .state = TASK_DONE, .from_ms = 1), all);
	assert_int_equal(FIND(r, .verb = VERB_TASK_LIST, .state = TASK_DONE), all);

	assert_int_equal(FIND(r, .name = span_str(QUEUE)), all);
	assert_int_equal(FIND(r, .type = span_str("shop.*")), all);
	assert_int_equal(FIND(r, .key = span_str("order-1")), 1);
}

/* Some of the results are still in memory, and the others only in the history. */
static void no_crash_brings_them_into_a_plain_list(void **state)
{
	enum { TASKS = 10 };
	static const enum sim_crash_pattern patterns[] = { SIM_KILL, SIM_CRASH_DROP_ALL, SIM_CRASH_SEEDED };
	(void)state;
	for (uint32_t round = 0; round < 4 * COUNT_OF(patterns); round++) {
		const bool removes = round & 1, checkpoints = round & 2;
		struct realm *r = realm_new(DAY_MS);
		ask(r, VERB_QUEUE_CREATE, 1);
		succeed(r, TASKS, HOUR_MS);
		if (removes)
			remove_queue(r);
		assert_lists(r, 0, TASKS);

		if (checkpoints)
			checkpoint(r);
		crash(r, patterns[round / 4]);
		start(r);
		assert_lists(r, 0, TASKS);

		/* A node that gets this state as a snapshot must raise the format of its store. */
		assert_int_equal(r->w.shard->state.format, FORMAT_QUEUES);
		realm_free(r);
	}
}

static void outcomes_that_only_memory_has_are_left_out_too(void **state)
{
	struct realm *r = realm_new(0);
	(void)state;
	ask(r, VERB_QUEUE_CREATE, 1);
	succeed(r, 3, 0);
	assert_int_equal(LIST(r, .state = TASK_DONE), 0);
	assert_int_equal(LIST(r, .state = TASK_DONE, .name = span_str(QUEUE)), 3);
	assert_int_equal(FIND(r, .verb = VERB_TASK_LIST, .state = TASK_DONE), 3);
	assert_int_equal(FIND(r, .state = TASK_DONE, .type = span_str(QUEUE)), 3);

	ask(r, VERB_QUEUE_SET, 0);
	assert_int_equal(LIST(r, .state = TASK_DONE), 3);
	realm_free(r);
}

static void open_tasks_and_dead_letters_are_listed(void **state)
{
	struct realm *r = realm_new(DAY_MS);
	(void)state;
	ask(r, VERB_QUEUE_CREATE, 1);
	submit(r, QUEUE, 0);
	attempt(r, REPORT_REJECT, "no");
	submit(r, QUEUE, 0);
	assert_int_equal(LIST(r, .newest_first = true), 2);
	realm_free(r);
}

static void a_new_queue_of_the_same_name_is_ordinary(void **state)
{
	struct realm *r = realm_new(DAY_MS);
	(void)state;
	ask(r, VERB_QUEUE_CREATE, 1);
	succeed(r, 10, 0);
	remove_queue(r);

	succeed(r, 10, 0);
	checkpoint(r);
	crash(r, SIM_KILL);
	start(r);
	assert_int_equal(LIST(r, .newest_first = true), 10);
	assert_int_equal(r->found[9], 11);
	assert_int_equal(FIND(r, .name = span_str(QUEUE)), 20);
	realm_free(r);
}

static void a_full_history_drops_them_before_older_tasks(void **state)
{
	enum { ORDINARY = 20, FLOOD = 1500 };
	struct realm *r = realm_new(DAY_MS);
	(void)state;
	crash(r, SIM_KILL);
	r->w.config.history_max = 1 << 20;
	start(r);
	set_payloads(r, HISTORY_PAYLOAD_ALL);
	r->padding = 1500;
	succeed(r, ORDINARY, 0);

	ask(r, VERB_QUEUE_SET, 1);
	succeed(r, FLOOD, 0);
	world_run(&r->w, 5 * SIM_S);
	assert_in_range(FIND(r, .type = span_str(QUEUE)), ORDINARY + 1, FLOOD / 2);
	assert_int_equal(LIST(r, .newest_first = true), ORDINARY);
	realm_free(r);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(no_crash_brings_them_into_a_plain_list),
		cmocka_unit_test(outcomes_that_only_memory_has_are_left_out_too),
		cmocka_unit_test(open_tasks_and_dead_letters_are_listed),
		cmocka_unit_test(a_new_queue_of_the_same_name_is_ordinary),
		cmocka_unit_test(a_full_history_drops_them_before_older_tasks),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
