/* A broker without FEATURE_FLOW would skip the fields of flow control, so the client must refuse them and send nothing. */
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

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_tasks_that_waited_for_the_connection_are_refused_and_the_others_sent),
		cmocka_unit_test(test_settings_and_schedules_are_refused),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
