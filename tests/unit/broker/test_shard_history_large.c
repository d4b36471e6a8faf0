/* Lists of the history skip the payloads and results in its rows. */
#include "broker/history/row.h"
#include "large_world.h"
#include "tests/unit/access_world.h"

enum { SIZE = 200 << 10 };

static struct realm *keeping_realm(void)
{
	struct realm *r = large_realm();
	struct msg_request m = { .verb = VERB_QUEUE_CREATE, .name = span_str("shop.Bill"), .settings = QUEUE_SETTINGS_UNSET };

	m.settings.length_max = 1000;
	m.settings.history_payload = HISTORY_PAYLOAD_ALL;
	m.settings.failure_history_ms = HOUR_MS;
	assert_int_equal(client_ask(&r->c, m)->code, ERR_OK);
	return r;
}

static void finish(struct realm *r, uint32_t size, size_t result_size)
{
	store_tasks(r, "shop.Bill", 1, size);
	work_off(r, "shop.Bill", 1, REPORT_COMPLETE, result_size);
}

/* Only the history knows the earlier tasks after this. */
static void leave_memory(struct realm *r)
{
	store_tasks(r, "other.Filler", 8, 8);
	work_off(r, "other.Filler", 8, REPORT_COMPLETE, 0);
	start_cold(r);
}

static uint32_t find_bills(struct realm *r)
{
	return FIND(r, .state = TASK_DONE, .type = span_str("shop.Bill"));
}

static void test_a_search_and_a_lookup_skip_payloads_and_results(void **state)
{
	enum { COUNT = 16 };
	struct realm *r = keeping_realm();
	struct task_info info;
	(void)state;

	for (uint32_t i = 0; i < COUNT; i++)
		finish(r, SIZE, i % 2 ? SIZE : 10);
	leave_memory(r);

	assert_int_equal(find_bills(r), COUNT);
	assert_in_range(disk.bytes, 1, COUNT * (16 << 10));

	count_reads(r);
	info = shown_task(r, 2);
	assert_true(info.archived && info.size == SIZE);
	assert_text(info.type, "shop.Bill");
	assert_in_range(disk.bytes, 1, 32 << 10);

	assert_int_equal(peek(r, 2, &info), ERR_OK);
	assert_true(info.payload.len > 0 && info.payload.data[info.payload.len - 1] == 2);
	assert_true(info.result.len > 0 && info.result.data[info.result.len - 1] == 'r');
	realm_free(r);
}

static void test_rows_of_any_sizes_are_all_found_also_after_erasures(void **state)
{
	enum { COUNT = 120 };
	static const uint32_t limits[] = { 200, 200, 5000, 70 << 10, 300 << 10 };
	struct realm *r = keeping_realm();
	uint32_t sizes[COUNT + 1];
	(void)state;

	for (uint32_t task = 1; task <= COUNT; task++) {
		sizes[task] = (uint32_t)sim_rand_below(r->w.sim, limits[sim_rand_below(r->w.sim, COUNT_OF(limits))]);
		finish(r, sizes[task], sim_rand_below(r->w.sim, limits[sim_rand_below(r->w.sim, COUNT_OF(limits))]));
	}
	leave_memory(r);
	for (uint64_t task = 5; task <= COUNT; task += 5)
		assert_int_equal(ask_about(r, VERB_TASK_ERASE, task)->count, 1);

	for (uint64_t task = 1; task <= COUNT; task++) {
		const struct task_info info = shown_task(r, task);
		assert_int_equal(info.erased, task % 5 == 0);
		assert_int_equal(info.size, info.erased ? 0 : sizes[task]);
		assert_int_equal(info.head.len > 0, !info.erased);
	}
	assert_int_equal(stats(r).damaged_total, 0);
	realm_free(r);
}

static void flip_in_history(struct realm *r, uint64_t offset, uint8_t mask)
{
	assert_int_equal(sim_flip(r->w.sim, 0, "history/rows-00000001", offset, mask), 0);
}

static void test_a_damaged_payload_is_never_given_out_and_its_row_is_not_listed_once_that_is_known(void **state)
{
	struct realm *r = keeping_realm();
	struct task_info info;
	(void)state;

	for (uint32_t i = 0; i < 4; i++)
		finish(r, SIZE, 10);
	leave_memory(r);
	flip_in_history(r, SIZE / 2, 1);
	assert_int_equal(find_bills(r), 4);

	msg_reply_task(ask_about(r, VERB_TASK_RERUN, 1), 0, &info);
	assert_int_not_equal(info.code, ERR_OK);
	(void)peek(r, 1, &info);
	assert_int_equal(info.payload.len, 0);
	assert_int_equal(find_bills(r), 3);

	start_cold(r);
	assert_int_equal(find_bills(r), 3);
	realm_free(r);
}

static void test_a_search_ends_whichever_bit_of_a_rows_start_is_flipped(void **state)
{
	struct realm *r = keeping_realm();
	(void)state;

	for (uint32_t i = 0; i < 4; i++)
		finish(r, SIZE, 10);
	leave_memory(r);
	for (uint64_t offset = 100; offset-- > 0;) { /* the frame comes last, because known damage ends the skipping */
		flip_in_history(r, offset, (uint8_t)(1u << offset % 8));
		assert_in_range(find_bills(r), 2, 4);
		flip_in_history(r, offset, (uint8_t)(1u << offset % 8));
	}
	assert_int_equal(stats(r).damaged_total, 1);
	realm_free(r);
}

/* Flips the lowest bit of the last byte of `text`, where the history first has it. */
static void flip_in_text(struct realm *r, const char *text)
{
	struct buf file = { NULL, 0, 0 };
	assert_int_equal(sim_peek(r->w.sim, 0, "history/rows-00000001", &file), 0);

	const uint8_t *found = memmem(file.data, file.len, text, strlen(text));
	assert_non_null(found);
	flip_in_history(r, (uint64_t)(found - file.data) + strlen(text) - 1, 1);
	buf_free(&file);
}

static void test_any_search_reports_a_row_whose_head_is_damaged(void **state)
{
	(void)state;

	for (uint32_t for_change = 0; for_change < 2; for_change++) {
		struct realm *r = keeping_realm();
		for (uint32_t i = 0; i < 4; i++)
			finish(r, SIZE, 10);
		leave_memory(r);
		assert_int_equal(find_bills(r), 4);
		const uint64_t complete_from_ms = r->from_ms;

		flip_in_text(r, "shop.Bill"); /* the name of the queue */
		assert_int_equal(FIND(r, .type = span_str("shop.Bill"), .state = TASK_DONE, .force = for_change), 3);
		assert_true(r->from_ms > complete_from_ms);
		assert_int_equal(stats(r).damaged_total, 1);
		realm_free(r);
	}
}

/* An earlier version has written no trailers. Here the rows lose theirs, and are sealed again. */
static void test_rows_without_a_trailer_are_read_whole_and_found(void **state)
{
	enum { COUNT = 4, TRAILER_BYTES = 8 };
	struct realm *r = keeping_realm();
	struct buf file = { NULL, 0, 0 }, copy = { NULL, 0, 0 };
	struct span row;
	uint64_t task;
	(void)state;

	for (uint32_t i = 0; i < COUNT; i++)
		finish(r, SIZE, 10);
	leave_memory(r);
	assert_int_equal(sim_peek(r->w.sim, 0, "history/rows-00000001", &file), 0);
	for (struct span rest = buf_span(&file); row_next(&rest, &row, &task);) {
		if (row.len < SIZE)
			continue;

		copy.len = 0;
		buf_append(&copy, row.data, row.len);
		memset(copy.data + copy.len - TRAILER_BYTES, 0, TRAILER_BYTES);
		row_seal(copy.data, copy.len, task);
		for (size_t i = 0; i < row.len; i++)
			if (copy.data[i] != row.data[i])
				flip_in_history(r, (uint64_t)(row.data - file.data) + i, copy.data[i] ^ row.data[i]);
	}

	count_reads(r);
	assert_int_equal(find_bills(r), COUNT);
	assert_in_range(disk.bytes, COUNT * SIZE, COUNT * (SIZE + (32 << 10)));
	assert_int_equal(stats(r).damaged_total, 0);
	buf_free(&file);
	buf_free(&copy);
	realm_free(r);
}

/* The flipped bit moves the row from the queue shop.Bill to shop.Bilm, which no rule denies. */
static void test_a_damaged_row_is_not_shown_to_a_principal_that_may_not_see_its_task(void **state)
{
	(void)state;

	for (uint32_t by_id = 0; by_id < 2; by_id++) {
		struct realm *r = keeping_realm();
		const struct access_info rule = { .deny = true, .verbs = 1u << ACCESS_SEE, .target = span_str("shop.Bill"), .vnet = span_str("*") };
		const uint64_t task = 1;
		struct client root, ann;
		char root_token[TOKEN_TEXT], ann_token[TOKEN_TEXT];

		for (uint32_t i = 0; i < 4; i++)
			finish(r, SIZE, 10);
		leave_memory(r);
		flip_in_text(r, "shop.Bill");
		flip_in_text(r, "shop.Bill"); /* the type */

		make(&r->c, "root", "default", true, root_token);
		hello_with(&root, &r->w, 100, root_token, "");
		(void)client_expect(&root, FRAME_WELCOME);
		make(&root, "ann", "default", false, ann_token);
		assert_int_equal(access_ask(&root, VERB_RULE_ADD, "ann", rule)->code, ERR_OK);
		hello_with(&ann, &r->w, 101, ann_token, "");
		(void)client_expect(&ann, FRAME_WELCOME);

		if (by_id)
			assert_int_equal(client_ask(&ann, (struct msg_request){ .verb = VERB_TASK_SHOW, .tasks = { &task, 1 } })->task_count, 0);
		else
			assert_true(find_as(r, &ann, (struct msg_request){ .state = TASK_DONE }) == 0 || r->found[0] > 4);

		client_free(&ann);
		client_free(&root);
		realm_free(r);
	}
}

static void test_a_principal_lists_the_history_without_reading_payloads(void **state)
{
	enum { COUNT = 4 };
	struct realm *r = keeping_realm();
	struct client root, ann;
	char root_token[TOKEN_TEXT], ann_token[TOKEN_TEXT];
	(void)state;

	for (uint32_t i = 0; i < COUNT; i++)
		finish(r, SIZE, 10);
	leave_memory(r);
	make(&r->c, "root", "default", true, root_token);
	hello_with(&root, &r->w, 100, root_token, "");
	(void)client_expect(&root, FRAME_WELCOME);
	make(&root, "ann", "default", false, ann_token);
	hello_with(&ann, &r->w, 101, ann_token, "");
	(void)client_expect(&ann, FRAME_WELCOME);

	count_reads(r);
	assert_int_equal(find_as(r, &ann, (struct msg_request){ .state = TASK_DONE, .type = span_str("shop.Bill") }), COUNT);
	assert_in_range(disk.bytes, 1, COUNT * (16 << 10));
	client_free(&ann);
	client_free(&root);
	realm_free(r);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_search_and_a_lookup_skip_payloads_and_results),
		cmocka_unit_test(test_rows_of_any_sizes_are_all_found_also_after_erasures),
		cmocka_unit_test(test_a_damaged_payload_is_never_given_out_and_its_row_is_not_listed_once_that_is_known),
		cmocka_unit_test(test_a_search_ends_whichever_bit_of_a_rows_start_is_flipped),
		cmocka_unit_test(test_any_search_reports_a_row_whose_head_is_damaged),
		cmocka_unit_test(test_rows_without_a_trailer_are_read_whole_and_found),
		cmocka_unit_test(test_a_principal_lists_the_history_without_reading_payloads),
		cmocka_unit_test(test_a_damaged_row_is_not_shown_to_a_principal_that_may_not_see_its_task),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
