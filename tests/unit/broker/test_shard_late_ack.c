/* tests/unit/broker/test_shard_late_ack.c: an acknowledgement that a worker does not wait for is sent with the next frame. */
#include "tests/unit/shard_world.h"

#include "wire/msg/late_ack.h"

struct scene {
	struct world w;
	struct client producer, worker;
	uint64_t seq;
};

static int close_scene(void **state)
{
	struct scene *s = *state;
	client_free(&s->producer);
	client_free(&s->worker);
	world_close(&s->w);
	free(s);
	return 0;
}

static struct task_ref deliver(struct scene *s)
{
	client_submit(&s->producer, (struct submit_args){ .type = "job", .producer = 1, .first_seq = ++s->seq, .count = 1, .want_result = true });
	world_run(&s->w, 10 * SIM_MS); /* client_expect would sleep until the broker's next timer */
	(void)client_expect(&s->producer, FRAME_CONFIRMS);
	const struct msg_deliver *m = &client_expect(&s->worker, FRAME_DELIVER)->deliver;
	return (struct task_ref){ m->items[0].task, m->items[0].attempt, m->epoch };
}

static void report(struct scene *s, struct task_ref ref, uint8_t verb, uint8_t flags)
{
	struct report_item items[] = { { .ref = ref, .verb = REPORT_START }, { .ref = ref, .verb = verb, .flags = flags } };
	client_send(&s->worker, &(struct msg){ .kind = FRAME_REPORT, .report = { .items = items, .count = 2 } }, 0, span_of(NULL, 0));
}

static void complete(struct scene *s, struct task_ref ref) { report(s, ref, REPORT_COMPLETE, REPORT_FLAG_LATE_ACK); }

static uint32_t acks_within(struct scene *s, uint64_t ms)
{
	uint32_t count = 0;
	world_run(&s->w, ms * SIM_MS);
	while (client_poll(&s->worker))
		count += s->worker.msg.kind == FRAME_REPORTED ? s->worker.msg.reported.count : 0;
	return count;
}

static void ping(struct scene *s) { client_send(&s->worker, &(struct msg){ .kind = FRAME_PING }, 0, span_of(NULL, 0)); }

/* The worker has completed its first task 300 ms ago. */
static int open_scene(void **state)
{
	struct scene *s = *state = calloc(1, sizeof *s);
	world_init(&s->w);
	world_open(&s->w);
	client_open(&s->producer, &s->w, 1);
	client_open(&s->worker, &s->w, 2);
	client_serve(&s->worker, "job", 100);
	complete(s, deliver(s));
	assert_int_equal(acks_within(s, 20), 1);
	(void)client_expect(&s->producer, FRAME_RESULTS);
	world_run(&s->w, 280 * SIM_MS);
	return 0;
}

static void it_arrives_with_the_next_task_and_the_result_does_not_wait(void **state)
{
	struct scene *s = *state;
	complete(s, deliver(s));
	assert_int_equal(acks_within(s, 100), 0);
	assert_true(client_poll(&s->producer) && s->producer.msg.kind == FRAME_RESULTS);
	(void)deliver(s);
	assert_int_equal(acks_within(s, 1), 1);
}

static void without_another_frame_it_arrives_in_time(void **state)
{
	struct scene *s = *state;
	const struct task_ref first = deliver(s), second = deliver(s);
	complete(s, first);
	assert_int_equal(acks_within(s, 300), 0);
	complete(s, second);
	assert_int_equal(acks_within(s, LATE_ACK_MS - 300 + 20), 2);
}

static void the_delay_follows_the_pace_of_the_worker(void **state)
{
	struct scene *s = *state;
	const struct task_ref rare = deliver(s), quick = deliver(s);
	world_run(&s->w, LATE_ACK_MS * SIM_MS);
	complete(s, rare);
	assert_int_equal(acks_within(s, 20), 1);
	complete(s, quick);
	assert_int_equal(acks_within(s, 20), 0);
	assert_int_equal(acks_within(s, 130), 1);
}

static void a_ping_ends_the_delay_of_earlier_reports_only(void **state)
{
	struct scene *s = *state;
	const struct task_ref first = deliver(s), second = deliver(s);
	complete(s, first);
	ping(s); /* before the report is durable */
	assert_int_equal(acks_within(s, 50), 1);
	complete(s, second);
	assert_int_equal(acks_within(s, 50), 0);
	ping(s);
	assert_int_equal(acks_within(s, 50), 1);
}

static void other_reports_and_refusals_are_answered_at_once(void **state)
{
	struct scene *s = *state;
	struct task_ref plain = deliver(s), rejected = deliver(s), stale = deliver(s);
	report(s, plain, REPORT_COMPLETE, 0);
	assert_int_equal(acks_within(s, 50), 1);
	report(s, rejected, REPORT_REJECT, REPORT_FLAG_LATE_ACK);
	assert_int_equal(acks_within(s, 50), 1);
	stale.attempt++;
	complete(s, stale);
	assert_int_equal(acks_within(s, 50), 2);
}

static void at_most_sixteen_are_delayed(void **state)
{
	struct scene *s = *state;
	struct task_ref refs[17];
	for (size_t i = 0; i < COUNT_OF(refs); i++)
		refs[i] = deliver(s);
	complete(s, deliver(s));
	ping(s);
	assert_int_equal(acks_within(s, 300), 1);
	for (size_t i = 0; i < COUNT_OF(refs); i++)
		complete(s, refs[i]);
	assert_int_equal(acks_within(s, 50), 17);
}

static void a_stopping_broker_sends_it_before_its_goodbye(void **state)
{
	struct scene *s = *state;
	complete(s, deliver(s));
	assert_int_equal(acks_within(s, 50), 0);
	shard_stop(s->w.shard);
	(void)client_expect(&s->worker, FRAME_REPORTED);
	(void)client_expect(&s->worker, FRAME_GOODBYE);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, open_scene, close_scene)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(it_arrives_with_the_next_task_and_the_result_does_not_wait),
		TEST(without_another_frame_it_arrives_in_time),
		TEST(the_delay_follows_the_pace_of_the_worker),
		TEST(a_ping_ends_the_delay_of_earlier_reports_only),
		TEST(other_reports_and_refusals_are_answered_at_once),
		TEST(at_most_sixteen_are_delayed),
		TEST(a_stopping_broker_sends_it_before_its_goodbye),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
