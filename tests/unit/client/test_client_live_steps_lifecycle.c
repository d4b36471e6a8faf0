/* Durable steps beyond the shared cases: hand-overs, keys, the inbox, rounds, and older brokers.
 * Most tests run against a broker and against the mock. */
#include "steps_world.h"

#include "clientlib/client/steps/replay.h"
#include "clientlib/hillock_bridge.h"

static void submit_with(struct hlk_submit_options options)
{
	options.type = w.type;
	options.retention_ms = DAY_MS;
	OK(hlk_submit_wait(w.c, &options, "", 0, PATIENCE_MS, &w.id, NULL));
}

static int fail_for_good(struct hlk_task *task, const char *name)
{
	struct hlk_step step;
	const int code = hlk_step_get(task, name, &step);
	if (code != HLK_STEP_RUN)
		return code;

	note(&w.log, name);
	return hlk_step_fail(task, &step, &(struct hlk_step_failure){ .code = HLK_PERMANENT });
}

static uint64_t submit_child(struct hlk_task *task, const char *name)
{
	uint64_t id;
	OK(hlk_step_submit(task, name, &((struct hlk_submit_options){ .type = w.child_type }), "",
			   0, &id));
	return id;
}

/* ---- a worker that is stopping ---- */

/* Variants 0 to 2 differ in the step that comes after the stop. */
HANDLER(is_stopped_in_a_step)
{
	const struct hlk_submit_options child = { .type = w.child_type };
	struct hlk_step open;
	const bool runs = hlk_step_get(task, "open", &open) == HLK_STEP_RUN;
	if (runs)
		hlk_stop(w.c);

	if (w.variant == 0)
		(void)run(task, "next");
	else if (w.variant == 1)
		noted(hlk_step_submit(task, "next", &child, "", 0, NULL));
	else
		noted(hlk_step_sleep(task, "next", runs ? 900 : 0));

	if (runs)
		OK(hlk_step_put(task, &open, "", 0));
	OK(hlk_complete(task, "", 0));
}

static void a_stopping_worker_stores_its_open_step_and_hands_the_task_over(void **state)
{
	static const char *const afterwards[] = { "next ", "OK ", "OK " };
	(void)state;
	for (w.variant = 0; w.variant < 3; w.variant++) {
		submit(NULL);
		assert_string_equal(work(is_stopped_in_a_step), "SUSPENDED ");
		assert_string_equal(work(is_stopped_in_a_step), afterwards[w.variant]);
		task_is("done 0");
	}
}

static void a_stopping_worker_finishes_an_at_most_once_task(void **state)
{
	(void)state;
	submit_with((struct hlk_submit_options){ .never_again = true });
	assert_string_equal(work(is_stopped_in_a_step), "next ");
	task_is("done 0");
}

/* ---- what operators see ---- */

static void copy_running(const struct hlk_task_row *row, void *ctx)
{
	(void)snprintf(ctx, 64, "%s", row->running_steps);
}

/* A pool thread calls it, too. */
static void await_running(const char *expected)
{
	char running[64] = "";
	struct hlk *other;
	ENSURE(hlk_connect(w.url, PATIENCE_MS, &other, NULL) == HLK_OK);
	for (const int64_t end_ms = now_ms() + PATIENCE_MS; strcmp(running, expected) != 0;)
		ENSURE(now_ms() < end_ms && hlk_run(other, 10) == HLK_OK &&
		       hlk_task_show(other, w.id, copy_running, running) == HLK_OK);
	hlk_close(other, 0);
}

HANDLER(runs_for_long)
{
	struct hlk_step a, b;
	ENSURE(hlk_step_get(task, "a", &a) == HLK_STEP_RUN &&
	       hlk_step_get(task, "b", &b) == HLK_STEP_RUN);
	await_running("a\nb\n");

	ENSURE(hlk_step_put(task, &a, "", 0) == HLK_OK);
	await_running("b\n");

	ENSURE(hlk_step_put(task, &b, "", 0) == HLK_OK);
	await_running("");
	ENSURE(hlk_complete(task, "", 0) == HLK_OK);
}

static void long_steps_are_shown_while_the_handler_blocks(void **state)
{
	(void)state;
	submit(NULL);
	(void)work(runs_for_long);
	task_is("done 0");

	submit(NULL);
	OK(hlk_worker_run_pool(
	    w.c, &((struct hlk_serve_options){ .type = w.type, .task = runs_for_long }), 1, 1));
	task_is("done 0");
}

HANDLER(fails_beside_a_wait)
{
	const struct hlk_step_failure busy = { .code = HLK_TRANSIENT, .retry_after_ms = DAY_MS };
	struct hlk_step step;
	assert_int_equal(hlk_step_get(task, "pay", &step), HLK_STEP_RUN);
	assert_int_equal(hlk_step_receive(task, "go", NULL, HLK_FOREVER, NULL), HLK_SUSPENDED);
	assert_int_equal(hlk_step_fail(task, &step, &busy), HLK_SUSPENDED);
}

static void note_failing(const struct hlk_task_row *row, void *ctx)
{
	note(ctx, row->failing_step);
}

static void a_suspended_task_shows_its_failing_step(void **state)
{
	(void)state;
	submit(NULL);
	(void)work(fails_beside_a_wait);
	OK(hlk_task_show(w.c, w.id, note_failing, &w.log));
	assert_string_equal(w.log.text, "pay ");
}

/* ---- keys and rounds ---- */

/* Variant 1 takes the key before the journal is read. */
HANDLER(loops)
{
	char key[HLK_STEP_KEY_BYTES];
	struct hlk_step carried;
	if (w.variant == 1)
		OK(hlk_step_key(task, "a", key));
	if (hlk_step_carried(task, &carried) == HLK_OK)
		noted(hlk_step_continue_as_new(task, large, LARGE));
	note(&w.log, carried.size == LARGE ? "carried" : "empty");
}

static void a_key_that_is_taken_too_early_cannot_be_used_with_rounds(void **state)
{
	(void)state;
	submit(NULL);
	assert_string_equal(work(loops), "SUSPENDED empty ");
	assert_string_equal(work(loops), "SUSPENDED carried ");
	w.variant = 1;
	assert_string_equal(work(loops), "empty ");
	task_is("dead 1 step \"a\": hlk_step_key was called before the journal was read");

	submit(NULL);
	assert_string_equal(work(loops), "INVALID_INPUT empty ");
	task_is("dead 1 hlk_step_key was called before the journal was read");
}

HANDLER(takes_a_key_first)
{
	char key[HLK_STEP_KEY_BYTES];
	OK(hlk_step_key(task, "charge", key));
	if (run(task, "charge") == HLK_OK && run(task, "pack") == HLK_OK)
		(void)fail_for_good(task, "ship");
}

static void an_early_key_is_refused_only_if_a_reset_has_changed_it(void **state)
{
	(void)state;
	submit(NULL);
	assert_string_equal(work(takes_a_key_first), "charge pack ship ");
	OK(hlk_task_force_retry_from(w.c, w.id, "pack", NULL, NULL));
	assert_string_equal(work(takes_a_key_first), "pack ship ");

	OK(hlk_task_force_retry_from(w.c, w.id, "charge", NULL, NULL));
	assert_string_equal(work(takes_a_key_first), "INVALID_INPUT ");
	task_is("dead 1 step \"charge\": hlk_step_key was called before");
}

HANDLER(keeps_its_task)
{
	char key[HLK_STEP_KEY_BYTES];
	OK(hlk_step_key(task, "a", key));
	OK(hlk_step_compensate(task, false));
	w.log.kept[0] = task;
}

static void a_handler_without_a_step_can_take_a_key_and_keep_its_task(void **state)
{
	(void)state;
	submit(NULL);
	OK(hlk_serve(w.c, &((struct hlk_serve_options){ .type = w.type, .task = keeps_its_task }),
		     NULL));
	UNTIL(w.c, w.log.kept[0]);
	OK(hlk_complete(w.log.kept[0], "", 0));
	OK(hlk_await_wait(w.c, w.id, PATIENCE_MS, &(struct hlk_result){ .task = 0 }));
	task_is("done 0");
}

enum { ROUNDS = 10001 }; /* more than a journal has entries */

HANDLER(counts)
{
	struct hlk_step carried;
	char next[24];
	OK(hlk_step_carried(task, &carried));
	OK(hlk_step_sleep(task, "nap", 0));

	const long done = strtol(carried.data, NULL, 10) + 1;
	(void)snprintf(next, sizeof next, "%ld", done);
	if (done < ROUNDS)
		assert_int_equal(hlk_step_continue_as_new(task, next, strlen(next)), HLK_SUSPENDED);
	else if (noted(hlk_step_receive(task, "go", NULL, 0, NULL)) == HLK_OK)
		OK(hlk_complete(task, "", 0));
}

static void a_message_outlasts_more_rounds_than_a_journal_has_entries(void **state)
{
	(void)state;
	submit(NULL);
	OK(send_text("go", "", NULL));
	OK(hlk_worker_run(w.c, &((struct hlk_serve_options){ .type = w.type, .task = counts }),
			  ROUNDS));
	task_is("done 0");
}

/* ---- the inbox ---- */

/* Notes every message, closes the inbox, and stays open until its child has ended. */
HANDLER(drains)
{
	bool closed = false;
	for (char name[] = "a0"; !closed; name[1]++) {
		struct hlk_step message;
		name[0] = 'r';
		if (hlk_step_receive(task, name, "go", 0, &message) == HLK_OK)
			note(&w.log, message.data);
		name[0] = 'c';
		OK(hlk_step_close_inbox(task, name, &closed));
	}

	const uint64_t child = submit_child(task, "child");
	if (hlk_step_wait(task, "wait", &child, 1, NULL) == HLK_OK)
		OK(hlk_complete(task, "", 0));
}

HANDLER(succeeds)
{
	OK(hlk_complete(task, "", 0));
}

HANDLER(waits_for_ever)
{
	(void)hlk_step_receive(task, "never", "never", -1, NULL);
}

static uint64_t send_with_start(const char *text, const char *key)
{
	submit_with((struct hlk_submit_options){ .unique = "u",
						 .key = key,
						 .topic = "go",
						 .message = text,
						 .message_size = strlen(text) });
	return w.id;
}

static void a_submission_sends_to_the_open_task_or_starts_the_next(void **state)
{
	(void)state;
	const uint64_t first = send_with_start("one", "k");
	assert_int_equal(send_with_start("again", "k"), first);
	assert_int_equal(send_with_start("two", NULL), first);
	assert_string_equal(work(drains), "one two ");

	const uint64_t second = send_with_start("three", NULL);
	assert_int_not_equal(second, first);
	assert_int_equal(send_with_start("four", NULL), second);
	task_is("scheduled 0");

	work_on(w.child_type, succeeds);
	assert_string_equal(work(drains), "one two ");
	assert_string_equal(work(drains), "three four ");
}

static void a_message_for_a_cancelled_run_starts_the_next_one(void **state)
{
	(void)state;
	const uint64_t first = send_with_start("one", NULL);
	assert_string_equal(work(waits_for_ever), "");
	OK(hlk_task_cancel(w.c, first, NULL));
	const uint64_t second = send_with_start("two", NULL);
	assert_int_not_equal(second, first);

	OK(hlk_task_cancel(w.c, second, NULL));
	const uint64_t third = send_with_start("three", NULL);
	assert_true(third > second);
	task_is("scheduled 0");

	work(waits_for_ever);
	assert_string_equal(work(drains), "three ");
}

static _Atomic int confirmed_messages;

/* It stops by itself, in case the worker cannot keep up. */
static void *send_steadily(void *unused)
{
	const struct hlk_message message = { .task = w.id, .topic = "go" };
	struct hlk *sender;
	ENSURE(hlk_connect(w.url, PATIENCE_MS, &sender, NULL) == HLK_OK);
	while (confirmed_messages < 30 && hlk_task_send(sender, &message, NULL) == HLK_OK)
		confirmed_messages++;
	hlk_close(sender, 0);
	return unused;
}

HANDLER(closes_beside_a_sender)
{
	pthread_t sender;
	int received = 0;
	assert_int_equal(pthread_create(&sender, NULL, send_steadily, NULL), 0);
	while (confirmed_messages == 0)
		(void)sched_yield();

	bool closed = false;
	for (int i = 0; !closed; i++) {
		char name[24];
		(void)snprintf(name, sizeof name, "close-%d", i);
		OK(hlk_step_close_inbox(task, name, &closed));
		(void)snprintf(name, sizeof name, "receive-%d", i);
		received += hlk_step_receive(task, name, "go", 0, NULL) == HLK_OK;
	}

	assert_int_equal(pthread_join(sender, NULL), 0);
	assert_int_equal(received, confirmed_messages);
	OK(hlk_complete(task, "", 0));
}

static void every_confirmed_message_is_received_before_the_inbox_closes(void **state)
{
	(void)state;
	submit(NULL);
	(void)work(closes_beside_a_sender);
	task_is("done 0");
}

/* ---- races ---- */

HANDLER(races_many_topics)
{
	enum { TOPICS = 300 };
	static char names[TOPICS][16];
	const char *topics[TOPICS];
	for (int i = 0; i < TOPICS; i++) {
		(void)snprintf(names[i], sizeof names[i], "topic-%d", i);
		topics[i] = names[i];
	}

	struct hlk_step winner;
	const struct hlk_race race = { .topics = topics, .topic_count = TOPICS };
	if (noted(hlk_step_race(task, "race", &race, DAY_MS, &winner)) == HLK_OK)
		note(&w.log, winner.topic);
}

static void a_race_wakes_for_a_topic_that_did_not_fit_into_the_suspension(void **state)
{
	(void)state;
	submit(NULL);
	assert_string_equal(work(races_many_topics), "SUSPENDED ");
	OK(send_text("topic-299", "", NULL));
	assert_string_equal(work(races_many_topics), "OK topic-299 ");
}

static void repair_the_child(void)
{
	OK(hlk_task_retry(w.c, w.fragile_id));
	work_on(w.child_type, fragile);
}

/* Variant 1 compensates for the failure of the winner. */
HANDLER(races_a_child)
{
	const uint64_t child = submit_child(task, "child");
	const struct hlk_race race = { .children = &child, .child_count = 1 };
	struct hlk_step winner;
	if (hlk_step_race(task, "race", &race, HLK_FOREVER, &winner) != HLK_OK)
		return;
	if (noted(hlk_step_result(task, winner.child, NULL)) == HLK_STEP_FAILED && w.variant == 1)
		OK(run(task, "refund"));
}

static void a_redrive_takes_the_repaired_winner_unless_the_parent_has_acted(void **state)
{
	(void)state;
	for (w.variant = 0; w.variant < 2; w.variant++) {
		submit(NULL);
		work_on(w.type, races_a_child);
		work_on(w.child_type, fragile);
		work_on(w.type, races_a_child);
		task_is("dead 1 child");

		retry_fragile(w.variant == 1);
		work_on(w.child_type, fragile);
		OK(hlk_task_retry(w.c, w.id));
		assert_string_equal(work(races_a_child), w.variant == 0 ? "OK " : "STEP_FAILED ");
	}
}

/* ---- cancellation ---- */

/* Variant 0 has a timeout, and variant 1 a failure that a wait beside an open step follows. */
HANDLER(is_cancelled_later)
{
	struct hlk_step open;
	if (w.variant == 0)
		assert_int_equal(hlk_step_receive(task, "early", NULL, 0, NULL), HLK_TIMEOUT);
	else
		assert_int_equal(fail_for_good(task, "ship"), HLK_STEP_FAILED);

	assert_int_equal(hlk_step_get(task, "open", &open), HLK_STEP_RUN);
	OK(hlk_step_sleep(task, "nap", 0));
	struct hlk *other = live_client(w.url);
	OK(hlk_task_cancel(other, w.id, ""));
	hlk_close(other, 0);

	OK(hlk_step_put(task, &open, "", 0));
	(void)run(task, "next");
}

static void only_a_cancellation_after_a_failure_makes_a_dead_letter(void **state)
{
	(void)state;
	submit(NULL);
	assert_string_equal(work(is_cancelled_later), "CANCELLED ");
	task_is("cancelled");

	w.variant = 1;
	submit(NULL);
	assert_string_equal(work(is_cancelled_later), "ship CANCELLED ");
	task_is("dead 1 step \"next\": the task was cancelled here after the function had caught a failure");
}

/* Variant 0 fails in the middle of the charge, and the worker of variant 1 is stopping. */
HANDLER(is_cut_off)
{
	struct hlk_step step;
	if (w.variant == 1)
		hlk_stop(w.c);
	OK(hlk_step_compensate(task, false));

	if (w.variant == 0 && hlk_step_get(task, "charge", &step) == HLK_STEP_RUN)
		OK(hlk_fail(task, HLK_TRANSIENT, 0, "crashed", 0));
	else if (run(task, "charge") == HLK_OK)
		(void)run(task, "ship");
}

static void a_step_that_was_cut_off_runs_despite_a_cancellation_and_a_hand_over(void **state)
{
	static const char *const logs[] = { "", "SUSPENDED ", "charge CANCELLED " };
	(void)state;
	submit(NULL);
	for (w.variant = 0; w.variant < 3; w.variant++) {
		assert_string_equal(work(is_cut_off), logs[w.variant]);
		if (w.variant == 0)
			OK(hlk_task_cancel(w.c, w.id, ""));
	}
	task_is("cancelled");
}

/* Fails the first attempt outside of a step, and returns true then. */
static bool crashes_at_first(struct hlk_task *task)
{
	struct hlk_step carried;
	OK(hlk_step_carried(task, &carried));
	if (hlk_task_info(task)->attempt > 1)
		return false;

	OK(hlk_fail(task, HLK_TRANSIENT, 0, "crashed", 0));
	return true;
}

/* Variant 0 marks its compensation, variant 1 does not, and variant 2 has caught a failure. */
HANDLER(is_cut_off_at_a_child)
{
	if (w.variant == 0)
		OK(hlk_step_compensate(task, false));
	if (w.variant == 2)
		assert_int_equal(fail_for_good(task, "ship"), HLK_STEP_FAILED);
	if (crashes_at_first(task))
		return;

	w.fragile_id = submit_child(task, "child");
	OK(hlk_release(task, DAY_MS));
}

static void an_unmarked_child_that_was_cut_off_is_no_compensation(void **state)
{
	(void)state;
	for (w.variant = 0; w.variant < 3; w.variant++) {
		submit(NULL);
		(void)work(is_cut_off_at_a_child);
		OK(hlk_task_cancel(w.c, w.id, ""));
		(void)work(is_cut_off_at_a_child);

		OK(hlk_task_cancel_tree(w.c, w.id, "", NULL));
		w.id = w.fragile_id;
		task_is("cancelled");
	}
}

HANDLER(goes_on_after_a_refused_round)
{
	OK(hlk_step_compensate(task, false));
	if (!crashes_at_first(task) && hlk_step_continue_as_new(task, "", 0) == HLK_CANCELLED)
		(void)run(task, "ship");
}

static void a_step_that_follows_a_cancellation_was_not_cut_off(void **state)
{
	(void)state;
	submit(NULL);
	(void)work(goes_on_after_a_refused_round);
	OK(hlk_task_cancel(w.c, w.id, ""));
	assert_string_equal(work(goes_on_after_a_refused_round), "CANCELLED ");
}

HANDLER(is_refused_two_rounds)
{
	if (crashes_at_first(task))
		return;
	noted(hlk_step_continue_as_new(task, "", 0));
	noted(hlk_step_continue_as_new(task, "", 0));
}

static void a_refused_round_is_refused_again(void **state)
{
	(void)state;
	submit(NULL);
	(void)work(is_refused_two_rounds);
	OK(hlk_task_cancel(w.c, w.id, ""));
	assert_string_equal(work(is_refused_two_rounds), "CANCELLED CANCELLED ");
	task_is("cancelled");
}

/* Variant 0 is quick, and variant 2 submits a child. */
HANDLER(pauses_between_steps)
{
	const struct hlk_submit_options child = { .type = w.child_type };
	const uint64_t began_ms = (uint64_t)client_clock_ms();
	OK(run(task, "first"));
	assert_true(task->steps->replied_ms >= began_ms);

	struct hlk *other = live_client(w.url);
	OK(hlk_task_cancel(other, w.id, ""));
	hlk_close(other, 0);
	task->steps->replied_ms = replay_now_ms(task->steps) - (w.variant == 0 ? 0 : 2000);

	if (w.variant == 2)
		noted(hlk_step_submit(task, "second", &child, "", 0, NULL));
	else
		(void)run(task, "second");
}

static void only_a_handler_that_was_slow_between_steps_asks_for_a_cancellation(void **state)
{
	(void)state;
	for (w.variant = 0; w.variant < 3; w.variant++) {
		submit(NULL);
		assert_string_equal(work(pauses_between_steps),
				    w.variant == 0 ? "first second " : "first CANCELLED ");
	}
}

/* The other libraries can put a step off without counting the attempt. */
static void a_delay_counts_although_the_attempt_does_not(void **state)
{
	const struct step listed = { .e = { .kind = STEP_RUN, .state = TASK_SCHEDULED },
				     .name = span_str("pay") };
	struct step delayed = listed;
	struct journal j = { .written = 0 };
	(void)state;
	delayed.e.code = ERR_TRANSIENT;
	delayed.e.ref = DAY_MS;

	journal_add(&j, &listed, 0);
	journal_add(&j, &delayed, 0);
	journal_add(&j, &listed, 0);
	assert_int_equal(journal_step(&j, listed.name)->history.ref, DAY_MS);
	journal_free(&j);
}

HANDLER(compensates_twice)
{
	if (run(task, "charge") == HLK_OK && fail_for_good(task, "ship") == HLK_STEP_FAILED)
		OK(run(task, "refund"));
}

static void a_reset_of_the_compensation_keeps_the_failure_before_it(void **state)
{
	(void)state;
	submit(NULL);
	assert_string_equal(work(compensates_twice), "charge ship refund ");
	OK(hlk_task_force_retry_from(w.c, w.id, "refund", NULL, NULL));
	assert_string_equal(work(compensates_twice), "refund ");
}

/* ---- arguments ---- */

/* Variant 1 passes arguments that a new step would refuse. */
HANDLER(changes_its_arguments)
{
	const char *const topic = w.variant ? "" : "go";
	const struct hlk_race race = { .topics = &topic, .topic_count = 1 };
	const struct hlk_submit_options options = { .type = w.child_type,
						    .unique = w.variant ? "u" : NULL };
	noted(hlk_step_receive(task, "receive", topic, -w.variant, NULL));
	noted(hlk_step_race(task, "race", &race, -w.variant, NULL));
	noted(hlk_step_submit(task, "child", &options, "", 0, NULL));
	OK(hlk_release(task, 0));
}

static void the_arguments_of_a_finished_step_do_not_matter(void **state)
{
	(void)state;
	submit(NULL);
	for (w.variant = 0; w.variant < 2; w.variant++)
		assert_string_equal(work(changes_its_arguments), "TIMEOUT TIMEOUT OK ");
}

HANDLER(misuses)
{
	const uint64_t stranger = 1;
	const struct hlk_submit_options sends = { .type = "t", .topic = "go" };
	struct hlk_step step;
	if (w.variant == 0)
		(void)hlk_step_race(task, "a", &(struct hlk_race){ .topic_count = 0 }, 0, NULL);
	if (w.variant == 1)
		(void)hlk_step_race(task, "a", &(struct hlk_race){ NULL, 0, &stranger, 1 }, 0,
				    NULL);
	if (w.variant == 2)
		(void)hlk_step_submit(task, "a", &sends, "", 0, NULL);
	if (w.variant == 3)
		assert_int_equal(hlk_step_get(task, "a", &step), HLK_STEP_RUN);
	if (w.variant == 4)
		OK(hlk_step_close_inbox(task, "a", NULL));
	if (w.variant == 5)
		OK(hlk_yield(task, "item", 4));
	if (w.variant == 6)
		OK(run(task, "continue_as_new"));
	(void)hlk_step_continue_as_new(task, "", 0);
}

static void misuse_makes_a_dead_letter_that_names_the_cause(void **state)
{
	static const char *const reasons[] = {
		"dead 1 step \"a\": a race needs at least one",
		"dead 1 step \"a\": it can wait only for",
		"dead 1 step \"a\": a child cannot have",
		"dead 1 step \"a\": it is still open",
		"dead 1 a task that has closed its inbox cannot continue",
		"dead 1 a new round cannot follow hlk_yield",
		"dead 1 step \"continue_as_new\": a new round needs this name",
	};
	(void)state;
	for (w.variant = 0; w.variant < (int)COUNT_OF(reasons); w.variant++) {
		submit(NULL);
		(void)work(misuses);
		task_is(reasons[w.variant]);
	}
}

/* ---- a broker of version 0.4.0 ---- */

static void pretend_an_old_broker(void)
{
	w.c->session.features &= ~(uint64_t)FEATURE_STEPS_2;
}

HANDLER(needs_a_new_broker)
{
	const char *const topic = "go";
	struct hlk_step carried;
	OK(hlk_step_carried(task, &carried));
	if (w.variant == 0)
		noted(hlk_step_race(task, "a", &(struct hlk_race){ &topic, 1, NULL, 0 }, 0, NULL));
	else if (w.variant == 1)
		noted(hlk_step_close_inbox(task, "a", NULL));
	else
		noted(hlk_step_continue_as_new(task, "", 0));
}

static void an_old_broker_has_no_races_inboxes_to_close_or_rounds(void **state)
{
	static const char *const reasons[] = {
		"dead 1 step \"a\": a race needs a broker of version 0.5.0",
		"dead 1 step \"a\": closing the inbox needs a broker of version 0.5.0",
		"dead 1 a new round needs a broker of version 0.5.0",
	};
	(void)state;
	pretend_an_old_broker();
	for (w.variant = 0; w.variant < (int)COUNT_OF(reasons); w.variant++) {
		submit(NULL);
		assert_string_equal(work(needs_a_new_broker), "UNSUPPORTED ");
		task_is(reasons[w.variant]);
	}
}

HANDLER(waits_late)
{
	const uint64_t child = submit_child(task, "child");
	if (hlk_step_receive(task, "go", NULL, HLK_FOREVER, NULL) == HLK_OK)
		noted(hlk_step_wait(task, "wait", &child, 1, NULL));
}

static void with_an_old_broker_the_first_end_of_a_child_decides(void **state)
{
	(void)state;
	for (int is_old = 0; is_old < 2; is_old++) {
		if (is_old)
			pretend_an_old_broker();
		submit(NULL);
		work_on(w.type, waits_late);
		work_on(w.child_type, fragile);
		repair_the_child();
		OK(send_text("go", "", NULL));
		assert_string_equal(work(waits_late), is_old ? "STEP_FAILED " : "OK ");
	}
}

/* ---- bridges ---- */

static void take_forwarded(struct hlk *c, struct hlk_task *task, void *ctx)
{
	(void)c;
	*(uint64_t *)ctx = hlk_task_info(task)->id;
	OK(hlk_complete(task, "", 0));
}

static void a_bridge_forwards_a_task_without_sending_its_message_again(void **state)
{
	const char *const type = w.type;
	struct live below;
	struct hlk_bridge *bridge;
	uint64_t copy = 0, unread;
	(void)state;
	live_start(&below, "");
	struct hlk *worker = live_client(below.url);
	const struct hlk_bridge_options options = { .from = live_client(below.url),
						    .to = live_client(w.url),
						    .tasks = &type,
						    .task_count = 1 };
	OK(hlk_serve(
	    worker,
	    &((struct hlk_serve_options){ .type = type, .task = take_forwarded, .ctx = &copy }),
	    NULL));
	OK(hlk_bridge_open(&options, &bridge, NULL));

	(void)send_with_start("one", NULL);
	UNTIL(worker, hlk_bridge_run(bridge, 5) == HLK_OK && copy != 0);
	OK(hlk_task_unread(worker, copy, &unread));
	assert_int_equal(unread, 0);
	OK(hlk_task_unread(w.c, w.id, &unread));
	assert_int_equal(unread, 1);

	hlk_bridge_close(bridge);
	hlk_close(options.from, 0);
	hlk_close(options.to, 0);
	hlk_close(worker, 0);
	live_kill(&below);
}

HANDLER(reads_its_version)
{
	uint32_t version;
	OK(hlk_step_version(task, &version));
	assert_int_equal(version, 2);
	OK(w.variant == 0 ? hlk_release(task, 0) : hlk_complete(task, "", 0));
}

static void a_run_keeps_the_version_that_has_begun_it(void **state)
{
	(void)state;
	submit(NULL);
	for (w.variant = 0; w.variant < 2; w.variant++) {
		const struct hlk_serve_options options = { .type = w.type, .task = reads_its_version, .version = 2 + (uint32_t)w.variant };
		OK(hlk_worker_run(w.c, &options, 1));
	}
	task_is("done");
}

int main(void)
{
	static char mock[] = "mock://";
	static struct live real;
	const struct CMUnitTest tests[] = {
		ON_BOTH(a_stopping_worker_stores_its_open_step_and_hands_the_task_over),
		ON_BOTH(a_run_keeps_the_version_that_has_begun_it),
		ON_BOTH(a_stopping_worker_finishes_an_at_most_once_task),
		STEPS_TEST(long_steps_are_shown_while_the_handler_blocks, real.url),
		ON_BOTH(a_suspended_task_shows_its_failing_step),
		ON_BOTH(a_key_that_is_taken_too_early_cannot_be_used_with_rounds),
		ON_BOTH(an_early_key_is_refused_only_if_a_reset_has_changed_it),
		ON_BOTH(a_handler_without_a_step_can_take_a_key_and_keep_its_task),
		STEPS_TEST(a_message_outlasts_more_rounds_than_a_journal_has_entries, mock),
		ON_BOTH(a_submission_sends_to_the_open_task_or_starts_the_next),
		ON_BOTH(a_message_for_a_cancelled_run_starts_the_next_one),
		STEPS_TEST(every_confirmed_message_is_received_before_the_inbox_closes, real.url),
		ON_BOTH(a_race_wakes_for_a_topic_that_did_not_fit_into_the_suspension),
		ON_BOTH(a_redrive_takes_the_repaired_winner_unless_the_parent_has_acted),
		STEPS_TEST(only_a_cancellation_after_a_failure_makes_a_dead_letter, real.url),
		ON_BOTH(a_step_that_was_cut_off_runs_despite_a_cancellation_and_a_hand_over),
		ON_BOTH(an_unmarked_child_that_was_cut_off_is_no_compensation),
		ON_BOTH(a_step_that_follows_a_cancellation_was_not_cut_off),
		ON_BOTH(a_refused_round_is_refused_again),
		STEPS_TEST(only_a_handler_that_was_slow_between_steps_asks_for_a_cancellation,
			   real.url),
		cmocka_unit_test(a_delay_counts_although_the_attempt_does_not),
		ON_BOTH(a_reset_of_the_compensation_keeps_the_failure_before_it),
		ON_BOTH(the_arguments_of_a_finished_step_do_not_matter),
		ON_BOTH(misuse_makes_a_dead_letter_that_names_the_cause),
		STEPS_TEST(an_old_broker_has_no_races_inboxes_to_close_or_rounds, mock),
		ON_BOTH(with_an_old_broker_the_first_end_of_a_child_decides),
		STEPS_TEST(a_bridge_forwards_a_task_without_sending_its_message_again, real.url),
	};
	live_start(&real, "");
	int failed = cmocka_run_group_tests(tests, NULL, NULL);
	live_kill(&real);
	return failed;
}
