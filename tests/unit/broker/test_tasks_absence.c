/* tests/unit/broker/test_tasks_absence.c: the wait for a missing worker adds up over leaders that have served long enough. */
#include "tests/unit/claims_world.h"

/* The worker with key 1 has a task when the first leader fails. */
static struct task_ref lose_the_leader_of_a_worker(struct fixture *f)
{
	submit(f);
	const struct task_ref ref = deliver(f, 1);
	crash(f);
	return ref;
}

static void lead_for(struct fixture *f, uint64_t ms)
{
	commit(f);
	pass(f, ms);
	crash(f);
}

static void expect_wait(struct fixture *f, uint64_t ms)
{
	pass(f, ms - 1);
	assert_int_equal(tasks_takeover_count(f->w->t).awaited, 1);
	pass(f, 1);
	assert_int_equal(tasks_takeover_count(f->w->t).missed, 1);
}

static void the_wait_adds_up_over_long_leaders_only(void **state)
{
	struct fixture *f = *state;
	const struct task_ref ref = lose_the_leader_of_a_worker(f);
	lead_for(f, 250);
	for (int i = 0; i < 5; i++)
		lead_for(f, FROZEN_LEADER_MS);

	expect_wait(f, WAIT_MS - 200); /* the count is in whole units */
	assert_int_equal(next(f), ref.task);
}

static void every_leader_lets_a_worker_leave_the_frozen_one(void **state)
{
	struct fixture *f = *state;
	(void)lose_the_leader_of_a_worker(f);
	lead_for(f, WAIT_MS - 1);
	expect_wait(f, FROZEN_LEADER_MS + 1);
}

static void a_worker_is_welcomed_once_the_log_has_its_return(void **state)
{
	struct fixture *f = *state;
	(void)lose_the_leader_of_a_worker(f);
	lead_for(f, WAIT_MS - 1);

	assert_false(tasks_may_welcome(f->w->t, 1));
	assert_true(tasks_may_welcome(f->w->t, 2));
	f->w->full = true;
	commit(f);
	assert_false(tasks_may_welcome(f->w->t, 1));
	f->w->full = false;
	commit(f);
	assert_true(tasks_may_welcome(f->w->t, 1));

	lead_for(f, WAIT_MS - 1); /* it is connected, although it lists nothing */
	expect_wait(f, WAIT_MS);
}

static void a_worker_is_not_given_up_while_its_hello_is_held(void **state)
{
	struct fixture *f = *state;
	const struct task_ref ref = lose_the_leader_of_a_worker(f);
	lead_for(f, WAIT_MS - 1);

	f->w->full = true;
	assert_false(tasks_may_welcome(f->w->t, 1));
	pass(f, 2 * (uint64_t)WAIT_MS);
	f->w->full = false;
	commit(f);

	assert_true(tasks_may_welcome(f->w->t, 1));
	assert_true(tasks_is_awaited(f->w->t, 1));
	assert_true(come_back(f, 1, &ref));
}

static void a_leader_that_writes_no_count_ends_it(void **state)
{
	struct fixture *f = *state;
	(void)lose_the_leader_of_a_worker(f);
	pass(f, WAIT_MS - 1);
	f->w->config.frozen_leader_ms = 0; /* as version 0.6.0, which may welcome the worker without a record */
	crash(f);
	commit(f);
	assert_true(tasks_may_welcome(f->w->t, 1));

	f->w->config.frozen_leader_ms = FROZEN_LEADER_MS;
	crash(f);
	expect_wait(f, WAIT_MS);
}

static void a_count_does_not_change_the_checkpoint(void **state)
{
	struct fixture *f = *state;
	struct buf before = { 0 }, after = { 0 };
	(void)lose_the_leader_of_a_worker(f);
	roster_checkpoint(f->w->t, &before);
	lead_for(f, WAIT_MS - 1);
	roster_checkpoint(f->w->t, &after);

	assert_true(span_eq(buf_span(&before), buf_span(&after)));
	buf_free(&before);
	buf_free(&after);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		CASE(the_wait_adds_up_over_long_leaders_only),
		CASE(every_leader_lets_a_worker_leave_the_frozen_one),
		CASE(a_worker_is_welcomed_once_the_log_has_its_return),
		CASE(a_worker_is_not_given_up_while_its_hello_is_held),
		CASE(a_leader_that_writes_no_count_ends_it),
		CASE(a_count_does_not_change_the_checkpoint),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
