/* tests/unit/broker/test_rewind.c: ids skip ahead when history is rewound: how far, under failing calls, and what becomes of lost ids. */
#include "tests/unit/shard_world.h"

#include <errno.h>

#include "broker/tasks/loss.h"
#include "storage/log/rewind.h"

#define NOW_MS 1790000000000ull
#define DAY_MS (24ull * 3600 * 1000)
#define SKIP (1ull << 40)

static uint64_t first_id(uint64_t wall_ms, uint64_t random)
{
	return rewind_skip(100, LIMIT_IDS, rewind_position(wall_ms, NOW_MS, random));
}

static void test_a_later_restore_lies_above_all_that_an_earlier_one_can_have_issued(void **state)
{
	struct sim *sim = sim_new(1);
	uint32_t wraps = 0;
	(void)state;
	for (int i = 0; i < 1000; i++) {
		uint64_t at_ms = NOW_MS + sim_rand_below(sim, 300 * DAY_MS), gap_ms = 50 + sim_rand_below(sim, 10000);
		uint64_t first = first_id(at_ms, sim_rand(sim)), second = first_id(at_ms + gap_ms, sim_rand(sim));
		assert_true(first >= SKIP && second >= SKIP);
		assert_true(second > first + gap_ms * 20000 || second < first - SKIP); /* 20 million tasks a second */
		wraps += second < first;
	}
	assert_in_range(wraps, 0, 2);
	sim_free(sim);
}

static void test_a_clock_that_is_wrong_and_stands_still_repeats_no_id(void **state)
{
	static const uint64_t clocks_ms[] = { 0, NOW_MS - 1, NOW_MS + 400 * DAY_MS, UINT64_MAX };
	struct sim *sim = sim_new(1);
	(void)state;
	for (size_t i = 0; i < 100 * COUNT_OF(clocks_ms); i++) {
		uint64_t wall_ms = clocks_ms[i % COUNT_OF(clocks_ms)], a = first_id(wall_ms, sim_rand(sim)), b = first_id(wall_ms, sim_rand(sim));
		assert_true(MAX_OF(a, b) - MIN_OF(a, b) > 10000000 && MIN_OF(a, b) >= SKIP && MAX_OF(a, b) < 4 * SKIP);
	}
	sim_free(sim);
}

static void test_ids_stay_below_their_limit_after_thousands_of_rewinds(void **state)
{
	uint64_t next = 1;
	(void)state;
	for (int i = 0; i < 2000; i++) {
		uint64_t after = rewind_skip(next, LIMIT_IDS, next - 1);
		assert_true(after < LIMIT_IDS && after - next >= (i < 64 ? SKIP : i < 500 ? 1000000000 : 1000));
		next = after;
	}
}

/* ---- a broker ---- */

static uint64_t submit(struct client *c, uint64_t seq, struct task_head head)
{
	struct buf bytes = { NULL, 0, 0 };
	const uint32_t size = 1;
	struct msg m = { .kind = FRAME_SUBMIT };
	head.type = span_str("t");
	task_head_encode(&bytes, &head);
	m.submit = (struct msg_submit){ .producer = 1, .first_seq = seq, .resolved_below = seq, .head = buf_span(&bytes), .sizes = { &size, 1 } };
	client_send(c, &m, 0, span_str("x"));
	buf_free(&bytes);
	const struct confirm_run *run = client_expect(c, FRAME_CONFIRMS)->confirms.runs;
	assert_int_equal(run->code, ERR_OK);
	return run->first_task;
}

static void crash(struct world *w)
{
	sim_crash(w->sim, 0, SIM_CRASH_SEEDED);
	sim_bury(w->sim, 0);
	if (w->shard)
		shard_close(w->shard);
	w->shard = NULL;
	w->io->v->free(w->io);
	w->config.io = w->io = sim_restart(w->sim, 0);
}

/* Task 1 is plain. Tasks 2 and 3 are callbacks that expect one member each. The store is marked as a copy. */
static void make_copy(struct world *w, uint64_t seed)
{
	struct client c;
	char text[256];
	world_init_seeded(w, seed);
	w->config.segment_bytes = 256 << 10;
	w->config.batch_bytes = 128 << 10;
	w->config.payload_max = 4096;
	world_open(w);
	client_open(&c, w, 1);
	assert_int_equal(submit(&c, 1, (struct task_head){ 0 }), 1);
	assert_int_equal(submit(&c, 2, (struct task_head){ .after_group = span_str("lost"), .group_size = 1 }), 2);
	assert_int_equal(submit(&c, 3, (struct task_head){ .after_group = span_str("late"), .group_size = 1 }), 3);
	client_free(&c);
	crash(w);
	assert_int_equal(rewind_mark_copy(w->io, true, text), ERR_OK);
}

static enum task_state state_of(struct world *w, uint64_t task)
{
	struct task_view view;
	return tasks_show(shard_tasks(w->shard), task, &view) ? view.state : TASK_UNKNOWN;
}

static void test_whichever_call_of_the_first_start_fails_ids_skip(void **state)
{
	char text[256];
	bool fired = true;
	(void)state;
	for (uint64_t call = 0; fired; call++) {
		struct world w;
		struct log_stats stats;
		make_copy(&w, call);
		sim_fail_kind(w.sim, SIM_ANY_CALL, call, EIO, true);
		enum err e = shard_open(&w.config, &w.shard, text);
		fired = sim_fault_fired(w.sim);
		assert_true(fired || e == ERR_OK);
		sim_fail_none(w.sim);
		crash(&w);
		world_open(&w);
		uint64_t newest = tasks_newest(shard_tasks(w.shard));
		log_get_stats(shard_log(w.shard), &stats);
		assert_true(newest >= SKIP && stats.term > 1000000);
		assert_int_equal(state_of(&w, 1), TASK_READY);
		crash(&w);
		world_open(&w);
		assert_int_equal(tasks_newest(shard_tasks(w.shard)), newest); /* an ordinary start skips nothing */
		world_close(&w);
	}
}

static void test_a_lost_id_names_no_task(void **state)
{
	static const uint64_t lost = 4;
	struct world w;
	struct client c;
	(void)state;
	make_copy(&w, 1);
	world_open(&w);
	client_open(&c, &w, 2);
	assert_true(submit(&c, 1000000, (struct task_head){ 0 }) > SKIP); /* the producer is far ahead of what the store knows of it */
	assert_int_equal(client_ask(&c, (struct msg_request){ .verb = VERB_TASK_CANCEL, .tasks = { &lost, 1 } })->code, ERR_NOT_FOUND);
	client_report(&c, (struct task_ref){ lost, 1, 2 }, REPORT_COMPLETE, "late");
	assert_int_equal(client_expect(&c, FRAME_REPORTED)->reported.items[0].code, ERR_STALE_LEASE);
	client_free(&c);
	world_close(&w);
}

static void test_a_callback_does_not_wait_for_lost_members_for_ever(void **state)
{
	struct world w;
	struct client c;
	(void)state;
	make_copy(&w, 1);
	world_open(&w);
	world_run(&w, (STRANDED_MS - 60000) * SIM_MS);
	assert_int_equal(state_of(&w, 2), TASK_SCHEDULED);
	client_open(&c, &w, 2);
	(void)submit(&c, 4, (struct task_head){ .group = span_str("late") });
	uint64_t fresh = submit(&c, 5, (struct task_head){ .after_group = span_str("new"), .group_size = 1 });
	client_free(&c);
	world_run(&w, 70 * SIM_S);
	assert_int_equal(state_of(&w, 2), TASK_CANCELLED);
	world_run(&w, 2 * SIM_MS * STRANDED_MS);
	assert_int_equal(state_of(&w, 3), TASK_SCHEDULED);
	assert_int_equal(state_of(&w, fresh), TASK_SCHEDULED);
	world_close(&w);
}

static void test_pages_cross_the_skip(void **state)
{
	enum { EACH = 300, PAGE = 7 };
	struct world w;
	struct client c;
	uint64_t page[PAGE], cursor = 0, last = 0, listed = 0;
	char text[256];
	(void)state;
	make_copy(&w, 1);
	for (uint64_t part = 0; part < 3; part++) {
		crash(&w);
		assert_int_equal(rewind_mark(w.io, text), ERR_OK);
		world_open(&w);
		client_open(&c, &w, 2);
		client_submit(&c, (struct submit_args){ .type = "t", .producer = 2 + part, .first_seq = 1, .count = EACH, .delay_ms = DAY_MS });
		(void)client_expect(&c, FRAME_CONFIRMS);
		client_free(&c);
	}
	do {
		uint32_t count = tasks_list(shard_tasks(w.shard), 0, TASK_UNKNOWN, cursor, PAGE, page, &cursor);
		for (uint32_t i = 0; i < count; last = page[i++], listed++)
			assert_true(page[i] > last);
	} while (cursor != 0);
	assert_int_equal(listed, 3 + 3 * EACH);
	world_close(&w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_later_restore_lies_above_all_that_an_earlier_one_can_have_issued),
		cmocka_unit_test(test_a_clock_that_is_wrong_and_stands_still_repeats_no_id),
		cmocka_unit_test(test_ids_stay_below_their_limit_after_thousands_of_rewinds),
		cmocka_unit_test(test_whichever_call_of_the_first_start_fails_ids_skip),
		cmocka_unit_test(test_a_lost_id_names_no_task),
		cmocka_unit_test(test_a_callback_does_not_wait_for_lost_members_for_ever),
		cmocka_unit_test(test_pages_cross_the_skip),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
