/* The bytes of each queue: while tasks come and go, and across starts with and without their part of the checkpoint. */
#include "large_world.h"

enum { LARGE = 300 << 10, MIXED_BYTES = 64 << 10 };

static uint64_t bytes_of(struct realm *r, const char *queue)
{
	struct queue_info info;
	const struct msg_reply *reply = client_ask(&r->c, (struct msg_request){ .verb = VERB_QUEUE_SHOW, .name = span_str(queue) });
	assert_int_equal(reply->code, ERR_OK);
	msg_reply_queue(reply, 0, &info);
	assert_true(info.has_payload_bytes);
	return info.payload_bytes;
}

/* A scratch queue needs format 6. */
static void raise_format(struct realm *r)
{
	struct msg_request m = { .verb = VERB_QUEUE_CREATE, .name = span_str("scratch"), .settings = QUEUE_SETTINGS_UNSET };
	m.settings.length_max = 1;
	m.settings.scratch = 1;
	assert_int_equal(client_ask(&r->c, m)->code, ERR_OK);
}

static bool has_optional_part(struct realm *r)
{
	struct buf state = { NULL, 0, 0 };
	uint32_t flags = 0;
	parts_checkpoint(&r->w.shard->state, &state);

	struct reader reader = { .rest = buf_span(&state) };
	(void)read_u64(&reader);
	for (uint32_t count = (uint32_t)read_u64(&reader); count > 0; count--) {
		flags |= (uint32_t)(read_u64(&reader) >> 32);
		(void)read_u64(&reader);
	}
	buf_free(&state);
	return flags != 0;
}

static void store_two_queues(struct realm *r)
{
	for (uint32_t i = 0; i < 5; i++) {
		store_tasks(r, "shop.Bill", 1, LARGE + 100000 * i); /* too different to share a lot */
		store_tasks(r, "shop.Mail", 2, 100);
	}
}

enum { BILL_BYTES = 5 * LARGE + 100000 * 10, MAIL_BYTES = 1000 };

static void test_the_bytes_survive_a_checkpoint_and_a_replay(void **state)
{
	struct realm *r = large_realm();
	(void)state;

	raise_format(r);
	store_two_queues(r);
	start_cold(r);
	assert_true(has_optional_part(r));
	assert_int_equal(bytes_of(r, "shop.Bill"), BILL_BYTES);
	assert_int_equal(bytes_of(r, "shop.Mail"), MAIL_BYTES);

	work_off(r, "shop.Bill", 1, REPORT_COMPLETE, 0);
	store_tasks(r, "shop.Mail", 1, 7);
	crash(r, SIM_KILL);
	start(r);
	assert_int_equal(bytes_of(r, "shop.Bill"), BILL_BYTES - LARGE);
	assert_int_equal(bytes_of(r, "shop.Mail"), MAIL_BYTES + 7);
	realm_free(r);
}

static void test_a_store_of_an_early_format_has_no_such_part_and_counts_the_space_in_the_log(void **state)
{
	struct realm *r = large_realm();
	(void)state;

	store_two_queues(r);
	store_tasks(r, "shop.Last", 1, LARGE);
	start_cold(r);
	assert_false(has_optional_part(r));
	assert_in_range(bytes_of(r, "shop.Bill"), BILL_BYTES, BILL_BYTES + 5 * 2 * DISK_BLOCK);
	assert_in_range(bytes_of(r, "shop.Mail"), MAIL_BYTES, 10 * 2 * DISK_BLOCK);
	assert_in_range(bytes_of(r, "shop.Last"), LARGE, LARGE + 4 * DISK_BLOCK);

	work_off(r, "shop.Bill", 5, REPORT_COMPLETE, 0);
	work_off(r, "shop.Mail", 10, REPORT_COMPLETE, 0);
	assert_int_equal(bytes_of(r, "shop.Bill") + bytes_of(r, "shop.Mail"), 0);
	realm_free(r);
}

static void test_the_bytes_follow_a_move_an_erasure_a_purge_and_a_compaction(void **state)
{
	struct realm *r = large_realm();
	const uint64_t first = 1;
	(void)state;

	raise_format(r);
	store_tasks(r, "shop.Bill", 4, LARGE);
	store_tasks(r, "shop.Mail", 1, 100);
	assert_int_equal(client_ask(&r->c, (struct msg_request){ .verb = VERB_TASK_MOVE, .tasks = { &first, 1 },
								 .target = span_str("shop.Mail") })->count, 1);
	assert_int_equal(ask_about(r, VERB_TASK_ERASE, 2)->count, 1);
	const uint64_t before = address_of(r, 3);
	assert_int_equal(client_ask(&r->c, (struct msg_request){ .verb = VERB_COMPACT })->code, ERR_OK);
	assert_int_not_equal(address_of(r, 3), before);

	start_cold(r);
	assert_int_equal(bytes_of(r, "shop.Bill"), 2 * LARGE);
	assert_int_equal(bytes_of(r, "shop.Mail"), LARGE + 100);
	assert_int_equal(shown_task(r, 3).size, LARGE);
	assert_int_equal(shown_task(r, 4).size, LARGE);
	assert_in_range(disk.bytes, 1, 32 << 10); /* a record that compaction has written has a head, too */

	assert_int_equal(client_ask(&r->c, (struct msg_request){ .verb = VERB_QUEUE_PURGE, .name = span_str("shop.Bill") })->count, 2);
	assert_int_equal(bytes_of(r, "shop.Bill"), 0);
	realm_free(r);
}

/* Phases of small and of large tasks defeat an average over the whole queue. */
static void test_the_estimate_stays_close_while_sizes_change(void **state)
{
	enum { TASKS = 300, PHASE = 25 };
	static const uint32_t limits[] = { 100, 3000, 40 << 10, 200 << 10 };
	struct realm *r = large_realm();
	uint32_t sizes[TASKS], limit = 0, done = 0;
	uint64_t real = 0;
	(void)state;

	raise_format(r);
	for (uint32_t stored = 0; done < TASKS;) {
		if (stored < TASKS && (done == stored || sim_rand_below(r->w.sim, 3) > 0)) {
			limit = stored % PHASE ? limit : limits[sim_rand_below(r->w.sim, COUNT_OF(limits))];
			real += sizes[stored] = (uint32_t)sim_rand_below(r->w.sim, limit);
			store_tasks(r, "shop.Bill", 1, sizes[stored++]);
		} else {
			work_off(r, "shop.Bill", 1, REPORT_COMPLETE, 0);
			real -= sizes[done++];
		}

		const uint64_t error = real / 8 + MIXED_BYTES;
		assert_in_range(bytes_of(r, "shop.Bill"), real - MIN_OF(real, error), real + error);
		if (sim_rand_below(r->w.sim, 100) == 0)
			start_cold(r);
	}
	assert_int_equal(bytes_of(r, "shop.Bill"), 0);
	realm_free(r);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_the_bytes_survive_a_checkpoint_and_a_replay),
		cmocka_unit_test(test_a_store_of_an_early_format_has_no_such_part_and_counts_the_space_in_the_log),
		cmocka_unit_test(test_the_bytes_follow_a_move_an_erasure_a_purge_and_a_compaction),
		cmocka_unit_test(test_the_estimate_stays_close_while_sizes_change),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
