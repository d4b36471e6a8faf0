/* The client library against the broker of client_world.h: an error says whether the request can have had an effect, and the request is
 * not sent afterwards. */
#include "tests/unit/client_world.h"

static const struct hlk_submit_options charge = { .type = "t.X" };

static void assert_outcome(struct hlk *c, bool unknown)
{
	assert_int_equal(hlk_last_error(c)->outcome_unknown, unknown);
	assert_non_null(strstr(hlk_last_error(c)->text, unknown ? "outcome unknown" : "not submitted"));
}

/* Submits a marker. The next SUBMIT must be that one, and no event, call or request may come before it. */
static void assert_nothing_left(struct broker *b, struct hlk *c, uint64_t marker_seq)
{
	static struct log log;
	submit_some(c, 1, &log);
	for (int64_t end = now_ms() + PATIENCE_MS; !next_frame(b) || b->msg.kind != FRAME_SUBMIT; (void)hlk_run(c, 1)) {
		assert_true(now_ms() < end);
		assert_true(b->used == 0 || (b->msg.kind != FRAME_PUBLISH && b->msg.kind != FRAME_CALL && b->msg.kind != FRAME_REQUEST));
	}
	assert_int_equal(b->msg.submit.first_seq, marker_seq);
	log.text[0] = 0;
}

static void reconnect(struct broker *b, struct hlk *c)
{
	broker_cut(b);
	welcome(b, c, false, 60000);
}

static void finish(struct broker *b, struct hlk *c)
{
	hlk_close(c, 0);
	broker_free(b);
}

static void test_what_failed_without_a_connection_is_never_sent(void **state)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct hlk_topic *topic = hlk_topic_new(c, &(struct hlk_topic_options){ .type = "t.E" }, NULL);
	const struct hlk_payload blob = { .kind = HLK_BLOB, .size = 9, .blob = { .digest = { 1 }, .size = 9 } };
	struct hlk_answer answer;
	(void)state;
	for (int timeout_ms = 0; timeout_ms < 2; timeout_ms++) {
		assert_int_equal(hlk_submit_wait(c, &charge, "1", 1, timeout_ms, NULL, NULL), HLK_TIMEOUT);
		assert_outcome(c, false);
	}
	assert_int_equal(hlk_submit_payload_wait(c, &charge, &blob, 1, NULL, NULL), HLK_TIMEOUT);
	assert_outcome(c, false);
	assert_int_equal(hlk_submit_repeat_wait(c, 1, NULL, NULL), HLK_WRONG_STATE);
	assert_int_equal(hlk_unconfirmed(c), 0);
	assert_int_equal(hlk_publish_wait(c, topic, "1", 1, 1, NULL), HLK_TIMEOUT);
	assert_outcome(c, false);
	assert_int_equal(hlk_call_wait(c, &(struct hlk_call_options){ .service = "t.S", .deadline_ms = 1 }, "", 0, &answer), HLK_TIMEOUT);
	assert_outcome(c, false);
	assert_int_equal(hlk_call_wait(c, &(struct hlk_call_options){ .address = "?" }, "", 0, &answer), HLK_INVALID_INPUT);
	assert_outcome(c, false);
	hlk_set_timeout(c, 1);
	assert_int_equal(hlk_queue_pause(c, "q", true), HLK_TIMEOUT);
	assert_outcome(c, false);
	welcome(b, c, false, 60000);
	assert_nothing_left(b, c, 4);
	assert_int_equal(b->msg.submit.resolved_below, 4);
	finish(b, c);
}

static void test_a_failed_upload_does_not_hold_up_later_tasks(void **state)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	static char large[2000];
	(void)state;
	hear(b, c, FRAME_HELLO);
	say(b, &(struct msg){ .kind = FRAME_WELCOME, .welcome = { .version = 1, .epoch = 1, .blob_above = 1000, .blob_chunk = 4096,
								  .blob_max = 1 << 20 } }, 0, NULL);
	UNTIL(c, hlk_connected(c));
	assert_int_equal(hlk_submit_wait(c, &charge, large, sizeof large, 5, NULL, NULL), HLK_TIMEOUT);
	assert_outcome(c, false);
	assert_nothing_left(b, c, 2);
	finish(b, c);
}

static void assert_at_blob_max(struct hlk *c, int code)
{
	assert_int_equal(code, HLK_TOO_BIG);
	assert_string_equal(hlk_last_error(c)->reason, "limit");
	assert_string_equal(hlk_last_error(c)->subject, "blob_max");
	assert_outcome(c, false);
}

static void test_a_payload_that_is_too_big_to_upload_names_the_limit(void **state)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct hlk_topic *topic = hlk_topic_new(c, &(struct hlk_topic_options){ .type = "t.E" }, NULL);
	const struct hlk_call_options call = { .service = "t.S", .deadline_ms = PATIENCE_MS };
	struct hlk_answer answer;
	static char large[2000];
	(void)state;
	hear(b, c, FRAME_HELLO);
	say(b, &(struct msg){ .kind = FRAME_WELCOME, .welcome = { .version = 1, .epoch = 1, .blob_above = 1000, .blob_chunk = 4096,
								  .blob_max = 1500 } }, 0, NULL);
	UNTIL(c, hlk_connected(c));

	assert_at_blob_max(c, hlk_submit_wait(c, &charge, large, sizeof large, PATIENCE_MS, NULL, NULL));
	assert_at_blob_max(c, hlk_publish_wait(c, topic, large, sizeof large, PATIENCE_MS, NULL));
	assert_at_blob_max(c, hlk_call_wait(c, &call, large, sizeof large, &answer));
	finish(b, c);
}

static void test_a_frame_that_is_queued_but_not_written_is_taken_back(void **state)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	const struct hlk_submit_options keyed = { .type = "t.X", .key = "k" }; /* queued at once */
	(void)state;
	welcome(b, c, false, 60000);
	assert_int_equal(hlk_submit_wait(c, &keyed, "1", 1, 0, NULL, NULL), HLK_TIMEOUT);
	assert_outcome(c, false);
	assert_nothing_left(b, c, 2);
	finish(b, c);
}

static void test_a_failed_event_does_not_leave_with_its_batch(void **state)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct hlk_topic *topic = hlk_topic_new(c, &(struct hlk_topic_options){ .type = "t.E" }, NULL);
	(void)state;
	assert_int_equal(hlk_publish(c, topic, "1", 1, NULL, NULL), HLK_OK);
	assert_int_equal(hlk_publish_wait(c, topic, "2", 1, 1, NULL), HLK_TIMEOUT);
	assert_outcome(c, false);
	welcome(b, c, false, 60000);
	hear(b, c, FRAME_PUBLISH);
	assert_int_equal(b->msg.publish.sizes.count, 1);
	assert_nothing_left(b, c, 1);
	finish(b, c);
}

static void test_what_was_sent_is_unknown_and_is_not_sent_again(void **state)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct hlk_topic *topic = hlk_topic_new(c, &(struct hlk_topic_options){ .type = "t.E" }, NULL);
	struct hlk_answer answer;
	(void)state;
	welcome(b, c, false, 60000);
	assert_int_equal(hlk_submit_wait(c, &charge, "1", 1, 100, NULL, NULL), HLK_TIMEOUT);
	assert_outcome(c, true);
	assert_int_equal(hlk_publish_wait(c, topic, "1", 1, 100, NULL), HLK_TIMEOUT);
	assert_outcome(c, true);
	assert_int_equal(hlk_call_wait(c, &(struct hlk_call_options){ .service = "t.S", .deadline_ms = 50 }, "", 0, &answer), HLK_TIMEOUT);
	assert_outcome(c, true);
	hlk_set_timeout(c, 1);
	assert_int_equal(hlk_queue_pause(c, "q", true), HLK_TIMEOUT);
	assert_outcome(c, true);
	reconnect(b, c);
	assert_nothing_left(b, c, 2);
	assert_int_equal(hlk_submit_repeat_wait(c, 1, NULL, NULL), HLK_WRONG_STATE);
	assert_outcome(c, true);
	finish(b, c);
}

static void test_a_repeat_has_the_sequence_number_of_the_first_attempt(void **state)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	uint64_t task = 0;
	(void)state;
	welcome(b, c, false, 60000);
	assert_int_equal(hlk_submit_wait(c, &charge, "9.99", 4, 100, NULL, NULL), HLK_TIMEOUT);
	reconnect(b, c);
	assert_int_equal(hlk_submit_repeat_wait(c, 0, NULL, NULL), HLK_TIMEOUT);
	assert_outcome(c, true); /* although this attempt was not sent */
	assert_int_equal(hlk_submit_repeat_wait(c, 100, NULL, NULL), HLK_TIMEOUT);
	hear(b, c, FRAME_SUBMIT);
	assert_int_equal(b->msg.submit.first_seq, 1);
	assert_int_equal(b->msg.submit.resolved_below, 1);
	assert_memory_equal(b->frame.payload.data, "9.99", 4);
	confirm(b, b->msg.submit.producer, (struct confirm_run){ 1, 51, 1, ERR_OK, 0, 1 }, NULL);
	assert_int_equal(hlk_submit_repeat_wait(c, PATIENCE_MS, &task, NULL), HLK_OK);
	assert_int_equal(task, 51);
	assert_int_equal(hlk_submit_repeat_wait(c, 1, NULL, NULL), HLK_WRONG_STATE);
	finish(b, c);
}

static void test_a_submission_with_a_result_can_be_given_up_twice(void **state)
{
	const struct hlk_submit_options awaited = { .type = "t.X", .want_result = true };
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	(void)state;
	welcome(b, c, false, 60000);

	assert_int_equal(hlk_submit_wait(c, &awaited, "1", 1, 100, NULL, NULL), HLK_TIMEOUT);
	hear(b, c, FRAME_SUBMIT);
	assert_int_equal(hlk_submit_repeat_wait(c, 100, NULL, NULL), HLK_TIMEOUT);
	hear(b, c, FRAME_SUBMIT);

	/* Each copy can start a watch. */
	const uint64_t producer = b->msg.submit.producer;
	for (uint8_t is_duplicate = 0; is_duplicate < 2; is_duplicate++) {
		confirm(b, producer, (struct confirm_run){ 1, 51, 1, ERR_OK, 0, is_duplicate }, NULL);
		hear(b, c, FRAME_FORGET);
	}
	finish(b, c);
}

struct outcomes { uint32_t known, unknown; };

static void count_outcome(struct hlk *c, const struct hlk_confirmed *confirmed, void *ctx)
{
	struct outcomes *o = ctx;
	(void)c;
	assert_int_not_equal(confirmed->code, HLK_OK);
	assert_non_null(strstr(confirmed->text, confirmed->outcome_unknown ? "outcome unknown" : "not submitted"));
	*(confirmed->outcome_unknown ? &o->unknown : &o->known) += 1;
}

static void test_a_refused_task_is_not_sent_again_with_its_frame(void **state)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct hlk_head *head = hlk_head_new(&charge, NULL);
	struct outcomes o = { 0, 0 };
	(void)state;
	welcome(b, c, false, 60000);
	for (int i = 0; i < 3; i++)
		assert_int_equal(hlk_submit(c, head, &"abc"[i], 1, count_outcome, &o), HLK_OK);
	hear(b, c, FRAME_SUBMIT);
	confirm(b, b->msg.submit.producer, (struct confirm_run){ 2, 0, 1, ERR_QUEUE_FULL, 0, 0 }, "full");
	UNTIL(c, o.known == 1);
	reconnect(b, c);
	for (uint64_t seq = 1; seq <= 3; seq += 2) {
		hear(b, c, FRAME_SUBMIT);
		assert_int_equal(b->msg.submit.first_seq, seq);
		assert_int_equal(b->msg.submit.sizes.count, 1);
		assert_int_equal(b->frame.payload.data[0], "abc"[seq - 1]);
	}
	confirm(b, b->msg.submit.producer, (struct confirm_run){ 1, 0, 1, ERR_DISK_FULL, 0, 0 }, "full");
	UNTIL(c, o.unknown == 1); /* the first connection may have made the task */
	broker_cut(b);
	UNTIL(c, !hlk_connected(c));
	assert_int_equal(hlk_submit(c, head, "d", 1, count_outcome, &o), HLK_OK);
	hlk_head_free(head);
	finish(b, c); /* HLK_CLOSED for "c", which was sent, and for "d", which was not */
	assert_int_equal(o.unknown, 2);
	assert_int_equal(o.known, 2);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_what_failed_without_a_connection_is_never_sent),
		cmocka_unit_test(test_a_failed_upload_does_not_hold_up_later_tasks),
		cmocka_unit_test(test_a_payload_that_is_too_big_to_upload_names_the_limit),
		cmocka_unit_test(test_a_frame_that_is_queued_but_not_written_is_taken_back),
		cmocka_unit_test(test_a_failed_event_does_not_leave_with_its_batch),
		cmocka_unit_test(test_what_was_sent_is_unknown_and_is_not_sent_again),
		cmocka_unit_test(test_a_repeat_has_the_sequence_number_of_the_first_attempt),
		cmocka_unit_test(test_a_submission_with_a_result_can_be_given_up_twice),
		cmocka_unit_test(test_a_refused_task_is_not_sent_again_with_its_frame),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
