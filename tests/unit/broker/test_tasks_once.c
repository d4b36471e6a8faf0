/* tests/unit/broker/test_tasks_once.c: what was submitted before: producers at their limit, idempotency keys, and what comes after a
 * duplicate. */
#include "broker/records/tasks_record.h"
#include "tests/unit/tasks_world.h"

/* What became of one submission, by its record or without one. */
static struct confirm_run submit(struct world *w, const struct order *o)
{
	struct submit_answer a = world_propose(w, o);
	world_flush(w);
	return a.run_count ? a.runs[0] : w->runs[0];
}

static struct order order(uint64_t producer, uint64_t seq, const char *type, const char *key)
{
	return (struct order){ .queue = "q", .producer = producer, .seq = seq, .resolved_below = 1, .count = 1,
			       .head = { .type = span_str(type), .key = span_str(key) } };
}

static uint64_t accepted(struct world *w, struct order o)
{
	struct confirm_run run = submit(w, &o);
	assert_int_equal(run.code, ERR_OK);
	assert_int_equal(run.duplicate, 0);
	return run.first_task;
}

static void expect_duplicate(struct world *w, struct order o, uint64_t task, uint8_t duplicate)
{
	struct confirm_run run = submit(w, &o);
	assert_int_equal(run.code, ERR_OK);
	assert_int_equal(run.first_task, task);
	assert_int_equal(run.duplicate, duplicate);
}

static void test_at_producers_max_nothing_confirmed_is_taken_twice(void **state)
{
	(void)state;
	struct world *w = world_new();
	const uint32_t max = w->config.producers_max;
	uint64_t tasks[64];
	for (uint32_t i = 0; i < max; i++)
		tasks[i] = accepted(w, order(i + 1, 1, "t", NULL));
	w->now_ms += 1000;
	struct order more = order(max + 1, 1, "t", NULL);
	struct submit_answer a = world_propose(w, &more);
	assert_int_equal(a.records, 0);
	assert_int_equal(a.runs[0].code, ERR_RESOURCE_EXHAUSTED);
	assert_int_equal(a.wait_ms, w->config.producer_idle_ms - 1000);
	assert_non_null(strstr(a.text, "producers_max"));
	for (uint32_t round = 0; round < 2; round++, world_restart(w))
		for (uint32_t i = 0; i < max; i++)
			expect_duplicate(w, order(i + 1, 1, "t", NULL), tasks[i], DUPLICATE);
	/* One whose client has said goodbye makes room. */
	const uint64_t over[] = { 2, 4711 };
	assert_true(tasks_propose_producers_over(LOG(w), over, COUNT_OF(over)));
	world_flush(w);
	(void)accepted(w, more);
	world_checkpoint(w);
	world_restart(w);
	more.producer++;
	assert_int_equal(submit(w, &more).code, ERR_RESOURCE_EXHAUSTED);
	w->now_ms += w->config.producer_idle_ms;
	(void)accepted(w, more);
	world_free(w);
}

static void test_two_new_producers_in_one_batch_do_not_share_the_last_place(void **state)
{
	(void)state;
	struct world *w = world_new();
	for (uint32_t i = 1; i < w->config.producers_max; i++)
		(void)accepted(w, order(i, 1, "t", NULL));
	struct order first = order(100, 1, "t", NULL), second = order(101, 1, "t", NULL);
	assert_int_equal(world_propose(w, &first).records + world_propose(w, &second).records, 2);
	world_flush(w);
	assert_int_equal(w->runs[0].code, ERR_OK);
	assert_int_equal(w->runs[1].code, ERR_RESOURCE_EXHAUSTED);
	world_restart(w);
	world_free(w);
}

static void test_a_key_belongs_to_its_type_and_its_principal(void **state)
{
	(void)state;
	struct world *w = world_new();
	struct order mail = order(1, 2, "mail", "order-17"), other = order(2, 1, "invoice", "order-17");
	uint64_t invoice = accepted(w, order(1, 1, "invoice", "order-17"));
	assert_int_not_equal(accepted(w, mail), invoice);
	other.head.scope = 99;
	assert_int_not_equal(accepted(w, other), invoice);
	for (uint32_t round = 0; round < 3; round++) {
		expect_duplicate(w, order(3 + round, 1, "invoice", "order-17"), invoice, DUPLICATE);
		expect_duplicate(w, order(3 + round, 7, "invoice", "order-17"), invoice, DUPLICATE_DIFFERS);
		if (round == 1)
			world_checkpoint(w);
		world_restart(w);
	}
	w->now_ms += w->config.key_window_ms;
	assert_int_not_equal(accepted(w, order(1, 3, "invoice", "order-17")), invoice);
	world_free(w);
}

static void test_after_a_repeated_key_others_can_come(void **state)
{
	(void)state;
	struct world *w = world_new();
	static const uint32_t one = 1;
	uint64_t first = accepted(w, order(1, 1, "t", "k"));
	struct order next = order(2, 2, "t", NULL);
	next.head.after_back = span_of(&one, sizeof one);
	expect_duplicate(w, order(2, 1, "t", "k"), first, DUPLICATE);
	world_restart(w);
	uint64_t waits = accepted(w, next);
	assert_int_equal(world_state(w, waits), TASK_SCHEDULED);
	/* The same where the key is still on its way when it is repeated, and its successor, too. */
	struct order again = order(1, 2, "t", "on its way"), repeated = order(2, 3, "t", "on its way");
	next.seq = 4;
	assert_int_equal(world_propose(w, &again).records + world_propose(w, &repeated).records + world_propose(w, &next).records, 3);
	world_flush(w);
	for (uint32_t i = 0; i < 3; i++)
		assert_int_equal(w->runs[i].code, ERR_OK);
	assert_int_equal(w->runs[1].first_task, w->runs[0].first_task);
	assert_int_equal(world_state(w, w->runs[2].first_task), TASK_SCHEDULED);
	world_restart(w);
	world_free(w);
}

/* The record that the first release made of it. */
static uint64_t submit_as_version_1(struct world *w, uint64_t producer, const void *key, size_t size)
{
	static const uint32_t payload_size = 4;
	struct submit_view v = { .fixed = { .version = REC_VERSION, .queue = 1, .count = 1, .producer = producer, .first_seq = 1,
					    .flags = SUBMIT_OPTIONS, .submitted_ms = w->now_ms },
				 .options.key_size = (uint16_t)size, .sizes = &payload_size, .key = span_of(key, size), .payload = span_str("1234") };
	uint64_t addr;
	uint8_t *body = log_append(LOG(w), REC_SUBMIT, rec_submit_size(&v), &addr);
	rec_submit_write(&v, body);
	world_flush(w);
	assert_int_equal(w->runs[0].code, ERR_OK);
	return w->runs[0].first_task;
}

static void test_keys_of_the_first_release_are_found_for_the_rest_of_their_window(void **state)
{
	(void)state;
	struct world *w = world_new();
	(void)accepted(w, order(1, 1, "t", NULL)); /* makes the queue */
	const uint64_t scope = 0x1122334455667789;
	uint8_t owned[1 + sizeof scope + 1] = { 0 };
	memcpy(owned + 1, &scope, sizeof scope);
	owned[9] = 'k';
	uint64_t open = submit_as_version_1(w, 2, "k", 1), own = submit_as_version_1(w, 3, owned, sizeof owned);
	assert_int_not_equal(open, own);
	assert_int_equal(submit_as_version_1(w, 4, "k", 1), open); /* by its own rule: whatever the type */
	for (uint32_t round = 0; round < 3; round++) {
		struct order o = order(5, 1 + round, "t", "k");
		expect_duplicate(w, o, open, DUPLICATE);
		o.seq += 10;
		o.head.scope = scope;
		expect_duplicate(w, o, own, DUPLICATE);
		if (round == 1)
			world_checkpoint(w);
		world_restart(w);
	}
	w->now_ms += w->config.key_window_ms;
	(void)accepted(w, order(5, 30, "t", "k"));
	for (uint64_t producer = 100; producer < 120; producer++) /* the first release let a new producer push out the oldest */
		(void)submit_as_version_1(w, producer, "k", 1);
	world_restart(w);
	world_free(w);
}

static void test_one_principal_leaves_room_for_the_keys_of_others(void **state)
{
	(void)state;
	struct world *w = world_new();
	char key[16];
	uint32_t taken = 0;
	for (struct confirm_run run = { .code = ERR_OK }; run.code == ERR_OK; taken += run.code == ERR_OK) {
		(void)snprintf(key, sizeof key, "k%u", taken);
		struct order o = order(1, taken + 1, "t", key);
		o.head.scope = 5;
		run = submit(w, &o);
		assert_true(run.code == ERR_OK || run.code == ERR_RESOURCE_EXHAUSTED);
	}
	assert_true(taken >= w->config.keys_max / 2 && taken < w->config.keys_max);
	struct order o = order(2, 1, "t", "k0");
	o.head.scope = 7;
	(void)accepted(w, o);
	world_checkpoint(w);
	world_restart(w);
	o = order(1, taken + 1, "t", "one more");
	o.head.scope = 5;
	w->now_ms += 1000;
	struct submit_answer a = world_propose(w, &o);
	assert_int_equal(a.runs[0].code, ERR_RESOURCE_EXHAUSTED);
	assert_int_equal(a.wait_ms, w->config.key_window_ms - 1000); /* until the oldest leaves */
	assert_non_null(strstr(a.text, "keys_max"));
	w->now_ms += a.wait_ms;
	(void)accepted(w, o);
	world_free(w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_at_producers_max_nothing_confirmed_is_taken_twice),
		cmocka_unit_test(test_two_new_producers_in_one_batch_do_not_share_the_last_place),
		cmocka_unit_test(test_a_key_belongs_to_its_type_and_its_principal),
		cmocka_unit_test(test_after_a_repeated_key_others_can_come),
		cmocka_unit_test(test_keys_of_the_first_release_are_found_for_the_rest_of_their_window),
		cmocka_unit_test(test_one_principal_leaves_room_for_the_keys_of_others),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
