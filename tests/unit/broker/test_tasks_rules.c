/* tests/unit/broker/test_tasks_rules.c: apply judges by the settings in the log: a start with others loses nothing. */
#define order lane_order /* the task machine and the test world each have a struct order */
#include "broker/tasks/dedup/keys.h"
#include "broker/tasks/limits/rules.h"
#undef order
#include "broker/tasks/limits/limits.h"
#include "tests/unit/tasks_world.h"

/* The next start has this configuration. */
static void restart_with(struct world *w, const struct tasks_config *config)
{
	w->config = *config;
	w->config.hooks.ctx = w;
	world_restart(w);
	tasks_set_defaults(w->t, config);
	assert_true(tasks_propose_rules(w->t, LOG(w)));
	world_flush(w);
}

static uint64_t submit_key(struct world *w, uint64_t producer, uint64_t seq, const char *key)
{
	return world_submit(w, &(struct order){ .queue = "q", .producer = producer, .seq = seq, .count = 1, .head.key = span_str(key) });
}

static void test_tasks_with_keys_outlive_a_start_with_room_for_fewer(void **state)
{
	(void)state;
	struct world *w = world_new();
	struct tasks_config config = w->config;
	char key[16];
	for (uint32_t i = 0; i < 12; i++) {
		(void)snprintf(key, sizeof key, "order-%u", i);
		assert_int_equal(submit_key(w, 1, i + 1, key), i + 1);
	}
	config.keys_max = 4;
	restart_with(w, &config);
	assert_int_equal(world_info(w, "q").ready, 12);
	const struct order another = { .queue = "q", .producer = 50, .seq = 1, .count = 1, .head.key = span_str("order-50") };
	assert_int_equal(world_propose(w, &another).runs[0].code, ERR_RESOURCE_EXHAUSTED);
	assert_non_null(strstr(world_propose(w, &another).text, "keys_max or this"));
	world_free(w);
}

static void test_a_longer_window_takes_back_no_task(void **state)
{
	(void)state;
	struct world *w = world_new();
	struct tasks_config config = w->config;
	assert_int_equal(submit_key(w, 1, 1, "order-17"), 1);
	w->now_ms += config.key_window_ms;
	assert_int_equal(submit_key(w, 2, 1, "order-17"), 2);
	config.key_window_ms *= 10;
	restart_with(w, &config);
	assert_int_equal(world_info(w, "q").ready, 2);
	w->now_ms += config.key_window_ms - 1;
	assert_int_equal(submit_key(w, 3, 1, "order-17"), 2);
	world_free(w);
}

/* Neither of two that were proposed together knew of the other: apply must find it, whatever it knows of settings. */
static void test_a_log_without_settings_still_finds_what_came_twice_at_once(void **state)
{
	(void)state;
	struct world *w = world_new();
	struct tasks_config config = w->config;
	world_free(w);
	w = world_new_silent(&config);
	for (uint64_t producer = 1; producer <= 2; producer++)
		world_propose(w, &(struct order){ .queue = "q", .producer = producer, .seq = 1, .count = 1, .head.key = span_str("k") });
	world_flush(w);
	assert_int_equal(w->runs[1].duplicate, 1);
	w->now_ms += 10;
	restart_with(w, &config);
	assert_int_equal(world_info(w, "q").ready, 1);
	world_free(w);
}

static void test_settings_are_in_the_log_once_and_outlive_a_checkpoint(void **state)
{
	(void)state;
	struct world *w = world_new();
	struct tasks_config config = w->config;
	const uint32_t records = w->count;
	restart_with(w, &config);
	assert_int_equal(w->count, records); /* nothing new to say */
	config.recent_max = 70;
	restart_with(w, &config);
	assert_int_equal(w->count, records + 1);
	for (uint64_t seq = 1; seq <= 300; seq++)
		world_submit(w, &(struct order){ .queue = "q", .seq = seq, .count = 1 });
	assert_int_equal(world_purge(w, "q", false), 300);
	world_seal(w);
	world_checkpoint(w);
	config.recent_max = 4000; /* a larger table takes over what the smaller one has */
	restart_with(w, &config);
	assert_int_equal(world_state(w, 300), TASK_CANCELLED);
	assert_int_equal(world_state(w, 100), TASK_UNKNOWN);
	world_restart(w);
	world_free(w);
}

static void test_an_automatic_window_never_shortens_that_of_a_store(void **state)
{
	(void)state;
	struct world *w = world_new();
	struct tasks_config config = w->config;
	config.automatic.key_window_ms = 1000;
	restart_with(w, &config);
	assert_int_equal(w->t->rules.key_window_ms, config.key_window_ms);
	world_free(w);

	w = world_new_silent(&config); /* the first release logged no settings */
	assert_int_equal(submit_key(w, 1, 1, "k"), 1);
	restart_with(w, &config);
	assert_int_equal(w->t->rules.key_window_ms, config.key_window_ms);
	world_free(w);

	w = world_new_with(&config);
	assert_int_equal(submit_key(w, 1, 1, "k"), 1);
	restart_with(w, &config);
	w->now_ms += 1000;
	assert_int_equal(submit_key(w, 2, 1, "k"), 2);
	world_free(w);
}

static void test_settings_that_could_not_be_logged_at_the_start_are_proposed_later(void **state)
{
	(void)state;
	struct world *w = world_new_silent(NULL);
	assert_true(tasks_tend_rules(w->t, LOG(w)));
	world_flush(w);
	assert_true(tasks_has_rules(w->t));
	world_free(w);
}

static void test_a_smaller_machine_drops_no_result(void **state)
{
	(void)state;
	struct world *w = world_new();
	struct tasks_config config = w->config;
	struct holder *holder = tasks_holder_new(w->t, NULL);
	uint64_t task;
	world_submit(w, &(struct order){ .queue = "q", .seq = 1, .count = 20, .head.retention_ms = 5000 });
	while (world_lease(w, "q", holder, 1, &task) == 1)
		world_report(w, holder, task, REPORT_COMPLETE, 0);
	tasks_holder_lost(w->t, LOG(w), holder, w->now_ms);
	config.retained_max = 10;
	config.automatic.retained_max = true;
	restart_with(w, &config);
	assert_false(tasks_tend_rules(w->t, LOG(w)));
	world_submit(w, &(struct order){ .queue = "q", .seq = 21, .count = 1 });
	assert_int_equal(w->t->retained.count, 20);
	w->now_ms += 5000;
	world_submit(w, &(struct order){ .queue = "q", .seq = 22, .count = 1 });
	assert_true(tasks_tend_rules(w->t, LOG(w)));
	assert_false(tasks_tend_rules(w->t, LOG(w))); /* it is under way */
	world_flush(w);
	assert_int_equal(w->t->rules.retained_max, 10);
	world_free(w);
}

static bool before_format_4(void *ctx, uint32_t format)
{
	(void)ctx;
	return format < 4;
}

/* Is this task still a duplicate `later_ms` after its submission? */
static bool is_remembered(struct world *w, struct task_head head, uint64_t later_ms)
{
	struct order o = { .queue = "q", .producer = w->now_ms + 1, .seq = 1, .count = 1, .head = head };
	const uint64_t first = world_submit(w, &o);
	w->now_ms += later_ms;
	world_restart(w);
	o.seq++;
	return world_submit(w, &o) == first;
}

static void test_bridges_and_chords_keep_their_day_unless_a_window_was_chosen(void **state)
{
	(void)state;
	const uint64_t day_ms = 86400000;
	const struct task_head bridged = { .key = span_str("bridge/0123456789abcdef/7/0") };
	const struct task_head callback = { .key = span_str("k"), .headers = { { span_str("celery-id"), span_str("7") } }, .header_count = 1 };
	struct world *w = world_new();
	struct tasks_config config = w->config;
	assert_false(is_remembered(w, bridged, config.key_window_ms));
	config.automatic.key_window_ms = 1000;
	restart_with(w, &config);
	w->now_ms += day_ms;
	assert_true(is_remembered(w, bridged, day_ms - 1));
	assert_true(is_remembered(w, callback, day_ms - 1));
	assert_false(is_remembered(w, (struct task_head){ .key = span_str("other") }, config.key_window_ms));
	assert_false(is_remembered(w, (struct task_head){ .key = span_str("bridge/own"), .key_window_ms = 10 }, 10));
	w->t->config.hooks.may_write = before_format_4;
	assert_false(is_remembered(w, (struct task_head){ .key = span_str("bridge/mixed-cluster") }, config.key_window_ms));
	config.automatic.key_window_ms = 2 * day_ms;
	restart_with(w, &config);
	assert_true(is_remembered(w, (struct task_head){ .key = span_str("bridge/longer") }, 2 * day_ms - 1));
	world_free(w);
}

static struct submit_answer propose_group(struct world *w, uint64_t producer, const char *name)
{
	return world_propose(w, &(struct order){ .queue = "q", .producer = producer, .seq = 1, .count = 1, .head.group = span_str(name) });
}

static void test_apply_judges_groups_by_the_log(void **state)
{
	(void)state;
	struct world *w = world_new();
	struct tasks_config config = w->config;
	config.groups_max = 2;
	config.groups_max_set = true;
	restart_with(w, &config);
	for (uint64_t i = 0; i < 3; i++) /* none of these proposals knows of the others */
		assert_true(propose_group(w, i + 1, (const char *[]){ "a", "b", "c" }[i]).records > 0);
	world_flush(w);
	assert_int_equal(w->runs[2].code, ERR_RESOURCE_EXHAUSTED);
	for (config.groups_max = 3; config.groups_max > 0; config.groups_max--) { /* from the log, and then from checkpoints */
		restart_with(w, &config);
		assert_int_equal(w->t->groups.count, 2);
		world_checkpoint(w);
	}
	assert_non_null(strstr(propose_group(w, 4, "d").text, "groups_max"));
	world_free(w);
}

static void test_more_groups_need_a_new_format_only_when_they_are_used(void **state)
{
	(void)state;
	struct world *w = world_new();
	struct tasks_config config = w->config;
	const uint32_t records = w->count;
	config.groups_max = 4 * GROUPS_MAX;
	config.automatic.groups_max = true;
	restart_with(w, &config);
	assert_int_equal(w->count, records);
	assert_int_equal(groups_limit(w->t), 4 * GROUPS_MAX);
	w->t->groups.count += GROUPS_MAX / 2;
	w->t->config.hooks.may_write = before_format_4;
	assert_false(tasks_tend_rules(w->t, LOG(w)));
	assert_int_equal(groups_limit(w->t), GROUPS_MAX);
	w->t->config.hooks.may_write = NULL;
	assert_true(tasks_tend_rules(w->t, LOG(w)));
	w->t->groups.count -= GROUPS_MAX / 2;
	world_flush(w);
	world_restart(w);
	assert_int_equal(w->t->rules.groups_max, 4 * GROUPS_MAX);
	world_free(w);
}

enum { HOUR_MS = 3600000, DAY_MS = 24 * HOUR_MS };

static struct submit_answer propose_head(struct world *w, struct task_head head)
{
	return world_propose(w, &(struct order){ .queue = "q", .seq = w->count, .resolved_below = w->count, .count = 1, .head = head });
}

/* Adds a member to the group, and ends it. */
static void end_member(struct world *w, const char *group)
{
	assert_true(propose_head(w, (struct task_head){ .group = span_str(group) }).records > 0);
	world_flush(w);
	assert_int_equal(world_purge(w, "q", false), 1);
}

static void pass_time(struct world *w, uint64_t ms)
{
	w->now_ms += ms;
	assert_true(blobs_propose_time(LOG(w)));
	world_flush(w);
	world_restart(w);
}

static void expect_group_stays(struct world *w, uint64_t ms)
{
	struct group_info info;
	char name[32];
	(void)snprintf(name, sizeof name, "g%u", w->count);
	end_member(w, name);
	pass_time(w, ms - 1);
	assert_true(tasks_group(w->t, span_str(name), &info));
	world_checkpoint(w);
	pass_time(w, 1);
	assert_false(tasks_group(w->t, span_str(name), &info));
}

static struct tasks_config automatic_config(void)
{
	struct tasks_config config = world_config(NULL);
	config.automatic.key_window_ms = HOUR_MS;
	return config;
}

static void test_only_a_new_store_keeps_a_group_for_its_key_window(void **state)
{
	(void)state;
	struct tasks_config config = automatic_config();
	struct world *w = world_new();
	restart_with(w, &config);
	expect_group_stays(w, DAY_MS);
	world_free(w);

	w = world_new_with(&config);
	expect_group_stays(w, HOUR_MS);
	config.automatic.key_window_ms = 0;
	static const uint64_t windows_ms[][2] = { { 7200000, 7200000 }, { 172800000, DAY_MS }, { 1000, HOUR_MS } };
	for (size_t i = 0; i < COUNT_OF(windows_ms); i++) {
		config.key_window_ms = windows_ms[i][0];
		restart_with(w, &config);
		expect_group_stays(w, windows_ms[i][1]);
	}
	world_free(w);
}

static void test_groups_keep_their_day_while_a_node_is_older(void **state)
{
	(void)state;
	struct group_info info;
	struct tasks_config config = automatic_config();
	config.hooks.may_write = before_format_4;
	struct world *w = world_new_with(&config);
	assert_int_equal(w->records[0].body[0], REC_VERSION);
	expect_group_stays(w, DAY_MS);
	end_member(w, "before");
	config.hooks.may_write = NULL;
	restart_with(w, &config);
	expect_group_stays(w, HOUR_MS);
	assert_true(tasks_group(w->t, span_str("before"), &info));
	world_free(w);
}

static bool is_too_late(struct world *w, const char *group, uint64_t size)
{
	const struct submit_answer answer = propose_head(w, (struct task_head){ .after_group = span_str(group), .group_size = size });
	world_flush(w);
	assert_true(answer.records > 0 ? w->runs[0].code == ERR_OK : answer.runs[0].code == ERR_NOT_FOUND && strstr(answer.text, "forgotten"));
	return answer.records == 0;
}

static void test_a_callback_that_would_miss_forgotten_members_is_refused(void **state)
{
	(void)state;
	const struct tasks_config config = automatic_config();
	struct world *w = world_new_with(&config);
	end_member(w, "g");
	end_member(w, "h");
	w->now_ms += HOUR_MS; /* when this is proposed, the group is still there */
	assert_true(propose_head(w, (struct task_head){ .after_group = span_str("g"), .group_size = 1 }).records > 0);
	world_flush(w);
	assert_int_equal(w->runs[0].code, ERR_NOT_FOUND);
	world_checkpoint(w);
	pass_time(w, DAY_MS - HOUR_MS - 1);
	assert_true(is_too_late(w, "g", 0) && is_too_late(w, "g", 1));
	assert_int_equal(key_table_count(w->t->keys->table), 0);
	end_member(w, "g");
	assert_true(is_too_late(w, "g", 0) && is_too_late(w, "g", 2));
	assert_false(is_too_late(w, "g", 1));
	pass_time(w, 1);
	assert_false(is_too_late(w, "h", 1));
	world_free(w);
}

/* A job runs every five hours under one name, and gives its callback no size. Its first run dies before the callback. */
static void test_one_missed_callback_does_not_block_a_name_for_ever(void **state)
{
	(void)state;
	struct group_info info;
	const struct tasks_config config = automatic_config();
	struct world *w = world_new_with(&config);
	end_member(w, "g");
	for (uint64_t run = 1; run <= 5; run++) {
		pass_time(w, 5ull * HOUR_MS);
		end_member(w, "g");
		assert_int_equal(is_too_late(w, "g", 0), run < 5);
	}
	assert_true(tasks_group(w->t, span_str("g"), &info) && info.members == 5);
	world_free(w);
}

static void test_the_names_of_forgotten_groups_are_bounded(void **state)
{
	(void)state;
	struct tasks_config config = automatic_config();
	config.keys_max = 8;
	struct world *w = world_new_with(&config);
	for (size_t i = 0; i < 3; i++)
		end_member(w, (const char *[]){ "a", "b", "c" }[i]);
	pass_time(w, HOUR_MS);
	assert_true(is_too_late(w, "b", 1) && is_too_late(w, "c", 1) && !is_too_late(w, "a", 1));
	world_free(w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_tasks_with_keys_outlive_a_start_with_room_for_fewer),
		cmocka_unit_test(test_a_longer_window_takes_back_no_task),
		cmocka_unit_test(test_a_log_without_settings_still_finds_what_came_twice_at_once),
		cmocka_unit_test(test_settings_are_in_the_log_once_and_outlive_a_checkpoint),
		cmocka_unit_test(test_an_automatic_window_never_shortens_that_of_a_store),
		cmocka_unit_test(test_settings_that_could_not_be_logged_at_the_start_are_proposed_later),
		cmocka_unit_test(test_a_smaller_machine_drops_no_result),
		cmocka_unit_test(test_bridges_and_chords_keep_their_day_unless_a_window_was_chosen),
		cmocka_unit_test(test_apply_judges_groups_by_the_log),
		cmocka_unit_test(test_more_groups_need_a_new_format_only_when_they_are_used),
		cmocka_unit_test(test_only_a_new_store_keeps_a_group_for_its_key_window),
		cmocka_unit_test(test_groups_keep_their_day_while_a_node_is_older),
		cmocka_unit_test(test_a_callback_that_would_miss_forgotten_members_is_refused),
		cmocka_unit_test(test_one_missed_callback_does_not_block_a_name_for_ever),
		cmocka_unit_test(test_the_names_of_forgotten_groups_are_bounded),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
