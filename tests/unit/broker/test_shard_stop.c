/* tests/unit/broker/test_shard_stop.c: a planned stop, at any instant, loses no task and starts none twice. A change of leader does the
 * same. */
#include "tests/unit/shard_world.h"

#include "wire/msg/later.h"

enum { TASKS = 6, ENTRY = 5 };

/* A worker that returns after a restart with what it holds. */
struct worker {
	struct client c;
	struct task_ref held[TASKS];
	uint32_t held_count, deliveries[TASKS + 1];
};

static void connect_worker(struct worker *x, struct world *w, uint32_t credit)
{
	struct msg *m = calloc(1, sizeof *m);
	assert_non_null(m);
	client_dial(&x->c, w);
	m->kind = FRAME_HELLO;
	m->hello = (struct msg_hello){ .versions = { 1 }, .version_count = 1, .client = span_str("worker"), .features = FEATURE_KEEPS };
	memset(m->hello.session, 9, sizeof m->hello.session);
	client_send(&x->c, m, 1, span_of(NULL, 0));
	(void)client_expect(&x->c, FRAME_WELCOME);
	memset(m, 0, sizeof *m);
	m->kind = FRAME_SERVE;
	m->serve.entries[0] = (struct wire_entry){ .id = ENTRY, .service = span_str("t.Job"), .credit = credit };
	m->serve.count = 1;
	m->serve.held = x->held;
	m->serve.held_count = x->held_count;
	m->serve.has_held = true;
	client_send(&x->c, m, 0, span_of(NULL, 0));
	free(m);
}

/* Like the client libraries, it reads nothing behind a GOODBYE. */
static void read_frames(struct worker *x)
{
	while (client_poll(&x->c) && x->c.msg.kind != FRAME_GOODBYE) {
		const struct msg_deliver *d = &x->c.msg.deliver;
		assert_int_not_equal(x->c.msg.kind, FRAME_SIGNALS); /* no lease is revoked */
		for (uint32_t i = 0; x->c.msg.kind == FRAME_DELIVER && i < d->count; i++) {
			assert_int_equal(x->deliveries[d->items[i].task]++, 0);
			x->held[x->held_count++] = (struct task_ref){ d->items[i].task, d->items[i].attempt, d->epoch };
		}
	}
}

static struct world *world_with_tasks(uint8_t redelivery, uint64_t execution_ms)
{
	struct world *w = calloc(1, sizeof *w);
	const uint32_t sizes[TASKS] = { 0 };
	struct buf head = { 0 };
	struct client producer;
	assert_non_null(w);
	world_init(w);
	w->config.segment_bytes = 256 << 10;
	w->config.batch_bytes = 64 << 10;
	w->config.payload_max = w->config.frame_payload_max = 16 << 10;
	world_open(w);
	client_open(&producer, w, 1);
	task_head_encode(&head, &(struct task_head){ .type = span_str("t.Job"), .redelivery = redelivery, .execution_ms = execution_ms });
	const struct msg m = { .kind = FRAME_SUBMIT, .submit = { .producer = 1, .first_seq = 1, .resolved_below = 1, .head = buf_span(&head),
								 .sizes = { sizes, TASKS } } };
	client_send(&producer, &m, 0, span_of(NULL, 0));
	(void)client_expect(&producer, FRAME_CONFIRMS);
	client_free(&producer);
	buf_free(&head);
	return w;
}

static void reopen_io(struct world *w)
{
	shard_close(w->shard);
	w->io->v->free(w->io);
	w->io = sim_restart(w->sim, 0);
}

static void stop(struct world *w)
{
	shard_stop(w->shard);
	while (!shard_stopped(w->shard))
		shard_turn_until(w->shard, UINT64_MAX);
	reopen_io(w);
}

static void expect_all(struct world *w, enum task_state state)
{
	struct task_view view;
	for (uint64_t task = 1; task <= TASKS; task++) {
		assert_true(tasks_show(shard_tasks(w->shard), task, &view));
		assert_int_equal(view.state, state);
		assert_int_equal(view.failed, 0);
	}
}

static void finish(struct world *w, struct worker *x)
{
	client_free(&x->c);
	world_close(w);
	free(w);
}

/* `reads`: false for a worker whose connection is reset before it has read what was sent. */
static void stop_after(uint64_t ns, uint8_t redelivery, bool reads)
{
	struct world *w = world_with_tasks(redelivery, 0);
	struct worker x = { 0 };
	connect_worker(&x, w, TASKS);
	world_run(w, ns);
	stop(w);
	if (reads)
		read_frames(&x);
	client_free(&x.c);
	world_open(w);
	connect_worker(&x, w, TASKS);
	world_run(w, 200 * SIM_MS);
	read_frames(&x);
	assert_int_equal(x.held_count, TASKS);
	for (uint32_t i = 0; i < TASKS; i++)
		client_report(&x.c, x.held[i], REPORT_COMPLETE, "");
	world_run(w, 200 * SIM_MS);
	expect_all(w, TASK_DONE);
	finish(w, &x);
}

static void every_task_is_delivered_once_whenever_the_stop_comes(void **state)
{
	(void)state;
	for (uint64_t ns = 0; ns < 3 * SIM_MS; ns += 100 * SIM_US) {
		for (int reads = 0; reads < 2; reads++) {
			stop_after(ns, REDELIVERY_NEVER, reads);
			stop_after(ns, REDELIVERY_SAFE, reads);
		}
	}
}

static void the_time_limit_of_a_prefetched_task_does_not_begin_with_the_restart(void **state)
{
	struct world *w = world_with_tasks(REDELIVERY_SAFE, 500);
	struct worker x = { 0 };
	(void)state;
	connect_worker(&x, w, TASKS);
	world_run(w, 50 * SIM_MS);
	stop(w);
	read_frames(&x);
	client_free(&x.c);
	world_open(w);
	connect_worker(&x, w, 0);
	world_run(w, 3 * SIM_S);
	expect_all(w, TASK_LEASED);
	finish(w, &x);
}

/* The broker in between may have told the worker to drop a task that it was running. */
static void restart_twice(bool crashes, enum task_state expected)
{
	struct world *w = world_with_tasks(REDELIVERY_NEVER, 0);
	struct worker x = { 0 };
	connect_worker(&x, w, TASKS);
	world_run(w, 50 * SIM_MS);
	stop(w);
	client_free(&x.c);
	world_open(w);
	world_run(w, 50 * SIM_MS);
	if (crashes)
		reopen_io(w);
	else
		stop(w);
	world_open(w);
	connect_worker(&x, w, TASKS);
	world_run(w, 200 * SIM_MS);
	expect_all(w, expected);
	finish(w, &x);
}

static void an_at_most_once_task_that_is_not_named_survives_two_planned_stops_but_no_crash(void **state)
{
	(void)state;
	restart_twice(false, TASK_LEASED);
	restart_twice(true, TASK_LOST);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(every_task_is_delivered_once_whenever_the_stop_comes),
		cmocka_unit_test(the_time_limit_of_a_prefetched_task_does_not_begin_with_the_restart),
		cmocka_unit_test(an_at_most_once_task_that_is_not_named_survives_two_planned_stops_but_no_crash),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
