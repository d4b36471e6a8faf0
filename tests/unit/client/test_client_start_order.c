/* The order in which a worker asks for Starts and returns tasks, as a broker sees it. */
#include "tests/unit/client_world.h"
#include "wire/msg/later.h"

enum { TOGETHER_MS = 50 };

struct world {
	struct broker *broker;
	struct hlk *client;
	struct log log;
	bool start_alone; /* of the next DELIVER */
};

static void on_batch(struct hlk *c, struct hlk_task *const *tasks, size_t count, void *ctx)
{
	for (size_t i = 0; i < count; i++)
		on_task(c, tasks[i], ctx);
}

static int setup_with(void **state, uint64_t features)
{
	struct world *w = *state = calloc(1, sizeof *w);
	assert_non_null(w);
	w->broker = broker_unix();
	w->client = open_client(w->broker->url);
	welcome_with(w->broker, w->client, false, 60000, features);
	return 0;
}

static int setup(void **state) { return setup_with(state, 0); }

static int setup_isolating(void **state) { return setup_with(state, FEATURE_ISOLATION); }

static int teardown(void **state)
{
	struct world *w = *state;
	hlk_close(w->client, 0);
	broker_free(w->broker);
	free(w);
	return 0;
}

static uint32_t add_entry(struct world *w, uint32_t credit, uint32_t batch_size)
{
	uint32_t entry;
	const struct hlk_serve_options options = { .type = "t.X", .credit = credit, .ctx = &w->log, .task = batch_size ? NULL : on_task,
						   .batch = batch_size ? on_batch : NULL, .batch_size = batch_size,
						   .batch_wait_ms = batch_size ? 10 * PATIENCE_MS : 0 };
	assert_int_equal(hlk_serve(w->client, &options, &entry), HLK_OK);
	hear(w->broker, w->client, FRAME_SERVE);
	return entry;
}

/* One DELIVER with the tasks `first` to `last`. */
static void deliver_run(const struct world *w, uint32_t entry, uint64_t first, uint64_t last, uint32_t attempt, bool awaited)
{
	struct deliver_item items[8];
	struct buf head = { 0 };
	uint32_t count = 0;
	for (uint64_t task = first; task <= last; task++)
		items[count++] = (struct deliver_item){ task, attempt, 0 };

	task_head_encode(&head, &(struct task_head){ .type = span_str("t.X") });
	const struct msg msg = { .kind = FRAME_DELIVER, .deliver = { .entry = entry, .epoch = 1, .head = buf_span(&head), .items = items,
								     .count = count, .start_first = awaited, .await_start = awaited,
								     .start_alone = w->start_alone } };
	say(w->broker, &msg, 0, NULL);
	buf_free(&head);
}

static void answer_start(const struct world *w, uint64_t task, uint32_t attempt)
{
	const struct reported_item item = { .ref = { task, attempt, 1 }, .verb = REPORT_START };
	say(w->broker, &(struct msg){ .kind = FRAME_REPORTED, .reported = { .items = &item, .count = 1 } }, 0, NULL);
}

/* Lets the client do all that it can, and compares the tasks of the reports with this verb. A unix socket has no delay. */
static void expect_reports(const struct world *w, enum report_verb verb, const char *expected)
{
	char tasks[128] = "";
	for (int turn = 0; turn < 4; turn++)
		assert_int_equal(hlk_process(w->client), HLK_OK);

	while (next_frame(w->broker)) {
		const struct msg *m = &w->broker->msg;
		for (uint32_t i = 0; m->kind == FRAME_REPORT && i < m->report.count; i++)
			if (m->report.items[i].verb == verb)
				(void)snprintf(tasks + strlen(tasks), 8, "%u ", (unsigned)m->report.items[i].ref.task);
	}
	assert_string_equal(tasks, expected);
}

static void let_tasks_wait(const struct world *w)
{
	const int64_t until_ms = now_ms() + TOGETHER_MS;
	UNTIL(w->client, now_ms() > until_ms);
}

static void check_starts_one_by_one(struct world *w)
{
	deliver_run(w, add_entry(w, 8, 0), 1, 4, 2, true);
	expect_reports(w, REPORT_START, "1 ");
	let_tasks_wait(w);

	static const char *const next[] = { "2 ", "3 ", "4 ", "" };
	for (uint32_t task = 1; task <= 4; task++) {
		answer_start(w, task, 2);
		expect_reports(w, REPORT_START, next[task - 1]);
		assert_int_equal(w->log.tasks, task);
	}
}

static void on_an_older_broker_redelivered_tasks_start_one_by_one(void **state) { check_starts_one_by_one(*state); }

static void tasks_that_have_lost_a_worker_start_one_by_one(void **state)
{
	struct world *w = *state;
	w->start_alone = true;
	check_starts_one_by_one(w);
}

static void tasks_and_batches_take_turns_to_start(void **state)
{
	struct world *w = *state;
	const uint32_t single = add_entry(w, 8, 0), one = add_entry(w, 8, 2), other = add_entry(w, 8, 2);
	deliver_run(w, single, 1, 2, 2, true);
	deliver_run(w, one, 3, 4, 2, true);
	deliver_run(w, other, 5, 5, 2, true);

	static const uint64_t order[] = { 1, 3, 5, 2, 4 };
	for (uint32_t i = 0; i < COUNT_OF(order); i++) {
		const char expected[] = { (char)('0' + order[i]), ' ', '\0' };
		expect_reports(w, REPORT_START, expected);
		assert_int_equal(w->log.tasks, i);
		answer_start(w, order[i], 2);
	}
}

static void tasks_beyond_the_credit_go_back_last_first(void **state)
{
	struct world *w = *state;
	deliver_run(w, add_entry(w, 1, 0), 1, 4, 1, false);
	expect_reports(w, REPORT_RELEASE, "4 3 2 ");
}

static void tasks_of_a_removed_registration_go_back_last_first(void **state)
{
	struct world *w = *state;
	const uint32_t entry = add_entry(w, 8, 0);
	deliver_run(w, entry, 1, 3, 2, true);
	expect_reports(w, REPORT_START, "1 ");

	assert_int_equal(hlk_unserve(w->client, entry), HLK_OK);
	answer_start(w, 1, 2);
	expect_reports(w, REPORT_RELEASE, "3 2 1 ");
}

static void a_waiting_batch_goes_back_last_first(void **state)
{
	struct world *w = *state;
	const uint32_t entry = add_entry(w, 8, 8);
	deliver_run(w, entry, 1, 3, 1, false);
	expect_reports(w, REPORT_START, "");

	assert_int_equal(hlk_unserve(w->client, entry), HLK_OK);
	expect_reports(w, REPORT_RELEASE, "3 2 1 ");
}

/* A handler that the machine delays counts as slow, and then the next task starts alone. So this takes as many turns as it needs. */
static void check_starts_together(struct world *w, uint32_t attempt)
{
	const uint32_t entry = add_entry(w, 16, 0);
	deliver_run(w, entry, 1, 7, attempt, true);
	w->start_alone = true;
	deliver_run(w, entry, 8, 9, 2, true);
	expect_reports(w, REPORT_START, "1 ");
	let_tasks_wait(w);

	uint32_t count = 1;
	uint64_t task = 1;
	for (; count == 1 && task < 6; task++) {
		answer_start(w, task, attempt);
		hear(w->broker, w->client, FRAME_REPORT);
		count = w->broker->msg.report.count;
	}
	assert_int_equal(task + count - 1, 7);
}

static void first_attempts_that_have_waited_start_together(void **state) { check_starts_together(*state, 1); }

static void so_do_retries_that_have_lost_no_worker(void **state) { check_starts_together(*state, 2); }

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

/* Cancelled would tell a new leader, which knows of no recall, that the task may have run. */
static void a_recalled_task_that_waits_is_released(void **state)
{
	struct world *w = *state;
	deliver_run(w, add_entry(w, 8, 0), 1, 2, 1, true);
	expect_reports(w, REPORT_START, "1 ");

	const struct signal_item recall = { .ref = { 2, 1, 1 }, .signal = SIGNAL_CANCEL, .code = ERR_EXPIRED };
	say(w->broker, &(struct msg){ .kind = FRAME_SIGNALS, .signals = { .items = &recall, .count = 1 } }, 0, NULL);
	expect_reports(w, REPORT_RELEASE, "2 ");
}

static void confirm_cancel(struct hlk *c, struct hlk_task *task, const char *signal, void *ctx)
{
	(void)c, (void)ctx;
	assert_string_equal(signal, "cancel");
	assert_int_equal(hlk_confirm_cancel(task), HLK_OK);
}

/* A program cannot tell a recall from a cancellation. */
static void so_is_one_that_waits_in_the_program(void **state)
{
	struct world *w = *state;
	uint32_t entry;
	const struct hlk_serve_options options = { .type = "t.X", .credit = 8, .ctx = &w->log, .task = on_task, .signal = confirm_cancel,
						   .manual_start = true };
	assert_int_equal(hlk_serve(w->client, &options, &entry), HLK_OK);
	hear(w->broker, w->client, FRAME_SERVE);
	deliver_run(w, entry, 1, 2, 1, false);
	UNTIL(w->client, w->log.tasks == 2);

	struct signal_item item = { .ref = { 2, 1, 1 }, .signal = SIGNAL_CANCEL, .code = ERR_EXPIRED };
	const struct msg signals = { .kind = FRAME_SIGNALS, .signals = { .items = &item, .count = 1 } };
	say(w->broker, &signals, 0, NULL);
	expect_reports(w, REPORT_RELEASE, "2 ");

	item = (struct signal_item){ .ref = { 1, 1, 1 }, .signal = SIGNAL_CANCEL };
	say(w->broker, &signals, 0, NULL);
	expect_reports(w, REPORT_CANCELLED, "1 ");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(on_an_older_broker_redelivered_tasks_start_one_by_one),
		cmocka_unit_test_setup_teardown(tasks_that_have_lost_a_worker_start_one_by_one, setup_isolating, teardown),
		TEST(first_attempts_that_have_waited_start_together),
		cmocka_unit_test_setup_teardown(so_do_retries_that_have_lost_no_worker, setup_isolating, teardown),
		TEST(tasks_and_batches_take_turns_to_start),
		TEST(tasks_beyond_the_credit_go_back_last_first),
		TEST(tasks_of_a_removed_registration_go_back_last_first),
		TEST(a_waiting_batch_goes_back_last_first),
		TEST(a_recalled_task_that_waits_is_released),
		TEST(so_is_one_that_waits_in_the_program),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
