/* A broker without FEATURE_FLOW would skip the fields of flow control, so the client must refuse them and send nothing. The same holds
 * for a key window without FEATURE_KEYS, and for a message or a retry from a step without FEATURE_STEPS_2. */
#include "tests/unit/client_world.h"

#include "wire/msg/later.h"

static int submit(struct hlk *c, struct hlk_submit_options options, struct log *log)
{
	options.type = "t.X";
	struct hlk_head *head = hlk_head_new(&options, NULL);
	assert_non_null(head);
	int code = hlk_submit(c, head, "x", 1, on_confirm, log);
	hlk_head_free(head);
	return code;
}

static void test_tasks_that_waited_for_the_connection_are_refused_and_the_others_sent(void **state)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct log log = { .refusals = 0 };
	(void)state;
	assert_int_equal(submit(c, (struct hlk_submit_options){ .flow_key = "acme" }, &log), HLK_OK);
	assert_int_equal(submit(c, (struct hlk_submit_options){ .priority = 0 }, &log), HLK_OK);
	assert_int_equal(submit(c, (struct hlk_submit_options){ .cost = 2 }, &log), HLK_OK);
	welcome(b, c, false, 60000);
	hear(b, c, FRAME_SUBMIT);
	assert_int_equal(b->msg.submit.first_seq, 2);
	assert_int_equal(log.refusals, 2);
	assert_int_equal(log.code, HLK_UNSUPPORTED);
	assert_non_null(strstr(log.text, "version 0.3.0"));
	assert_int_equal(submit(c, (struct hlk_submit_options){ .unique = "k" }, &log), HLK_UNSUPPORTED);

	broker_cut(b); /* it is upgraded */
	welcome_with(b, c, false, 60000, FEATURE_FLOW);
	assert_int_equal(submit(c, (struct hlk_submit_options){ .unique = "k" }, &log), HLK_OK);
	hlk_close(c, 0);
	broker_free(b);
}

static void test_settings_and_schedules_are_refused(void **state)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	const struct hlk_setting settings[] = { { "concurrency", 5 }, { "fair", HLK_FAIR_KEY }, { "history_ms", 1000 } };
	const struct hlk_schedule_spec schedule = { .every_ms = 1000, .task = &(struct hlk_submit_options){ .type = "t.X", .latest = "k" } };
	(void)state;
	welcome(b, c, false, 60000);
	for (size_t i = 0; i < COUNT_OF(settings); i++) {
		assert_int_equal(hlk_queue_configure(c, "q", &settings[i], 1), HLK_UNSUPPORTED);
		assert_non_null(strstr(hlk_last_error(c)->text, settings[i].name));
		assert_int_equal(hlk_last_error(c)->outcome_unknown, 0);
	}
	assert_int_equal(hlk_schedule_add(c, "s", &schedule), HLK_UNSUPPORTED);
	hlk_close(c, 0);
	broker_free(b);
}

static void test_a_key_window_is_refused(void **state)
{
	const struct hlk_submit_options windowed = { .key = "k", .key_window_ms = 1000 };
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct log log = { .refusals = 0 };
	(void)state;
	assert_int_equal(submit(c, (struct hlk_submit_options){ .key_window_ms = 1000 }, &log), HLK_INVALID_INPUT);
	assert_int_equal(submit(c, windowed, &log), HLK_OK);
	welcome_with(b, c, false, 60000, FEATURE_FLOW);
	assert_true(log.refusals == 1 && log.code == HLK_UNSUPPORTED && strstr(log.text, "version 0.4.0"));
	assert_int_equal(submit(c, windowed, &log), HLK_UNSUPPORTED);
	hlk_close(c, 0);
	broker_free(b);
}

static void test_a_message_and_a_retry_from_a_step_are_refused(void **state)
{
	const struct hlk_submit_options sending = { .type = "t.X", .unique = "k", .topic = "paid", .message = "1", .message_size = 1 };
	const struct hlk_schedule_spec schedule = { .every_ms = 1000, .task = &sending };
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct log log = { .refusals = 0 };
	(void)state;
	assert_int_equal(submit(c, sending, &log), HLK_OK);
	welcome_with(b, c, false, 60000, FEATURE_FLOW | FEATURE_KEYS);
	assert_true(log.refusals == 1 && log.code == HLK_UNSUPPORTED && strstr(log.text, "version 0.5.0"));
	assert_int_equal(submit(c, sending, &log), HLK_UNSUPPORTED);
	assert_int_equal(hlk_task_retry_from(c, 1, "charge", NULL, NULL), HLK_UNSUPPORTED);

	assert_int_equal(hlk_schedule_add(c, "s", &schedule), HLK_INVALID_INPUT);
	assert_int_equal(hlk_schedule_set(c, "s", &schedule), HLK_INVALID_INPUT);
	hlk_close(c, 0);
	broker_free(b);
}

static void hear_single(struct broker *b, struct hlk *c, uint64_t seq, const char *key, uint8_t payload)
{
	struct task_head head;
	char text[128];
	hear(b, c, FRAME_SUBMIT);
	assert_int_equal(task_head_decode(b->msg.submit.head, &head, text), ERR_OK);
	assert_true(b->msg.submit.first_seq == seq && b->msg.submit.sizes.count == 1 && b->msg.submit.keys.len == 0);
	assert_true(span_eq(head.key, span_str(key)) && b->frame.payload.data[0] == payload);
}

static void test_a_batch_with_keys_is_split_for_an_older_leader(void **state)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct hlk_head *head = hlk_head_new(&(struct hlk_submit_options){ .type = "t.X" }, NULL);
	struct log log = { .refusals = 0 };
	(void)state;
	assert_int_equal(hlk_submit_keyed(c, head, "", "0", 1, on_confirm, &log), HLK_INVALID_INPUT);
	assert_int_equal(hlk_submit_keyed(c, head, "a", "1", 1, on_confirm, &log), HLK_OK);
	assert_int_equal(hlk_submit_keyed(c, head, "bb", "2", 1, on_confirm, &log), HLK_OK);
	assert_int_equal(hlk_submit(c, head, "3", 1, on_confirm, &log), HLK_OK);
	hlk_head_free(head);
	welcome_with(b, c, false, 60000, FEATURE_KEYS);
	hear(b, c, FRAME_SUBMIT);
	assert_true(b->msg.submit.sizes.count == 2 && span_eq(b->msg.submit.keys, span_str("\1a\2bb")));
	hear_single(b, c, 3, "", '3');

	broker_cut(b);
	welcome(b, c, false, 60000);
	hear_single(b, c, 1, "a", '1');
	hear_single(b, c, 2, "bb", '2');
	hear_single(b, c, 3, "", '3');
	hlk_close(c, 0);
	broker_free(b);
}

static void submit_with_flow_key(struct hlk *c, const char *type, const char *flow_key, struct log *log)
{
	struct hlk_head *head = hlk_head_new(&(struct hlk_submit_options){ .type = type, .flow_key = flow_key }, NULL);
	assert_int_equal(hlk_submit(c, head, flow_key, 1, on_confirm, log), HLK_OK);
	hlk_head_free(head);
}

static void hear_flow_key(struct broker *b, struct hlk *c, uint64_t seq, const char *flow_key, const char *payloads)
{
	struct task_head head;
	char text[128];
	hear(b, c, FRAME_SUBMIT);
	assert_int_equal(task_head_decode(b->msg.submit.head, &head, text), ERR_OK);
	assert_true(b->msg.submit.first_seq == seq && b->msg.submit.sizes.count == strlen(payloads) && b->msg.submit.flow_keys.len == 0);
	assert_true(span_eq(head.flow_key, span_str(flow_key)) && memcmp(b->frame.payload.data, payloads, strlen(payloads)) == 0);
}

static void test_a_batch_with_flow_keys_is_split_for_an_older_leader(void **state)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct log log = { .refusals = 0 };
	(void)state;
	submit_with_flow_key(c, "t.X", "a", &log);
	submit_with_flow_key(c, "t.X", "b-longer", &log);
	submit_with_flow_key(c, "t.X", "b-longer", &log);
	submit_with_flow_key(c, "t.Y", "c", &log);
	welcome_with(b, c, false, 60000, FEATURE_FLOW | FEATURE_KEYS);
	hear(b, c, FRAME_SUBMIT);
	assert_true(b->msg.submit.sizes.count == 3 && span_eq(b->msg.submit.flow_keys, span_str("\001a\010b-longer\010b-longer")));
	hear_flow_key(b, c, 4, "c", "c");

	broker_cut(b);
	welcome_with(b, c, false, 60000, FEATURE_FLOW);
	hear_flow_key(b, c, 1, "a", "a");
	hear_flow_key(b, c, 2, "b-longer", "bb");
	hear_flow_key(b, c, 4, "c", "c");
	hlk_close(c, 0);
	broker_free(b);
}

/* The broker makes a record for each key, and waits for room only if they all fit into one log batch. */
static void test_a_batch_with_flow_keys_is_split_for_a_broker_with_small_log_batches(void **state)
{
	const struct msg small = { .kind = FRAME_WELCOME, .welcome = { .version = 1, .epoch = 1, .features = FEATURE_FLOW | FEATURE_KEYS,
		.heartbeat_ms = 60000, .payload_max = 1000, .frame_payload_max = 32 << 10, .window_max = 4096 } };
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct log log = { .refusals = 0 };
	(void)state;
	for (uint32_t i = 0; i < 100; i++)
		submit_with_flow_key(c, "t.X", i % 2 ? "b" : "a", &log);
	hear(b, c, FRAME_HELLO);
	say(b, &small, 0, NULL);
	for (uint32_t i = 0; i < 100; i++)
		hear_flow_key(b, c, i + 1, i % 2 ? "b" : "a", i % 2 ? "b" : "a");
	hlk_close(c, 0);
	broker_free(b);
}

static void test_a_delivery_with_flow_keys_pauses_only_the_key_of_its_task(void **state)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct log log = { .tasks = 0 };
	struct buf head = { 0 };
	const struct deliver_item items[] = { { 1, 1, 1 }, { 2, 1, 1 } }, later[] = { { 3, 1, 1 }, { 4, 1, 1 } };
	(void)state;
	serve(c, 8, true, &log);
	welcome_with(b, c, false, 60000, FEATURE_FLOW | FEATURE_KEYS);
	hear(b, c, FRAME_SERVE);
	task_head_encode(&head, &(struct task_head){ .type = span_str("t.X"), .flow_key = span_str("replaced") });
	struct msg msg = { .kind = FRAME_DELIVER, .deliver = { .entry = b->msg.serve.entries[0].id, .epoch = 1, .lease_ms = 1000,
		.head = buf_span(&head), .items = items, .count = 2, .flow_keys = span_str("\001x\002yy") } };
	say(b, &msg, 0, "12");
	UNTIL(c, log.tasks == 2);
	assert_string_equal(hlk_task_info(log.kept[0])->flow_key, "x");
	assert_string_equal(hlk_task_info(log.kept[1])->flow_key, "yy");
	assert_int_equal(hlk_pause_key(log.kept[0], 60000), HLK_OK);
	msg.deliver.items = later;
	say(b, &msg, 0, "34");
	UNTIL(c, log.tasks == 3);
	assert_int_equal(hlk_task_info(log.kept[2])->id, 4);
	buf_free(&head);
	hlk_close(c, 0);
	broker_free(b);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_tasks_that_waited_for_the_connection_are_refused_and_the_others_sent),
		cmocka_unit_test(test_settings_and_schedules_are_refused),
		cmocka_unit_test(test_a_key_window_is_refused),
		cmocka_unit_test(test_a_message_and_a_retry_from_a_step_are_refused),
		cmocka_unit_test(test_a_batch_with_keys_is_split_for_an_older_leader),
		cmocka_unit_test(test_a_batch_with_flow_keys_is_split_for_an_older_leader),
		cmocka_unit_test(test_a_batch_with_flow_keys_is_split_for_a_broker_with_small_log_batches),
		cmocka_unit_test(test_a_delivery_with_flow_keys_pauses_only_the_key_of_its_task),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
