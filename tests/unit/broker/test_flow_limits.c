/* tests/unit/broker/test_flow_limits.c: concurrency limits, rate limits, pauses, exceptions and waiting parents, with a simulated clock. */
#include "flow_world.h"

#define TEST(name) static void test_##name(void **state __attribute__((unused)))

static struct flow_hold only_hold(uint64_t task)
{
	struct flow_hold holds[FLOW_HOLDS_MAX];
	assert_int_equal(flow_holds(w->t, task, w->now_ms, holds), 1);
	return holds[0];
}

static struct flow_limit key_state(const char *key)
{
	struct flow_limit row;
	flow_show_key(w->t, world_queue(w, "q"), span_str(key), w->now_ms, &row);
	return row;
}

/* ---- concurrency ---- */

TEST(a_full_key_is_passed_over_and_the_queue_limit_holds_too)
{
	SET(s.concurrency = 5, s.key_concurrency = 2);
	uint64_t a = submit("a", 10), b = submit("b", 10), keyless = submit(NULL, 10);
	const uint64_t expected[] = { a, a + 1, b, b + 1, keyless, 0 };
	for (size_t i = 0; i < COUNT_OF(expected); i++)
		assert_int_equal(take(), expected[i]);
	assert_int_equal(only_hold(keyless + 1).kind, WHY_CONCURRENCY);
	uint32_t calls = w->ready_calls;
	finish(b);
	assert_true(w->ready_calls > calls);
	const struct flow_hold hold = only_hold(a + 2);
	assert_true(hold.kind == WHY_KEY_CONCURRENCY && hold.running == 2 && hold.concurrency == 2 && span_eq(hold.key, span_str("a")));
	assert_int_equal(take(), b + 2);
	assert_int_equal(take(), 0);
}

TEST(limits_apply_to_tasks_that_already_wait_or_run)
{
	uint64_t a = submit("a", 10);
	assert_int_equal(take() + take() + take(), 3 * a + 3);
	SET(s.key_concurrency = 2);
	finish(a);
	assert_int_equal(take(), 0);
	assert_int_equal(except("a*", 4, -1, -1, -1), ERR_OK);
	assert_int_equal(take_all(), 2);
	assert_int_equal(except("a*", -1, -1, -1, -1), ERR_OK);
	SET(s.key_concurrency = 0);
	assert_int_equal(take_all(), 5);
}

TEST(a_new_queue_limit_counts_leases_that_are_older)
{
	uint64_t first = submit(NULL, 3);
	assert_int_equal(take(), first);
	SET(s.concurrency = 1);
	assert_int_equal(take(), 0);
	finish(first);
	uint32_t calls = w->ready_calls;
	pass(10);
	assert_true(w->ready_calls > calls);
	assert_int_equal(take_all(), 1);
}

TEST(leases_that_survive_a_restart_keep_their_places)
{
	SET(s.key_concurrency = 2);
	uint64_t a = submit("a", 5);
	assert_int_equal(take(), a);
	world_report(w, worker, a, REPORT_START, 0);
	for (int i = 0; i < 8; i++)
		pass(250);
	assert_int_equal(take_all(), 1); /* this lease is too young to be logged */
	world_checkpoint(w);
	crash();
	assert_int_equal(key_state("a").running, 1);
	assert_int_equal(take_all(), 1);
	pass(5LL * SECOND);
	assert_int_equal(take(), a);
	assert_int_equal(take(), 0);
}

TEST(keys_without_tasks_take_no_memory)
{
	char key[16];
	SET(s.key_concurrency = 1, s.key_rate = 10, s.fair = FAIR_KEY);
	for (int i = 0; i < 300; i++) {
		(void)snprintf(key, sizeof key, "key %d", i);
		(void)submit(key, 2);
	}
	assert_int_equal(flow_key_count(w->t, 1), 300);
	assert_int_equal(take_all(), 300);
	finish_all();
	assert_int_equal(world_purge(w, "q", false), 300);
	assert_int_equal(flow_key_count(w->t, 1), 0);
	assert_true(flow_has_levels(w->t));
	pass(SECOND);
	(void)submit(NULL, 1);
	assert_false(flow_has_levels(w->t));
}

/* ---- rates ---- */

TEST(a_rate_allows_its_burst_and_then_spaces_tasks_evenly)
{
	SET(s.rate = 3, s.rate_period_ms = SECOND);
	uint64_t first = submit(NULL, 100);
	assert_int_equal(take_all(), 3);
	assert_int_equal(only_hold(first + 3).until_ms, w->now_ms + 334);
	pass(333);
	assert_int_equal(take_all(), 0);
	uint32_t calls = w->ready_calls, count = 0;
	pass(1);
	assert_true(w->ready_calls > calls);
	for (int ms = 334; ms <= 10 * SECOND; ms++, pass(1))
		count += take() != 0;
	assert_int_equal(count, 30);
	uint64_t held[GATES];
	flow_held_ms(w->t, 1, w->now_ms, held);
	assert_true(held[GATE_RATE] == 10 * SECOND + 1 && held[GATE_CONCURRENCY] == 0);
}

TEST(a_cost_above_the_burst_starts_at_a_full_bucket_and_leaves_a_debt)
{
	SET(s.key_rate = 10, s.key_rate_period_ms = 10LL * SECOND);
	(void)SUBMIT("a", 3, .cost = 4);
	uint64_t large = SUBMIT("a", 1, .cost = 25);
	(void)submit("a", 1);
	assert_int_equal(take_all(), 2);
	pass(2LL * SECOND);
	assert_int_equal(take_all(), 1);
	pass(10 * SECOND - 1);
	assert_int_equal(take(), 0);
	pass(1);
	assert_int_equal(take(), large);
	finish_all();
	pass(16 * SECOND - 1);
	crash();
	assert_int_equal(take(), 0);
	pass(1);
	assert_int_equal(take_all(), 1);
}

TEST(cheap_tasks_do_not_starve_an_expensive_one)
{
	for (int by_key = 0; by_key < 2; by_key++) {
		SET(s.rate = by_key ? 0 : 10, s.key_rate = by_key ? 10 : 0);
		(void)SUBMIT("a", 1000, .requirements = span_str("cpu == 1"));
		assert_int_equal(take_all(), 10);
		uint64_t large = SUBMIT("a", 1, .cost = 10, .requirements = span_str("gpu == 1"));
		for (int i = 0; i < 25; i++, pass(100))
			(void)take_all();
		assert_int_equal(world_state(w, large), TASK_LEASED);
		finish_all();
		(void)world_purge(w, "q", false);
	}
}

TEST(a_restart_neither_refills_a_daily_quota_nor_empties_it)
{
	SET(s.rate = 48, s.rate_period_ms = DAY, s.key_rate = 24, s.key_rate_period_ms = DAY);
	(void)submit("a", 20);
	assert_int_equal(take_all(), 20);
	finish_all();
	assert_int_equal(flow_key_count(w->t, 1), 0);
	crash();
	(void)submit("a", 20);
	assert_int_equal(take_all(), 4);
	finish_all();
	world_checkpoint(w);
	crash();
	(void)submit("b", 30);
	(void)submit("c", 30);
	assert_int_equal(take_all(), 24);
	finish_all();
	w->now_ms += HOUR;
	crash();
	assert_int_equal(take_all(), 2);
	assert_int_equal(key_state("a").running, 1);
}

TEST(a_changed_rate_keeps_what_was_spent_up_to_the_new_burst)
{
	SET(s.key_rate = 100, s.key_rate_period_ms = DAY);
	(void)submit("a", 500);
	assert_int_equal(take_all(), 100);
	SET(s.key_rate = 130);
	assert_int_equal(take_all(), 30);
	SET(s.key_rate = 2, s.key_rate_period_ms = MINUTE);
	assert_int_equal(take_all(), 0);
	pass(30LL * SECOND);
	assert_int_equal(take_all(), 1);
}

TEST(a_key_has_the_rank_of_its_oldest_returned_task)
{
	submit("a", 1);
	submit("b", 1);
	submit("a", 1);
	assert_int_equal(take_all(), 3);

	for (uint64_t task = 1; task <= 3; task++)
		release_and_pause(task, SECOND);
	pass(MINUTE);
	for (uint64_t task = 1; task <= 3; task++)
		assert_int_equal(take(), task);
}

TEST(a_worker_pauses_a_key_or_the_queue_without_using_an_attempt)
{
	struct task_view view;
	char text[256];
	uint32_t records;
	uint64_t a = submit("a", 2), keyless = submit(NULL, 2);
	release_and_pause(take(), MINUTE);
	crash();
	assert_int_equal(only_hold(a + 1).kind, WHY_KEY_PAUSE);
	assert_int_equal(take(), keyless);
	release_and_pause(keyless, HOUR);
	world_checkpoint(w);
	crash();
	pass(MINUTE);
	assert_int_equal(only_hold(a).kind, WHY_WORKER_PAUSE);
	assert_int_equal(take(), 0);
	assert_int_equal(tasks_propose_pause(w->t, LOG(w), span_str("q"), false, &records, text), ERR_OK);
	world_flush(w);
	assert_int_equal(take_all(), 4);
	crash();
	assert_int_equal(take_all(), 4);
	assert_true(tasks_show(w->t, a, &view) && view.failed == 0);
}

static void resume(void)
{
	char text[256];
	uint32_t records;
	assert_int_equal(tasks_propose_pause(w->t, LOG(w), span_str("q"), false, &records, text), ERR_OK);
	world_flush(w);
}

TEST(the_task_that_paused_its_key_is_listed_after_a_crash_and_starts_on_resume)
{
	struct flow_limit row;
	uint64_t task = submit("a", 1);
	release_and_pause(take(), HOUR);
	crash();
	assert_int_equal(flow_busiest_keys(w->t, 1, w->now_ms, &row, 1), 1);
	assert_true(row.waiting == 1 && row.held == WHY_KEY_PAUSE && row.paused_until_ms > w->now_ms);
	assert_int_equal(take(), 0);
	resume();
	assert_int_equal(take(), task);
}

TEST(a_paused_key_without_tasks_is_listed_after_a_crash_and_a_checkpoint)
{
	struct flow_limit row;
	uint64_t task = submit("a long key", 1);
	release_and_pause(take(), HOUR);
	cancel(task);
	for (int round = 0; round < 2; round++) {
		crash();
		assert_int_equal(flow_busiest_keys(w->t, 1, w->now_ms, &row, 1), 1);
		assert_true(span_eq(row.pattern, span_str("a long key")) && row.paused_until_ms > w->now_ms);
		world_checkpoint(w);
	}
	pass(HOUR);
	assert_int_equal(flow_key_count(w->t, 1), 0);
}

TEST(a_delay_that_is_longer_than_any_pause_still_holds_its_task)
{
	uint64_t task = submit("a", 2);
	release_and_pause(take(), 2 * DAY);
	pass(DAY);
	assert_int_equal(take(), task + 1);
	assert_int_equal(take(), 0);
}

enum { MANY_KEYS = 3000 }; /* more than one turn updates */

static uint64_t submit_to_many_keys(void)
{
	char key[16];
	uint64_t last = 0;
	for (int i = 0; i < MANY_KEYS; i++) {
		(void)snprintf(key, sizeof key, "key %d", i);
		last = submit(key, 1);
	}
	return last;
}

TEST(a_resume_ends_every_pause_at_once_but_opens_the_keys_over_several_turns)
{
	uint64_t last = submit_to_many_keys();
	for (uint64_t task; (task = take()) != 0;)
		release_and_pause(task, HOUR);
	resume();
	assert_true(flow_startable(w->t, 1) < MANY_KEYS / 2);
	assert_int_equal(key_state("key 2999").paused_until_ms, 0);
	assert_false(flow_has_levels(w->t));
	uint64_t paused_again = take();
	release_and_pause(paused_again, HOUR);
	pass(1);
	while (tasks_next_ms(w->t) <= w->now_ms)
		pass(1);
	assert_int_equal(flow_startable(w->t, 1), MANY_KEYS - 1);
	world_checkpoint(w);
	crash();
	assert_int_equal(take_all(), MANY_KEYS - 1);
	assert_true(world_state(w, paused_again) == TASK_READY && world_state(w, last) == TASK_LEASED);
}

TEST(leases_of_many_keys_end_in_the_right_key)
{
	SET(s.key_concurrency = 1);
	(void)submit_to_many_keys();
	(void)submit_to_many_keys();
	for (int round = 0; round < 2; round++) {
		assert_int_equal(take_all(), MANY_KEYS);
		finish_all();
	}
	assert_int_equal(flow_key_count(w->t, 1), 0);
}

TEST(a_retried_task_has_the_limits_of_its_key_in_a_queue_that_was_created_again)
{
	char text[256];
	uint32_t records;
	uint64_t first = SUBMIT("a", 2, .retention_ms = HOUR);
	cancel(first);
	cancel(first + 1);
	assert_int_equal(tasks_propose_remove(w->t, LOG(w), span_str("q"), &records, text), ERR_OK);
	world_flush(w);
	SET(s.key_concurrency = 1);
	for (uint64_t task = first; task < first + 2; task++)
		assert_int_equal(tasks_propose_retry(w->t, LOG(w), task, &records, text), ERR_OK);
	world_flush(w);
	assert_int_equal(take_all(), 1);
}

/* ---- exceptions ---- */

TEST(each_limit_comes_from_the_most_specific_pattern_that_sets_it)
{
	SET(s.key_concurrency = 1);
	assert_int_equal(except("eu-*", 3, 10, MINUTE, -1), ERR_OK);
	assert_int_equal(except("*", -1, -1, -1, 2), ERR_OK);
	assert_int_equal(except("eu-big*", 0, -1, -1, 7), ERR_OK);
	world_checkpoint(w);
	assert_int_equal(except("eu-big", -1, 0, -1, -1), ERR_OK);
	crash();
	const struct { const char *key; int32_t concurrency, rate, weight; } cases[] = {
		{ "us", 1, 0, 2 }, { "eu-", 3, 10, 2 }, { "eu-bigger", 0, 10, 7 }, { "eu-big", 0, 0, 7 }, { "eu-*", 3, 10, 2 },
	};
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		const struct flow_limit row = key_state(cases[i].key);
		assert_true(row.concurrency == cases[i].concurrency && row.rate == cases[i].rate && row.weight == cases[i].weight);
	}
	(void)submit("eu-1", 9);
	(void)submit("eu-2", 9);
	assert_int_equal(take_all(), 6);
}

static bool only_old_formats(void *ctx, uint32_t format)
{
	(void)ctx;
	return format < 3;
}

TEST(invalid_exceptions_are_refused)
{
	char pattern[16];
	assert_int_equal(except("", 1, -1, -1, -1), ERR_INVALID_INPUT);
	assert_int_equal(except("a*b", 1, -1, -1, -1), ERR_INVALID_INPUT);
	assert_int_equal(except("a", -2, -1, -1, 1), ERR_INVALID_INPUT);
	assert_int_equal(except("a", -1, 5, 999, -1), ERR_INVALID_INPUT);
	assert_int_equal(except("a", 1, -1, MINUTE, -1), ERR_INVALID_INPUT);
	assert_int_equal(except("a", -1, -1, -1, 1001), ERR_INVALID_INPUT);
	assert_int_equal(except("a", -1, -1, -1, -1), ERR_NOT_FOUND);
	for (int i = 0; i <= FLOW_PREFIXES_MAX; i++) {
		(void)snprintf(pattern, sizeof pattern, "%d*", i);
		assert_int_equal(except(pattern, 1, -1, -1, -1), i < FLOW_PREFIXES_MAX ? ERR_OK : ERR_RESOURCE_EXHAUSTED);
	}
	w->config.hooks.may_write = only_old_formats;
	crash();
	assert_int_equal(except("a", 1, -1, -1, -1), ERR_UNSUPPORTED);
	const struct order keyed = { .queue = "q", .seq = 1, .count = 1, .head.flow_key = span_str("a") };
	assert_int_equal(world_propose(w, &keyed).runs[0].code, ERR_UNSUPPORTED);
}

TEST(keys_survive_compaction_and_lost_indexes)
{
	char key[16];
	uint64_t kept[6];
	SET(s.key_concurrency = 1);
	w->segment_bytes = 4096;
	for (int i = 0; i < 300; i++) {
		(void)snprintf(key, sizeof key, "key %d", i % 50 == 0 ? i % 100 : i);
		uint64_t task = submit(key, 1);
		if (i % 50 == 0)
			kept[i / 50] = task;
		else
			cancel(task);
	}
	world_checkpoint(w);
	crash();
	struct task_view before, after;
	assert_true(tasks_show(w->t, kept[0], &before));
	pass(HOUR);
	(void)submit(NULL, 1);
	for (int i = 0; i < 1000 && tasks_compact(w->t, LOG(w)) != COMPACT_REST; i++)
		world_flush(w);
	assert_true(tasks_show(w->t, kept[0], &after) && after.addr != before.addr);
	world_checkpoint(w);
	crash();
	assert_int_equal(key_state("key 0").waiting, 3);
	assert_int_equal(take_all(), 3);
}

/* ---- parents ---- */

static uint64_t awaited_child(const char *queue, const char *key, uint64_t parent, uint32_t count)
{
	uint64_t first = submit_as(queue, NULL, count, (struct task_head){ .flow_key = span_str(key), .parent = parent });
	flow_awaited(w->t, first, count);
	verify();
	return first;
}

TEST(children_borrow_the_place_of_a_waiting_parent_one_at_a_time)
{
	for (int by_key = 0; by_key < 2; by_key++) {
		const char *key = by_key ? "a" : NULL;
		SET(s.concurrency = !by_key, s.key_concurrency = by_key);
		uint64_t parents = submit(key, 50);
		for (uint64_t parent = parents; parent < parents + 50; parent++) {
			assert_int_equal(take(), parent);
			uint64_t child = awaited_child("q", key, parent, 2);
			assert_int_equal(take(), child);
			assert_int_equal(take(), 0);
			uint64_t grandchild = awaited_child("q", key, child, 1);
			const uint64_t order[] = { grandchild, child, child + 1, parent };
			for (size_t i = 0; i < COUNT_OF(order); i++) {
				assert_int_equal(take(), i % 2 == 0 ? order[i] : 0);
				assert_int_equal(take(), 0);
				finish(order[i]);
			}
		}
	}
}

TEST(only_a_parent_that_waits_lends_and_only_its_own_limit)
{
	SET(s.key_concurrency = 1);
	uint64_t a = submit("a", 1);
	(void)submit("b", 1);
	assert_int_equal(take_all(), 2);
	uint64_t unawaited = SUBMIT("a", 1, .parent = a);
	assert_int_equal(take(), 0);
	(void)awaited_child("q", "b", a, 1);
	assert_int_equal(take(), unawaited);
	assert_int_equal(take(), 0);
}

TEST(cycles_across_keys_and_queues_do_not_deadlock)
{
	uint64_t a = submit("a", 1), b = submit("b", 1), middle;
	assert_int_equal(take_all(), 2);
	(void)awaited_child("q", "b", a, 1);
	(void)awaited_child("other", NULL, b, 1);
	assert_int_equal(world_lease(w, "other", worker, 1, &middle), 1);
	(void)awaited_child("q", "a", middle, 1);
	SET(s.concurrency = 2, s.key_concurrency = 1);
	assert_int_equal(take_all(), 2);
}

TEST(a_limit_that_is_set_while_a_parent_waits_does_not_deadlock)
{
	uint64_t parent = submit(NULL, 2);
	assert_int_equal(take(), parent);
	uint64_t child = awaited_child("q", NULL, parent, 1);
	SET(s.concurrency = 1);
	assert_int_equal(take(), child);
	assert_int_equal(take(), 0);
}

/* After a crash, from the log and then from a checkpoint. Leases are logged first, and then wait for their worker. */
static void restart_in_round(int round)
{
	for (int i = 0; i < 8; i++)
		pass(250);
	if (round == 2)
		world_checkpoint(w);
	if (round > 0)
		crash();
}

TEST(an_inherited_child_is_in_the_tree_but_is_not_cancelled_with_it)
{
	uint64_t parent = submit(NULL, 1);
	assert_int_equal(take(), parent);
	uint64_t older = SUBMIT(NULL, 2, .inherited_parent = parent), named = SUBMIT(NULL, 1, .parent = parent);
	(void)SUBMIT(NULL, 1, .inherited_parent = parent);
	for (int round = 0; round < 3; round++) {
		struct task_view view;
		struct buf family = { 0 };
		restart_in_round(round);
		assert_true(tasks_show(w->t, older, &view) && view.parent == parent);
		tasks_family(w->t, parent, 100, &family);
		assert_int_equal(family.len, 5 * sizeof parent);
		buf_free(&family);
		assert_int_equal(tasks_child(w->t, parent, 0), named);
		assert_int_equal(tasks_child(w->t, parent, named), 0);
	}
}

TEST(a_parent_lends_its_place_to_a_task_that_another_submitted)
{
	const struct task_head heads[] = {
		{ .key = span_str("same") }, { .dedup = DEDUP_UNIQUE, .dedup_key = span_str("same") },
		{ .dedup = DEDUP_LATEST, .dedup_key = span_str("same") },
	};
	for (size_t i = 0; i < 3 * COUNT_OF(heads); i++) {
		struct task_head other = heads[i / 3], own;
		(void)close_world(NULL);
		(void)open_world(NULL);
		SET(s.key_concurrency = 1);
		other.flow_key = span_str("a");
		own = other;
		own.inherited_parent = submit("a", 2);
		assert_int_equal(take(), own.inherited_parent);
		world_report(w, worker, own.inherited_parent, REPORT_START, 0);
		bool replaces = other.dedup == DEDUP_LATEST;
		uint64_t first = submit_as("q", NULL, 1, replaces ? own : other);
		if (!replaces)
			flow_awaited(w->t, first, 1); /* by the other submitter */
		uint64_t second = submit_as("q", NULL, 1, replaces ? other : own);
		assert_int_equal(second, first + replaces);
		restart_in_round((int)(i % 3));
		assert_int_equal(take(), 0);
		flow_awaited(w->t, first, 1);
		verify();
		assert_int_equal(take(), second);
		assert_int_equal(take(), 0);
		finish(second);
		assert_int_equal(take(), 0);
	}
}

/* A wait does not name the task that waits. This is the bound that docs/guides/flow-control.md states. */
TEST(one_wait_lends_one_place_for_each_adopter_and_only_to_children)
{
	SET(s.key_concurrency = 2);
	uint64_t parents = submit("a", 2), shared = SUBMIT("b", 1, .key = span_str("same"));
	assert_int_equal(take_all(), 3);
	(void)submit("a", 3);
	for (uint64_t i = 0; i < 2; i++)
		assert_int_equal(SUBMIT("b", 1, .key = span_str("same"), .inherited_parent = parents + i), shared);
	flow_awaited(w->t, shared, 1);
	assert_int_equal(take(), 0);
	uint64_t others = SUBMIT("a", 3, .inherited_parent = parents);
	assert_int_equal(take_all(), 2);
	finish(shared);
	finish(others);
	assert_int_equal(take(), 0);
}

TEST(no_parent_is_inherited_while_a_member_is_too_old_for_it)
{
	struct task_view view;
	w->config.hooks.may_write = only_old_formats;
	crash();
	uint64_t parent = submit(NULL, 1);
	assert_int_equal(take(), parent);
	assert_true(tasks_show(w->t, SUBMIT(NULL, 1, .inherited_parent = parent), &view) && view.parent == 0);
	assert_int_equal(tasks_child(w->t, parent, 0), 0);
}

TEST(a_task_keeps_its_newest_adopters)
{
	uint64_t parents = submit("a", 100), task = SUBMIT("a", 1, .key = span_str("same"));
	assert_int_equal(take_all(), 101);
	for (uint64_t i = 0; i < 200; i++) {
		assert_int_equal(SUBMIT("a", 1, .key = span_str("same"), .inherited_parent = parents + i / 2), task);
		flow_awaited(w->t, task, 1);
		if (i % 20 == 19)
			finish(parents + i / 2);
		verify();
	}
	world_checkpoint(w);
	crash();
}

TEST(a_hold_names_the_parent_that_keeps_the_place)
{
	SET(s.key_concurrency = 1);
	uint64_t parent = submit("a", 1);
	(void)submit("b", 1);
	assert_int_equal(take_all(), 2);
	assert_int_equal(only_hold(SUBMIT("a", 1, .inherited_parent = parent)).parent, parent);
	assert_int_equal(only_hold(SUBMIT("b", 1, .inherited_parent = parent)).parent, 0);
}

/* ---- the scaling signal ---- */

static void print_demand(void *ctx, const struct flow_demand *d)
{
	char *text = ctx;
	(void)snprintf(text + strlen(text), 256 - strlen(text), "[%.*s] %llu+%llu ", (int)d->text.len,
		       d->text.len ? (const char *)d->text.data : "", (unsigned long long)d->startable, (unsigned long long)d->running);
}

static void assert_demand(const char *expected, uint64_t allowed)
{
	char text[256] = "";
	assert_int_equal(flow_each_demand(w->t, 1, w->now_ms, print_demand, text), allowed);
	assert_string_equal(text, expected);
}

TEST(demand_counts_what_could_start_for_each_requirement)
{
	assert_demand("", UINT64_MAX);
	SET(s.fair = FAIR_PRINCIPAL);
	(void)SUBMIT(NULL, 1000, .order_key = span_str("one"));
	(void)SUBMIT(NULL, 7, .delay_ms = HOUR);
	uint64_t gpu = submit_as("q", "x", 4, (struct task_head){ .requirements = span_str("gpu == 1"), .priority = 1 });
	(void)submit_as("q", "y", 4, (struct task_head){ .requirements = span_str("gpu == 1") });
	assert_int_equal(take(), gpu);
	cancel(gpu + 2);
	assert_demand("[] 1+0 [gpu == 1] 6+1 ", UINT64_MAX);
	SET(s.concurrency = 20, s.key_concurrency = 3, s.key_rate = 4, s.key_rate_period_ms = 4LL * SECOND);
	(void)SUBMIT("a", 100, .priority = 2);
	assert_demand("[] 4+0 [gpu == 1] 6+1 ", 19);
	for (int i = 0; i < 4; i++)
		finish(take());
	assert_demand("[] 1+0 [gpu == 1] 6+1 ", 19);
	for (int i = 0; i < 4; i++)
		pass(SECOND);
	assert_demand("[] 4+0 [gpu == 1] 6+1 ", 19);
}

TEST(a_key_that_is_held_for_long_asks_for_a_worker_in_good_time)
{
	SET(s.key_rate = 1, s.key_rate_period_ms = HOUR);
	(void)SUBMIT("a", 2, .cost = 0);
	finish(take());
	assert_demand("", UINT64_MAX);
	pass(HOUR - 600 * SECOND);
	assert_demand("[] 1+0 ", 0);
}

TEST(a_key_counts_for_each_of_its_requirements_but_once_in_the_total)
{
	SET(s.key_concurrency = 2);
	(void)SUBMIT("a", 3, .requirements = span_str("gpu == 1"));
	(void)SUBMIT("a", 3, .requirements = span_str("gpu == 2"));
	assert_demand("[gpu == 1] 2+0 [gpu == 2] 2+0 ", 2);
}

/* ---- peek filters ---- */

static bool takes_odd(void *ctx, uint32_t slot, uint64_t task, uint64_t *bin)
{
	(void)slot;
	++*(uint32_t *)ctx;
	*bin = 1;
	return task % 2 == 1;
}

TEST(a_filter_passes_over_each_refused_key_once)
{
	char key[16];
	uint32_t asked = 0;
	for (int i = 0; i < 1000; i++) {
		(void)snprintf(key, sizeof key, "key %d", i / 3);
		(void)submit(key, 1);
	}
	struct peek_filter filter = { .ctx = &asked, .takes = takes_odd, .passes_left = 10000 };
	w->terms.filter = &filter;
	for (uint64_t task = 1; task < 1000; task += 2)
		assert_int_equal(take(), task);
	assert_int_equal(take(), 0);
	assert_true(asked < 20 * 1000);
	w->terms.filter = NULL;
	assert_int_equal(take(), 2);
	tasks_rejoin_passed(w->t, 1);
	for (uint64_t task = 4; task <= 1000; task += 2)
		assert_int_equal(take(), task);
}

TEST(a_new_filter_reaches_many_keys_over_several_turns_and_loses_no_task)
{
	uint32_t asked = 0;
	(void)submit_to_many_keys();
	struct peek_filter filter = { .ctx = &asked, .takes = takes_odd, .passes_left = 10 * MANY_KEYS };
	w->terms.filter = &filter;
	assert_int_equal(take_all(), MANY_KEYS / 2);
	w->terms.filter = NULL;
	tasks_rejoin_passed(w->t, 1);
	assert_true(tasks_next_ms(w->t) <= w->now_ms);
	assert_int_equal(take_all(), MANY_KEYS / 2);
}

int main(void)
{
#define CASE(name) cmocka_unit_test_setup_teardown(test_##name, open_world, close_world)
	const struct CMUnitTest tests[] = {
		CASE(a_full_key_is_passed_over_and_the_queue_limit_holds_too),
		CASE(limits_apply_to_tasks_that_already_wait_or_run),
		CASE(a_new_queue_limit_counts_leases_that_are_older),
		CASE(leases_that_survive_a_restart_keep_their_places),
		CASE(keys_without_tasks_take_no_memory),
		CASE(a_rate_allows_its_burst_and_then_spaces_tasks_evenly),
		CASE(a_cost_above_the_burst_starts_at_a_full_bucket_and_leaves_a_debt),
		CASE(cheap_tasks_do_not_starve_an_expensive_one),
		CASE(a_restart_neither_refills_a_daily_quota_nor_empties_it),
		CASE(a_changed_rate_keeps_what_was_spent_up_to_the_new_burst),
		CASE(a_key_has_the_rank_of_its_oldest_returned_task),
		CASE(a_worker_pauses_a_key_or_the_queue_without_using_an_attempt),
		CASE(the_task_that_paused_its_key_is_listed_after_a_crash_and_starts_on_resume),
		CASE(a_paused_key_without_tasks_is_listed_after_a_crash_and_a_checkpoint),
		CASE(a_delay_that_is_longer_than_any_pause_still_holds_its_task),
		CASE(a_resume_ends_every_pause_at_once_but_opens_the_keys_over_several_turns),
		CASE(leases_of_many_keys_end_in_the_right_key),
		CASE(a_retried_task_has_the_limits_of_its_key_in_a_queue_that_was_created_again),
		CASE(each_limit_comes_from_the_most_specific_pattern_that_sets_it),
		CASE(invalid_exceptions_are_refused),
		CASE(keys_survive_compaction_and_lost_indexes),
		CASE(children_borrow_the_place_of_a_waiting_parent_one_at_a_time),
		CASE(only_a_parent_that_waits_lends_and_only_its_own_limit),
		CASE(an_inherited_child_is_in_the_tree_but_is_not_cancelled_with_it),
		CASE(a_parent_lends_its_place_to_a_task_that_another_submitted),
		CASE(one_wait_lends_one_place_for_each_adopter_and_only_to_children),
		CASE(no_parent_is_inherited_while_a_member_is_too_old_for_it),
		CASE(a_task_keeps_its_newest_adopters),
		CASE(a_hold_names_the_parent_that_keeps_the_place),
		CASE(cycles_across_keys_and_queues_do_not_deadlock),
		CASE(a_limit_that_is_set_while_a_parent_waits_does_not_deadlock),
		CASE(demand_counts_what_could_start_for_each_requirement),
		CASE(a_key_that_is_held_for_long_asks_for_a_worker_in_good_time),
		CASE(a_key_counts_for_each_of_its_requirements_but_once_in_the_total),
		CASE(a_filter_passes_over_each_refused_key_once),
		CASE(a_new_filter_reaches_many_keys_over_several_turns_and_loses_no_task),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
