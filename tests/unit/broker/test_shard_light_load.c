/* tests/unit/broker/test_shard_light_load.c: a settlement that nothing waits for shares the next write, and quick tasks stay with a few
 * workers of a large fleet. Time is virtual. */
#include "tests/unit/shard_world.h"

#include "broker/session/session.h"
#include "wire/msg/late_ack.h"

enum { FLEET = 60 };

#define STEP_NS (1 * SIM_MS) /* enough for a frame, a write and the answer */

struct scene {
	struct world w;
	struct client producer, workers[FLEET];
	uint32_t worker_count;
	uint64_t seq;
};

struct delivery {
	struct client *worker;
	struct task_ref ref;
};

static int open_scene(void **state)
{
	struct scene *s = *state = calloc(1, sizeof *s);
	world_init(&s->w);
	world_open(&s->w);
	const struct sim_latency fixed = { 200 * SIM_US, 200 * SIM_US };
	sim_disk_speed(s->w.sim, 0, (struct sim_disk_speed){ fixed, fixed, fixed });
	client_open(&s->producer, &s->w, 1);
	return 0;
}

static int close_scene(void **state)
{
	struct scene *s = *state;
	client_free(&s->producer);
	for (uint32_t i = 0; i < s->worker_count; i++)
		client_free(&s->workers[i]);
	world_close(&s->w);
	free(s);
	return 0;
}

static void add_workers(struct scene *s, uint32_t count, uint32_t credit)
{
	for (; count > 0; count--) {
		struct client *worker = &s->workers[s->worker_count++];
		client_open(worker, &s->w, (uint8_t)(1 + s->worker_count));
		client_serve(worker, "job", credit);

		/* A whole fleet takes three heartbeats of virtual time to connect. */
		client_send(&s->producer, &(struct msg){ .kind = FRAME_PONG }, 0, span_of(NULL, 0));
	}
}

static void create_queue(struct scene *s, struct queue_settings settings)
{
	const struct msg_request request = { .verb = VERB_QUEUE_CREATE, .name = span_str("job"), .settings = settings };
	assert_int_equal(client_ask(&s->producer, request)->code, ERR_OK);
}

static void submit(struct scene *s, struct task_head head)
{
	static const uint32_t size = 0;
	struct buf bytes = { 0 };
	head.type = span_str("job");
	task_head_encode(&bytes, &head);

	const struct msg_submit m = { .producer = 1, .first_seq = ++s->seq, .head = buf_span(&bytes), .sizes = { &size, 1 } };
	client_send(&s->producer, &(struct msg){ .kind = FRAME_SUBMIT, .submit = m }, 0, span_of(NULL, 0));
	buf_free(&bytes);
	world_run(&s->w, STEP_NS);
}

static struct delivery next_delivery(struct scene *s)
{
	for (uint32_t step = 0; step < 100; step++, world_run(&s->w, STEP_NS)) {
		for (struct client *worker = s->workers; worker < s->workers + s->worker_count; worker++) {
			const struct msg_deliver *m = &worker->msg.deliver;
			while (client_poll(worker))
				if (worker->msg.kind == FRAME_DELIVER)
					return (struct delivery){ worker, { m->items[0].task, m->items[0].attempt, m->epoch } };
		}
	}
	fail_msg("no task was delivered");
	abort();
}

static struct delivery deliver_with(struct scene *s, struct task_head head)
{
	submit(s, head);
	return next_delivery(s);
}

static struct delivery deliver(struct scene *s) { return deliver_with(s, (struct task_head){ 0 }); }

static void report(struct delivery d, uint8_t verb, uint8_t flags)
{
	struct report_item items[] = { { .ref = d.ref, .verb = REPORT_START }, { .ref = d.ref, .verb = verb, .flags = flags } };
	client_send(d.worker, &(struct msg){ .kind = FRAME_REPORT, .report = { .items = items, .count = 2 } }, 0, span_of(NULL, 0));
}

static void complete(struct delivery d) { report(d, REPORT_COMPLETE, REPORT_FLAG_LATE_ACK); }

static bool is_done(struct scene *s, struct delivery d)
{
	struct task_view view;
	assert_true(tasks_show(shard_tasks(s->w.shard), d.ref.task, &view));
	return view.state == TASK_DONE;
}

static bool is_done_after_a_step(struct scene *s, struct delivery d)
{
	world_run(&s->w, STEP_NS);
	return is_done(s, d);
}

static bool settles_at_once(struct scene *s, struct delivery d)
{
	complete(d);
	return is_done_after_a_step(s, d);
}

/* ---- deferred settlements ---- */

static void begin_steady_load(struct scene *s)
{
	add_workers(s, 1, 1000);
	for (uint32_t i = 0; i < 3; i++)
		complete(deliver(s));
}

static struct delivery defer_one(struct scene *s)
{
	const struct delivery d = deliver(s);
	assert_false(settles_at_once(s, d));
	return d;
}

static void a_task_costs_one_sync_at_500_a_second(void **state)
{
	struct scene *s = *state;
	struct log_stats before, after;
	begin_steady_load(s);

	log_get_stats(shard_log(s->w.shard), &before);
	for (uint32_t i = 0; i < 100; i++)
		(void)defer_one(s);
	log_get_stats(shard_log(s->w.shard), &after);
	assert_int_equal(after.syncs - before.syncs, 100);
}

static void later_settlements_do_not_prolong_the_wait(void **state)
{
	struct scene *s = *state;
	begin_steady_load(s);
	const struct delivery second = deliver(s), first = defer_one(s);

	world_run(&s->w, 3 * SIM_MS);
	assert_false(settles_at_once(s, second));
	assert_true(is_done_after_a_step(s, first));
}

static void nothing_is_deferred_if_submissions_are_rare(void **state)
{
	struct scene *s = *state;
	begin_steady_load(s);
	world_run(&s->w, 100 * SIM_MS);
	assert_true(settles_at_once(s, deliver(s)));
}

static void at_most_sixteen_tasks_are_deferred(void **state)
{
	struct scene *s = *state;
	struct delivery all[LATE_ACKS_MAX + 1];
	begin_steady_load(s);
	for (size_t i = 0; i < COUNT_OF(all); i++)
		all[i] = deliver(s);

	for (size_t i = 0; i < LATE_ACKS_MAX; i++)
		complete(all[i]);
	assert_false(is_done_after_a_step(s, all[0]));
	assert_true(settles_at_once(s, all[LATE_ACKS_MAX]));
}

static void a_settlement_that_something_waits_for_is_written_at_once(void **state)
{
	struct scene *s = *state;
	const struct task_head heads[] = {
		{ .want_result = true },
		{ .order_key = span_str("key") },
		{ .group = span_str("group") },
		{ .redelivery = REDELIVERY_NEVER },
		{ .dedup = DEDUP_UNIQUE, .dedup_key = span_str("key") },
	};
	begin_steady_load(s);
	for (size_t i = 0; i < COUNT_OF(heads); i++) {
		assert_true(settles_at_once(s, deliver_with(s, heads[i])));
		(void)defer_one(s);
	}

	const struct delivery prompt = deliver(s);
	report(prompt, REPORT_COMPLETE, 0);
	assert_true(is_done_after_a_step(s, prompt));

	const struct delivery first = deliver(s);
	submit(s, (struct task_head){ .after = span_of(&first.ref.task, sizeof first.ref.task) });
	assert_true(settles_at_once(s, first));
}

static void expect_no_deferral(struct scene *s, struct queue_settings settings)
{
	create_queue(s, settings);
	begin_steady_load(s);
	assert_true(settles_at_once(s, deliver(s)));
}

static void a_place_in_a_bounded_queue_is_freed_at_once(void **state)
{
	struct queue_settings settings = QUEUE_SETTINGS_UNSET;
	settings.length_max = 2000;
	expect_no_deferral(*state, settings);
}

static void a_place_under_a_concurrency_limit_is_freed_at_once(void **state)
{
	struct queue_settings settings = QUEUE_SETTINGS_UNSET;
	settings.concurrency = 10;
	expect_no_deferral(*state, settings);
}

static void the_wait_ends_when_a_client_asks(void **state)
{
	struct scene *s = *state;
	const struct msg ping = { .kind = FRAME_PING };
	begin_steady_load(s);

	struct delivery d = defer_one(s);
	client_send(&s->producer, &(struct msg){ .kind = FRAME_AWAIT, .tasks = { .tasks = { &d.ref.task, 1 } } }, 0, span_of(NULL, 0));
	assert_true(is_done_after_a_step(s, d));

	d = defer_one(s);
	client_send(&s->producer, &ping, 0, span_of(NULL, 0)); /* only a heartbeat */
	assert_false(is_done_after_a_step(s, d));
	client_send(d.worker, &ping, 0, span_of(NULL, 0));
	assert_true(is_done_after_a_step(s, d));

	d = defer_one(s);
	const struct msg_request show = { .verb = VERB_QUEUE_SHOW, .name = span_str("job"), .settings = QUEUE_SETTINGS_UNSET };
	client_send(&s->producer, &(struct msg){ .kind = FRAME_REQUEST, .request = show }, 1, span_of(NULL, 0));
	assert_true(is_done_after_a_step(s, d));
}

static void a_stopping_broker_stores_what_it_has_deferred(void **state)
{
	struct scene *s = *state;
	begin_steady_load(s);
	const struct delivery d = defer_one(s);

	shard_stop(s->w.shard);
	while (!shard_stopped(s->w.shard))
		shard_turn_until(s->w.shard, UINT64_MAX);
	assert_true(is_done(s, d));
}

/* ---- the choice of a worker ---- */

struct habits {
	uint64_t run_ns;
	bool fails, sends_credit_first;
};

/* Runs as many tasks as there are workers, one at a time, and counts the workers that got one. */
static int workers_used(struct scene *s, struct habits habits)
{
	uint64_t used = 0;
	for (uint32_t i = 0; i < s->worker_count; i++) {
		const struct delivery d = deliver(s);
		used |= (uint64_t)1 << (d.worker - s->workers);
		world_run(&s->w, habits.run_ns);

		if (habits.sends_credit_first)
			client_credit(d.worker, 1);
		report(d, habits.fails ? REPORT_REJECT : REPORT_COMPLETE, 0);
		if (!habits.sends_credit_first)
			client_credit(d.worker, 1);
		world_run(&s->w, STEP_NS);
	}
	return __builtin_popcountll(used);
}

static void select_recent(struct scene *s)
{
	struct queue_settings settings = QUEUE_SETTINGS_UNSET;
	settings.selection = SELECT_RECENT;
	create_queue(s, settings);
	assert_int_equal(s->w.shard->state.format, FORMAT_QUEUES); /* version 0.5.0 does not know this value */
}

static void only_quick_successes_keep_tasks_with_a_recent_worker(void **state)
{
	struct scene *s = *state;
	select_recent(s);
	add_workers(s, FLEET, 1);
	assert_int_equal(workers_used(s, (struct habits){ 0 }), 1);
	assert_int_equal(workers_used(s, (struct habits){ .sends_credit_first = true }), 1);
	assert_int_equal(workers_used(s, (struct habits){ .run_ns = 30 * SIM_MS }), FLEET);
	assert_int_equal(workers_used(s, (struct habits){ .fails = true }), FLEET);
}

static void by_default_a_large_fleet_takes_turns(void **state)
{
	add_workers(*state, FLEET, 1);
	assert_int_equal(workers_used(*state, (struct habits){ 0 }), FLEET);
}

static void round_robin_takes_turns_in_any_fleet(void **state)
{
	struct queue_settings settings = QUEUE_SETTINGS_UNSET;
	settings.selection = SELECT_ROUND_ROBIN;
	create_queue(*state, settings);
	add_workers(*state, FLEET, 1);
	assert_int_equal(workers_used(*state, (struct habits){ 0 }), FLEET);
}

static void a_worker_that_still_has_a_task_is_not_preferred(void **state)
{
	struct scene *s = *state;
	select_recent(s);
	add_workers(s, 1, 15); /* a few tasks leave it in the same power of two */
	const struct delivery unfinished = deliver(s);
	add_workers(s, FLEET - 1, 15);

	const struct delivery quick = deliver(s);
	assert_ptr_equal(quick.worker, unfinished.worker);
	complete(quick);
	client_credit(quick.worker, 1);

	const struct delivery next = deliver(s);
	assert_ptr_not_equal(next.worker, unfinished.worker);
	complete(next);
	assert_ptr_equal(deliver(s).worker, next.worker);
	assert_ptr_not_equal(deliver(s).worker, next.worker);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, open_scene, close_scene)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(a_task_costs_one_sync_at_500_a_second),
		TEST(later_settlements_do_not_prolong_the_wait),
		TEST(nothing_is_deferred_if_submissions_are_rare),
		TEST(at_most_sixteen_tasks_are_deferred),
		TEST(a_settlement_that_something_waits_for_is_written_at_once),
		TEST(a_place_in_a_bounded_queue_is_freed_at_once),
		TEST(a_place_under_a_concurrency_limit_is_freed_at_once),
		TEST(the_wait_ends_when_a_client_asks),
		TEST(a_stopping_broker_stores_what_it_has_deferred),
		TEST(only_quick_successes_keep_tasks_with_a_recent_worker),
		TEST(by_default_a_large_fleet_takes_turns),
		TEST(round_robin_takes_turns_in_any_fleet),
		TEST(a_worker_that_still_has_a_task_is_not_preferred),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
