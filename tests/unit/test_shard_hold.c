/* tests/unit/test_shard_hold.c: a batch waits for the answers that are about to come, and for nothing else. Producers with
 * one task under way and a worker that answer as soon as they hear something, on the simulated world; time is virtual. */
#include "shard_world.h"

#include "broker/session/session.h"

#define WRITE_NS (1 * SIM_MS)      /* slow beside the network */
#define ANSWER_NS (120 * SIM_US)   /* there and back: twice 20 to 60 us */

struct lone {
	struct world world;
	struct client producer, worker;
	uint64_t seq, confirmed, confirm_frames, reported;
	uint64_t pause_ns;                 /* from a confirm to the next submit */
	uint64_t confirmed_ns, reported_ns; /* when the last one was heard */
	uint64_t every_ns;                 /* not 0: it submits at random, this often, whatever is confirmed */
	uint64_t work_ns;                  /* of the worker, for each task */
	struct task_ref working[64];
	uint64_t delivered, completed;
	bool stop;
};

/* As if each of 16 moments in every_ns had the same chance. */
static uint64_t at_random(struct lone *l)
{
	uint64_t ns = l->every_ns / 16;
	while (sim_rand_below(l->world.sim, 16) != 0)
		ns += l->every_ns / 16;
	return ns;
}

static void submit(void *ctx)
{
	struct lone *l = ctx;
	if (l->stop)
		return;
	client_submit(&l->producer, (struct submit_args){ .type = "t", .producer = 9, .first_seq = ++l->seq, .count = 1, .size = 8 });
	if (l->every_ns > 0)
		sim_after(l->world.sim, at_random(l), submit, l);
}

static void producer_heard(void *ctx, struct sim_peer *peer, struct span bytes)
{
	struct lone *l = ctx;
	buf_append(sim_peer_inbox(peer), bytes.data, bytes.len);
	while (client_poll(&l->producer)) {
		if (l->producer.msg.kind != FRAME_CONFIRMS)
			continue;
		assert_int_equal(l->producer.msg.confirms.runs[0].code, ERR_OK);
		for (uint32_t i = 0; i < l->producer.msg.confirms.run_count; i++)
			l->confirmed += l->producer.msg.confirms.runs[i].count;
		l->confirm_frames++;
		l->confirmed_ns = io_now_ns(l->world.io);
		if (l->pause_ns > 0)
			sim_after(l->world.sim, l->pause_ns, submit, l);
		else if (l->every_ns == 0)
			submit(l);
	}
}

static void complete(void *ctx)
{
	struct lone *l = ctx;
	client_report(&l->worker, l->working[l->completed++ % COUNT_OF(l->working)], REPORT_COMPLETE, "");
	client_credit(&l->worker, 1);
}

static void worker_heard(void *ctx, struct sim_peer *peer, struct span bytes)
{
	struct lone *l = ctx;
	struct msg *m = &l->worker.msg;
	buf_append(sim_peer_inbox(peer), bytes.data, bytes.len);
	while (client_poll(&l->worker)) {
		if (m->kind == FRAME_REPORTED) {
			l->reported += m->reported.count;
			l->reported_ns = io_now_ns(l->world.io);
		}
		if (m->kind != FRAME_DELIVER)
			continue;
		assert_int_equal(m->deliver.count, 1);
		struct task_ref ref = { m->deliver.items[0].task, m->deliver.items[0].attempt, m->deliver.epoch };
		l->working[l->delivered++ % COUNT_OF(l->working)] = ref;
		if (l->work_ns > 0)
			sim_after(l->world.sim, l->work_ns, complete, l);
		else
			complete(l);
	}
}

static void open_client(struct lone *l, struct client *c, const struct sim_peer_events *events, uint8_t id)
{
	memset(c, 0, sizeof *c);
	c->w = &l->world;
	c->peer = sim_dial(l->world.sim, 0, events, l);
	client_hello(c, id);
	world_run(&l->world, SIM_MS);
}

static int setup(void **state)
{
	static const struct sim_peer_events produces = { .received = producer_heard }, works = { .received = worker_heard };
	struct lone *l = calloc(1, sizeof *l);
	assert_non_null(l);
	world_init(&l->world);
	struct sim_latency slow = { WRITE_NS, WRITE_NS };
	sim_disk_speed(l->world.sim, 0, (struct sim_disk_speed){ slow, slow, slow });
	world_open(&l->world);
	open_client(l, &l->producer, &produces, 1);
	open_client(l, &l->worker, &works, 2);
	client_serve(&l->worker, "t", 1);
	*state = l;
	return 0;
}

static int teardown(void **state)
{
	struct lone *l = *state;
	client_free(&l->producer);
	client_free(&l->worker);
	world_close(&l->world);
	free(l);
	return 0;
}

/* Batches that the log writes until so many more submits are confirmed. */
static uint64_t batches_of(struct lone *l, uint64_t submits)
{
	struct log_stats before, after;
	uint64_t until = l->confirmed + submits, end = io_now_ns(l->world.io) + 100 * SIM_S;
	log_get_stats(shard_log(l->world.shard), &before);
	while (l->confirmed < until) {
		assert_true(io_now_ns(l->world.io) < end);
		shard_turn_until(l->world.shard, end);
	}
	log_get_stats(shard_log(l->world.shard), &after);
	return after.batches - before.batches;
}

static void one_task_at_a_time_costs_one_write_each(void **state)
{
	struct lone *l = *state;
	submit(l);
	(void)batches_of(l, 50); /* it learns how soon a submit follows */
	uint64_t begun = io_now_ns(l->world.io);
	assert_in_range(batches_of(l, 100), 99, 102);
	assert_true(io_now_ns(l->world.io) - begun < 102 * (WRITE_NS + ANSWER_NS));
	world_run(&l->world, 2 * WRITE_NS);
	assert_true(l->reported >= l->confirmed - 2);
}

static void the_settle_of_the_last_task_is_not_held_for_long(void **state)
{
	struct lone *l = *state;
	submit(l);
	(void)batches_of(l, 50);
	l->stop = true;
	world_run(&l->world, 10 * WRITE_NS);
	assert_int_equal(l->confirmed, l->seq);
	assert_int_equal(l->reported, l->seq);
	/* The settle of the last but one is held, its write takes its time, and then the last one is written. */
	assert_in_range(l->reported_ns - l->confirmed_ns, WRITE_NS, 2 * WRITE_NS + 3 * ANSWER_NS);
	assert_int_equal(l->world.shard->hold.until_ns, 0);
}

static void a_producer_that_pauses_is_not_waited_for(void **state)
{
	struct lone *l = *state;
	submit(l);
	(void)batches_of(l, 50);
	l->pause_ns = 5 * WRITE_NS;
	(void)batches_of(l, 20); /* it learns that submits do not follow at once any more */
	uint64_t until = l->confirmed + 100;
	while (l->confirmed < until) {
		shard_turn_until(l->world.shard, UINT64_MAX);
		assert_int_equal(l->world.shard->hold.until_ns, 0);
	}
	assert_in_range(batches_of(l, 50), 98, 102);
}

static void a_worker_without_producers_is_never_held_up(void **state)
{
	struct lone *l = *state;
	l->stop = true;
	client_submit(&l->producer, (struct submit_args){ .type = "t", .producer = 8, .first_seq = 1, .count = 100, .size = 8 });
	while (l->reported < 100) {
		shard_turn_until(l->world.shard, UINT64_MAX);
		assert_int_equal(l->world.shard->hold.until_ns, 0);
	}
}

/* A second producer in step, of another queue. */
struct other { struct client client; uint64_t seq; bool stop; };

static void other_submit(struct other *o)
{
	client_submit(&o->client, (struct submit_args){ .type = "u", .producer = 7, .first_seq = ++o->seq, .count = 1, .size = 8 });
}

static void other_heard(void *ctx, struct sim_peer *peer, struct span bytes)
{
	struct other *o = ctx;
	buf_append(sim_peer_inbox(peer), bytes.data, bytes.len);
	while (client_poll(&o->client))
		if (o->client.msg.kind == FRAME_CONFIRMS && !o->stop)
			other_submit(o);
}

/* It begins in the middle of a write, so the two take turns unless one waits for the other. */
static void other_join(struct lone *l, struct other *o)
{
	static const struct sim_peer_events events = { .received = other_heard };
	*o = (struct other){ .client.w = &l->world };
	o->client.peer = sim_dial(l->world.sim, 0, &events, o);
	client_hello(&o->client, 3);
	submit(l);
	(void)batches_of(l, 20);
	world_run(&l->world, WRITE_NS / 2);
	other_submit(o);
	(void)batches_of(l, 50);
}

static void two_producers_in_step_share_each_write(void **state)
{
	struct lone *l = *state;
	struct other other;
	other_join(l, &other);
	const uint64_t before = other.seq;
	assert_in_range(batches_of(l, 100), 99, 102);
	assert_in_range(other.seq - before, 99, 101);
	l->stop = other.stop = true;
	world_run(&l->world, 10 * WRITE_NS);
	client_free(&other.client);
}

static void a_producer_that_falls_silent_is_waited_for_once(void **state)
{
	struct lone *l = *state;
	struct other other;
	other_join(l, &other);
	other.stop = true;
	const uint64_t begun = io_now_ns(l->world.io);
	(void)batches_of(l, 100);
	assert_true(io_now_ns(l->world.io) - begun < 101 * (WRITE_NS + ANSWER_NS));
	l->stop = true;
	world_run(&l->world, 10 * WRITE_NS);
	client_free(&other.client);
}

/* Mean times: from a submit to its confirm, and from a delivery to the answer to its report. */
struct means { uint64_t confirm_ns, settle_ns; };

static struct means run_paced(struct lone *l, uint64_t every_ns)
{
	enum { TASKS = 2000 };
	struct means sum = { 0, 0 };
	l->stop = false;
	l->every_ns = every_ns;
	submit(l);
	(void)batches_of(l, 200);
	for (const uint64_t until = l->confirmed + TASKS; l->confirmed < until;) {
		const uint64_t at = io_now_ns(l->world.io), unconfirmed = l->seq - l->confirmed, unsettled = l->delivered - l->reported;
		shard_turn_until(l->world.shard, at + 20 * SIM_US);
		sum.confirm_ns += unconfirmed * (io_now_ns(l->world.io) - at);
		sum.settle_ns += unsettled * (io_now_ns(l->world.io) - at);
	}
	l->stop = true;
	world_run(&l->world, 500 * WRITE_NS);
	return (struct means){ sum.confirm_ns / TASKS, sum.settle_ns / TASKS };
}

static void a_quick_report_goes_with_the_next_write(void **state)
{
	struct lone *l = *state;
	client_credit(&l->worker, 32);
	assert_in_range(run_paced(l, WRITE_NS / 4).settle_ns, WRITE_NS, WRITE_NS * 3 / 2); /* two writes if it missed that */
}

/* Without any hold a confirm takes up to 1.6 writes. */
static void submits_and_reports_that_come_by_chance_are_hardly_waited_for(void **state)
{
	struct lone *l = *state;
	client_credit(&l->worker, 32);
	l->work_ns = 5 * WRITE_NS;
	for (uint64_t every_ns = WRITE_NS / 8; every_ns <= 4 * WRITE_NS; every_ns *= 2)
		assert_in_range(run_paced(l, every_ns).confirm_ns, WRITE_NS, WRITE_NS * 7 / 4);
}

static void a_new_worker_is_not_waited_for_until_it_was_quick(void **state)
{
	struct lone *l = *state;
	l->work_ns = 5 * WRITE_NS;
	l->stop = true;
	for (uint64_t seq = 1; seq <= 50; seq++) {
		const bool warm = seq > 40; /* by then it is known how long a write takes */
		client_submit(&l->producer, (struct submit_args){ .type = warm ? "t" : "u", .producer = 8, .first_seq = seq, .count = 1, .size = 8 });
		(void)batches_of(l, 1);
		assert_true(!warm || l->world.shard->hold.longest_ns == 0);
		world_run(&l->world, 10 * WRITE_NS);
	}
	assert_int_equal(l->reported, 10);
}

static struct { const struct io_vtable *own; uint32_t hurried; } writes;

static void note_submit(struct io *io, struct io_op *op)
{
	writes.hurried += op->hurried;
	writes.own->submit(io, op);
}

static uint32_t hurried_of_100(struct lone *l)
{
	writes.own = l->world.io->v;
	writes.hurried = 0;
	struct io_vtable noting = *writes.own;
	noting.submit = note_submit;
	l->world.io->v = &noting;
	(void)batches_of(l, 100);
	l->world.io->v = writes.own;
	return writes.hurried;
}

static void only_the_writes_of_a_lone_producer_in_step_are_hurried(void **state)
{
	struct lone *l = *state;
	struct other other;
	other_join(l, &other);
	assert_int_equal(hurried_of_100(l), 0);
	other.stop = true;
	assert_in_range(hurried_of_100(l), 95, 100);
	l->pause_ns = 5 * WRITE_NS;
	assert_in_range(hurried_of_100(l), 0, 1);
	l->stop = true;
	world_run(&l->world, 10 * WRITE_NS);
	client_free(&other.client);
}

static struct { const struct shard *shard; uint32_t count; struct shard_counters counters; } pushed;

static void note_push(struct io *io)
{
	(void)io;
	pushed.count++;
	shard_counters_get(pushed.shard, &pushed.counters);
}

static void confirms_of_many_tasks_leave_before_their_deliveries_are_made(void **state)
{
	struct lone *l = *state;
	const struct io_vtable *own = l->world.io->v;
	struct io_vtable noting = *own;
	noting.push = note_push;
	l->world.io->v = &noting;
	pushed.shard = l->world.shard;
	l->stop = true;
	client_submit(&l->producer, (struct submit_args){ .type = "t", .producer = 8, .first_seq = 1, .count = 10, .size = 8 });
	world_run(&l->world, 30 * WRITE_NS);
	const struct shard_counters before = l->world.shard->counters;
	client_submit(&l->producer, (struct submit_args){ .type = "t", .producer = 8, .first_seq = 11, .count = 200, .size = 8 });
	world_run(&l->world, 300 * WRITE_NS);
	l->world.io->v = own;
	assert_int_equal(pushed.count, 1);
	assert_true(pushed.counters.bytes_out_total > before.bytes_out_total);
	assert_int_equal(pushed.counters.delivered_total, 10);
	assert_int_equal(l->confirmed, 210);
	assert_int_equal(l->confirm_frames, 2);
	assert_int_equal(l->reported, 210);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(one_task_at_a_time_costs_one_write_each),
		TEST(the_settle_of_the_last_task_is_not_held_for_long),
		TEST(a_producer_that_pauses_is_not_waited_for),
		TEST(a_worker_without_producers_is_never_held_up),
		TEST(two_producers_in_step_share_each_write),
		TEST(a_producer_that_falls_silent_is_waited_for_once),
		TEST(a_quick_report_goes_with_the_next_write),
		TEST(submits_and_reports_that_come_by_chance_are_hardly_waited_for),
		TEST(a_new_worker_is_not_waited_for_until_it_was_quick),
		TEST(only_the_writes_of_a_lone_producer_in_step_are_hurried),
		TEST(confirms_of_many_tasks_leave_before_their_deliveries_are_made),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
