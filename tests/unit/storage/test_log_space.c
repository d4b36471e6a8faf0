/* tests/unit/storage/test_log_space.c: the disk comes back: also where it is full to the last byte, and where nothing else happens. */
#include "tests/unit/log_world.h"

#include "storage/log/log_internal.h"

static int set_up(void **state)
{
	return world_set_up(state, 17);
}

static void put_all(struct world *w, uint64_t count, uint32_t size)
{
	for (uint64_t i = 0; i < count;) {
		if (model_put(&w->m, size))
			i++;
		else
			model_turn(&w->m, 1000000);
	}
	model_settle_down(&w->m);
}

/* One after the other, as workers do. Says how many could be. */
static uint64_t settle(struct world *w, uint64_t from, uint64_t to)
{
	uint64_t settled = from;
	for (int i = 0; settled < to && i < 100000; i++) {
		settled += model_settle(&w->m, settled);
		model_turn(&w->m, 20000000);
	}
	return settled;
}

static void idle(struct world *w, uint32_t seconds)
{
	uint64_t until = io_now_ns(w->m.config.io) + seconds * 1000000000ull;
	while (io_now_ns(w->m.config.io) < until)
		model_turn(&w->m, 100000000);
}

/* Another program takes every byte that is left, at any moment; then all that is stored is dealt with. The disk has to come back without
 * its help, and without a restart. */
static void test_a_disk_that_somebody_else_has_filled_comes_back_when_tasks_are_settled(void **state)
{
	struct world *w = *state;

	for (uint32_t put = 400; put < 1400; put += 83) {
		open_log(w);
		uint64_t first = w->m.count, used = sim_disk_used(w->sim, 0);
		put_all(w, put, 600);
		idle(w, 1);
		sim_disk_limit(w->sim, 0, sim_disk_used(w->sim, 0));
		idle(w, 2);
		assert_int_equal(settle(w, first, first + put), first + put);
		idle(w, 10);
		assert_true(sim_disk_used(w->sim, 0) <= MAX_OF(used, 5 * w->m.config.segment_bytes));
		assert_true(w->m.log->reserve_bytes > w->m.config.segment_bytes);
		sim_disk_limit(w->sim, 0, UINT64_MAX);
		stop(w);
	}
}

static void test_a_start_on_a_full_disk_works(void **state)
{
	struct world *w = *state;

	open_log(w);
	put_all(w, 700, 600);
	idle(w, 2);
	for (uint64_t round = 0; round < 3; round++) {
		sim_disk_limit(w->sim, 0, sim_disk_used(w->sim, 0));
		stop(w);
		open_log(w);
		assert_int_equal(w->m.count, 700);
		assert_int_equal(settle(w, round * 40, round * 40 + 40), round * 40 + 40);
	}
	assert_int_equal(settle(w, 120, 700), 700);
	idle(w, 10);
	sim_disk_limit(w->sim, 0, UINT64_MAX);
}

static void test_an_idle_log_deletes_what_nobody_needs(void **state)
{
	struct world *w = *state;
	struct log_stats stats;

	open_log(w);
	put_all(w, 3000, 600);
	log_get_stats(w->m.log, &stats);
	assert_true(stats.segments > 7);
	for (uint64_t i = 0; i < 3000;) { /* in few batches: no segment fills up by it */
		if (model_settle(&w->m, i))
			i++;
		else
			model_turn(&w->m, 1000000);
	}
	model_settle_down(&w->m);
	idle(w, 10);
	log_get_stats(w->m.log, &stats);
	assert_true(stats.segments <= 2);
	uint64_t checkpoints = stats.checkpoints;
	idle(w, 60);
	log_get_stats(w->m.log, &stats);
	assert_int_equal(stats.checkpoints, checkpoints); /* and then it rests */
}

static void test_many_segments_are_deleted_one_operation_at_a_time(void **state)
{
	struct world *w = *state;

	open_log(w);
	put_all(w, 40000, 600);
	for (uint64_t i = 0; i < 40000;) {
		if (model_settle(&w->m, i))
			i++;
		else
			model_turn(&w->m, 1000000);
	}
	model_settle_down(&w->m);
	log_checkpoint_now(w->m.log);
	model_settle_down(&w->m);
	assert_true(w->m.log->discard.left > 50);
	for (int i = 0; i < 10000 && w->m.log->discard.left > 0; i++) {
		uint64_t unlinks = sim_calls_of(w->sim, SIM_UNLINK), syncs = sim_calls_of(w->sim, SIM_SYNC_DIR);
		model_turn(&w->m, 1000000);
		assert_true(sim_calls_of(w->sim, SIM_UNLINK) + sim_calls_of(w->sim, SIM_SYNC_DIR) <= unlinks + syncs + 1);
	}
	assert_int_equal(w->m.log->discard.left, 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_a_disk_that_somebody_else_has_filled_comes_back_when_tasks_are_settled),
		TEST(test_a_start_on_a_full_disk_works),
		TEST(test_an_idle_log_deletes_what_nobody_needs),
		TEST(test_many_segments_are_deleted_one_operation_at_a_time),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
