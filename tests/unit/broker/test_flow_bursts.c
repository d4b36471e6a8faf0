/* More large frames at once than the buffers of connections can hold (broker/session/intake/intake.h). */
#include "broker/relay/relay_impl.h"
#include "large_world.h"
#include "tests/unit/access_world.h"
#include "wire/msg/detached.h"
#include "wire/msg/receipt.h"

enum { BUFFERS_MAX = 16 << 20, CROWD = 48, SIZE = 1000000 };

struct crowd {
	struct world w;
	struct client small, large[CROWD];
	uint64_t small_seq, peak_bytes;
};

static struct crowd *crowd_new(uint64_t memory_cap)
{
	struct crowd *x = calloc(1, sizeof *x);
	assert_non_null(x);

	world_init(&x->w);
	x->w.config.memory_max = BUFFERS_MAX;
	x->w.config.memory_cap = memory_cap;
	x->w.config.frame_ms = 20000;
	world_open(&x->w);

	client_open(&x->small, &x->w, 1);
	for (uint32_t i = 0; i < CROWD; i++)
		client_open(&x->large[i], &x->w, (uint8_t)(10 + i));
	return x;
}

static void crowd_free(struct crowd *x)
{
	client_free(&x->small);
	for (uint32_t i = 0; i < CROWD; i++)
		client_free(&x->large[i]);
	world_close(&x->w);
	free(x);
}

static void set_write_time(struct crowd *x, uint64_t ns)
{
	const struct sim_latency quick = { SIM_US, SIM_US };
	sim_disk_speed(x->w.sim, 0, (struct sim_disk_speed){ .read = quick, .write = { ns, ns }, .sync = quick });
}

static void run(struct crowd *x, uint64_t ns)
{
	for (const uint64_t end = io_now_ns(x->w.io) + ns; io_now_ns(x->w.io) < end;) {
		shard_turn_until(x->w.shard, end);
		x->peak_bytes = MAX_OF(x->peak_bytes, x->w.shard->conns.buffer_bytes);
	}
}

static uint64_t submit_small(struct crowd *x)
{
	send_task(&x->small, "mail.Send", 1, ++x->small_seq, 8);
	return confirmed_task(&x->small);
}

static void assert_nothing_was_closed(const struct crowd *x)
{
	assert_int_equal(x->w.shard->counters.conns, 1 + CROWD);
	assert_int_equal(x->w.shard->counters.submits_refused_total, 0);
	assert_in_range(x->peak_bytes, 1, BUFFERS_MAX / 4 * 3);
}

static void assert_pools_are_empty(struct crowd *x)
{
	const struct intake *intake = &x->w.shard->conns.intake;

	run(x, 2 * SIM_S);
	for (uint32_t i = 0; i < INTAKE_KINDS; i++)
		assert_true(intake->pools[i].bytes == 0 && !intake->pools[i].admitted.first && !intake->pools[i].line.first);
	assert_false(intake->limits_reads);
}

/* Answers PINGs, and counts them in `pings`. Returns how many tasks were confirmed. */
static uint32_t take_confirms(struct client *c, uint32_t *pings)
{
	uint32_t count = 0;
	while (client_poll(c)) {
		if (c->msg.kind == FRAME_PING) {
			++*pings;
			c->msg.kind = FRAME_PONG;
			client_send(c, &c->msg, 0, span_of(NULL, 0));
			continue;
		}
		assert_int_equal(c->msg.kind, FRAME_CONFIRMS);
		for (uint32_t i = 0; i < c->msg.confirms.run_count; i++) {
			assert_int_equal(c->msg.confirms.runs[i].code, ERR_OK);
			count += c->msg.confirms.runs[i].count;
		}
	}
	return count;
}

/* The last producer waits for longer than frame_timeout, and than three heartbeats. A client's probe allows a heartbeat and a second. */
static void test_a_burst_slows_only_its_producers_and_they_hear_every_heartbeat(void **state)
{
	enum { STEP_MS = 100, PROBE_MS = 6000 };
	(void)state;

	for (uint64_t cap = 0; cap <= 512 << 20; cap += 512 << 20) {
		struct crowd *x = crowd_new(cap);
		uint32_t confirmed = 0, silent_ms[CROWD] = { 0 }, steps = 0;
		bool is_done[CROWD] = { false };

		set_write_time(x, 700 * SIM_MS);
		for (uint32_t i = 0; i < CROWD; i++)
			send_task(&x->large[i], "scan.Read", 10 + i, 1, SIZE);

		for (uint32_t small_pings = 0; confirmed < CROWD; steps++) {
			assert_in_range(steps, 0, 2000);
			if (steps % 10 == 0)
				send_task(&x->small, "mail.Send", 1, ++x->small_seq, 8);
			run(x, STEP_MS * SIM_MS);
			(void)take_confirms(&x->small, &small_pings);

			for (uint32_t i = 0; i < CROWD; i++) {
				uint32_t pings = 0;
				const uint32_t count = take_confirms(&x->large[i], &pings);
				confirmed += count;
				is_done[i] = is_done[i] || count > 0;
				silent_ms[i] = pings > 0 || is_done[i] ? 0 : silent_ms[i] + STEP_MS;
				assert_in_range(silent_ms[i], 0, PROBE_MS);
			}
		}

		assert_true(steps * STEP_MS > x->w.config.frame_ms);
		assert_nothing_was_closed(x);
		assert_pools_are_empty(x);
		crowd_free(x);
	}
}

static void test_a_producer_with_many_large_tasks_takes_turns_with_the_others(void **state)
{
	enum { UNANSWERED = 2, MANY = 30, OTHERS = 12 };
	struct crowd *x = crowd_new(0);
	(void)state;

	set_write_time(x, 20 * SIM_MS);
	for (uint32_t seq = 1; seq <= UNANSWERED; seq++)
		send_task(&x->large[0], "scan.Read", 10, seq, SIZE);
	for (uint32_t i = 1; i <= OTHERS; i++)
		send_task(&x->large[i], "scan.Read", 10 + i, 1, SIZE);

	for (uint64_t seq = 1, last = 0; seq <= MANY; seq++) {
		const uint64_t task = confirmed_task(&x->large[0]);
		assert_true(task > last);
		last = task;
		if (seq + UNANSWERED <= MANY)
			send_task(&x->large[0], "scan.Read", 10, seq + UNANSWERED, SIZE);
	}
	for (uint32_t i = 1; i <= OTHERS; i++)
		assert_in_range(confirmed_task(&x->large[i]), 1, OTHERS + 2 * UNANSWERED);
	crowd_free(x);
}

static void test_another_tenant_does_not_wait_for_the_whole_burst(void **state)
{
	struct crowd *x = crowd_new(0);
	struct client neighbour;
	(void)state;

	hello_with(&neighbour, &x->w, 2, "", "lab");
	(void)client_expect(&neighbour, FRAME_WELCOME);
	set_write_time(x, 20 * SIM_MS);
	for (uint32_t i = 0; i < CROWD; i++)
		send_task(&x->large[i], "scan.Read", 10 + i, 1, SIZE);
	run(x, 10 * SIM_MS);

	send_task(&neighbour, "scan.Read", 1, 1, SIZE);
	assert_in_range(confirmed_task(&neighbour), 1, CROWD / 4);
	client_free(&neighbour);
	crowd_free(x);
}

/* The bytes of a SUBMIT that a test sends piece by piece. */
static struct buf submit_frame(uint64_t producer)
{
	struct buf head = { NULL, 0, 0 }, frame = { NULL, 0, 0 };
	const uint32_t size = SIZE;
	const struct span payload = span_of(calloc(1, SIZE), SIZE);
	struct msg m = { .kind = FRAME_SUBMIT };

	task_head_encode(&head, &(struct task_head){ .type = span_str("scan.Read"), .priority = 4 });
	m.submit = (struct msg_submit){ .producer = producer, .first_seq = 1, .resolved_below = 1, .confirm = CONFIRM_DURABLE,
					.head = buf_span(&head), .sizes = { &size, 1 } };
	msg_encode(&frame, &m, 0, &payload, 1);
	free((void *)(uintptr_t)payload.data);
	buf_free(&head);
	return frame;
}

/* The first few hold the room in which nothing waits. The others begin slowly, and would hold the pool for a minute each. */
static void test_slow_uploaders_let_a_fast_one_pass_and_arrive_themselves(void **state)
{
	enum { AHEAD = 5, SLOW = 12, PIECE = 20000, FAST = SLOW };
	struct crowd *x = crowd_new(0);
	struct buf frames[SLOW];
	size_t sent[SLOW];
	uint32_t pings = 0, fast_confirmed = 0, slow_confirmed = 0;
	(void)state;

	for (uint32_t i = 0; i < SLOW; i++) {
		frames[i] = submit_frame(10 + i);
		sent[i] = i < AHEAD ? 300000 : PIECE;
		sim_peer_send(x->large[i].peer, span_sub(buf_span(&frames[i]), 0, sent[i]));
		run(x, SIM_MS);
	}
	send_task(&x->large[FAST], "scan.Read", 10 + FAST, 1, SIZE);
	run(x, 100 * SIM_MS);
	assert_int_equal(take_confirms(&x->large[FAST], &pings), 0);

	for (uint32_t second = 0; slow_confirmed < SLOW; second++) {
		assert_in_range(second, 0, 300);
		for (uint32_t i = 0; i < SLOW; i++) {
			const size_t piece = MIN_OF((size_t)PIECE, frames[i].len - sent[i]);
			if (piece > 0)
				sim_peer_send(x->large[i].peer, span_sub(buf_span(&frames[i]), sent[i], piece));
			sent[i] += piece;
			if (piece == 0) /* a PONG must not land inside the frame */
				slow_confirmed += take_confirms(&x->large[i], &pings);
		}
		run(x, SIM_S);

		for (uint32_t i = FAST; i < CROWD; i++)
			fast_confirmed += take_confirms(&x->large[i], &pings);
		(void)take_confirms(&x->small, &pings);
		if (second == 2 * SLOW)
			assert_true(fast_confirmed == 1 && slow_confirmed == 0);
	}

	assert_nothing_was_closed(x);
	assert_pools_are_empty(x);
	for (uint32_t i = 0; i < SLOW; i++)
		buf_free(&frames[i]);
	crowd_free(x);
}

static void test_a_large_result_does_not_wait_behind_the_producers(void **state)
{
	enum { RESULT_BYTES = 200 << 10 };
	struct crowd *x = crowd_new(0);
	char *result = calloc(RESULT_BYTES + 1, 1);
	assert_non_null(result);
	memset(result, 'r', RESULT_BYTES);
	(void)state;

	(void)submit_small(x);
	client_serve(&x->small, "mail.Send", 1);
	const struct msg_deliver *d = &client_expect(&x->small, FRAME_DELIVER)->deliver;
	const struct task_ref ref = { d->items[0].task, d->items[0].attempt, d->epoch };

	set_write_time(x, 50 * SIM_MS);
	for (uint32_t i = 0; i < CROWD; i++)
		send_task(&x->large[i], "scan.Read", 10 + i, 1, SIZE);
	run(x, 10 * SIM_MS);
	client_report(&x->small, ref, REPORT_COMPLETE, result);
	assert_int_equal(client_expect(&x->small, FRAME_REPORTED)->reported.items[0].code, ERR_OK);
	assert_in_range(x->w.shard->counters.submits_total, 1, CROWD / 4);

	free(result);
	crowd_free(x);
}

static void test_producers_that_leave_give_their_places_back(void **state)
{
	struct crowd *x = crowd_new(0);
	(void)state;

	set_write_time(x, 50 * SIM_MS);
	for (uint32_t i = 0; i < CROWD; i++)
		send_task(&x->large[i], "scan.Read", 10 + i, 1, SIZE);
	run(x, 120 * SIM_MS);
	for (uint32_t i = 0; i < CROWD - 1; i++)
		sim_peer_cut(x->large[i].peer);

	(void)confirmed_task(&x->large[CROWD - 1]);
	assert_pools_are_empty(x);
	crowd_free(x);
}

static void test_workers_that_read_slowly_are_not_closed_and_hold_up_no_small_task(void **state)
{
	enum { WORKERS = 24 };
	struct crowd *x = crowd_new(512 << 20);
	struct client *small_worker = &x->large[WORKERS];
	(void)state;

	for (uint32_t i = 0; i < WORKERS; i++) {
		send_task(&x->small, "scan.Read", 1, ++x->small_seq, SIZE);
		(void)confirmed_task(&x->small);
	}
	for (uint32_t i = 0; i < WORKERS; i++) {
		sim_peer_pause(x->large[i].peer, true);
		client_serve(&x->large[i], "scan.Read", 1);
	}
	run(x, SIM_S);

	const uint64_t small = submit_small(x), asked_ns = io_now_ns(x->w.io);
	client_serve(small_worker, "mail.Send", 1);
	assert_int_equal(client_expect(small_worker, FRAME_DELIVER)->deliver.items[0].task, small);
	assert_in_range(io_now_ns(x->w.io) - asked_ns, 0, 100 * SIM_MS);

	run(x, 5 * SIM_S);
	for (uint32_t i = 0; i < WORKERS; i++)
		sim_peer_pause(x->large[i].peer, false);
	for (uint32_t i = 0; i < WORKERS; i++)
		assert_int_equal(client_expect(&x->large[i], FRAME_DELIVER)->deliver.items[0].size, SIZE);
	assert_nothing_was_closed(x);
	crowd_free(x);
}

static void start_burst(struct crowd *x, uint64_t write_ns)
{
	set_write_time(x, write_ns);
	for (uint32_t i = 0; i < CROWD; i++)
		send_task(&x->large[i], "scan.Read", 10 + i, 1, SIZE);
	run(x, 10 * SIM_MS);
}

/* The worker gets its task either before it sends a child, or while that waits in line. */
static void test_a_worker_is_heard_behind_its_own_large_frame(void **state)
{
	(void)state;

	for (uint32_t is_in_line = 0; is_in_line < 2; is_in_line++) {
		struct crowd *x = crowd_new(0);
		client_serve(&x->small, "mail.Send", 1);
		client_submit(&x->large[0], (struct submit_args){ .type = "mail.Send", .producer = 2, .first_seq = 1, .count = 1,
								  .delay_ms = is_in_line ? 500 : 0 });
		run(x, 100 * SIM_MS);

		start_burst(x, 200 * SIM_MS);
		client_submit(&x->small, (struct submit_args){ .type = "child", .producer = 1, .first_seq = 1, .count = 1, .size = 200 << 10 });
		client_send(&x->small, &(struct msg){ .kind = FRAME_PING }, 7, span_of(NULL, 0));
		run(x, SIM_S);

		bool is_heard = false;
		while (client_poll(&x->small))
			is_heard = is_heard || x->small.msg.kind == FRAME_PONG;
		assert_true(is_heard && x->w.shard->conns.intake.pools[INTAKE_WORK].line.first);
		crowd_free(x);
	}
}

static void test_so_is_a_gateway_that_may_renew_detached_leases(void **state)
{
	struct crowd *x = crowd_new(0);
	struct client gateway;
	(void)state;

	client_dial(&gateway, &x->w);
	gateway.features = FEATURE_DETACHED;
	client_hello(&gateway, 2);
	(void)client_expect(&gateway, FRAME_WELCOME);
	start_burst(x, 200 * SIM_MS);
	send_task(&gateway, "child", 2, 1, 200 << 10);
	assert_in_range(confirmed_task(&gateway), 1, CROWD / 4);
	client_free(&gateway);
	crowd_free(x);
}

/* Each second, the first `count` producers send `piece` more bytes. Returns how many of them are confirmed. */
static uint32_t upload_for(struct crowd *x, uint32_t count, size_t piece, uint32_t seconds)
{
	enum { STEPS = 4, SORTED_S = 5 }; /* by then, the broker knows that they are slow */
	struct buf frames[CROWD];
	uint32_t confirmed = 0, pings = 0;
	for (uint32_t i = 0; i < count; i++)
		frames[i] = submit_frame(10 + i);

	for (size_t step = 0; step < (size_t)seconds * STEPS; step++) {
		const size_t sent = step * piece / STEPS;
		for (uint32_t i = 0; i < count && sent < frames[i].len; i++)
			sim_peer_send(x->large[i].peer, span_sub(buf_span(&frames[i]), sent, MIN_OF(piece / STEPS, frames[i].len - sent)));
		run(x, SIM_S / STEPS);

		/* The simulated network stores any amount, so a frame that has waited would catch up at once. */
		if (step >= (size_t)SORTED_S * STEPS && sent + piece < SIZE)
			assert_in_range(x->w.shard->counters.bytes_in_total, count * sent, UINT32_MAX);
	}

	for (uint32_t i = 0; i < count; i++) {
		confirmed += take_confirms(&x->large[i], &pings);
		buf_free(&frames[i]);
	}
	return confirmed;
}

static void test_slow_uploads_that_fit_the_buffers_run_side_by_side(void **state)
{
	struct crowd *x = crowd_new(0);
	(void)state;

	assert_int_equal(upload_for(x, 10, 100000, 12), 10);
	assert_in_range(x->peak_bytes, 1, BUFFERS_MAX / 4 * 3);
	assert_pools_are_empty(x);
	crowd_free(x);
}

/* The uploads alone exceed the room for slow frames. A frame of ordinary size never waits for long, and a large one only at first. */
static void test_a_crowd_of_slow_uploaders_holds_up_no_fast_producer(void **state)
{
	enum { SLOW = CROWD - 1, PIECE = 20000, LARGE_FROM_S = 16, PATIENCE_MS = 300 };
	struct crowd *x = crowd_new(512 << 20);
	struct buf frames[SLOW];
	(void)state;

	for (uint32_t i = 0; i < SLOW; i++)
		frames[i] = submit_frame(10 + i);

	for (size_t second = 0; second < 30; second++) {
		for (uint32_t i = 0; i < SLOW; i++)
			sim_peer_send(x->large[i].peer, span_sub(buf_span(&frames[i]), second * PIECE, PIECE));
		run(x, 500 * SIM_MS);

		uint32_t pings = 0;
		send_task(&x->small, "mail.Send", 1, ++x->small_seq, second >= LARGE_FROM_S ? SIZE : 200000);
		run(x, PATIENCE_MS * SIM_MS);
		assert_int_equal(take_confirms(&x->small, &pings), 1);
		(void)take_confirms(&x->large[SLOW], &pings);
		run(x, (500 - PATIENCE_MS) * SIM_MS);
	}

	assert_int_equal(x->w.shard->counters.conns, 1 + CROWD);
	for (uint32_t i = 0; i < SLOW; i++)
		buf_free(&frames[i]);
	crowd_free(x);
}

/* Six frames stall early. Two of them get the slow pool, and the pressure ends although the others are in its line. */
static void test_stalled_uploads_do_not_keep_up_the_pressure(void **state)
{
	enum { STALLED = 6, BEGUN = 300000 };
	struct crowd *x = crowd_new(0);
	struct buf frames[STALLED];
	const struct intake *intake = &x->w.shard->conns.intake;
	(void)state;

	for (uint32_t i = 0; i < STALLED; i++) {
		frames[i] = submit_frame(10 + i);
		sim_peer_send(x->large[i].peer, span_sub(buf_span(&frames[i]), 0, BEGUN));
	}
	run(x, 10 * SIM_MS);
	for (uint32_t i = 0; i < STALLED; i++)
		sim_peer_send(x->large[i].peer, span_sub(buf_span(&frames[i]), BEGUN, 8));
	run(x, 100 * SIM_MS);
	assert_true(intake->limits_reads);

	run(x, 12 * SIM_S);
	assert_false(intake->limits_reads);

	const uint64_t resumed_ns = io_now_ns(x->w.io);
	for (uint32_t i = STALLED; i-- > 2;) {
		sim_peer_send(x->large[i].peer, span_sub(buf_span(&frames[i]), BEGUN + 8, frames[i].len - BEGUN - 8));
		(void)confirmed_task(&x->large[i]);
	}
	assert_in_range(io_now_ns(x->w.io) - resumed_ns, 0, SIM_S);
	for (uint32_t i = 0; i < STALLED; i++)
		buf_free(&frames[i]);
	crowd_free(x);
}

static uint32_t take_receipts(struct client *c)
{
	uint32_t count = 0;
	while (client_poll(c))
		count += c->msg.kind == FRAME_PING && c->frame.correlation == RECEIPT_CORRELATION;
	return count;
}

static void test_a_producer_gets_receipts_while_its_line_moves(void **state)
{
	enum { SECONDS = 4 };
	struct crowd *x = crowd_new(0);
	struct client late;
	(void)state;

	client_dial(&late, &x->w);
	late.features = FEATURE_RECEIPTS;
	client_hello(&late, 2);
	(void)client_expect(&late, FRAME_WELCOME);
	start_burst(x, 300 * SIM_MS);
	send_task(&late, "scan.Read", 2, 1, SIZE);
	run(x, SIM_S / 2);

	(void)take_receipts(&late);
	run(x, SECONDS * SIM_S);
	assert_in_range(take_receipts(&late), SECONDS - 1, SECONDS);
	for (uint32_t i = 0; i < CROWD; i++)
		assert_int_equal(take_receipts(&x->large[i]), 0);
	client_free(&late);
	crowd_free(x);
}

static void test_idle_relayed_clients_shrink_a_window_only_in_a_burst(void **state)
{
	struct crowd *x = crowd_new(512 << 20);
	struct relay *relay = calloc(1, sizeof *relay);
	const struct relayed_end leader = { .outgoing = false };
	struct relayed producer = { .relay = relay, .end = &leader, .conn = x->w.shard->conns.first, .received = 100 << 20 };
	assert_non_null(relay);
	(void)state;

	relay->conns_in = 1;
	relayed_grant(&producer, 0);
	const uint32_t alone = producer.window;
	relay->conns_in = 1000;
	relayed_grant(&producer, 0);
	assert_true(producer.window == alone && alone > RELAY_WINDOW_MIN);

	start_burst(x, 50 * SIM_MS);
	relayed_grant(&producer, 0);
	assert_int_equal(producer.window, RELAY_WINDOW_MIN);
	free(relay);
	crowd_free(x);
}

/* Each stalled worker holds a buffer of 1/32 of buffers_max. The first still has credit for the queue of the large task. */
static void test_stalled_readers_do_not_keep_a_large_task_from_an_idle_worker(void **state)
{
	enum { STALLED = 13, STALLED_SIZE = 500000 };
	struct crowd *x = crowd_new(512 << 20);
	struct client *idle = &x->large[STALLED];
	(void)state;

	for (uint32_t i = 0; i < STALLED; i++) {
		sim_peer_pause(x->large[i].peer, true);
		client_serve(&x->large[i], "scan.Read", 1);
		send_task(&x->small, "scan.Read", 1, ++x->small_seq, STALLED_SIZE);
		(void)confirmed_task(&x->small);
		run(x, 10 * SIM_MS);
	}
	assert_int_equal(x->w.shard->counters.delivered_total, STALLED);

	client_credit(&x->large[0], 1);
	send_task(&x->small, "scan.Read", 1, ++x->small_seq, SIZE);
	const uint64_t task = confirmed_task(&x->small);
	run(x, 10 * SIM_MS);
	client_serve(idle, "scan.Read", 1);
	run(x, 100 * SIM_MS);
	assert_int_equal(x->w.shard->counters.delivered_total, STALLED + 1);
	assert_int_equal(client_expect(idle, FRAME_DELIVER)->deliver.items[0].task, task);
	crowd_free(x);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_burst_slows_only_its_producers_and_they_hear_every_heartbeat),
		cmocka_unit_test(test_a_producer_with_many_large_tasks_takes_turns_with_the_others),
		cmocka_unit_test(test_another_tenant_does_not_wait_for_the_whole_burst),
		cmocka_unit_test(test_slow_uploaders_let_a_fast_one_pass_and_arrive_themselves),
		cmocka_unit_test(test_a_large_result_does_not_wait_behind_the_producers),
		cmocka_unit_test(test_producers_that_leave_give_their_places_back),
		cmocka_unit_test(test_workers_that_read_slowly_are_not_closed_and_hold_up_no_small_task),
		cmocka_unit_test(test_a_worker_is_heard_behind_its_own_large_frame),
		cmocka_unit_test(test_so_is_a_gateway_that_may_renew_detached_leases),
		cmocka_unit_test(test_slow_uploads_that_fit_the_buffers_run_side_by_side),
		cmocka_unit_test(test_a_crowd_of_slow_uploaders_holds_up_no_fast_producer),
		cmocka_unit_test(test_stalled_uploads_do_not_keep_up_the_pressure),
		cmocka_unit_test(test_a_producer_gets_receipts_while_its_line_moves),
		cmocka_unit_test(test_idle_relayed_clients_shrink_a_window_only_in_a_burst),
		cmocka_unit_test(test_stalled_readers_do_not_keep_a_large_task_from_an_idle_worker),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
