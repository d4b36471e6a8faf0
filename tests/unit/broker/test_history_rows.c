/* tests/unit/broker/test_history_rows.c: the shortcuts in writing rows and summaries lose nothing. */
#include "history_world.h"

#include "broker/history/summary.h"
#include "broker/tasks/tasks_impl.h"
#include "wire/msg/submit_keys.h"

static void times_of_every_size_survive_a_row(void **state)
{
	(void)state;
	struct buf bytes = { NULL, 0, 0 };
	for (uint32_t bit = 0; bit < 64; bit++) {
		const uint64_t power = 1ull << bit;
		const struct history_row row = { .info = { .task = 1, .leased_ms = power - 1, .started_ms = power,
							   .settled_ms = power | 1ull << 40, .submitted_ms = 0x9e3779b97f4a7c15u >> bit } };
		struct history_row read;
		bytes.len = 0;
		row_put(&bytes, &row);

		assert_true(row_read(buf_span(&bytes), &read));
		assert_int_equal(read.info.leased_ms, row.info.leased_ms);
		assert_int_equal(read.info.started_ms, row.info.started_ms);
		assert_int_equal(read.info.settled_ms, row.info.settled_ms);
		assert_int_equal(read.info.submitted_ms, row.info.submitted_ms);
	}
	buf_free(&bytes);
}

static bool may_have(const struct buf *summary, struct msg_request filter)
{
	struct selector x = { .high = UINT64_MAX };
	struct id_range wanted;
	selector_filter(&x, &filter);
	return summary_selected((const void *)summary->data, &x, &wanted);
}

static void heads_that_take_turns_are_found_in_every_chunk(void **state)
{
	(void)state;
	static const char *const types[] = { "shop.Bill", "shop.Ship", "shop.Mail" };
	struct open_chunk chunk = { .summary = NULL };
	struct buf head = { NULL, 0, 0 }, summary = { NULL, 0, 0 };

	for (int round = 0; round < 2; round++) {
		for (uint64_t task = 1; task <= 30; task++) {
			head.len = 0;
			task_head_encode(&head, &(struct task_head){ .type = span_str(types[task % COUNT_OF(types)]) });
			struct history_row row = { .info = { .task = task, .state = TASK_DONE, .head = buf_span(&head) }, .until_ms = 1 };
			chunk_add(&chunk, 0, 0, ROW_BYTES_MIN, &row);
		}
		summary.len = 0;
		chunk_close(&chunk, &summary);

		for (size_t i = 0; i < COUNT_OF(types); i++)
			assert_true(may_have(&summary, (struct msg_request){ .type = span_str(types[i]) }));
	}
	buf_free(&head);
	buf_free(&summary);
}

static void add_head(struct open_chunk *chunk, struct span head)
{
	struct history_row row = { .info = { .task = 1, .state = TASK_DONE, .head = head }, .until_ms = 1 };
	chunk_add(chunk, 0, 0, ROW_BYTES_MIN, &row);
}

static struct span key_of_number(uint32_t number, char text[32])
{
	(void)snprintf(text, 32, "%0*u", 1 + (int)(number % 20), number);
	return span_str(text);
}

static void every_key_and_type_of_frames_with_keys_is_found_in_every_chunk(void **state)
{
	(void)state;
	enum { FRAME = 30 };
	static const char *const types[] = { "shop.Bill", "shop.Ship", "shop.Bill" };
	struct open_chunk chunk = { .summary = NULL };
	struct buf summary = { NULL, 0, 0 };
	char text[32];

	for (int round = 0; round < 2; round++) {
		for (uint32_t frame = 0; frame < COUNT_OF(types); frame++) {
			struct keyed_head head = keyed_head_of((struct task_head){ .type = span_str(types[frame]) }, true, false);
			for (uint32_t i = 0; i < FRAME; i++)
				add_head(&chunk, keyed_head_with(&head, key_of_number(frame * FRAME + i, text)));
			assert_true(chunk.has_keyed_form);
			buf_free(&head.bytes);
		}
		summary.len = 0;
		chunk_close(&chunk, &summary);

		for (uint32_t i = 0; i < COUNT_OF(types) * FRAME; i++)
			assert_true(may_have(&summary, (struct msg_request){ .type = span_str(types[i / FRAME]), .key = key_of_number(i, text) }));
		assert_false(may_have(&summary, (struct msg_request){ .key = span_str("another") }));
	}
	buf_free(&summary);
}

/* An encoder may store equal strings once. Then heads that differ only in the bytes of the key also differ in another field. */
static void a_flow_key_that_shares_the_bytes_of_the_key_is_found(void **state)
{
	(void)state;
	enum { COUNT = 30 };
	struct open_chunk chunk = { .summary = NULL };
	struct buf summary = { NULL, 0, 0 };
	struct keyed_head head = keyed_head_of((struct task_head){ .type = span_str("t"), .flow_key = span_str("f") }, true, false);
	const size_t flow_field = codec_head_key_field(buf_span(&head.bytes), true);
	const uint32_t to_key = (uint32_t)(head.key_at - flow_field);
	char text[32];
	memcpy(head.bytes.data + flow_field, &to_key, sizeof to_key);

	for (uint32_t i = 0; i < COUNT; i++)
		add_head(&chunk, keyed_head_with(&head, key_of_number(i, text)));
	chunk_close(&chunk, &summary);

	for (uint32_t i = 0; i < COUNT; i++)
		assert_true(may_have(&summary, (struct msg_request){ .flow_key = key_of_number(i, text) }));
	buf_free(&head.bytes);
	buf_free(&summary);
}

static bool accept_all(void *ctx, struct history_row *row)
{
	(void)ctx;
	(void)row;
	return true;
}

/* Returns all rows of a short run. The task machine describes every task in full if the history has no hook for similar tasks. */
static struct buf rows_of_a_run(bool in_full)
{
	struct realm *r = realm_new(DAY_MS);
	if (in_full)
		r->w.shard->tasks->archive.hooks.alike = NULL;
	succeed(r, 2, 0);
	succeed(r, 2, HOUR_MS);
	submit(r, "shop.Bill", 0);
	attempt(r, REPORT_RELEASE, "");
	attempt(r, REPORT_COMPLETE, "");
	world_run(&r->w, 10 * SIM_S);

	const struct history_query query = { .high = UINT64_MAX, .limit = 10, .bodies = BODIES_WHOLE };
	struct history_search *x = history_search_new(r->w.shard->history, &query);
	for (uint64_t looks = 0; history_search_step(x, accept_all, NULL, &looks) != SEARCH_DONE;)
		world_run(&r->w, SIM_MS);

	struct buf rows = { NULL, 0, 0 };
	for (uint64_t task = 1; task <= r->count; task++) {
		struct history_row row;
		assert_true(history_search_row(x, task, &row));
		row_put(&rows, &row);
	}
	history_search_free(x);
	realm_free(r);
	return rows;
}

static void a_plain_success_has_the_row_of_its_full_description(void **state)
{
	(void)state;
	struct buf plain = rows_of_a_run(false), full = rows_of_a_run(true);
	assert_int_equal(plain.len, full.len);
	assert_memory_equal(plain.data, full.data, full.len);
	buf_free(&plain);
	buf_free(&full);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(times_of_every_size_survive_a_row),
		cmocka_unit_test(heads_that_take_turns_are_found_in_every_chunk),
		cmocka_unit_test(every_key_and_type_of_frames_with_keys_is_found_in_every_chunk),
		cmocka_unit_test(a_flow_key_that_shares_the_bytes_of_the_key_is_found),
		cmocka_unit_test(a_plain_success_has_the_row_of_its_full_description),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
