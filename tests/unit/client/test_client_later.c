/* A broker of a later version says things that this library does not know. Nothing of that may cut the connection: each has a meaning here,
 * or none (wire/msg/later.h). And what the broker makes of such a value for clients that would not bear it. */
#include "tests/unit/client_world.h"

#include "wire/msg/later.h"

enum { LATER = 99 };

static void on_update(struct hlk *c, const struct hlk_update *update, void *ctx)
{
	(void)c;
	note(ctx, update->kind == HLK_STATE ? "state" : update->kind == HLK_PROGRESS ? "progress" : "something else");
	note(ctx, update->state);
}

static void on_change(struct hlk *c, uint32_t watch, enum hlk_change kind, const struct hlk_entry_row *row, void *ctx)
{
	(void)c;
	(void)watch;
	if (row)
		note(ctx, kind == HLK_CHANGE_CHANGED ? "changed" : "another change");
}

static void on_binding(struct hlk *c, uint32_t binding, enum hlk_binding_state state, uint32_t legs, void *ctx)
{
	(void)c;
	(void)binding;
	(void)legs;
	note(ctx, state == HLK_BINDING_WAITING ? "waiting" : "another state");
}

/* The client has read all that was said, and is still there: it answers. */
static void still_there(struct broker *b, struct hlk *c)
{
	const struct msg ping = { .kind = FRAME_PING, .ping = { .echo = 7 } };
	say(b, &ping, 0, NULL);
	hear(b, c, FRAME_PONG);
	assert_true(hlk_connected(c));
}

static void test_a_task_may_end_in_a_way_that_is_new(void **state)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct log log = { .results = 0 };
	(void)state;
	welcome(b, c, false, 60000);
	assert_true(b->msg.hello.features & FEATURE_LATER_VALUES);
	assert_int_equal(hlk_await(c, 5, HLK_FOREVER, on_result, &log), HLK_OK);
	assert_int_equal(hlk_await(c, 6, HLK_FOREVER, on_result, &log), HLK_OK);
	hear(b, c, FRAME_AWAIT);
	const struct result_item items[] = { { .task = 5, .state = LATER }, { .task = 6, .state = LATER, .code = 999, .size = 2 } };
	const uint8_t kinds[] = { 0, LATER };
	const struct msg msg = { .kind = FRAME_RESULTS, .results = { .items = items, .count = 2, .kinds = kinds, .kind_count = 2 } };
	say(b, &msg, 0, "xy");
	UNTIL(c, log.results == 2);
	assert_string_equal(log.text, "done failed ");
	assert_int_equal(log.code, 999);
	assert_non_null(hlk_error_name(999));
	assert_non_null(hlk_error_text(999));
	still_there(b, c);
	hlk_close(c, 0);
	broker_free(b);
}

static void test_what_has_no_meaning_here_is_passed_over(void **state)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct log log = { .results = 0 };
	uint32_t watch, binding;
	(void)state;
	serve(c, 1, true, &log);
	hlk_on_update(c, on_update, &log);
	assert_int_equal(hlk_directory_watch(c, NULL, NULL, on_change, &log, &watch), HLK_OK);
	const struct hlk_bind_options bind = { .service = "t.X", .state = on_binding, .ctx = &log };
	assert_int_equal(hlk_bind(c, &bind, &binding), HLK_OK);
	welcome(b, c, false, 60000);
	log.text[0] = '\0';

	const struct update_item updates[] = { { .task = 5, .kind = LATER }, { .task = 5, .kind = UPDATE_STATE, .level = LATER } };
	const struct msg told = { .kind = FRAME_UPDATES, .updates = { .items = updates, .count = 2 } };
	say(b, &told, 0, "");
	still_there(b, c);
	assert_string_equal(log.text, "state  ");

	deliver(b, 1, 11, "a");
	UNTIL(c, log.tasks == 1);
	const struct signal_item signal = { .ref = { 11, 1, 1 }, .signal = LATER };
	const struct msg signals = { .kind = FRAME_SIGNALS, .signals = { .items = &signal, .count = 1 } };
	say(b, &signals, 0, NULL);
	still_there(b, c);
	assert_string_equal(log.text, "state  ");

	log.text[0] = '\0';
	struct msg *changes = &b->msg; /* it is large */
	*changes = (struct msg){ .kind = FRAME_CHANGES };
	changes->changes = (struct msg_changes){ .watch = watch, .begin = true, .end = true, .count = 1 };
	changes->changes.items[0] = (struct wire_change){ .kind = LATER, .entry = { .id = 1, .service = span_str("t.X") } };
	say(b, changes, 0, NULL);
	const struct msg bound = { .kind = FRAME_BINDING, .binding = { .binding = binding, .state = LATER } };
	say(b, &bound, 0, NULL);
	still_there(b, c);
	assert_string_equal(log.text, "changed waiting ");
	hlk_close(c, 0);
	broker_free(b);
}

static void on_event(struct hlk *c, const struct hlk_event *event, void *ctx)
{
	(void)c;
	assert_int_equal(event->kind, LATER);
	note(ctx, "event");
}

/* The program sees a kind that it does not know, and is told so where it looks into the payload. */
static void test_a_payload_may_be_of_a_kind_that_is_new(void **state)
{
	struct broker *b = broker_tcp();
	struct hlk *c = open_client(b->url);
	struct log log = { .tasks = 0 };
	struct hlk_payload payload;
	struct buf head = { 0 };
	uint32_t subscription;
	(void)state;
	serve(c, 1, true, &log);
	const struct hlk_subscribe_options subscribe = { .pattern = "t.*", .event = on_event, .ctx = &log };
	assert_int_equal(hlk_subscribe(c, &subscribe, &subscription), HLK_OK);
	welcome(b, c, false, 60000);
	const struct task_head task = { .type = span_str("t.X"), .payload = LATER, .redelivery = LATER, .on_failure = LATER };
	task_head_encode(&head, &task);
	const struct deliver_item item = { 11, 1, 3 };
	const struct msg deliver = { .kind = FRAME_DELIVER, .deliver = { .entry = 1, .epoch = 1, .lease_ms = 1000, .head = buf_span(&head),
									 .items = &item, .count = 1 } };
	say(b, &deliver, 0, "abc");
	UNTIL(c, log.tasks == 1);
	const struct hlk_task_info *info = hlk_task_info(log.kept[0]);
	assert_int_equal(info->kind, LATER);
	assert_int_equal(hlk_payload_of(c, info->kind, info->payload, info->size, &payload), HLK_MALFORMED);

	head.len = 0;
	const struct event_head event = { .type = span_str("t.X"), .payload = LATER };
	event_head_encode(&head, &event);
	const uint32_t size = 3;
	const struct msg events = { .kind = FRAME_EVENTS, .events = { .head = buf_span(&head), .sizes = { &size, 1 } } };
	say(b, &events, subscription, "abc");
	still_there(b, c);
	assert_string_equal(log.text, "event ");
	buf_free(&head);
	hlk_close(c, 0);
	broker_free(b);
}

static void test_a_client_that_would_not_bear_it_is_told_what_it_knows(void **state)
{
	(void)state;
	assert_int_equal(state_told(0, TASK_LOST, ERR_LOST), TASK_LOST);
	assert_int_equal(state_told(0, LATER, ERR_OK), TASK_DONE);
	assert_int_equal(state_told(0, LATER, ERR_INTERNAL), TASK_FAILED);
	assert_int_equal(state_told(FEATURE_LATER_VALUES, LATER, ERR_INTERNAL), LATER);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_task_may_end_in_a_way_that_is_new),
		cmocka_unit_test(test_what_has_no_meaning_here_is_passed_over),
		cmocka_unit_test(test_a_payload_may_be_of_a_kind_that_is_new),
		cmocka_unit_test(test_a_client_that_would_not_bear_it_is_told_what_it_knows),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
