/* tests/unit/broker/test_shard_once.c: what clients see of repeated submissions: results of the finished, other payloads, room for
 * producers. */
#include "tests/unit/shard_world.h"

enum { PRODUCERS_MAX = 4 };

static int setup(void **state)
{
	struct world *w = calloc(1, sizeof *w);
	assert_non_null(w);
	world_init(w);
	w->config.tasks.producers_max = PRODUCERS_MAX;
	world_open(w);
	*state = w;
	return 0;
}

static int teardown(void **state)
{
	world_close(*state);
	free(*state);
	return 0;
}

/* The answer to one task of type "t". */
static struct confirm_run submit(struct client *c, uint64_t producer, uint64_t seq, const char *key)
{
	client_submit(c, (struct submit_args){ .type = "t", .producer = producer, .first_seq = seq, .count = 1, .size = 8, .want_result = true,
					       .key = key });
	return client_expect(c, FRAME_CONFIRMS)->confirms.runs[0];
}

static void expect_result(struct client *c, uint64_t task, const char *result)
{
	const struct msg *m = client_expect(c, FRAME_RESULTS);
	assert_int_equal(m->results.count, 1);
	assert_int_equal(m->results.items[0].task, task);
	assert_int_equal(m->results.items[0].state, TASK_DONE);
	assert_memory_equal(c->frame.payload.data, result, strlen(result));
}

static void a_finished_duplicate_brings_its_result_and_says_that_its_payload_differs(void **state)
{
	struct client worker, first, second;
	client_open(&worker, *state, 1);
	client_open(&first, *state, 2);
	client_open(&second, *state, 3);
	client_serve(&worker, "t", 1);
	uint64_t task = submit(&first, 7, 1, "k").first_task;
	const struct msg *m = client_expect(&worker, FRAME_DELIVER);
	client_report(&worker, (struct task_ref){ task, m->deliver.items[0].attempt, m->deliver.epoch }, REPORT_COMPLETE, "all done");
	expect_result(&first, task, "all done");
	struct confirm_run run = submit(&second, 8, 1, "k");
	assert_int_equal(run.first_task, task);
	assert_int_equal(run.duplicate, 1);
	assert_false(second.msg.confirms.payload_differs);
	expect_result(&second, task, "all done");
	run = submit(&second, 8, 2, "k"); /* clients of this test fill payloads with the sequence */
	assert_int_equal(run.first_task, task);
	assert_int_equal(run.duplicate, 1);
	assert_true(second.msg.confirms.payload_differs);
	expect_result(&second, task, "all done");
	run = submit(&second, 8, 2, "k"); /* the same again, as after a cut */
	assert_int_equal(run.first_task, task);
	expect_result(&second, task, "all done");
	client_free(&worker);
	client_free(&first);
	client_free(&second);
}

static void who_says_goodbye_leaves_room_for_other_producers(void **state)
{
	const struct msg bye = { .kind = FRAME_GOODBYE };
	struct client c;
	client_open(&c, *state, 99); /* this one vanishes, and comes back */
	assert_int_equal(submit(&c, 1000, 1, NULL).code, ERR_OK);
	client_free(&c);
	for (int i = 1; i <= 3 * PRODUCERS_MAX; i++) {
		client_open(&c, *state, (uint8_t)i);
		assert_int_equal(submit(&c, (uint64_t)i, 1, NULL).code, ERR_OK);
		client_send(&c, &bye, 0, span_of(NULL, 0));
		client_expect_closed(&c);
		client_free(&c);
	}
	client_open(&c, *state, 98);
	assert_int_equal(submit(&c, 1000, 1, NULL).duplicate, 1);
	client_free(&c);
	for (int i = 1; i < PRODUCERS_MAX; i++) { /* these vanish: they may come back */
		client_open(&c, *state, (uint8_t)(100 + i));
		assert_int_equal(submit(&c, 100 + (uint64_t)i, 1, NULL).code, ERR_OK);
		client_free(&c);
	}
	client_open(&c, *state, 120);
	assert_int_equal(submit(&c, 120, 1, NULL).code, ERR_RESOURCE_EXHAUSTED);
	assert_true(c.msg.confirms.retry_after_ms > 1000);
	client_free(&c);
}

/* A program with two sessions and one row of numbers: the end of one is not that of its producer. */
static void a_producer_of_two_sessions_is_over_with_the_last(void **state)
{
	const struct msg bye = { .kind = FRAME_GOODBYE };
	struct client one, other;
	client_open(&one, *state, 1);
	client_open(&other, *state, 2);
	(void)submit(&one, 5, 1, NULL);
	uint64_t task = submit(&other, 5, 2, NULL).first_task;
	client_send(&one, &bye, 0, span_of(NULL, 0));
	client_expect_closed(&one);
	world_run(*state, 1000000000);
	struct confirm_run run = submit(&other, 5, 2, NULL);
	assert_int_equal(run.duplicate, 1);
	assert_int_equal(run.first_task, task);
	client_free(&one);
	client_free(&other);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
	const struct CMUnitTest tests[] = {
		TEST(a_finished_duplicate_brings_its_result_and_says_that_its_payload_differs),
		TEST(who_says_goodbye_leaves_room_for_other_producers),
		TEST(a_producer_of_two_sessions_is_over_with_the_last),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
