/* tests/unit/broker/test_shard_edit.c: moving, rerunning, erasing and dropping tasks, in simulated time, with races and restarts. */
#include "tests/unit/shard_world.h"

enum { HOUR_MS = 3600000 };

struct rig { struct world w; struct client c; uint64_t seq; uint8_t sessions; };

static int setup(void **state)
{
	struct rig *r = calloc(1, sizeof *r);
	assert_non_null(r);
	world_init(&r->w);
	r->w.config.heartbeat_ms = HOUR_MS;
	r->w.config.tasks.defaults.max_attempts = 1;
	world_open(&r->w);
	client_open(&r->c, &r->w, ++r->sessions);
	r->seq = 1;
	*state = r;
	return 0;
}

static int teardown(void **state)
{
	struct rig *r = *state;
	client_free(&r->c);
	world_close(&r->w);
	free(r);
	return 0;
}

static void restart(struct rig *r)
{
	sim_crash(r->w.sim, 0, SIM_CRASH_DROP_ALL);
	sim_bury(r->w.sim, 0);
	shard_close(r->w.shard);
	r->w.io->v->free(r->w.io);
	client_free(&r->c);
	r->w.io = sim_restart(r->w.sim, 0);
	world_open(&r->w);
	client_open(&r->c, &r->w, ++r->sessions);
}

static void checkpoint(struct rig *r)
{
	assert_int_equal(client_ask(&r->c, (struct msg_request){ .verb = VERB_CHECKPOINT })->code, ERR_OK);
	world_run(&r->w, SIM_S);
}

/* The id of the first. Each payload is four times the low byte of its sequence. */
static uint64_t submit(struct rig *r, struct submit_args a)
{
	a.type = "q";
	a.producer = 1;
	a.first_seq = r->seq;
	a.count = MAX_OF(a.count, 1u);
	a.size = 4;
	r->seq += a.count;
	client_submit(&r->c, a);
	const struct confirm_run *run = client_expect(&r->c, FRAME_CONFIRMS)->confirms.runs;
	assert_int_equal(run->code, ERR_OK);
	return run->first_task;
}

/* A task of the queue "q" that a worker has ended with this report. No other may be ready. */
static uint64_t finished(struct rig *r, enum report_verb verb, const char *text)
{
	struct client worker;
	uint64_t task = submit(r, (struct submit_args){ .key = text });
	client_open(&worker, &r->w, ++r->sessions);
	client_serve(&worker, "q", 1);
	const struct msg_deliver *d = &client_expect(&worker, FRAME_DELIVER)->deliver;
	assert_int_equal(d->items[0].task, task);
	client_report(&worker, (struct task_ref){ task, d->items[0].attempt, d->epoch }, verb, text);
	(void)client_expect(&worker, FRAME_REPORTED);
	client_free(&worker);
	return task;
}

static struct task_info first_row(const struct msg_reply *reply)
{
	struct task_info info;
	assert_int_equal(reply->code, ERR_OK);
	assert_int_equal(reply->task_count, 1);
	msg_reply_task(reply, 0, &info);
	return info;
}

static struct task_info ask(struct rig *r, uint64_t task, struct msg_request request)
{
	request.tasks = (struct u64s){ &task, 1 };
	return first_row(client_ask(&r->c, request));
}

static struct task_info show(struct rig *r, uint64_t task) { return ask(r, task, (struct msg_request){ .verb = VERB_TASK_PEEK }); }

static struct task_info move(struct rig *r, uint64_t task)
{
	return ask(r, task, (struct msg_request){ .verb = VERB_TASK_MOVE, .target = span_str("to") });
}

static struct queue_info queue(struct rig *r, const char *name)
{
	struct queue_info info = { .ready = 0 };
	const struct msg_reply *reply = client_ask(&r->c, (struct msg_request){ .verb = VERB_QUEUE_SHOW, .name = span_str(name) });
	if (reply->code == ERR_OK)
		msg_reply_queue(reply, 0, &info);
	return info;
}

static void send_request(struct rig *r, struct msg_request request)
{
	struct msg m = { .kind = FRAME_REQUEST, .request = request };
	m.request.settings = QUEUE_SETTINGS_UNSET;
	client_send(&r->c, &m, 78, span_of(NULL, 0));
}

#define assert_text(span, text) assert_true(span_eq((span), span_str(text)))

static void a_moved_task_keeps_its_payload_and_delay_over_restarts(void **state)
{
	struct rig *r = *state;
	uint64_t task = submit(r, (struct submit_args){ .key = "k", .delay_ms = HOUR_MS, .order_key = "o", .requirements = "n > 1" });
	uint64_t ready_ms = show(r, task).ready_ms;
	world_run(&r->w, 60 * SIM_S);
	uint64_t copy = move(r, task).replaced_by;
	for (int round = 0; round < 3; round++) {
		struct task_info info = show(r, copy);
		assert_int_equal(info.state, TASK_SCHEDULED);
		assert_int_equal(info.ready_ms, ready_ms);
		assert_text(info.queue, "to");
		assert_text(info.key, "k");
		assert_text(info.payload, "\1\1\1\1");
		assert_int_equal(show(r, task).payload.len, 0);
		assert_int_equal(show(r, task).replaced_by, copy);
		assert_int_equal(queue(r, "q").scheduled, 0);
		assert_int_equal(move(r, task).code, ERR_WRONG_STATE);
		if (round == 1)
			checkpoint(r);
		restart(r);
	}
}

static void a_moved_dead_letter_keeps_its_error_through_a_rewrite_of_the_log(void **state)
{
	struct rig *r = *state;
	uint64_t copy = move(r, finished(r, REPORT_FAIL, "it broke")).replaced_by;
	for (int round = 0; round < 3; round++) {
		struct task_info info = show(r, copy);
		assert_int_equal(info.state, TASK_DEAD);
		assert_int_equal(info.code, ERR_TRANSIENT);
		assert_int_equal(info.attempt_count, 1);
		assert_text(info.reason, "it broke");
		assert_text(info.payload, "\1\1\1\1");
		assert_int_equal(queue(r, "q").dead, 0);
		assert_int_equal(queue(r, "to").dead, 1);
		if (round == 1)
			assert_int_equal(client_ask(&r->c, (struct msg_request){ .verb = VERB_COMPACT })->code, ERR_OK);
		restart(r);
	}
}

/* A crash after each number of turns: the tasks are in one queue or the other. */
static void a_crash_in_the_middle_of_a_move_loses_and_doubles_nothing(void **state)
{
	struct rig *r = *state;
	for (uint32_t turns = 0; turns < 12; turns++) {
		uint64_t ids[3] = { submit(r, (struct submit_args){ .count = 3 }) };
		ids[1] = ids[0] + 1;
		ids[2] = ids[0] + 2;
		send_request(r, (struct msg_request){ .verb = VERB_TASK_MOVE, .tasks = { ids, 3 }, .target = span_str("to") });
		for (uint32_t i = 0; i < turns; i++)
			shard_turn_until(r->w.shard, io_now_ns(r->w.io) + SIM_S / 1000);
		restart(r);
		assert_int_equal(queue(r, "q").ready + queue(r, "to").ready, 3 * (turns + 1));
	}
	assert_true(queue(r, "q").ready > 0 && queue(r, "to").ready > 0);
}

static void a_request_handles_a_page_and_keeps_the_order(void **state)
{
	struct rig *r = *state;
	uint64_t ids[1500], first = submit(r, (struct submit_args){ .count = COUNT_OF(ids) });
	for (uint32_t i = 0; i < COUNT_OF(ids); i++)
		ids[i] = first + i;
	const struct msg_reply *reply =
		client_ask(&r->c, (struct msg_request){ .verb = VERB_TASK_MOVE, .tasks = { ids, COUNT_OF(ids) }, .target = span_str("to") });
	assert_int_equal(reply->count, 1000);
	assert_int_equal(reply->task_count, 1000);
	assert_text(show(r, first + COUNT_OF(ids) + 64).payload, "AAAA");
	assert_int_equal(queue(r, "q").ready, 500);
}

static void a_move_that_meets_another_change_is_refused(void **state)
{
	struct rig *r = *state;
	uint64_t dead = finished(r, REPORT_FAIL, "no");
	send_request(r, (struct msg_request){ .verb = VERB_TASK_RETRY, .tasks = { &dead, 1 } });
	send_request(r, (struct msg_request){ .verb = VERB_TASK_MOVE, .tasks = { &dead, 1 }, .target = span_str("to") });
	assert_int_equal(client_expect(&r->c, FRAME_REPLY)->reply.code, ERR_OK);
	assert_int_equal(first_row(&client_expect(&r->c, FRAME_REPLY)->reply).code, ERR_WRONG_STATE);

	send_request(r, (struct msg_request){ .verb = VERB_QUEUE_REMOVE, .name = span_str("to") });
	send_request(r, (struct msg_request){ .verb = VERB_TASK_MOVE, .tasks = { &dead, 1 }, .target = span_str("to") });
	assert_int_equal(client_expect(&r->c, FRAME_REPLY)->reply.code, ERR_OK);
	assert_int_equal(first_row(&client_expect(&r->c, FRAME_REPLY)->reply).code, ERR_NOT_FOUND);

	client_serve(&r->c, "q", 1);
	assert_int_equal(client_expect(&r->c, FRAME_DELIVER)->deliver.items[0].task, dead);
	assert_int_equal(move(r, dead).code, ERR_WRONG_STATE);
}

static void a_corrected_task_replaces_its_dead_letter(void **state)
{
	struct rig *r = *state;
	uint64_t done = finished(r, REPORT_COMPLETE, "fine"), dead = finished(r, REPORT_FAIL, "typo");
	const struct msg_request correction = { .verb = VERB_TASK_RERUN, .has_payload = true, .payload = span_str("new") };
	uint64_t fixed = ask(r, dead, correction).replaced_by;
	uint64_t again = ask(r, done, (struct msg_request){ .verb = VERB_TASK_RERUN }).replaced_by;
	restart(r);
	assert_text(show(r, fixed).payload, "new");
	assert_text(show(r, again).payload, "\1\1\1\1");
	assert_text(show(r, again).key, "fine");
	assert_text(show(r, done).result, "fine");
	assert_int_equal(queue(r, "q").dead, 0);
	assert_int_equal(queue(r, "q").ready, 2);
	assert_int_equal(ask(r, again, (struct msg_request){ .verb = VERB_TASK_RERUN }).code, ERR_WRONG_STATE);
}

static void erased_tasks_show_no_data_after_restarts(void **state)
{
	struct rig *r = *state;
	struct client worker;
	uint64_t tasks[4];
	tasks[0] = finished(r, REPORT_COMPLETE, "result");
	tasks[1] = finished(r, REPORT_FAIL, "error");
	tasks[2] = submit(r, (struct submit_args){ .key = "running" });
	tasks[3] = submit(r, (struct submit_args){ .key = "waiting" });
	client_open(&worker, &r->w, ++r->sessions);
	client_serve(&worker, "q", 1);
	(void)client_expect(&worker, FRAME_DELIVER);
	assert_int_equal(client_ask(&r->c, (struct msg_request){ .verb = VERB_TASK_ERASE, .tasks = { tasks, 4 } })->count, 4);
	assert_int_equal(client_expect(&worker, FRAME_SIGNALS)->signals.items[0].signal, SIGNAL_LEASE_LOST);
	client_free(&worker);
	for (int round = 0; round < 3; round++) {
		for (uint32_t i = 0; i < COUNT_OF(tasks); i++) {
			struct task_info info = show(r, tasks[i]);
			assert_true(info.erased && info.state >= TASK_DONE);
			assert_int_equal(info.payload.len + info.result.len + info.reason.len + info.key.len + info.head.len + info.attempt_count, 0);
			assert_int_equal(ask(r, tasks[i], (struct msg_request){ .verb = VERB_TASK_RERUN }).code, ERR_WRONG_STATE);
		}
		if (round == 1)
			checkpoint(r);
		restart(r);
	}
}

static void only_dead_letters_are_dropped(void **state)
{
	struct rig *r = *state;
	uint64_t tasks[2];
	tasks[0] = finished(r, REPORT_FAIL, "one");
	(void)finished(r, REPORT_FAIL, "two");
	tasks[1] = submit(r, (struct submit_args){ 0 });
	assert_int_equal(client_ask(&r->c, (struct msg_request){ .verb = VERB_DLQ_REMOVE, .tasks = { tasks, 2 } })->count, 1);
	restart(r);
	assert_int_equal(queue(r, "q").dead, 1);
	assert_int_equal(queue(r, "q").ready, 1);
}

static uint64_t submit_unique(struct rig *r)
{
	struct buf head = { NULL, 0, 0 };
	const uint32_t size = 0;
	task_head_encode(&head, &(struct task_head){ .type = span_str("q"), .dedup = DEDUP_UNIQUE, .dedup_key = span_str("k") });
	struct msg m = { .kind = FRAME_SUBMIT };
	m.submit = (struct msg_submit){ .producer = 1, .first_seq = r->seq, .resolved_below = r->seq, .head = buf_span(&head),
					.sizes = { &size, 1 } };
	r->seq++;
	client_send(&r->c, &m, 0, span_of(NULL, 0));
	buf_free(&head);
	return client_expect(&r->c, FRAME_CONFIRMS)->confirms.runs[0].first_task;
}

static void the_rerun_of_a_cancelled_task_takes_its_unique_key(void **state)
{
	struct rig *r = *state;
	uint64_t task = submit_unique(r);
	assert_int_equal(client_ask(&r->c, (struct msg_request){ .verb = VERB_TASK_CANCEL, .tasks = { &task, 1 } })->count, 1);
	uint64_t copy = ask(r, task, (struct msg_request){ .verb = VERB_TASK_RERUN }).replaced_by;
	assert_int_equal(submit_unique(r), copy);
	checkpoint(r);
	restart(r);
	assert_int_equal(submit_unique(r), copy);
}

static void a_correction_does_not_break_an_order_and_a_cancel_names_the_new_id(void **state)
{
	struct rig *r = *state;
	uint64_t task = submit(r, (struct submit_args){ .order_key = "o" });
	const struct msg_request correct = { .verb = VERB_TASK_RERUN, .has_payload = true, .payload = span_str("x") };
	assert_int_equal(ask(r, task, correct).code, ERR_WRONG_STATE);
	assert_int_equal(move(r, task).replaced_by, 2);
	assert_text(client_ask(&r->c, (struct msg_request){ .verb = VERB_TASK_CANCEL, .tasks = { &task, 1 } })->text,
		    "task 1 was moved or replaced, and is now task 2");
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
	const struct CMUnitTest tests[] = {
		TEST(a_moved_task_keeps_its_payload_and_delay_over_restarts),
		TEST(a_moved_dead_letter_keeps_its_error_through_a_rewrite_of_the_log),
		TEST(a_crash_in_the_middle_of_a_move_loses_and_doubles_nothing),
		TEST(a_request_handles_a_page_and_keeps_the_order),
		TEST(a_move_that_meets_another_change_is_refused),
		TEST(a_corrected_task_replaces_its_dead_letter),
		TEST(the_rerun_of_a_cancelled_task_takes_its_unique_key),
		TEST(a_correction_does_not_break_an_order_and_a_cancel_names_the_new_id),
		TEST(erased_tasks_show_no_data_after_restarts),
		TEST(only_dead_letters_are_dropped),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
