/* Flow control in the C library's mock: each option works with the mock's clock, or is refused. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <cmocka.h>

#include "clientlib/hillock.h"

struct world { struct hlk *c; struct hlk_task *held[32]; uint32_t count; };

static void hold(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct world *w = ctx;
	(void)c;
	w->held[w->count++] = task;
}

static int setup(void **state)
{
	static struct world w;
	w = (struct world){ .count = 0 };
	*state = &w;
	if (hlk_connect("mock://", 1000, &w.c, NULL) != HLK_OK || hlk_queue_create(w.c, "q", NULL) != HLK_OK)
		return -1;
	return hlk_serve(w.c, &(struct hlk_serve_options){ .type = "q", .credit = 32, .task = hold, .ctx = &w }, NULL);
}

static int teardown(void **state)
{
	hlk_close(((struct world *)*state)->c, 0);
	return 0;
}

/* The number of deliveries so far, after the clock has moved. */
static uint32_t delivered_after(struct world *w, uint64_t ms)
{
	for (int i = 0; i < 10; i++) {
		assert_int_equal(hlk_process(w->c), HLK_OK);
		assert_int_equal(hlk_mock_advance(w->c, i == 5 ? ms : 0), HLK_OK);
	}
	return w->count;
}

static uint64_t submit(struct world *w, struct hlk_submit_options options)
{
	uint64_t task = 0;
	options.type = "q";
	assert_int_equal(hlk_submit_wait(w->c, &options, "x", 1, 1000, &task, NULL), HLK_OK);
	return task;
}

static int set(struct world *w, const char *name, int64_t value)
{
	return hlk_queue_configure(w->c, "q", &(struct hlk_setting){ name, value }, 1);
}

static void test_a_full_key_is_passed_over_until_the_queue_is_full(void **state)
{
	struct world *w = *state;
	const char *const keys[] = { "a", "a", "a", "b", "c" };
	assert_int_equal(set(w, "concurrency", 3), HLK_OK);
	assert_int_equal(set(w, "key_concurrency", 2), HLK_OK);
	for (size_t i = 0; i < 5; i++)
		(void)submit(w, (struct hlk_submit_options){ .flow_key = keys[i] });
	assert_int_equal(delivered_after(w, 0), 3);
	assert_int_equal(hlk_task_info(w->held[2])->id, 4);
	assert_int_equal(hlk_complete(w->held[0], NULL, 0), HLK_OK);
	assert_int_equal(delivered_after(w, 0), 4);
	assert_int_equal(hlk_task_info(w->held[3])->id, 3);
}

static void test_a_rate_limit_counts_costs_and_refills_with_the_clock(void **state)
{
	struct world *w = *state;
	const struct hlk_setting limits[] = { { "key_rate", 6 }, { "key_rate_period_ms", 60000 }, { "key_rate_burst", 4 } };
	assert_int_equal(hlk_queue_configure(w->c, "q", limits, 3), HLK_OK);
	for (int i = 0; i < 4; i++)
		(void)submit(w, (struct hlk_submit_options){ .flow_key = "a", .cost = 2 });
	assert_int_equal(delivered_after(w, 19999), 2);
	assert_int_equal(delivered_after(w, 1), 3);
	assert_int_equal(set(w, "key_rate", 0), HLK_OK);
	assert_int_equal(delivered_after(w, 0), 4);
	struct hlk_setting read[] = { { "key_rate_burst", -1 }, { "key_rate_period_ms", -1 } };
	assert_int_equal(hlk_queue_get(w->c, "q", read, 2), HLK_OK);
	assert_int_equal(read[0].value, 0);
	assert_int_equal(read[1].value, 1000);
}

static void note_state(const struct hlk_task_row *row, void *ctx)
{
	*(bool *)ctx = strcmp(row->state, "cancelled") == 0;
}

static bool is_cancelled(struct world *w, uint64_t task)
{
	bool cancelled = false;
	assert_int_equal(hlk_task_show(w->c, task, note_state, &cancelled), HLK_OK);
	return cancelled;
}

static void ignore_result(struct hlk *c, const struct hlk_result *result, void *ctx)
{
	(void)c;
	(void)ctx;
	(void)result;
}

static void test_an_awaited_child_uses_the_place_of_its_parent(void **state)
{
	struct world *w = *state;
	assert_int_equal(set(w, "concurrency", 1), HLK_OK);
	uint64_t parent = submit(w, (struct hlk_submit_options){ .priority = 0 });
	(void)submit(w, (struct hlk_submit_options){ .priority = 0 });
	assert_int_equal(delivered_after(w, 0), 1);
	uint64_t child = submit(w, (struct hlk_submit_options){ .parent = parent, .want_result = true });
	assert_int_equal(delivered_after(w, 0), 2);
	assert_int_equal(hlk_task_info(w->held[1])->id, child);
}

static void test_an_awaited_duplicate_uses_the_place_of_its_second_submitter(void **state)
{
	struct world *w = *state;
	assert_int_equal(set(w, "concurrency", 1), HLK_OK);
	uint64_t parent = submit(w, (struct hlk_submit_options){ .priority = 0 }), task = submit(w, (struct hlk_submit_options){ .key = "k" });
	assert_int_equal(delivered_after(w, 0), 1);
	assert_int_equal(submit(w, (struct hlk_submit_options){ .key = "k", .inherited_parent = parent }), task);
	assert_int_equal(delivered_after(w, 0), 1);
	assert_int_equal(hlk_await(w->c, task, -1, ignore_result, NULL), HLK_OK);
	assert_int_equal(delivered_after(w, 0), 2);
}

static void test_an_interrupt_spares_an_inherited_child(void **state)
{
	struct world *w = *state;
	uint64_t parent = submit(w, (struct hlk_submit_options){ .priority = 0 });
	assert_int_equal(delivered_after(w, 0), 1);
	uint64_t inherited = submit(w, (struct hlk_submit_options){ .inherited_parent = parent, .delay_ms = 5000 });
	uint64_t named = submit(w, (struct hlk_submit_options){ .parent = parent, .delay_ms = 5000 });
	assert_int_equal(hlk_task_interrupt(w->c, parent, NULL), HLK_OK);
	assert_true(is_cancelled(w, named) && !is_cancelled(w, inherited));
}

static void test_a_worker_pauses_only_its_key(void **state)
{
	struct world *w = *state;
	(void)submit(w, (struct hlk_submit_options){ .flow_key = "a" });
	assert_int_equal(delivered_after(w, 0), 1);
	assert_int_equal(hlk_pause_key(w->held[0], 5000), HLK_OK);
	assert_int_equal(delivered_after(w, 0), 1);
	(void)submit(w, (struct hlk_submit_options){ .flow_key = "a" });
	(void)submit(w, (struct hlk_submit_options){ .flow_key = "b" });
	assert_int_equal(delivered_after(w, 4999), 2);
	assert_int_equal(delivered_after(w, 1), 4);
}

/* The first task pauses its key. */
static void pause_or_complete(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct world *w = ctx;
	(void)c;
	if (w->count++ == 0)
		assert_int_equal(hlk_pause_key(task, 5000), HLK_OK);
	else
		assert_int_equal(hlk_complete(task, "", 0), HLK_OK);
}

static void test_a_pause_returns_the_prefetched_tasks_of_its_key(void **state)
{
	static const struct { const char *queue, *first_key; uint32_t handled; } cases[] = { { "keyed", "a", 2 }, { "whole", NULL, 1 } };
	struct world *w = *state;
	for (size_t i = 0; i < 2; i++) {
		const char *const keys[] = { cases[i].first_key, "a", "b", "a" };
		const struct hlk_serve_options serve = { .type = cases[i].queue, .credit = 8, .task = pause_or_complete, .ctx = w };
		w->count = 0;
		for (size_t k = 0; k < 4; k++) {
			const struct hlk_submit_options o = { .type = cases[i].queue, .flow_key = keys[k], .max_attempts = 1 };
			assert_int_equal(hlk_submit_wait(w->c, &o, "", 0, 1000, NULL, NULL), HLK_OK);
		}
		assert_int_equal(hlk_serve(w->c, &serve, NULL), HLK_OK);
		assert_int_equal(delivered_after(w, 0), cases[i].handled);
		assert_int_equal(delivered_after(w, 5000), 5);
	}
}

static void test_keys_are_free_after_the_task_or_the_window(void **state)
{
	struct world *w = *state;
	const struct hlk_submit_options unique = { .unique = "u" }, keyed = { .key = "k" };
	uint64_t first = submit(w, unique);
	assert_int_equal(delivered_after(w, 0), 1);
	assert_int_equal(submit(w, unique), first);
	assert_int_equal(hlk_complete(w->held[0], NULL, 0), HLK_OK);
	assert_int_equal(delivered_after(w, 0), 1);
	assert_int_not_equal(submit(w, unique), first);
	assert_int_equal(set(w, "dedup_window_ms", 1000), HLK_OK);
	first = submit(w, keyed);
	(void)delivered_after(w, 999);
	assert_int_equal(submit(w, keyed), first);
	(void)delivered_after(w, 1);
	assert_int_not_equal(submit(w, keyed), first);
}

static void test_batched_keys_have_the_window_of_their_head(void **state)
{
	struct world *w = *state;
	struct hlk_head *head = hlk_head_new(&(struct hlk_submit_options){ .type = "q", .key_window_ms = 1000 }, NULL);
	const char *const keys[] = { "a", "bb", "a" };
	const uint32_t delivered[] = { 2, 2, 4 };
	for (size_t round = 0; round < 3; round++) {
		for (size_t i = 0; i < 3; i++)
			assert_int_equal(hlk_submit_keyed(w->c, head, keys[i], "x", 1, NULL, NULL), HLK_OK);
		assert_int_equal(delivered_after(w, 600), delivered[round]);
	}
	assert_string_equal(hlk_task_info(w->held[1])->key, "bb");
	hlk_head_free(head);
}

static void test_the_rest_is_refused(void **state)
{
	struct world *w = *state;
	const struct hlk_submit_options debounce = { .type = "q", .debounce = "k", .delay_ms = 1 }, latest = { .type = "q", .latest = "k" };
	struct hlk_demand demand;
	assert_int_equal(hlk_submit_wait(w->c, &debounce, "x", 1, 1000, NULL, NULL), HLK_UNSUPPORTED);
	assert_int_equal(hlk_submit_wait(w->c, &latest, "x", 1, 1000, NULL, NULL), HLK_UNSUPPORTED);
	assert_int_equal(set(w, "fair", HLK_FAIR_KEY), HLK_UNSUPPORTED);
	assert_int_equal(set(w, "history_ms", 1000), HLK_UNSUPPORTED);
	assert_int_equal(hlk_queue_limit(w->c, "q", &(struct hlk_key_limit){ .pattern = "a", .weight = 2 }), HLK_UNSUPPORTED);
	assert_int_equal(hlk_queue_demand(w->c, &(struct hlk_demand_query){ .queue = "q" }, &demand, NULL, NULL), HLK_UNSUPPORTED);
	assert_int_equal(set(w, "rate_burst", 5), HLK_INVALID_INPUT);
	assert_int_equal(set(w, "rate_period_ms", 999), HLK_INVALID_INPUT);
	assert_int_equal(set(w, "concurrency", -1), HLK_INVALID_INPUT);
	assert_int_equal(set(w, "concurency", 1), HLK_INVALID_INPUT);
	assert_non_null(strstr(hlk_last_error(w->c)->text, "the nearest is concurrency"));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_a_full_key_is_passed_over_until_the_queue_is_full, setup, teardown),
		cmocka_unit_test_setup_teardown(test_a_rate_limit_counts_costs_and_refills_with_the_clock, setup, teardown),
		cmocka_unit_test_setup_teardown(test_an_awaited_child_uses_the_place_of_its_parent, setup, teardown),
		cmocka_unit_test_setup_teardown(test_an_awaited_duplicate_uses_the_place_of_its_second_submitter, setup, teardown),
		cmocka_unit_test_setup_teardown(test_an_interrupt_spares_an_inherited_child, setup, teardown),
		cmocka_unit_test_setup_teardown(test_a_pause_returns_the_prefetched_tasks_of_its_key, setup, teardown),
		cmocka_unit_test_setup_teardown(test_a_worker_pauses_only_its_key, setup, teardown),
		cmocka_unit_test_setup_teardown(test_keys_are_free_after_the_task_or_the_window, setup, teardown),
		cmocka_unit_test_setup_teardown(test_batched_keys_have_the_window_of_their_head, setup, teardown),
		cmocka_unit_test_setup_teardown(test_the_rest_is_refused, setup, teardown),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
