/* Large inline payloads: what they cost in reads, and how long small tasks wait behind them. */
#include "history_world.h"

enum { MIB_BYTES = 1 << 20 };

static struct realm *large_realm(void)
{
	struct realm *r = calloc(1, sizeof *r);
	assert_non_null(r);

	world_init(&r->w);
	r->w.config.cache_bytes = 8 << 20;
	r->w.config.history_max = 64 << 20;
	r->w.config.history_ms = HOUR_MS;
	r->w.config.tasks.recent_max = 4;
	r->w.config.tasks.defaults.retention_ms = 0;
	world_open(&r->w);
	client_open(&r->c, &r->w, ++r->sessions);
	return r;
}

static void send_task(struct client *c, const char *type, uint64_t producer, uint64_t seq, uint32_t size)
{
	client_submit(c, (struct submit_args){ .type = type, .producer = producer, .first_seq = seq, .count = 1, .size = size,
					       .confirm = CONFIRM_DURABLE });
}

static uint64_t confirmed_task(struct client *c)
{
	const struct confirm_run *run = client_expect(c, FRAME_CONFIRMS)->confirms.runs;
	assert_int_equal(run->code, ERR_OK);
	return run->first_task;
}

static void store_tasks(struct realm *r, const char *type, uint32_t count, uint32_t size)
{
	for (uint32_t i = 0; i < count; i++) {
		send_task(&r->c, type, 9, ++r->seq, size);
		(void)confirmed_task(&r->c);
	}
}

static struct log_stats log_stats_of(const struct realm *r)
{
	struct log_stats out;
	log_get_stats(r->w.shard->log, &out);
	return out;
}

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

static void test_a_list_of_large_tasks_on_the_disk_reads_each_once(void **state)
{
	enum { COUNT = 40, SIZE = 300 << 10 };
	struct realm *r = large_realm();
	(void)state;

	store_tasks(r, "shop.Bill", COUNT, SIZE);
	store_tasks(r, "shop.Other", 2 * COUNT, SIZE);
	assert_int_equal(FIND(r, .verb = VERB_TASK_LIST, .name = span_str("shop.Bill")), COUNT);
	const uint64_t stored = (uint64_t)COUNT * SIZE;
	assert_in_range(log_stats_of(r).bytes_read, stored, stored / 10 * 11);
	realm_free(r);
}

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
		cmocka_unit_test(test_a_list_of_large_tasks_on_the_disk_reads_each_once),
		cmocka_unit_test(test_a_history_that_keeps_payloads_reads_them_once_more),
		cmocka_unit_test(test_a_batch_has_one_large_task_and_a_small_one_overtakes_the_others),
		cmocka_unit_test(test_a_queue_of_large_tasks_leaves_the_connection_to_another_queue_in_turn),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
