/* tests/unit/broker/test_shard_call_transit.c: how long a call with a default deadline lasts beside slow transfers of its worker.
 *
 * The worker never answers the call. It returns PINGs whenever it is between two frames. */
#include "tests/unit/shard_world.h"

#include "wire/msg/later.h"
#include "wire/msg/receipt.h"

enum { TIMEOUT_MS = 3000, TICK_MS = 50, UPLOAD_MS = 1000, MARGIN_MS = 500 };

static const struct span no_payload;

struct fixture {
	struct world world;
	struct client caller, worker;
	uint32_t elapsed_ms, first_notice_ms, ended_ms; /* since the call; 0: not yet */
};

static void enter(struct client *c, struct world *w, uint8_t id)
{
	struct msg m = { .kind = FRAME_HELLO };
	m.hello = (struct msg_hello){
		.versions = { 1 }, .version_count = 1, .client = span_str("test"), .features = FEATURE_RECEIPTS, .session = { id },
	};
	client_dial(c, w);
	client_send(c, &m, 1, no_payload);
	client_expect(c, FRAME_WELCOME);
}

static int setup(void **state)
{
	struct fixture *f = *state = calloc(1, sizeof *f);
	assert_non_null(f);
	world_init(&f->world);
	world_open(&f->world);
	enter(&f->caller, &f->world, 1);
	enter(&f->worker, &f->world, 2);
	client_serve(&f->worker, "q", 0);
	world_run(&f->world, 10 * SIM_MS);

	static const uint32_t size;
	struct buf head = { 0 };
	struct msg m = { .kind = FRAME_CALL };
	event_head_encode(&head, &(struct event_head){ .type = span_str("q") });
	m.call = (struct msg_call){
		.first = 1, .deadline_ms = TIMEOUT_MS, .default_deadline = true, .service = span_str("q"), .head = buf_span(&head), .sizes = { &size, 1 },
	};
	client_send(&f->caller, &m, 0, no_payload);
	buf_free(&head);
	client_expect(&f->worker, FRAME_INVOKE);
	return 0;
}

static int teardown(void **state)
{
	struct fixture *f = *state;
	client_free(&f->caller);
	client_free(&f->worker);
	world_close(&f->world);
	free(f);
	return 0;
}

static void return_pings(struct client *c)
{
	while (client_poll(c)) {
		if (c->msg.kind != FRAME_PING)
			continue;
		c->msg.kind = FRAME_PONG;
		client_send(c, &c->msg, 0, no_payload);
	}
}

static void tick(struct fixture *f)
{
	world_run(&f->world, TICK_MS * SIM_MS);
	f->elapsed_ms += TICK_MS;
	assert_in_range(f->elapsed_ms, 0, 10 * TIMEOUT_MS);

	while (client_poll(&f->caller)) {
		if (f->caller.msg.kind == FRAME_PING) {
			f->caller.msg.kind = FRAME_PONG;
			client_send(&f->caller, &f->caller.msg, 0, no_payload);
			continue;
		}

		const struct answer_item item = f->caller.msg.answer.items[0];
		if (item.more != ANSWER_IN_TRANSIT) {
			assert_int_equal(item.code, ERR_TIMEOUT);
			f->ended_ms = f->elapsed_ms;
		} else if (f->first_notice_ms == 0) {
			f->first_notice_ms = f->elapsed_ms;
		}
	}
}

static void idle_until(struct fixture *f, uint32_t until_ms)
{
	while (f->ended_ms == 0 && f->elapsed_ms < until_ms) {
		return_pings(&f->worker);
		tick(f);
	}
}

/* The answer to another call. */
static void upload(struct fixture *f, uint32_t duration_ms)
{
	static const uint8_t bytes[200000];
	const struct span payload = span_of(bytes, sizeof bytes);
	const struct answer_item item = { .call = 999, .size = sizeof bytes };
	struct msg m = { .kind = FRAME_ANSWER };
	m.answer = (struct msg_answer){ .items = &item, .count = 1 };
	struct buf frame = { 0 };
	msg_encode(&frame, &m, 0, &payload, 1);

	const size_t piece = frame.len / (duration_ms / TICK_MS) + 1;
	for (size_t at = 0; at < frame.len; at += piece) {
		sim_peer_send(f->worker.peer, span_of(frame.data + at, MIN_OF(piece, frame.len - at)));
		tick(f);
	}
	buf_free(&frame);
	return_pings(&f->worker);
}

static void send_receipt(struct fixture *f)
{
	struct msg m = { .kind = FRAME_PONG };
	m.ping.echo = RECEIPT_ECHO;
	client_send(&f->worker, &m, 0, no_payload);
}

static void without_movement_the_call_ends_at_its_deadline_and_has_no_notice(void **state)
{
	struct fixture *f = *state;
	idle_until(f, UINT32_MAX);
	assert_in_range(f->ended_ms, TIMEOUT_MS, TIMEOUT_MS + MARGIN_MS);
	assert_int_equal(f->first_notice_ms, 0);
}

static void beside_endless_uploads_it_waits_only_for_the_one_in_progress(void **state)
{
	struct fixture *f = *state;
	while (f->ended_ms == 0)
		upload(f, UPLOAD_MS);
	assert_in_range(f->ended_ms, TIMEOUT_MS, TIMEOUT_MS + UPLOAD_MS + MARGIN_MS);
}

static void an_upload_that_may_be_the_answer_is_awaited_and_the_caller_knows_in_time(void **state)
{
	struct fixture *f = *state;
	idle_until(f, TIMEOUT_MS - MARGIN_MS);
	upload(f, 3 * TIMEOUT_MS);
	assert_int_equal(f->ended_ms, 0);
	assert_in_range(f->first_notice_ms, TIMEOUT_MS - MARGIN_MS, TIMEOUT_MS - TICK_MS);

	const uint32_t uploaded_ms = f->elapsed_ms;
	idle_until(f, UINT32_MAX);
	assert_in_range(f->ended_ms, uploaded_ms, uploaded_ms + MARGIN_MS);
}

static void downloads_behind_the_request_do_not_extend_it(void **state)
{
	struct fixture *f = *state;
	idle_until(f, TIMEOUT_MS / 2);
	while (f->ended_ms == 0) {
		send_receipt(f);
		tick(f);
	}
	assert_in_range(f->ended_ms, TIMEOUT_MS, TIMEOUT_MS + MARGIN_MS);
}

static void the_handler_gets_the_whole_timeout_after_a_slow_request(void **state)
{
	struct fixture *f = *state;
	while (f->elapsed_ms < 2 * TIMEOUT_MS) {
		send_receipt(f);
		tick(f);
	}
	assert_in_range(f->first_notice_ms, 1, MARGIN_MS);

	idle_until(f, UINT32_MAX);
	assert_in_range(f->ended_ms, 3 * TIMEOUT_MS - MARGIN_MS, 3 * TIMEOUT_MS + MARGIN_MS);
}

#define CASE(test) cmocka_unit_test_setup_teardown(test, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		CASE(without_movement_the_call_ends_at_its_deadline_and_has_no_notice),
		CASE(beside_endless_uploads_it_waits_only_for_the_one_in_progress),
		CASE(an_upload_that_may_be_the_answer_is_awaited_and_the_caller_knows_in_time),
		CASE(downloads_behind_the_request_do_not_extend_it),
		CASE(the_handler_gets_the_whole_timeout_after_a_slow_request),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
