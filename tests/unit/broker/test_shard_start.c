/* tests/unit/broker/test_shard_start.c: the limit on attempts, expiry and at-most-once delivery hold although a start may be unreported. */
#include "tests/unit/shard_world.h"

#include "broker/session/session.h"
#include "wire/msg/later.h"

enum { GRACE_MS = 1000, CURRENT = FEATURE_START_FIRST | FEATURE_MOVES, RELEASED = 0 };

static struct scene {
	struct world w;
	struct client producer, worker;
	uint64_t seq;
} scene, *const s = &scene;

static void connect_worker(uint8_t id, uint64_t features, bool resume)
{
	client_dial(&s->worker, &s->w);
	s->worker.features = features;
	s->worker.resume = resume;
	client_hello(&s->worker, id);
	assert_int_equal(client_expect(&s->worker, FRAME_WELCOME)->welcome.resumed, resume);
}

/* The settings are the broker's defaults, of which a worker can know nothing. */
static void open_scene(struct queue_settings settings, uint64_t features)
{
	memset(s, 0, sizeof *s);
	world_init(&s->w);
	s->w.config.grace_ms = GRACE_MS;
	s->w.config.tasks.defaults.max_attempts = settings.max_attempts;
	s->w.config.tasks.defaults.expires_ms = settings.expires_ms;
	world_open(&s->w);
	client_open(&s->producer, &s->w, 1);
	if (settings.redelivery) {
		struct msg_request create = { .verb = VERB_QUEUE_CREATE, .name = span_str("job"), .settings = QUEUE_SETTINGS_UNSET };
		create.settings.redelivery = settings.redelivery;
		assert_int_equal(client_ask(&s->producer, create)->code, ERR_OK);
	}
	connect_worker(2, features, false);
	client_serve(&s->worker, "job", 100);
}

static int close_scene(void **state)
{
	(void)state;
	client_free(&s->producer);
	client_free(&s->worker);
	world_close(&s->w);
	return 0;
}

static struct task_ref delivered(void)
{
	const struct msg_deliver *m = &client_expect(&s->worker, FRAME_DELIVER)->deliver;
	return (struct task_ref){ m->items[0].task, m->items[0].attempt, m->epoch };
}

static struct task_ref submit(const char *order_key)
{
	client_submit(&s->producer, (struct submit_args){ .type = "job", .producer = 1, .first_seq = ++s->seq, .count = 1, .want_result = true,
							  .order_key = order_key });
	world_run(&s->w, 10 * SIM_MS);
	(void)client_expect(&s->producer, FRAME_CONFIRMS);
	return delivered();
}

static void expect_end(struct task_ref ref, enum task_state state)
{
	const struct msg_results *m = &client_expect(&s->producer, FRAME_RESULTS)->results;
	assert_int_equal(m->items[0].task, ref.task);
	assert_int_equal(m->items[0].state, state);
}

static void finish(struct task_ref ref)
{
	client_report(&s->worker, ref, REPORT_COMPLETE, "");
	assert_int_equal(client_expect(&s->worker, FRAME_REPORTED)->reported.items[0].code, ERR_OK);
	expect_end(ref, TASK_DONE);
}

static void replace_worker(uint8_t id, uint64_t features)
{
	world_run(&s->w, 10 * SIM_MS);
	sim_peer_shutdown(s->worker.peer);
	world_run(&s->w, 2 * SIM_MS * GRACE_MS);
	client_free(&s->worker);
	connect_worker(id, features, false);
	client_serve(&s->worker, "job", 100);
}

static void a_default_queue_lets_a_start_wait_unless_order_depends_on_it(void **state)
{
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 5 }, CURRENT);
	client_serve_as(&s->worker, (struct serve_args){ .service = "job", .credit = 100, .awaits_start = true });
	(void)submit(NULL);
	assert_false(s->worker.msg.deliver.start_first);
	(void)submit("key");
	assert_true(s->worker.msg.deliver.start_first);
	assert_false(s->worker.msg.deliver.await_start);
}

static void a_worker_that_reports_first_loses_no_attempt_of_a_prefetched_task(void **state)
{
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 1 }, CURRENT);
	finish(submit(NULL));
	const struct task_ref ref = submit(NULL);
	assert_true(s->worker.msg.deliver.start_first);
	replace_worker(3, CURRENT);
	assert_int_equal(delivered().task, ref.task);
}

static void a_worker_that_awaits_its_start_loses_no_attempt_however_it_is_lost(void **state)
{
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 1 }, CURRENT);
	client_serve_as(&s->worker, (struct serve_args){ .service = "job", .credit = 100, .awaits_start = true });
	const struct task_ref started = submit(NULL), prefetched = submit(NULL);
	assert_true(s->worker.msg.deliver.await_start);
	const struct report_item start = { .ref = started, .verb = REPORT_START, .flags = REPORT_FLAG_AWAIT };
	client_send(&s->worker, &(struct msg){ .kind = FRAME_REPORT, .report = { .items = &start, .count = 1 } }, 0, span_of(NULL, 0));
	const struct reported_item answer = client_expect(&s->worker, FRAME_REPORTED)->reported.items[0];
	assert_true(answer.verb == REPORT_START && answer.code == ERR_OK && answer.ref.task == started.task);
	sim_peer_send(s->worker.peer, span_str("this is not a frame, so the broker closes the connection"));
	replace_worker(3, CURRENT);
	expect_end(started, TASK_DEAD);
	assert_int_equal(delivered().task, prefetched.task);
	assert_false(s->worker.msg.deliver.await_start);
}

static void reset_after(uint32_t frames, uint64_t quiet_ms, uint8_t next_worker)
{
	struct buf bytes = { NULL, 0, 0 };
	for (uint32_t i = 0; i < frames; i++)
		msg_encode(&bytes, &(struct msg){ .kind = FRAME_PONG }, 0, NULL, 0);
	sim_peer_send(s->worker.peer, buf_span(&bytes));
	buf_free(&bytes);
	world_run(&s->w, quiet_ms * SIM_MS);
	sim_peer_cut(s->worker.peer);
	replace_worker(next_worker, CURRENT);
}

static void a_reset_right_after_a_burst_can_discard_a_start(void **state)
{
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 1 }, CURRENT);
	const struct task_ref ref = submit(NULL);
	reset_after(1, 10, 3);
	assert_int_equal(delivered().task, ref.task);
	reset_after(100, 600, 4);
	assert_int_equal(delivered().task, ref.task);
	reset_after(100, 10, 5);
	expect_end(ref, TASK_DEAD);
}

static void a_released_worker_may_have_used_the_only_attempt(void **state)
{
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 1 }, RELEASED);
	finish(submit(NULL));
	const struct task_ref ref = submit(NULL);
	replace_worker(3, RELEASED);
	expect_end(ref, TASK_DEAD);
}

static void a_released_worker_loses_no_attempt_where_it_reports_first_by_itself(void **state)
{
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 2 }, RELEASED);
	client_report(&s->worker, submit(NULL), REPORT_FAIL, "");
	(void)client_expect(&s->worker, FRAME_REPORTED);
	const struct task_ref retried = delivered();
	client_submit(&s->producer, (struct submit_args){ .type = "job", .producer = 1, .first_seq = 2, .count = 1, .max_attempts = 1 });
	const struct task_ref single = delivered();
	replace_worker(3, RELEASED);
	assert_int_equal(delivered().task, retried.task);
	assert_int_equal(delivered().task, single.task);
}

static void a_released_worker_may_have_reported_in_a_session_that_the_broker_has_forgotten(void **state)
{
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 1 }, RELEASED);
	client_free(&s->worker);
	client_dial(&s->worker, &s->w);
	s->worker.features = RELEASED;
	s->worker.resume = true;
	client_hello(&s->worker, 9);
	assert_false(client_expect(&s->worker, FRAME_WELCOME)->welcome.resumed);
	client_serve(&s->worker, "other", 1);
	client_submit(&s->producer, (struct submit_args){ .type = "other", .producer = 1, .first_seq = 1, .count = 1, .want_result = true });
	(void)client_expect(&s->producer, FRAME_CONFIRMS);
	const struct task_ref ref = delivered();
	replace_worker(3, RELEASED);
	expect_end(ref, TASK_DEAD);
}

static void unreported_runs_alone_use_up_the_attempts(void **state)
{
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 3 }, CURRENT);
	const struct task_ref ref = submit(NULL);
	for (uint8_t run = 1; run <= 3; run++) {
		sim_peer_send(s->worker.peer, span_str("this is not a frame, so the broker closes the connection"));
		replace_worker((uint8_t)(2 + run), CURRENT);
		if (run < 3)
			assert_int_equal(delivered().task, ref.task);
	}
	expect_end(ref, TASK_DEAD);
}

static void an_unreported_run_counts_against_the_limit(void **state)
{
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 5 }, CURRENT);
	finish(submit(NULL));
	const struct task_ref ref = submit(NULL);
	replace_worker(3, CURRENT);
	for (int run = 2; run <= 5; run++) {
		client_report(&s->worker, delivered(), REPORT_FAIL, "");
		(void)client_expect(&s->worker, FRAME_REPORTED);
	}
	expect_end(ref, TASK_DEAD);
}

static void restart_broker(bool crashes)
{
	world_stop_and_start(&s->w, crashes);
	client_free(&s->producer);
	client_open(&s->producer, &s->w, 1);
}

static enum task_state state_of(struct task_ref ref)
{
	struct task_view view;
	assert_true(tasks_show(s->w.shard->tasks, ref.task, &view));
	return view.state;
}

/* The task kills each of its workers. The first one has not reported its start. The broker restarts after one of the runs. */
static void count_runs_of_a_crashing_task(int restart_after, bool crashes, uint64_t restart_delay_ms)
{
	open_scene((struct queue_settings){ .max_attempts = 5 }, CURRENT | FEATURE_KEEPS);
	finish(submit(NULL));
	struct task_ref ref = submit(NULL);

	for (int run = 1; run <= 5; run++) {
		if (run > 1) {
			connect_worker((uint8_t)(2 + run), CURRENT | FEATURE_KEEPS, false);
			client_serve(&s->worker, "job", 100);
			ref = delivered();
			assert_int_equal(s->worker.msg.deliver.last_attempt, run == 5);
			assert_true(s->worker.msg.deliver.start_first);
			client_report(&s->worker, ref, REPORT_START, "");
		}
		world_run(&s->w, 10 * SIM_MS);
		sim_peer_shutdown(s->worker.peer);
		world_run(&s->w, restart_delay_ms * SIM_MS);
		if (run == restart_after)
			restart_broker(crashes);
		world_run(&s->w, 2 * SIM_MS * GRACE_MS);
		if (run < 5)
			client_free(&s->worker);
	}
	assert_int_equal(state_of(ref), TASK_DEAD);
}

static void a_restart_of_the_broker_gives_no_further_attempt(void **state)
{
	for (int restart_after = 1; restart_after <= 5; restart_after++) {
		for (int crashes = 0; crashes <= 1; crashes++) {
			count_runs_of_a_crashing_task(restart_after, crashes, 2 * (uint64_t)GRACE_MS);
			(void)close_scene(state);
		}
		count_runs_of_a_crashing_task(restart_after, false, GRACE_MS / 2);
		(void)close_scene(state);
	}
	count_runs_of_a_crashing_task(1, true, GRACE_MS / 2); /* its session has not ended yet */
}

static void a_crash_remembers_the_task_of_a_worker_that_has_fallen_silent(void **state)
{
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 5 }, CURRENT | FEATURE_KEEPS);
	const struct task_ref ref = submit(NULL);
	world_run(&s->w, 2 * SIM_S);
	restart_broker(true);
	world_run(&s->w, 2 * SIM_MS * GRACE_MS);

	client_free(&s->worker);
	connect_worker(3, CURRENT, false);
	client_serve(&s->worker, "job", 100);
	for (int run = 2; run <= 5; run++) {
		client_report(&s->worker, delivered(), REPORT_FAIL, "");
		(void)client_expect(&s->worker, FRAME_REPORTED);
	}
	assert_int_equal(state_of(ref), TASK_DEAD);
}

static void a_worker_that_ends_during_a_restart_loses_no_attempt_of_a_task_that_awaits_its_start(void **state)
{
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 1 }, CURRENT | FEATURE_KEEPS);
	client_serve_as(&s->worker, (struct serve_args){ .service = "job", .credit = 100, .awaits_start = true });
	const struct task_ref ref = submit(NULL);

	shard_stop(s->w.shard);
	const struct report_item start = { .ref = ref, .verb = REPORT_START, .flags = REPORT_FLAG_AWAIT };
	client_send(&s->worker, &(struct msg){ .kind = FRAME_REPORT, .report = { .items = &start, .count = 1 } }, 0, span_of(NULL, 0));
	restart_broker(false);
	while (client_poll(&s->worker))
		assert_int_not_equal(s->worker.msg.kind, FRAME_REPORTED);

	world_run(&s->w, 2 * SIM_MS * GRACE_MS);
	assert_int_equal(state_of(ref), TASK_READY);
}

static void serve_awaiting(void)
{
	client_serve_as(&s->worker, (struct serve_args){ .service = "job", .credit = 100, .awaits_start = true });
}

static void fail_as(struct task_ref ref, enum err class)
{
	const struct report_item item = { .ref = ref, .verb = REPORT_FAIL, .class_code = (uint16_t)class };
	client_send(&s->worker, &(struct msg){ .kind = FRAME_REPORT, .report = { .items = &item, .count = 1 } }, 0, span_of(NULL, 0));
	(void)client_expect(&s->worker, FRAME_REPORTED);
}

static void a_retry_starts_like_a_first_attempt_unless_it_is_the_last(void **state)
{
	static const enum err classes[] = { ERR_INTERNAL, ERR_TIMEOUT, ERR_TRANSIENT, ERR_TRANSIENT };
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 5 }, CURRENT);
	serve_awaiting();

	struct task_ref ref = submit(NULL);
	for (size_t i = 0; i < COUNT_OF(classes); i++) {
		assert_false(s->worker.msg.deliver.start_first || s->worker.msg.deliver.await_start || s->worker.msg.deliver.start_alone);
		fail_as(ref, classes[i]);
		ref = delivered();
	}
	assert_true(s->worker.msg.deliver.last_attempt && s->worker.msg.deliver.await_start);
	assert_false(s->worker.msg.deliver.start_alone);
}

static void a_prefetched_retry_is_charged_for_one_crash_at_most(void **state)
{
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 5 }, CURRENT);
	fail_as(submit(NULL), ERR_TRANSIENT);
	struct task_ref ref = delivered();

	for (uint8_t worker = 3; worker < 8; worker++) {
		client_serve(&s->worker, "job", 0);
		replace_worker(worker, CURRENT);
		ref = delivered();
		assert_true(s->worker.msg.deliver.start_alone && s->worker.msg.deliver.start_first);
		client_report(&s->worker, (struct task_ref){ 999, 1, ref.epoch }, REPORT_START, ""); /* so it is a worker that reports */
	}
	assert_false(s->worker.msg.deliver.last_attempt);
}

/* Both tasks have one record and one failure, so only the mark keeps them in separate frames. */
static void lose_a_worker_with_one_of_two_tasks(uint16_t max_attempts)
{
	open_scene((struct queue_settings){ .max_attempts = max_attempts }, CURRENT);
	client_submit(&s->producer, (struct submit_args){ .type = "job", .producer = 1, .first_seq = 1, .count = 2 });
	const struct task_ref first = delivered();
	client_serve(&s->worker, "job", 0);
	client_report(&s->worker, first, REPORT_START, "");
	fail_as((struct task_ref){ 2, 1, first.epoch }, ERR_INTERNAL);

	sim_peer_shutdown(s->worker.peer);
	world_run(&s->w, 2 * SIM_MS * GRACE_MS);
}

static void expect_only_the_first_task_alone(void)
{
	client_free(&s->worker);
	connect_worker(3, CURRENT, false);
	serve_awaiting();

	for (int frame = 0; frame < 2; frame++) {
		const bool has_lost_worker = delivered().task == 1;
		assert_int_equal(s->worker.msg.deliver.count, 1);
		assert_int_equal(s->worker.msg.deliver.start_alone, has_lost_worker);
	}
}

static void only_a_task_that_has_lost_a_worker_starts_alone(void **state)
{
	(void)state;
	lose_a_worker_with_one_of_two_tasks(5);
	expect_only_the_first_task_alone();
}

static void the_log_and_the_checkpoint_remember_a_lost_worker(void **state)
{
	lose_a_worker_with_one_of_two_tasks(5);
	restart_broker(true);
	expect_only_the_first_task_alone();
	(void)close_scene(state);

	lose_a_worker_with_one_of_two_tasks(5);
	restart_broker(false);
	expect_only_the_first_task_alone();
}

/* A bridge makes each further attempt in this way. */
static void a_dead_letter_that_has_lost_a_worker_is_retried_alone(void **state)
{
	static const uint64_t both[] = { 1, 2 };
	(void)state;
	lose_a_worker_with_one_of_two_tasks(1);
	restart_broker(false);
	const struct msg_request retry = { .verb = VERB_TASK_RETRY, .tasks = { both, 2 } };
	assert_int_equal(client_ask(&s->producer, retry)->code, ERR_OK);
	expect_only_the_first_task_alone();
}

static void the_last_attempt_is_marked_whatever_its_number(void **state)
{
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 2 }, CURRENT);
	client_report(&s->worker, submit(NULL), REPORT_RELEASE, "");

	struct task_ref ref = delivered();
	assert_true(ref.attempt == 2 && !s->worker.msg.deliver.last_attempt);
	(void)client_expect(&s->worker, FRAME_REPORTED);
	client_report(&s->worker, ref, REPORT_FAIL, "");
	(void)client_expect(&s->worker, FRAME_REPORTED);

	ref = delivered();
	assert_true(ref.attempt == 3 && s->worker.msg.deliver.last_attempt);
}

static void a_task_that_may_have_run_is_not_called_expired(void **state)
{
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 5, .expires_ms = 500 }, RELEASED);
	finish(submit(NULL));
	const struct task_ref ref = submit(NULL);
	replace_worker(3, RELEASED);
	expect_end(ref, TASK_DEAD);
}

static void expiry_ends_at_the_first_start(void **state)
{
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 5, .expires_ms = 50 }, CURRENT);
	client_report(&s->worker, submit(NULL), REPORT_FAIL, "");
	assert_in_range(s->worker.msg.deliver.expires_ms, 1, 50);
	(void)client_expect(&s->worker, FRAME_REPORTED);
	const struct task_ref second = delivered();
	assert_int_equal(s->worker.msg.deliver.expires_ms, 0);
	world_run(&s->w, 2 * SIM_S);
	finish(second);
}

static void a_task_that_is_given_back_before_its_start_is_answered_still_expires(void **state)
{
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 5, .expires_ms = 500 }, CURRENT);
	const struct task_ref ref = submit(NULL);
	const struct report_item items[] = { { .ref = ref, .verb = REPORT_START, .flags = REPORT_FLAG_AWAIT },
					     { .ref = ref, .verb = REPORT_RELEASE, .flags = REPORT_FLAG_AWAIT } };
	client_serve(&s->worker, "job", 0);
	client_send(&s->worker, &(struct msg){ .kind = FRAME_REPORT, .report = { .items = items, .count = 2 } }, 0, span_of(NULL, 0));
	expect_end(ref, TASK_EXPIRED);
}

static void an_awaited_start_is_refused_after_the_expiry(void **state)
{
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 1, .expires_ms = 500 }, CURRENT);
	client_serve_as(&s->worker, (struct serve_args){ .service = "job", .credit = 100, .awaits_start = true });
	const struct report_item start = { .ref = submit(NULL), .verb = REPORT_START, .flags = REPORT_FLAG_AWAIT };
	const struct msg report = { .kind = FRAME_REPORT, .report = { .items = &start, .count = 1 } };
	world_run(&s->w, SIM_S);
	(void)client_expect(&s->worker, FRAME_SIGNALS);
	client_send(&s->worker, &report, 0, span_of(NULL, 0));
	assert_int_equal(client_expect(&s->worker, FRAME_REPORTED)->reported.items[0].code, ERR_STALE_LEASE);
	expect_end(start.ref, TASK_EXPIRED);
}

static void no_task_is_delivered_while_a_mass_expiry_is_being_written(void **state)
{
	const struct sim_latency slow = { 100 * SIM_MS, 100 * SIM_MS };
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 5, .expires_ms = 500 }, RELEASED);
	client_serve(&s->worker, "job", 0);
	for (uint64_t seq = 1; seq < 4000; seq += 500)
		client_submit(&s->producer, (struct submit_args){ .type = "job", .producer = 1, .first_seq = seq, .count = 500 });
	world_run(&s->w, 400 * SIM_MS);
	sim_disk_speed(s->w.sim, 0, (struct sim_disk_speed){ slow, slow, slow });
	world_run(&s->w, 200 * SIM_MS);
	client_credit(&s->worker, 100);
	world_run(&s->w, 2 * SIM_S);
	assert_false(client_poll(&s->worker));
	client_submit(&s->producer, (struct submit_args){ .type = "job", .producer = 1, .first_seq = 4001, .count = 1 });
	assert_int_equal(delivered().task, 4001);
}

static void a_held_task_expires_only_after_its_worker_has_read_the_recall(void **state)
{
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 5, .expires_ms = 100 }, RELEASED);
	const struct task_ref running = submit(NULL);
	world_run(&s->w, 3 * SIM_S); /* a slow line */
	const struct signal_item signal = client_expect(&s->worker, FRAME_SIGNALS)->signals.items[0];
	assert_true(signal.signal == SIGNAL_CANCEL && signal.code == ERR_EXPIRED);
	finish(running);

	const struct task_ref waiting = submit(NULL);
	assert_int_equal(client_expect(&s->worker, FRAME_SIGNALS)->signals.items[0].signal, SIGNAL_CANCEL);
	assert_int_equal(client_expect(&s->worker, FRAME_SIGNALS)->signals.items[0].signal, SIGNAL_LEASE_LOST);
	expect_end(waiting, TASK_EXPIRED);
}

static void a_goodbye_returns_the_at_most_once_tasks_that_it_does_not_list(void **state)
{
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 5, .redelivery = QUEUE_NEVER_AGAIN }, CURRENT);
	const struct task_ref begun = submit(NULL), in_transit = submit(NULL);
	client_send(&s->worker, &(struct msg){ .kind = FRAME_GOODBYE, .goodbye = { .held = &begun, .held_count = 1, .has_held = true } }, 0,
		    span_of(NULL, 0));
	replace_worker(3, CURRENT);
	expect_end(begun, TASK_LOST);
	assert_int_equal(delivered().task, in_transit.task);
}

static void resume_without_leases(bool complete)
{
	struct msg *m = calloc(1, sizeof *m);
	assert_non_null(m);
	sim_peer_shutdown(s->worker.peer);
	world_run(&s->w, 10 * SIM_MS);
	client_free(&s->worker);
	connect_worker(2, CURRENT, true);
	m->kind = FRAME_SERVE;
	m->serve.entries[m->serve.count++] = (struct wire_entry){ .id = 5, .service = span_str("job"), .credit = 1 };
	m->serve.has_held = true;
	m->serve.complete = complete;
	client_send(&s->worker, m, 0, span_of(NULL, 0));
	free(m);
}

static void only_a_complete_list_returns_an_at_most_once_task_after_a_reconnect(void **state)
{
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 5, .redelivery = QUEUE_NEVER_AGAIN }, CURRENT);
	const struct task_ref ref = submit(NULL);
	resume_without_leases(true);
	assert_int_equal(delivered().task, ref.task);
	resume_without_leases(false);
	expect_end(ref, TASK_LOST);
}

static void an_at_most_once_task_does_not_cross_the_list_of_a_new_connection(void **state)
{
	const struct sim_latency slow = { 100 * SIM_MS, 100 * SIM_MS };
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 5, .redelivery = QUEUE_NEVER_AGAIN }, CURRENT);
	sim_disk_speed(s->w.sim, 0, (struct sim_disk_speed){ slow, slow, slow });
	client_submit(&s->producer, (struct submit_args){ .type = "job", .producer = 1, .first_seq = 1, .count = 1 });
	(void)client_expect(&s->producer, FRAME_CONFIRMS); /* its lease is being written now */
	sim_peer_shutdown(s->worker.peer);
	world_run(&s->w, 10 * SIM_MS);
	client_free(&s->worker);
	connect_worker(2, CURRENT, true);
	world_run(&s->w, SIM_S);
	assert_false(client_poll(&s->worker));
}

static void a_drained_worker_gets_no_task_in_a_new_session(void **state)
{
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 5 }, CURRENT);
	const struct task_ref ref = submit(NULL);
	replace_worker(3, CURRENT | FEATURE_DRAINED);
	world_run(&s->w, SIM_S);
	assert_false(client_poll(&s->worker));
	replace_worker(4, CURRENT);
	assert_int_equal(delivered().task, ref.task);
}

static void a_worker_that_was_away_gets_the_stop_that_it_has_missed(void **state)
{
	(void)state;
	open_scene((struct queue_settings){ .max_attempts = 5 }, CURRENT);
	(void)submit(NULL);
	sim_peer_cut(s->worker.peer);
	world_run(&s->w, 10 * SIM_MS);
	assert_int_equal(client_ask(&s->producer, (struct msg_request){ .verb = VERB_WORKER_STOP, .name = span_str("test") })->code, ERR_OK);

	client_free(&s->worker);
	connect_worker(2, CURRENT, true);
	assert_int_equal(client_expect(&s->worker, FRAME_SIGNALS)->signals.items[0].signal, SIGNAL_STOP);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_teardown(name, close_scene)
	const struct CMUnitTest tests[] = {
		TEST(a_default_queue_lets_a_start_wait_unless_order_depends_on_it),
		TEST(a_worker_that_reports_first_loses_no_attempt_of_a_prefetched_task),
		TEST(a_worker_that_awaits_its_start_loses_no_attempt_however_it_is_lost),
		TEST(a_reset_right_after_a_burst_can_discard_a_start),
		TEST(a_released_worker_may_have_used_the_only_attempt),
		TEST(a_released_worker_loses_no_attempt_where_it_reports_first_by_itself),
		TEST(a_released_worker_may_have_reported_in_a_session_that_the_broker_has_forgotten),
		TEST(unreported_runs_alone_use_up_the_attempts),
		TEST(an_unreported_run_counts_against_the_limit),
		TEST(a_crash_remembers_the_task_of_a_worker_that_has_fallen_silent),
		TEST(a_worker_that_was_away_gets_the_stop_that_it_has_missed),
		TEST(a_restart_of_the_broker_gives_no_further_attempt),
		TEST(a_worker_that_ends_during_a_restart_loses_no_attempt_of_a_task_that_awaits_its_start),
		TEST(a_retry_starts_like_a_first_attempt_unless_it_is_the_last),
		TEST(a_prefetched_retry_is_charged_for_one_crash_at_most),
		TEST(only_a_task_that_has_lost_a_worker_starts_alone),
		TEST(the_log_and_the_checkpoint_remember_a_lost_worker),
		TEST(a_dead_letter_that_has_lost_a_worker_is_retried_alone),
		TEST(the_last_attempt_is_marked_whatever_its_number),
		TEST(a_task_that_may_have_run_is_not_called_expired),
		TEST(expiry_ends_at_the_first_start),
		TEST(a_task_that_is_given_back_before_its_start_is_answered_still_expires),
		TEST(an_awaited_start_is_refused_after_the_expiry),
		TEST(no_task_is_delivered_while_a_mass_expiry_is_being_written),
		TEST(a_held_task_expires_only_after_its_worker_has_read_the_recall),
		TEST(a_goodbye_returns_the_at_most_once_tasks_that_it_does_not_list),
		TEST(only_a_complete_list_returns_an_at_most_once_task_after_a_reconnect),
		TEST(an_at_most_once_task_does_not_cross_the_list_of_a_new_connection),
		TEST(a_drained_worker_gets_no_task_in_a_new_session),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
