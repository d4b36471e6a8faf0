/* Which reports of a worker share a packet, and when the worker lets the broker delay an acknowledgement (ADR 70).
 *
 * On a loaded machine any handler may count as slow. A test that needs a quick one repeats until it gets one. */
#include <linux/tcp.h>
#include <pthread.h>
#include <semaphore.h>

#include "tests/unit/client_world.h"
#include "wire/msg/late_ack.h"

#define OK(call) assert_int_equal((call), HLK_OK)

enum mode { EVENT_LOOP, WORKER_RUN, POOL };

struct scene {
	struct broker *broker;
	struct hlk *client;
	enum mode mode;
	pthread_t thread;
	sem_t unblock;
	uint64_t task;
	bool start_was_sent;
	struct log log;
};

/* The payload is the instruction. */
static void handle(struct hlk *c, struct hlk_task *task, void *ctx)
{
	struct scene *s = ctx;
	const struct span what = span_of(hlk_task_info(task)->payload, hlk_task_info(task)->size);
	const bool lingers = span_eq(what, span_str("linger"));
	(void)c;
	if (span_eq(what, span_str("block")))
		ENSURE(sem_wait(&s->unblock) == 0);
	if (span_eq(what, span_str("nap")))
		(void)usleep(500);
	if (span_eq(what, span_str("look")))
		s->start_was_sent = poll(&(struct pollfd){ s->broker->conn, POLLIN, 0 }, 1, PATIENCE_MS) == 1;
	ENSURE(hlk_complete(task, NULL, 0) == HLK_OK);
	if (lingers)
		ENSURE(sem_wait(&s->unblock) == 0);
}

static void *work(void *ctx)
{
	struct scene *s = ctx;
	const struct hlk_serve_options options = { .type = "t.X", .credit = 1, .task = handle, .ctx = s };
	int code = s->mode == POOL ? hlk_worker_run_pool(s->client, &options, 2, 0) : hlk_worker_run(s->client, &options, 0);
	ENSURE(code == HLK_OK);
	return NULL;
}

/* The very next frame must be of this kind. */
static void expect(struct scene *s, enum frame_kind kind)
{
	for (int64_t end = now_ms() + PATIENCE_MS; !next_frame(s->broker);) {
		assert_true(now_ms() < end);
		if (s->mode == EVENT_LOOP)
			OK(hlk_run(s->client, 2));
		else
			(void)poll(&(struct pollfd){ s->broker->conn, POLLIN, 0 }, 1, 100);
	}
	assert_int_equal(s->broker->msg.kind, kind);
}

static void begin(struct scene *s, enum mode mode)
{
	*s = (struct scene){ .broker = broker_tcp(), .mode = mode };
	s->client = open_client(s->broker->url);
	assert_int_equal(sem_init(&s->unblock, 0, 0), 0);
	welcome(s->broker, s->client, false, 600000);
	assert_int_equal(setsockopt(s->broker->conn, IPPROTO_TCP, TCP_NODELAY, &(int){ 1 }, sizeof(int)), 0);
	if (mode == EVENT_LOOP)
		OK(hlk_serve(s->client, &(struct hlk_serve_options){ .type = "t.X", .task = handle, .ctx = s }, NULL));
	else
		assert_int_equal(pthread_create(&s->thread, NULL, work, s), 0);
	expect(s, FRAME_SERVE);
}

/* A worker function that stops must ask for its acknowledgements. */
static void end(struct scene *s)
{
	if (s->mode != EVENT_LOOP) {
		hlk_stop(s->client);
		for (int64_t until = now_ms() + PATIENCE_MS; !next_frame(s->broker) || s->broker->msg.kind != FRAME_PING; (void)usleep(100))
			assert_true(now_ms() < until);
		for (uint64_t task = 1; task <= s->task; task++)
			reported(s->broker, task, REPORT_COMPLETE, ERR_OK);
		assert_int_equal(pthread_join(s->thread, NULL), 0);
	}
	hlk_close(s->client, 0);
	broker_free(s->broker);
	assert_int_equal(sem_destroy(&s->unblock), 0);
}

static struct report_item next_report(struct scene *s)
{
	expect(s, FRAME_REPORT);
	return s->broker->msg.report.items[s->broker->msg.report.count - 1];
}

/* Returns the flags of the Complete. */
static uint8_t expect_complete(struct scene *s)
{
	struct report_item item = next_report(s);
	if (item.verb == REPORT_START)
		item = next_report(s);
	assert_int_equal(item.verb, REPORT_COMPLETE);
	return item.flags;
}

static uint8_t run_task(struct scene *s, const char *what)
{
	deliver(s->broker, 1, ++s->task, what);
	uint8_t flags = expect_complete(s);
	expect(s, FRAME_CREDIT);
	return flags;
}

static uint32_t packets(const struct scene *s)
{
	struct tcp_info info;
	assert_int_equal(getsockopt(s->broker->conn, IPPROTO_TCP, TCP_INFO, &info, &(socklen_t){ sizeof info }), 0);
	return info.tcpi_data_segs_in;
}

/* qemu-user passes on only the first bytes of TCP_INFO. */
static void needs_packet_counts(void)
{
	struct tcp_info info;
	socklen_t size = sizeof info;
	int fd = socket(AF_INET, SOCK_STREAM, 0);
	assert_int_equal(getsockopt(fd, IPPROTO_TCP, TCP_INFO, &info, &size), 0);
	assert_int_equal(close(fd), 0);
	if (size <= offsetof(struct tcp_info, tcpi_data_segs_in))
		skip();
}

static void run_until_one_packet(struct scene *s, const char *what, int in_a_row)
{
	const int64_t until = now_ms() + 3LL * PATIENCE_MS;
	for (int streak = 0; streak < in_a_row;) {
		assert_true(now_ms() < until);
		(void)run_task(s, "quick");
		uint32_t before = packets(s);
		(void)run_task(s, what);
		streak = packets(s) == before + 1 ? streak + 1 : 0;
	}
}

static void start_complete_and_credit_share_a_packet(void **state)
{
	(void)state;
	needs_packet_counts();
	for (int mode = EVENT_LOOP; mode <= POOL; mode++) {
		struct scene s;
		begin(&s, (enum mode)mode);
		run_until_one_packet(&s, "nap", 8); /* once could be luck: the sending thread may have been late */
		end(&s);
	}
}

static void deferred_reports_leave_while_the_handler_blocks(void **state)
{
	(void)state;
	needs_packet_counts();
	for (int mode = WORKER_RUN; mode <= POOL; mode++) {
		struct scene s;
		begin(&s, (enum mode)mode);
		run_until_one_packet(&s, "quick", 1);
		deliver(s.broker, 1, ++s.task, "block");
		assert_int_equal(next_report(&s).verb, REPORT_START);
		assert_int_equal(sem_post(&s.unblock), 0);
		(void)expect_complete(&s);
		expect(&s, FRAME_CREDIT);

		run_until_one_packet(&s, "quick", 1);
		deliver(s.broker, 1, ++s.task, "linger");
		(void)expect_complete(&s);
		assert_int_equal(sem_post(&s.unblock), 0);
		expect(&s, FRAME_CREDIT);
		end(&s);
	}
}

static void a_start_that_must_count_is_written_before_the_handler_runs(void **state)
{
	static const struct { uint32_t attempt; uint16_t max_attempts; uint64_t execution_ms; } cases[] = {
		{ 2, 0, 0 }, { 1, 1, 0 }, { 1, 0, 600000 },
	};
	(void)state;
	needs_packet_counts();
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		struct scene s;
		struct buf head = { 0 };
		begin(&s, EVENT_LOOP);
		run_until_one_packet(&s, "quick", 1);
		task_head_encode(&head, &(struct task_head){ .type = span_str("t.X"), .max_attempts = cases[i].max_attempts,
							     .execution_ms = cases[i].execution_ms });
		const struct deliver_item item = { ++s.task, cases[i].attempt, 4 };
		const struct msg msg = { .kind = FRAME_DELIVER,
					 .deliver = { .entry = 1, .epoch = 1, .head = buf_span(&head), .items = &item, .count = 1 } };
		say(s.broker, &msg, 0, "look");
		assert_int_equal(next_report(&s).verb, REPORT_START);
		assert_true(s.start_was_sent);
		buf_free(&head);
		end(&s);
	}
}

static void acknowledgements_are_late_only_while_nothing_waits(void **state)
{
	struct scene s;
	(void)state;
	begin(&s, EVENT_LOOP);
	assert_int_equal(run_task(&s, "quick"), REPORT_FLAG_LATE_ACK);
	hlk_on_settled(s.client, on_settled, &s.log);
	expect(&s, FRAME_PING);
	assert_int_equal(run_task(&s, "quick"), 0);
	hlk_allow_late_acks(s.client, true);
	assert_int_equal(run_task(&s, "quick"), REPORT_FLAG_LATE_ACK);
	hlk_allow_late_acks(s.client, false);
	expect(&s, FRAME_PING);

	hlk_allow_late_acks(s.client, true);
	(void)run_task(&s, "quick");
	for (uint64_t task = 1; task <= s.task; task++)
		reported(s.broker, task, REPORT_COMPLETE, ERR_OK);
	UNTIL(s.client, s.log.confirms == s.task);
	hlk_allow_late_acks(s.client, false);
	assert_int_equal(run_task(&s, "quick"), 0); /* and no PING, because none is outstanding */
	end(&s);
}

static void a_report_that_is_sent_again_needs_another_ping(void **state)
{
	struct scene s;
	(void)state;
	begin(&s, EVENT_LOOP);
	(void)run_task(&s, "quick");
	hlk_on_settled(s.client, on_settled, &s.log);
	expect(&s, FRAME_PING);
	broker_cut(s.broker);
	welcome(s.broker, s.client, true, 600000);
	expect(&s, FRAME_SERVE);
	assert_int_equal(expect_complete(&s), REPORT_FLAG_LATE_ACK);
	expect(&s, FRAME_PING);
	end(&s);
}

static void closing_asks_for_the_acknowledgements(void **state)
{
	struct scene s;
	(void)state;
	begin(&s, EVENT_LOOP);
	(void)run_task(&s, "quick");
	reported(s.broker, 1, REPORT_COMPLETE, ERR_OK); /* the client reads it only in hlk_close */
	hlk_close(s.client, PATIENCE_MS);
	s.client = NULL;
	assert_int_equal(poll(&(struct pollfd){ s.broker->conn, POLLIN, 0 }, 1, PATIENCE_MS), 1);
	assert_true(next_frame(s.broker));
	assert_int_equal(s.broker->msg.kind, FRAME_PING);
	end(&s);
}

static void work_from_before_the_first_hlk_fd_makes_it_readable(void **state)
{
	struct scene s;
	(void)state;
	begin(&s, EVENT_LOOP);
	OK(hlk_await(s.client, 7, HLK_FOREVER, on_result, &s.log));
	assert_int_equal(poll(&(struct pollfd){ hlk_fd(s.client), POLLIN, 0 }, 1, 0), 1);
	end(&s);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(start_complete_and_credit_share_a_packet),
		cmocka_unit_test(deferred_reports_leave_while_the_handler_blocks),
		cmocka_unit_test(a_start_that_must_count_is_written_before_the_handler_runs),
		cmocka_unit_test(acknowledgements_are_late_only_while_nothing_waits),
		cmocka_unit_test(a_report_that_is_sent_again_needs_another_ping),
		cmocka_unit_test(closing_asks_for_the_acknowledgements),
		cmocka_unit_test(work_from_before_the_first_hlk_fd_makes_it_readable),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
