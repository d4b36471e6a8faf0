/* tests/unit/broker/test_relay.c: the relay's batches, credit and event cache, measured in messages and bytes on the link. */
#include <setjmp.h>
#include <stdarg.h>

#include "relay_rig.h"

#include <cmocka.h>

static const uint64_t request[32];

static void client_sends(struct rig *r, uint32_t client, size_t len)
{
	struct conn *c = r->follower.conns[client];
	buf_append(&traffic_of(c)->in, request, len);
	r->follower.relay.port.moved(c);
}

/* Sends events in frames of `each`, and checks what the client reads. Returns the bytes that have crossed the link. */
static uint64_t deliver(struct rig *r, uint32_t client, uint32_t first, uint32_t count, uint32_t each, uint32_t size, uint32_t head)
{
	struct buf frames = { 0 };
	uint64_t before = r->leader.relay.link_bytes_total;
	for (uint32_t done = 0; done < count; done += each)
		rig_events(&frames, client + 1, first + done, MIN_OF(each, count - done), size, head);
	rig_send(r, client, buf_span(&frames));
	rig_expect(r, client, buf_span(&frames));
	buf_free(&frames);
	return r->leader.relay.link_bytes_total - before;
}

static void all_connections_share_one_message(void **state)
{
	struct rig *r = rig_open(100, RELAY_CACHE_BYTES);
	(void)state;
	r->leader.received = 0;
	for (uint32_t i = 0; i < 100; i++) {
		client_sends(r, i, i + 1);
		rig_send(r, i, span_of(request, 64));
	}
	assert_int_equal(rig_pass(&r->follower, &r->leader), 1);
	assert_int_equal(r->leader.received, 5050);
	assert_int_equal(rig_pass(&r->leader, &r->follower), 1);
	for (uint32_t i = 0; i < 100; i++)
		assert_int_equal(conn_queued(r->follower.conns[i]), 64);
	rig_close(r);
}

static void a_lone_client_never_waits_and_needs_no_message_for_credit(void **state)
{
	struct rig *r = rig_open(100, RELAY_CACHE_BYTES);
	(void)state;
	for (int i = 0; i < 5000; i++) { /* more than two of the largest windows */
		client_sends(r, 0, sizeof request);
		assert_int_equal(rig_pass(&r->follower, &r->leader), 1);
		assert_int_equal(rig_pass(&r->leader, &r->follower), 0);
		rig_send(r, 0, span_of(request, sizeof request));
		assert_int_equal(rig_pass(&r->leader, &r->follower), 1);
		conn_out(r->follower.conns[0])->len = 0;
		r->follower.relay.port.moved(r->follower.conns[0]);
		assert_int_equal(rig_pass(&r->follower, &r->leader), 0);
	}
	rig_close(r);
}

static void a_busy_follower_gathers_responses_for_a_bounded_time(void **state)
{
	struct rig *r = rig_open(40, RELAY_CACHE_BYTES);
	(void)state;
	for (uint32_t i = 0; i < 40; i++)
		rig_send(r, i, span_of(request, 64));
	assert_int_equal(rig_pass(&r->leader, &r->follower), 1);
	for (uint32_t i = 0; i < 40; i++) {
		client_sends(r, i, 64);
		assert_int_equal(rig_pass(&r->follower, &r->leader), 0);
		r->follower.now_ns += 1000;
	}
	assert_in_range(r->follower.relay.due_ns, r->follower.now_ns, 500000);
	r->follower.now_ns = r->follower.relay.due_ns;
	assert_int_equal(rig_pass(&r->follower, &r->leader), 1);
	assert_int_equal(r->follower.relay.due_ns, UINT64_MAX);
	r->follower.now_ns += 10000000;
	for (uint32_t i = 0; i < 2; i++) {
		client_sends(r, i, 64);
		assert_int_equal(rig_pass(&r->follower, &r->leader), 1);
	}
	rig_close(r);
}

static void an_event_crosses_once_however_it_is_framed(void **state)
{
	static const struct { uint32_t count, each, size, head, most; } cases[] = {
		{ 1, 1, 1000, 40, 40 },          /* the same frame */
		{ 1, 1, 4000001, 40, 8000 },     /* larger than any window */
		{ 60, 7, 5001, 40, 4000 },       /* divided by credit */
		{ 10, 1, 1000, 3000, 4000 },     /* with a large head */
		{ 16000, 16000, 4, 40, 1000 },   /* tiny events */
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct rig *r = rig_open(2, RELAY_CACHE_BYTES);
		uint32_t count = cases[i].count, size = cases[i].size;
		assert_true(deliver(r, 0, 1, count, count, size, cases[i].head) > (uint64_t)count * size);
		assert_in_range(deliver(r, 1, 1, count, cases[i].each, size, cases[i].head), 1, cases[i].most);
		rig_close(r);
	}
}

static void the_cache_is_bounded_and_a_late_subscriber_gets_events_again(void **state)
{
	struct rig *r = rig_open(3, 64 << 10);
	(void)state;
	for (uint32_t id = 1; id < 300; id++) {
		assert_true(deliver(r, 0, id, 1, 1, 5000 + id, 40) > 5000);
		assert_in_range(deliver(r, 1, id, 1, 1, 5000 + id, 40), 1, 200);
	}
	assert_true(deliver(r, 2, 1, 1, 1, 5001, 40) > 5000);
	assert_int_equal(r->follower.link.relay.state->cached.cap, 64 << 10);
	(void)deliver(r, 0, 1000, 110000, 1000, 24, 40);
	const struct event_cache *cache = &r->leader.link.relay.state->cache;
	assert_in_range((cache->index[0].cap + cache->index[1].cap) * sizeof(struct map64_slot), 1, 2 << 20);
	rig_close(r);
}

static void subscribers_that_stall_or_leave_do_not_affect_the_others(void **state)
{
	struct rig *r = rig_open(4, RELAY_CACHE_BYTES);
	struct buf frame = { 0 };
	(void)state;
	rig_events(&frame, 1, 1, 1, 100000, 40);
	conn_close(r->follower.conns[0]);
	(void)relay_run(&r->follower.relay); /* the leader does not know yet, and stores the event through this stream */
	for (uint32_t i = 0; i < 3; i++)
		rig_send(r, i, buf_span(&frame));
	assert_int_equal(rig_pass(&r->leader, &r->follower), 1);
	rig_expect(r, 2, buf_span(&frame));
	assert_in_range(conn_queued(r->follower.conns[1]), 1, RELAY_WINDOW_MIN);
	rig_expect(r, 1, buf_span(&frame));
	assert_in_range(r->leader.relay.link_bytes_total, 100000, 102000);

	conn_close(r->follower.conns[1]);
	conn_close(r->follower.conns[2]);
	assert_int_equal(rig_pass(&r->follower, &r->leader), 1);
	assert_int_equal(rig_pass(&r->leader, &r->follower), 1);
	assert_int_equal(r->follower.link.relay.state->cached.cap + r->leader.link.relay.state->cache.ring.cap, 0);
	assert_true(deliver(r, 3, 1, 1, 1, 100000, 40) > 100000);
	buf_free(&frame);
	rig_close(r);
}

static void a_burst_for_all_subscribers_fits_into_the_memory_of_the_follower(void **state)
{
	struct rig *r = rig_open(32, RELAY_CACHE_BYTES);
	struct buf frame = { 0 };
	size_t held = 0;
	(void)state;
	r->follower.shard.config.memory_max = 4 << 20;
	for (uint32_t i = 0; i < 64; i++) /* the second round lets the windows grow */
		(void)deliver(r, i % 32, 1, 1, 1, i < 32 ? 10 : 200000, 40);
	rig_events(&frame, 1, 2, 1, 500000, 40);
	for (uint32_t i = 0; i < 32; i++)
		rig_send(r, i, buf_span(&frame));
	while (rig_pass(&r->leader, &r->follower) > 0)
		continue;
	for (uint32_t i = 0; i < 32; i++)
		held += conn_queued(r->follower.conns[i]);
	assert_in_range(held, 32 * RELAY_WINDOW_MIN, 1 << 20);
	rig_close(r);
	buf_free(&frame);
}

static void invalid_batches_end_the_link(void **state)
{
	static const uint8_t zeros[RELAY_WINDOW_MIN + 8];
	static const struct { bool to_leader; struct relay_item item; size_t cut; const char *why; } cases[] = {
		{ true, { .stream = 3 }, 1, "truncated" },
		{ true, { .stream = 3, .bytes = { zeros, 9 } }, 7, "truncated" },
		{ true, { .stream = 3, .op = RELAY_OPS }, 0, "unknown operation" },
		{ true, { .stream = 0 }, 0, "stream number" },
		{ true, { .stream = 3, .op = RELAY_END, .bytes = { zeros, 8 } }, 0, "too long" },
		{ true, { .stream = 3, .op = RELAY_OPEN }, 0, "not free" },
		{ true, { .stream = 4, .op = RELAY_OPEN }, 0, "not free" },
		{ true, { .stream = 5, .op = RELAY_OPEN }, 0, "address or certificate" },
		{ true, { .stream = 5, .op = RELAY_OPEN, .with.client.peer_len = 1 }, 0, "longer than its item" },
		{ true, { 3, 0, RELAY_STORE, { { 0, 8 } }, { zeros, 8 } }, 0, "wrong end" },
		{ false, { .stream = 3, .op = RELAY_DISTRUST }, 0, "wrong end" },
		{ false, { .stream = 3, .op = RELAY_CLOSE }, 0, "wrong end" },
		{ false, { 3, 0, RELAY_STORE, { { 0, 9 } }, { zeros, 8 } }, 0, "invalid range" },
		{ false, { 3, 0, RELAY_STORE, { { 1, 8 } }, { zeros, 8 } }, 0, "outside the event cache" },
		{ false, { 3, 0, RELAY_REPEAT, { { 0, 1 } }, { zeros, 0 } }, 0, "outside the event cache" },
		{ false, { 3, 0, RELAY_REPEAT, { { UINT32_MAX, 1 } }, { zeros, 0 } }, 0, "invalid range" },
		{ false, { .stream = 3, .bytes = { zeros, sizeof zeros } }, 0, "exceeded its credit" },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct rig *r = rig_open(1, RELAY_CACHE_BYTES);
		struct rig_node *to = cases[i].to_leader ? &r->leader : &r->follower;
		struct buf batch = { 0 };
		relay_item_write(&batch, &cases[i].item);
		rig_hear(to, span_of(batch.data, batch.len - cases[i].cut));
		if (to->link.stage != LINK_ENDING || !strstr(to->link.why, cases[i].why))
			fail_msg("case %zu: \"%s\"", i, to->link.why);
		assert_int_equal(conn_queued(r->follower.conns[0]), 0);
		buf_free(&batch);
		rig_close(r);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(all_connections_share_one_message),
		cmocka_unit_test(a_lone_client_never_waits_and_needs_no_message_for_credit),
		cmocka_unit_test(a_busy_follower_gathers_responses_for_a_bounded_time),
		cmocka_unit_test(an_event_crosses_once_however_it_is_framed),
		cmocka_unit_test(the_cache_is_bounded_and_a_late_subscriber_gets_events_again),
		cmocka_unit_test(subscribers_that_stall_or_leave_do_not_affect_the_others),
		cmocka_unit_test(a_burst_for_all_subscribers_fits_into_the_memory_of_the_follower),
		cmocka_unit_test(invalid_batches_end_the_link),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
