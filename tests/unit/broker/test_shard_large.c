/* Large inline payloads: what they cost in reads, and how long small tasks wait behind them. */
#include <errno.h>

#include "large_world.h"

static void test_only_the_payloads_of_tasks_are_inline_up_to_a_mebibyte(void **state)
{
	struct realm *r = large_realm();
	(void)state;

	assert_int_equal(r->c.msg.welcome.task_blob_above, MIB_BYTES);
	assert_int_equal(r->c.msg.welcome.blob_above, 256 << 10);
	realm_free(r);
}

/* The worker holds all tasks before it ends one, so their records have left the cache again when the history wants them. Returns the bytes
 * that were read, in hundredths of the payloads. `first` is the first task as the history has it. */
static uint64_t work_off_backlog(struct realm *r, struct task_info *first)
{
	enum { COUNT = 80, SIZE = 256 << 10 };
	struct task_ref held[COUNT];

	store_tasks(r, "shop.Bill", COUNT, SIZE);
	store_tasks(r, "shop.Other", COUNT, SIZE); /* pushes them out of the cache */

	client_serve(&r->c, "shop.Bill", COUNT);
	for (uint32_t i = 0; i < COUNT; i++) {
		const struct msg_deliver *d = &client_expect(&r->c, FRAME_DELIVER)->deliver;
		assert_int_equal(r->c.frame.payload.data[SIZE - 1], i + 1);
		held[i] = (struct task_ref){ d->items[0].task, d->items[0].attempt, d->epoch };
	}
	for (uint32_t i = 0; i < COUNT; i++)
		client_report(&r->c, held[i], REPORT_COMPLETE, "");
	for (uint32_t settled = 0; settled < COUNT;)
		settled += client_expect(&r->c, FRAME_REPORTED)->reported.count;

	world_run(&r->w, 2 * SIM_S);
	assert_int_equal(stats(r).written_total, COUNT);
	const uint64_t bytes_read = log_stats_of(r).bytes_read;

	assert_int_equal(peek(r, held[0].task, first), ERR_OK);
	assert_int_equal(first->size, SIZE);
	assert_text(first->type, "shop.Bill");
	return 100 * bytes_read / COUNT / SIZE;
}

static void test_a_backlog_is_read_once_for_its_worker_and_its_history(void **state)
{
	struct realm *r = large_realm();
	struct task_info first;
	(void)state;

	assert_in_range(work_off_backlog(r, &first), 100, 110);
	realm_free(r);
}

static void test_a_history_that_keeps_payloads_reads_them_once_more(void **state)
{
	struct realm *r = large_realm();
	struct task_info first;
	(void)state;

	set_payloads(r, HISTORY_PAYLOAD_ALL);
	assert_in_range(work_off_backlog(r, &first), 190, 220);
	assert_true(first.payload.len > 0 && first.payload.data[0] == 1);
	realm_free(r);
}

/* Stores `rounds` times a run of tasks for each of four queues, and then works off the first. Returns the bytes that were read. */
static uint64_t work_off_one_of_four(uint32_t rounds, uint32_t run, uint32_t size, uint32_t others_size)
{
	static const char *const types[] = { "shop.Bill", "shop.Pack", "shop.Ship", "shop.Mail" };
	struct realm *r = large_realm();

	r->w.config.cache_bytes = 32 << 20;
	for (uint32_t i = 0; i < rounds * COUNT_OF(types); i++)
		store_tasks(r, types[i % COUNT_OF(types)], run, i % COUNT_OF(types) == 0 ? size : others_size);
	start_cold(r);
	work_off(r, types[0], rounds * run, REPORT_COMPLETE, 0);
	world_run(&r->w, 2 * SIM_S);

	const uint64_t bytes = disk.bytes;
	realm_free(r);
	return bytes;
}

static void test_a_backlog_is_read_once_although_other_queues_lie_between_its_tasks(void **state)
{
	static const struct { uint32_t rounds, run, size; } cases[] = {
		{ 10, 1, 900 << 10 }, { 24, 1, 200 << 10 }, { 60, 1, 48 << 10 }, { 5, 3, 300 << 10 }, { 6, 10, 64 << 10 },
	};
	(void)state;

	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		const uint64_t delivered = (uint64_t)cases[i].rounds * cases[i].run * cases[i].size;
		assert_in_range(100 * work_off_one_of_four(cases[i].rounds, cases[i].run, cases[i].size, cases[i].size) / delivered, 100, 120);
	}
}

static void test_small_tasks_do_not_read_the_large_ones_between_them(void **state)
{
	enum { COUNT = 40 };
	(void)state;

	assert_in_range(work_off_one_of_four(COUNT, 1, 100, 60 << 10), 1, COUNT * (16 << 10));
}

static void test_small_tasks_of_several_queues_still_share_their_reads(void **state)
{
	enum { COUNT = 200 };
	(void)state;

	(void)work_off_one_of_four(COUNT, 1, 100, 100);
	assert_in_range(disk.reads, 1, COUNT / 4);
}

static void test_the_next_tasks_of_a_queue_are_read_ahead_across_those_of_others(void **state)
{
	enum { COUNT = 8, SIZE = 100 << 10 };
	struct realm *r = large_realm();
	struct log_record record;
	(void)state;

	r->w.config.cache_bytes = 64 << 20;
	for (uint32_t i = 0; i < 2 * COUNT; i++)
		store_tasks(r, i % 2 ? "shop.Pack" : "shop.Bill", 1, SIZE);
	start_cold(r);
	work_off(r, "shop.Bill", 2, REPORT_COMPLETE, 0);
	world_run(&r->w, SIM_S);

	assert_int_equal(log_fetch(r->w.shard->log, address_of(r, 2 * COUNT - 1), &record), ERR_OK);
	assert_int_equal(log_fetch(r->w.shard->log, address_of(r, 2 * COUNT - 2), &record), ERR_AGAIN);
	realm_free(r);
}

/* What is read ahead for one queue must not be pushed out by the others before its turn. */
static void test_many_queues_that_take_turns_read_their_backlog_once(void **state)
{
	enum { QUEUES = 40, ROUNDS = 6, SIZE = 100 << 10 };
	struct realm *r = large_realm();
	char type[32];
	(void)state;

	for (uint32_t i = 0; i < 2 * QUEUES * ROUNDS; i++) {
		(void)snprintf(type, sizeof type, "shop.Kind%u", i % QUEUES);
		if (i == QUEUES * ROUNDS)
			start_cold(r);
		if (i < QUEUES * ROUNDS)
			store_tasks(r, type, 1, SIZE);
		else
			work_off(r, type, 1, REPORT_COMPLETE, 0);
	}
	assert_in_range(100 * disk.bytes / QUEUES / ROUNDS / SIZE, 100, 125);
	realm_free(r);
}

/* ---- lists ---- */

enum { ROW_READ_BYTES = 10 << 10 }; /* the most that a list may read for one large task */

/* Follows the pages of a list, whose rows must all be complete. */
static uint32_t count_rows(struct realm *r, struct msg_request m)
{
	uint32_t count = 0;
	m.limit = 1000;
	do {
		const struct msg_reply *reply = client_ask(&r->c, m);
		assert_int_equal(reply->code, ERR_OK);
		for (uint32_t i = 0; i < reply->task_count; i++, count++) {
			struct task_info info;
			msg_reply_task(reply, i, &info);
			assert_text(info.type, "shop.Bill");
			assert_true(info.size > 0 && info.submitted_ms > 0);
		}
		m.cursor = reply->next;
	} while (m.cursor != 0);
	return count;
}

static void test_no_list_or_lookup_reads_payloads(void **state)
{
	enum { COUNT = 24 };
	static const uint32_t sizes[] = { 40 << 10, 100 << 10, 900 << 10 };
	uint64_t ids[2 * COUNT];
	(void)state;

	for (uint32_t i = 0; i < COUNT_OF(ids); i++)
		ids[i] = i + 1;
	const struct msg_request requests[] = {
		{ .verb = VERB_TASK_LIST },
		{ .verb = VERB_TASK_LIST, .name = span_str("shop.Bill"), .newest_first = true },
		{ .verb = VERB_TASK_FIND, .type = span_str("shop.*") },
		{ .verb = VERB_TASK_SHOW, .tasks = { ids, COUNT_OF(ids) } },
	};

	for (size_t i = 0; i < COUNT_OF(sizes); i++) {
		struct realm *r = large_realm();
		for (uint32_t k = 0; k < COUNT; k++) {
			store_tasks(r, "shop.Bill", 1, sizes[i]);
			store_tasks(r, "shop.Bill", 1, 100);
		}
		for (size_t k = 0; k < COUNT_OF(requests); k++) {
			start_cold(r);
			assert_int_equal(count_rows(r, requests[k]), 2 * COUNT);
			assert_in_range(disk.bytes, 1, COUNT * (16 << 10));
		}
		realm_free(r);
	}
}

static void test_lists_of_finished_tasks_read_neither_payloads_nor_results(void **state)
{
	enum { COUNT = 12, SIZE = 200 << 10 };
	struct realm *r = large_realm();
	(void)state;

	struct msg_request create = { .verb = VERB_QUEUE_CREATE, .name = span_str("shop.Bill"), .settings = QUEUE_SETTINGS_UNSET };
	create.settings.length_max = 1000;
	create.settings.retention_ms = HOUR_MS;
	create.settings.max_attempts = 1;
	assert_int_equal(client_ask(&r->c, create)->code, ERR_OK);
	for (uint32_t i = 0; i < 2 * COUNT; i++) {
		store_tasks(r, "shop.Bill", 1, SIZE);
		work_off(r, "shop.Bill", 1, i % 2 ? REPORT_FAIL : REPORT_COMPLETE, i % 2 ? 20 : SIZE);
	}

	start_cold(r);
	assert_int_equal(count_rows(r, (struct msg_request){ .verb = VERB_DLQ_LIST }), COUNT);
	assert_in_range(disk.bytes, 1, COUNT * 2 * ROW_READ_BYTES);
	assert_int_equal(shown_task(r, 2).reason.len, 20);

	start_cold(r);
	assert_int_equal(count_rows(r, (struct msg_request){ .verb = VERB_TASK_LIST }), 2 * COUNT);
	assert_in_range(disk.bytes, 1, COUNT * 4 * ROW_READ_BYTES);
	assert_int_equal(shown_task(r, 1).result_size, SIZE);
	realm_free(r);
}

static void test_small_tasks_share_the_reads_of_a_list(void **state)
{
	enum { COUNT = 600 };
	struct realm *r = large_realm();
	(void)state;

	store_tasks(r, "shop.Bill", COUNT, 100);
	start_cold(r);
	const struct msg_reply *reply = client_ask(&r->c, (struct msg_request){ .verb = VERB_TASK_LIST, .limit = 1000 });
	assert_int_equal(reply->task_count, COUNT);
	assert_in_range(disk.reads, 1, COUNT / 16);
	realm_free(r);
}

static void test_a_list_whose_heads_exceed_the_cache_goes_on_in_pages(void **state)
{
	enum { COUNT = 400, SIZE = 40 << 10 };
	struct realm *r = large_realm();
	uint64_t ids[COUNT];
	(void)state;

	store_tasks(r, "shop.Bill", COUNT, SIZE);
	start_cold(r);
	assert_int_equal(count_rows(r, (struct msg_request){ .verb = VERB_TASK_LIST }), COUNT);
	assert_in_range(disk.bytes, 1, COUNT * ROW_READ_BYTES);

	/* A lookup has no next page. */
	for (uint32_t i = 0; i < COUNT; i++)
		ids[i] = i + 1;
	start_cold(r);
	assert_int_equal(count_rows(r, (struct msg_request){ .verb = VERB_TASK_SHOW, .tasks = { ids, COUNT } }), COUNT);
	assert_in_range(disk.bytes, 1, COUNT * ROW_READ_BYTES);
	realm_free(r);
}

static void test_a_head_may_be_longer_than_a_block(void **state)
{
	enum { COUNT = 2000, SIZE = 400 };
	struct realm *r = large_realm();
	(void)state;

	store_tasks(r, "shop.Bill", 1, 8); /* the start reads the first task, for the age of its queue */
	client_submit(&r->c, (struct submit_args){ .type = "shop.Bill", .producer = 9, .first_seq = 2, .count = COUNT, .size = SIZE,
						   .confirm = CONFIRM_DURABLE });
	(void)confirmed_task(&r->c);
	start_cold(r);
	assert_int_equal(shown_task(r, COUNT).size, SIZE);
	assert_in_range(disk.bytes, 1, 32 << 10);
	realm_free(r);
}

static void flip_in_record(struct realm *r, uint64_t addr, uint64_t at, uint8_t mask)
{
	char name[32];
	(void)snprintf(name, sizeof name, "seg-%08x.log", log_addr_segment(addr));
	assert_int_equal(sim_flip(r->w.sim, 0, name, log_addr_offset(addr) + at, mask), 0);
}

static void test_a_listed_task_with_a_damaged_payload_is_neither_shown_nor_moved_nor_delivered(void **state)
{
	enum { SIZE = 100 << 10 };
	struct realm *r = large_realm();
	struct task_info info;
	const uint64_t task = 1;
	(void)state;

	store_tasks(r, "shop.Bill", 2, SIZE);
	start_cold(r);
	flip_in_record(r, address_of(r, task), 1000, 1); /* a byte that is read along with the head */
	assert_int_equal(count_rows(r, (struct msg_request){ .verb = VERB_TASK_LIST }), 2);

	assert_int_equal(peek(r, task, &info), ERR_OK);
	assert_int_equal(info.payload.len, 0);

	const struct msg_request move = { .verb = VERB_TASK_MOVE, .tasks = { &task, 1 }, .target = span_str("shop.Other") };
	msg_reply_task(client_ask(&r->c, move), 0, &info);
	assert_int_not_equal(info.code, ERR_OK);

	client_serve(&r->c, "shop.Bill", 2);
	assert_int_equal(client_expect(&r->c, FRAME_DELIVER)->deliver.items[0].task, 2);
	realm_free(r);
}

/* A flipped bit may show in a name. But no length may change, or bytes of the payload would be shown as something else. */
static void test_a_damaged_head_shows_no_payload_and_no_wrong_size(void **state)
{
	enum { SIZE = 40 << 10, HEAD_BYTES = 200 };
	struct realm *r = large_realm();
	uint32_t refused = 0;
	(void)state;

	store_tasks(r, "shop.Bill", HEAD_BYTES, SIZE);
	start_cold(r);
	for (uint64_t task = 2; task <= HEAD_BYTES; task++) /* the start has read the first, for the age of its queue */
		flip_in_record(r, address_of(r, task), task - 2, (uint8_t)(1u << task % 8));

	for (uint64_t task = 2; task <= HEAD_BYTES; task++) {
		const struct task_info info = shown_task(r, task);
		assert_int_equal(info.size, info.type.len > 0 ? SIZE : 0);
		assert_true(info.type.len <= strlen("shop.Bill") && info.head.len < HEAD_BYTES && info.principal.len == 0);
		refused += info.type.len == 0;
	}
	assert_in_range(refused, 21, HEAD_BYTES);
	realm_free(r);
}

static void flip_in_key(struct realm *r, uint64_t task, const char *key)
{
	struct buf file = { NULL, 0, 0 };
	const uint64_t addr = address_of(r, task), offset = log_addr_offset(addr);
	char name[32];

	(void)snprintf(name, sizeof name, "seg-%08x.log", log_addr_segment(addr));
	assert_int_equal(sim_peek(r->w.sim, 0, name, &file), 0);
	const uint8_t *found = memmem(file.data + offset, 1000, key, strlen(key));
	assert_non_null(found);
	flip_in_record(r, addr, (uint64_t)(found - file.data) - offset + strlen(key) - 1, 1);
	buf_free(&file);
}

/* The flipped bit turns user-2 into user-3. An erasure would miss the one task, or take it for the other. */
static void test_a_search_that_selects_for_a_change_names_the_task_that_it_cannot_judge(void **state)
{
	static const char *const keys[] = { "user-1", "user-2", "user-3" };
	struct realm *r = large_realm();
	(void)state;

	for (size_t i = 0; i < COUNT_OF(keys); i++) {
		client_submit(&r->c, (struct submit_args){ .type = "shop.Bill", .producer = 9, .first_seq = ++r->seq, .count = 1,
							   .size = 100 << 10, .confirm = CONFIRM_DURABLE, .key = keys[i] });
		(void)confirmed_task(&r->c);
	}
	start_cold(r);
	flip_in_key(r, 2, "user-2");
	assert_int_equal(FIND(r, .key = span_str("user-2")), 0);

	for (size_t i = 1; i < COUNT_OF(keys); i++) {
		const struct msg_request find = { .verb = VERB_TASK_FIND, .key = span_str(keys[i]), .limit = 10, .force = true };
		const struct msg_reply *reply = client_ask(&r->c, find);
		assert_int_equal(reply->code, ERR_DAMAGED);
		assert_non_null(memmem(reply->text.data, reply->text.len, "task 2 ", strlen("task 2 ")));
	}

	/* Other searches are still answered, and a filter by group needs no record. */
	assert_int_equal(FIND(r, .key = span_str("user-1")), 1);
	assert_int_equal(FIND(r, .group = span_str("none"), .force = true), 0);

	assert_int_equal(ask_about(r, VERB_TASK_ERASE, 2)->count, 1);
	assert_int_equal(FIND(r, .key = span_str("user-3"), .force = true), 1);
	assert_int_equal(r->found[0], 3);
	realm_free(r);
}

static void test_such_a_search_is_refused_while_the_disk_fails(void **state)
{
	struct realm *r = large_realm();
	const struct msg_request find = { .verb = VERB_TASK_FIND, .type = span_str("shop.Bill"), .limit = 10, .force = true };
	(void)state;

	store_tasks(r, "shop.Bill", 3, 300 << 10);
	start_cold(r);
	sim_fail_kind(r->w.sim, SIM_READ, 0, EIO, true);
	assert_int_equal(client_ask(&r->c, find)->code, ERR_UNAVAILABLE);
	assert_int_equal(client_ask(&r->c, (struct msg_request){ .verb = VERB_TASK_FIND, .type = find.type, .limit = 10 })->code, ERR_OK);

	sim_fail_none(r->w.sim);
	world_run(&r->w, 5 * SIM_S);
	assert_int_equal(find_as(r, &r->c, find), 3);
	realm_free(r);
}

static void test_a_list_survives_failed_and_short_reads(void **state)
{
	enum { COUNT = 20 };
	struct realm *r = large_realm();
	(void)state;

	store_tasks(r, "shop.Bill", COUNT, 40 << 10);
	for (uint64_t nth = 0; nth < 4; nth++) {
		start_cold(r);
		sim_fail_kind(r->w.sim, SIM_READ, nth, EIO, false);
		sim_short_io(r->w.sim, nth % 2 ? 500 : 0);
		assert_int_equal(count_rows(r, (struct msg_request){ .verb = VERB_TASK_LIST }), COUNT);
		assert_true(sim_fault_fired(r->w.sim));
		sim_fail_none(r->w.sim);
		sim_short_io(r->w.sim, 0);
	}
	realm_free(r);
}

static void test_an_erased_task_is_not_shown_from_the_cache_of_heads(void **state)
{
	struct realm *r = large_realm();
	(void)state;

	client_submit(&r->c, (struct submit_args){ .type = "shop.Bill", .producer = 9, .first_seq = ++r->seq, .count = 1, .size = 100 << 10,
						   .confirm = CONFIRM_DURABLE, .key = "secret" });
	(void)confirmed_task(&r->c);
	store_tasks(r, "shop.Bill", 1, 8); /* keeps the segment */
	start_cold(r);
	assert_text(shown_task(r, 1).key, "secret");

	assert_int_equal(ask_about(r, VERB_TASK_ERASE, 1)->count, 1);
	const struct task_info info = shown_task(r, 1);
	assert_true(info.erased && info.key.len == 0 && info.head.len == 0 && info.size == 0);
	realm_free(r);
}

/* ---- small tasks beside large ones ---- */

/* Ids count the tasks in the order of the log. */
static void test_a_batch_has_one_large_task_and_a_small_one_overtakes_the_others(void **state)
{
	enum { PRODUCERS = 6 };
	struct realm *r = large_realm();
	struct client *large = calloc(PRODUCERS, sizeof *large);
	assert_non_null(large);
	(void)state;

	store_tasks(r, "shop.Bill", 1, 8);
	for (uint32_t i = 0; i < PRODUCERS; i++)
		client_open(&large[i], &r->w, (uint8_t)(10 + i));

	const uint64_t batches_before = log_stats_of(r).batches, bytes_in_before = r->w.shard->counters.bytes_in_total;
	const struct sim_latency slow = { SIM_S, SIM_S }, quick = { SIM_US, SIM_US };
	sim_disk_speed(r->w.sim, 0, (struct sim_disk_speed){ .read = quick, .write = slow, .sync = quick });
	for (uint32_t i = 0; i < PRODUCERS; i++)
		send_task(&large[i], "shop.Bill", 10 + i, 1, MIB_BYTES);
	world_run(&r->w, 500 * SIM_MS);
	assert_true(r->w.shard->counters.bytes_in_total - bytes_in_before > (uint64_t)PRODUCERS * MIB_BYTES);

	send_task(&r->c, "shop.Bill", 9, ++r->seq, 8);
	assert_in_range(confirmed_task(&r->c), 2, 4); /* behind the one that is being written, and the one in its own batch */

	for (uint32_t i = 0; i < PRODUCERS; i++) {
		(void)confirmed_task(&large[i]);
		client_free(&large[i]);
	}
	assert_true(log_stats_of(r).batches - batches_before >= PRODUCERS);
	free(large);
	realm_free(r);
}

static void test_a_queue_of_large_tasks_leaves_the_connection_to_another_queue_in_turn(void **state)
{
	enum { LARGE = 12, SMALL_ENTRY = 2 };
	struct realm *r = large_realm();
	struct client worker;
	struct msg *serve = calloc(1, sizeof *serve);
	assert_non_null(serve);
	(void)state;

	store_tasks(r, "shop.Small", 1, 8);
	log_set_cache(r->w.shard->log, 64 << 20); /* a wait for the disk would let the small task through */
	store_tasks(r, "shop.Large", LARGE, MIB_BYTES);

	client_open(&worker, &r->w, 20);
	serve->kind = FRAME_SERVE;
	serve->serve.entries[0] = (struct wire_entry){ .id = 1, .service = span_str("shop.Large"), .credit = LARGE };
	serve->serve.entries[1] = (struct wire_entry){ .id = SMALL_ENTRY, .service = span_str("shop.Small"), .credit = 1 };
	serve->serve.count = 2;
	client_send(&worker, serve, 0, span_of(NULL, 0));

	uint32_t ahead = 0;
	while (client_expect(&worker, FRAME_DELIVER)->deliver.entry != SMALL_ENTRY)
		ahead++;
	assert_in_range(ahead, 0, 2);

	free(serve);
	client_free(&worker);
	realm_free(r);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_only_the_payloads_of_tasks_are_inline_up_to_a_mebibyte),
		cmocka_unit_test(test_a_backlog_is_read_once_for_its_worker_and_its_history),
		cmocka_unit_test(test_a_backlog_is_read_once_although_other_queues_lie_between_its_tasks),
		cmocka_unit_test(test_small_tasks_do_not_read_the_large_ones_between_them),
		cmocka_unit_test(test_small_tasks_of_several_queues_still_share_their_reads),
		cmocka_unit_test(test_the_next_tasks_of_a_queue_are_read_ahead_across_those_of_others),
		cmocka_unit_test(test_many_queues_that_take_turns_read_their_backlog_once),
		cmocka_unit_test(test_no_list_or_lookup_reads_payloads),
		cmocka_unit_test(test_lists_of_finished_tasks_read_neither_payloads_nor_results),
		cmocka_unit_test(test_small_tasks_share_the_reads_of_a_list),
		cmocka_unit_test(test_a_list_whose_heads_exceed_the_cache_goes_on_in_pages),
		cmocka_unit_test(test_a_head_may_be_longer_than_a_block),
		cmocka_unit_test(test_a_listed_task_with_a_damaged_payload_is_neither_shown_nor_moved_nor_delivered),
		cmocka_unit_test(test_a_damaged_head_shows_no_payload_and_no_wrong_size),
		cmocka_unit_test(test_a_search_that_selects_for_a_change_names_the_task_that_it_cannot_judge),
		cmocka_unit_test(test_such_a_search_is_refused_while_the_disk_fails),
		cmocka_unit_test(test_a_list_survives_failed_and_short_reads),
		cmocka_unit_test(test_an_erased_task_is_not_shown_from_the_cache_of_heads),
		cmocka_unit_test(test_a_history_that_keeps_payloads_reads_them_once_more),
		cmocka_unit_test(test_a_batch_has_one_large_task_and_a_small_one_overtakes_the_others),
		cmocka_unit_test(test_a_queue_of_large_tasks_leaves_the_connection_to_another_queue_in_turn),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
