/* The rules of durable steps. Most tests run against a broker and against the mock. */
#include "steps_world.h"

/* ---- replay ---- */

HANDLER(changing)
{
	if (w.variant == 1)
		OK(run(task, "new"));
	OK(run(task, "a"));
	if (w.variant == 0)
		OK(run(task, "old"));
	OK(w.variant == 0 ? hlk_fail(task, HLK_TRANSIENT, 0, "again", 0)
			  : hlk_complete(task, "", 0));
}

static void changed_code_finds_its_steps_by_name(void **state)
{
	(void)state;
	submit(NULL);
	assert_string_equal(work(changing), "a old ");
	w.variant = 1;
	assert_string_equal(work(changing), "new ");
	task_is("done 0");
}

HANDLER(large_values)
{
	struct hlk_step step;
	for (int i = 0; i < 8; i++) { /* the inline ones fill more than one page */
		const char name[] = { (char)('a' + i), 0 };
		const size_t size = i == 0 ? LARGE : 200 << 10;
		if (hlk_step_get(task, name, &step) == HLK_STEP_RUN) {
			note(&w.log, name);
			OK(hlk_step_put(task, &step, large, size));
		}
		assert_int_equal(strlen(step.data), size);
		assert_memory_equal(step.data, large, step.size);
	}
	if (noted(hlk_step_receive(task, "go", NULL, HLK_FOREVER, &step)) != HLK_OK)
		return;
	assert_int_equal(step.size, LARGE);
	assert_memory_equal(step.data, large, LARGE);
	OK(hlk_complete(task, "", 0));
}

static void large_values_and_messages_come_back_whole(void **state)
{
	(void)state;
	submit(NULL);
	assert_string_equal(work(large_values), "a b c d e f g h SUSPENDED ");
	OK(hlk_task_send(
	    w.c,
	    &((struct hlk_message){ .task = w.id, .topic = "go", .data = large, .size = LARGE }),
	    NULL));
	assert_string_equal(work(large_values), "OK ");
}

HANDLER(ignores_the_suspension)
{
	assert_int_equal(hlk_step_receive(task, "go", NULL, DAY_MS, NULL), HLK_SUSPENDED);
	assert_int_equal(run(task, "later"), HLK_SUSPENDED);
	assert_int_equal(hlk_step_sleep(task, "nap", 0), HLK_SUSPENDED);
	OK(w.variant == 2 ? hlk_fail(task, HLK_PERMANENT, 0, "no", -1)
			  : hlk_complete(task, large, w.variant ? LARGE : 1));
}

static void a_handler_that_ignores_its_suspension_changes_nothing(void **state)
{
	(void)state;
	for (w.variant = 0; w.variant < 3; w.variant++) {
		submit(NULL);
		assert_string_equal(work(ignores_the_suspension), "SUSPENDED ");
		task_is("scheduled 0");
	}
}

/* The message arrives after the wait has looked, and the worker reads it when it stores the open
 * step. */
HANDLER(waits_beside_an_open_step)
{
	struct hlk_step open;
	const bool runs = hlk_step_get(task, "open", &open) == HLK_STEP_RUN;
	noted(hlk_step_receive(task, "go", NULL, HLK_FOREVER, NULL));
	if (runs) {
		OK(send_text("go", "", NULL));
		noted(hlk_step_put(task, &open, "x", 1));
	}
	OK(hlk_complete(task, open.data, open.size));
}

static void an_open_step_is_stored_after_a_suspension_and_no_wake_up_is_lost(void **state)
{
	(void)state;
	submit(NULL);
	assert_string_equal(work(waits_beside_an_open_step), "SUSPENDED OK ");
	assert_string_equal(work(waits_beside_an_open_step), "OK ");
	task_is("done 0");
}

/* ---- messages ---- */

HANDLER(reminds)
{
	struct hlk_step answer;
	if (noted(hlk_step_receive(task, "first", "answer", 0, &answer)) == HLK_OK)
		note(&w.log, answer.data);
	if (run(task, "remind") != HLK_OK ||
	    noted(hlk_step_receive(task, "second", "answer", DAY_MS, &answer)) != HLK_OK)
		return;
	note(&w.log, answer.data);
	OK(hlk_complete(task, "", 0));
}

static void a_timeout_is_stored_and_only_the_right_topic_wakes_the_task(void **state)
{
	(void)state;
	submit(NULL);
	assert_string_equal(work(reminds), "TIMEOUT remind SUSPENDED ");
	OK(send_text("answers", "no", NULL));
	task_is("scheduled 0");
	OK(send_text("answer", "yes", NULL));
	assert_string_equal(work(reminds), "TIMEOUT OK yes ");
	assert_int_equal(send_text("answer", "late", NULL), HLK_WRONG_STATE);
}

static void early_messages_are_kept_in_order_and_once_for_each_key(void **state)
{
	struct hlk_message by_key = {
		.type = w.type, .task_key = "order-1", .topic = "answer", .data = "two", .size = 3
	};
	uint64_t id = 0;
	(void)state;
	assert_int_equal(hlk_task_send(w.c, &by_key, &id), HLK_NOT_FOUND);
	submit("order-1");
	OK(send_text("answer", "one", "click"));
	OK(send_text("answer", "again", "click"));
	assert_string_equal(work(reminds), "OK one remind SUSPENDED ");
	OK(hlk_task_send(w.c, &by_key, &id));
	assert_int_equal(id, w.id);
	assert_string_equal(work(reminds), "OK one OK two ");
	by_key.task = w.id;
	assert_int_equal(hlk_task_send(w.c, &by_key, NULL), HLK_INVALID_INPUT);
	assert_int_equal(send_text("a\nb", "", NULL), HLK_INVALID_INPUT);
}

/* ---- failures ---- */

/* Variant 0 compensates, variant 1 has a parallel step, and variant 2 succeeds. */
HANDLER(failing)
{
	const struct hlk_step_failure busy = {
		.code = HLK_TRANSIENT, .text = "busy", .max_attempts = 3, .backoff_min_ms = 1
	};
	struct hlk_step step, beside;
	const bool parallel =
	    w.variant == 1 && hlk_step_get(task, "beside", &beside) == HLK_STEP_RUN;
	int code = hlk_step_get(task, "pay", &step);
	while (code == HLK_STEP_RUN) {
		note(&w.log, (const char[]){ (char)('0' + step.attempt), 0 });
		code =
		    w.variant == 2
			? hlk_step_put(task, &step, "", 0)
			: hlk_step_fail(task, &step,
					parallel ? &(struct hlk_step_failure){ HLK_SECURITY, "busy",
									       0, 0, 0, 0 }
						 : &busy);
	}
	if (parallel)
		OK(hlk_step_put(task, &beside, "", 0));
	if (code == HLK_OK)
		OK(hlk_complete(task, "", 0));
	if (code != HLK_STEP_FAILED)
		return;
	assert_string_equal(step.data, "busy");
	note(&w.log, hlk_error_name(step.code));
	if (w.variant == 0)
		OK(run(task, "refund"));
}

static void a_final_failure_that_was_compensated_stays_after_a_redrive(void **state)
{
	(void)state;
	submit(NULL);
	for (int i = 0; i < (w.c->mock ? 3 : 1); i++) /* the mock suspends for the shortest delay */
		work_on(w.type, failing);
	assert_string_equal(w.log.text, "1 2 3 TRANSIENT refund ");
	task_is("dead 1 step \"pay\" failed in attempt 3 (TRANSIENT): busy");
	OK(hlk_task_retry(w.c, w.id));
	w.variant = 2;
	assert_string_equal(work(failing), "TRANSIENT ");
}

HANDLER(declined)
{
	struct hlk_step step;
	OK(run(task, "a"));
	if (noted(hlk_step_get(task, "pay", &step)) == HLK_STEP_RUN && step.attempt == 1)
		noted(hlk_step_fail(task, &step,
				    &(struct hlk_step_failure){ .code = HLK_INVALID_INPUT }));
}

static void a_redrive_runs_the_failed_step_again(void **state)
{
	(void)state;
	submit(NULL);
	assert_string_equal(work(declined), "a STEP_RUN STEP_FAILED ");
	task_is("dead 1");
	OK(hlk_task_retry(w.c, w.id));
	assert_string_equal(work(declined), "STEP_RUN STEP_FAILED ");
}

static void a_redrive_runs_the_failed_step_again_despite_a_parallel_one(void **state)
{
	(void)state;
	submit(NULL);
	w.variant = 1;
	assert_string_equal(work(failing), "1 SECURITY ");
	task_is("dead 1");
	OK(hlk_task_retry(w.c, w.id));
	w.variant = 2;
	assert_string_equal(work(failing), "1 ");
	task_is("done");
}

HANDLER(misuses)
{
	struct hlk_step step;
	const uint64_t stranger = 1;
	OK(run(task, "a"));
	switch (w.variant) {
	case 0:
		(void)run(task, "a");
		break;
	case 1:
		(void)hlk_step_sleep(task, "", 1);
		break;
	case 2:
		(void)hlk_step_put(task, &(struct hlk_step){ .name = "a" }, "", 0);
		break;
	case 3:
		(void)hlk_step_submit(task, "b",
				      &(struct hlk_submit_options){ .type = "t", .key = "k" }, "",
				      0, NULL);
		break;
	case 4:
		(void)hlk_step_wait(task, "b", &stranger, 1, NULL);
		break;
	case 5:
		(void)hlk_step_wait_any(task, "b", NULL, 0, NULL);
		break;
	case 6:
		(void)hlk_step_result(task, stranger, &step);
		break;
	case 7:
		(void)hlk_step_receive(task, "b", "", 1, NULL);
		break;
	case 8:
		(void)hlk_step_get(task, "b", &step);
		(void)hlk_step_fail(task, &step, &(struct hlk_step_failure){ .code = HLK_OK });
		break;
	default:
		return;
	}
	assert_int_equal(run(task, "later"), HLK_INVALID_INPUT);
	OK(hlk_fail(task, HLK_TRANSIENT, 0, "overruled", 0));
}

HANDLER(changed_kind)
{
	(void)hlk_step_sleep(task, "a", 1);
}

static void misuse_makes_a_dead_letter_that_names_the_step(void **state)
{
	static const char *const reasons[] = {
		"dead 1 step \"a\": the name is used twice",
		"dead 1 step \"\": the name of a step must",
		"dead 1 step \"a\": it is not open",
		"dead 1 step \"b\": a child cannot have",
		"dead 1 step \"b\": it can wait only for",
		"dead 1 step \"b\": a wait for the first",
		"dead 1 task 1 is not a child",
		"dead 1 step \"b\": a topic must",
		"dead 1 step \"b\": 0 is not a failure class",
		"dead 1 the handler used steps, and returned without settling",
	};
	(void)state;
	for (w.variant = 0; w.variant < (int)COUNT_OF(reasons); w.variant++) {
		submit(NULL);
		(void)work(misuses);
		task_is(reasons[w.variant]);
	}
	OK(hlk_task_retry(w.c, w.id));
	(void)work(changed_kind);
	task_is("dead 1 step \"a\": its kind has changed from run to sleep");
}

HANDLER(fills_the_journal)
{
	struct hlk_step step;
	char name[16];
	for (int i = 0, code = HLK_OK; code == HLK_OK; i++) {
		(void)snprintf(name, sizeof name, "s%d", i);
		assert_int_equal(hlk_step_get(task, name, &step), HLK_STEP_RUN);
		code = hlk_step_put(task, &step, large, 250 << 10);
	}
}

static void a_full_journal_makes_a_dead_letter(void **state)
{
	(void)state;
	submit(NULL);
	(void)work(fills_the_journal);
	task_is("dead 1 step \"s65\": a task can have at most");
}

/* ---- children ---- */

HANDLER(child)
{
	const char what = *(const char *)hlk_task_info(task)->payload;
	assert_int_equal(hlk_task_info(task)->parent, w.id);
	OK(what == '!' ? hlk_fail(task, HLK_PERMANENT, 0, "broken", -1)
		       : hlk_complete(task, large, what == 'L' ? LARGE : 1));
}

/* The second child has the highest priority, and the third one fails. */
HANDLER(parent)
{
	uint64_t ids[4], first;
	struct hlk_step step;
	for (int i = 0; i < 3; i++) {
		const struct hlk_submit_options options = { .type = w.child_type,
							    .priority = i == 1 ? 32 : 0,
							    .retention_ms = DAY_MS };
		OK(hlk_step_submit(task, (const char[]){ (char)('a' + i), 0 }, &options, &"sL!"[i],
				   1, &ids[i]));
	}
	if (noted(hlk_step_wait_any(task, "any", ids, 3, &first)) != HLK_OK)
		return;
	assert_int_equal(first, ids[1]);
	OK(hlk_step_result(task, first, &step));
	assert_int_equal(strlen(step.data), LARGE);
	ids[3] = ids[0];
	if (noted(hlk_step_wait(task, "all", ids, 4, &step)) != HLK_STEP_FAILED)
		return;
	assert_true(step.child == ids[2] && step.code == HLK_PERMANENT);
	assert_string_equal(step.data, "broken");
	noted(hlk_step_wait(task, "good", ids, 2, NULL));
	OK(hlk_step_result(task, ids[0], &step));
	OK(hlk_complete(task, step.data, step.size));
}

static void count_row(const struct hlk_task_row *row, void *ctx)
{
	*(int *)ctx += row->task != w.id;
}

static void a_parent_waits_for_the_first_child_and_then_for_all(void **state)
{
	int children = 0;
	(void)state;
	submit(NULL);
	assert_string_equal(work(parent), "SUSPENDED ");
	work_on(w.child_type, child);
	assert_string_equal(work(parent), "OK SUSPENDED ");
	work_on(w.child_type, child);
	task_is("scheduled 0");
	work_on(w.child_type, child);
	assert_string_equal(work(parent), "OK STEP_FAILED OK ");
	task_is("done 0");
	OK(hlk_task_tree(w.c, w.id, 100, count_row, &children));
	assert_int_equal(children, 3);
}

/* Variant 1 compensates for the failure of its child. */
HANDLER(parent_of_fragile)
{
	const struct hlk_submit_options options = { .type = w.child_type };
	struct hlk_step step;
	uint64_t id;
	OK(hlk_step_submit(task, "child", &options, "", 0, &id));
	const int code = noted(hlk_step_wait(task, "all", &id, 1, NULL));
	if (code == HLK_STEP_FAILED && w.variant == 1)
		OK(run(task, "refund"));
	if (code != HLK_OK)
		return;
	OK(hlk_step_result(task, id, &step));
	note(&w.log, step.data);
	OK(hlk_complete(task, "", 0));
}

static void a_redrive_takes_a_repaired_child_unless_the_parent_has_acted(void **state)
{
	(void)state;
	for (w.variant = 0; w.variant < 2; w.variant++) {
		submit(NULL);
		assert_string_equal(work(parent_of_fragile), "SUSPENDED ");
		work_on(w.child_type, fragile);
		work_on(w.type, parent_of_fragile);
		task_is("dead 1 child");
		retry_fragile(w.variant == 1);
		work_on(w.child_type, fragile);
		OK(hlk_task_retry(w.c, w.id));
		assert_string_equal(work(parent_of_fragile),
				    w.variant == 0 ? "OK whole " : "STEP_FAILED ");
	}
}

/* ---- cancellation ---- */

static void cancel_from_outside(void)
{
	struct hlk *other = live_client(w.url);
	OK(hlk_task_cancel(other, w.id, ""));
	hlk_close(other, 0);
}

/* Variant 1 is cancelled while its first step runs, and variant 2 before that. */
HANDLER(compensates)
{
	struct hlk_step step;
	if (w.variant == 2)
		cancel_from_outside();
	if (hlk_step_get(task, "charge", &step) == HLK_STEP_RUN) {
		if (w.variant == 1)
			cancel_from_outside();
		OK(hlk_step_put(task, &step, "", 0));
	}
	if (noted(w.c->mock ? hlk_step_receive(task, "rest", NULL, DAY_MS, NULL)
			    : hlk_step_sleep(task, "rest", DAY_MS)) != HLK_CANCELLED)
		return;
	if (run(task, "refund") == HLK_OK &&
	    noted(hlk_step_receive(task, "refunded", NULL, DAY_MS, NULL)) == HLK_OK)
		assert_false(hlk_task_cancelled(task));
}

static void a_cancellation_wakes_the_task_and_its_compensation_can_wait(void **state)
{
	(void)state;
	submit(NULL);
	assert_string_equal(work(compensates), "SUSPENDED ");
	OK(hlk_task_cancel(w.c, w.id, ""));
	assert_string_equal(work(compensates), "CANCELLED refund SUSPENDED ");
	OK(send_text("refunded", "", NULL));
	assert_string_equal(work(compensates), "CANCELLED OK ");
	task_is("cancelled 0");
}

static void a_cancellation_lets_the_running_step_finish(void **state)
{
	(void)state;
	submit(NULL);
	w.variant = 1;
	assert_string_equal(work(compensates), "CANCELLED refund SUSPENDED ");
	OK(hlk_task_interrupt(w.c, w.id, ""));
	task_is("cancelled 0");
	submit(NULL);
	w.variant = 2;
	assert_string_equal(work(compensates), "CANCELLED CANCELLED ");
	task_is("cancelled 0");
}

/* ---- time ---- */

HANDLER(naps)
{
	const int64_t from_ms = now_ms();
	OK(hlk_step_sleep(task, "nap", 30));
	assert_true(now_ms() - from_ms >= 30);
	assert_int_equal(hlk_step_receive(task, "go", NULL, 10, NULL), HLK_TIMEOUT);
}

static void short_waits_stay_in_the_worker(void **state)
{
	(void)state;
	submit(NULL);
	(void)work(naps);
	task_is("dead 1 step \"go\" got no message in time");
}

HANDLER(takes_days)
{
	struct hlk_step step;
	note(&w.log, "top");
	int code = hlk_step_sleep(task, "rest", 30LL * DAY_MS);
	if (code == HLK_OK)
		code = hlk_step_get(task, "pay", &step);
	if (code == HLK_STEP_RUN && step.attempt == 1)
		code = hlk_step_fail(
		    task, &step,
		    &(struct hlk_step_failure){ .code = HLK_TRANSIENT, .retry_after_ms = DAY_MS });
	if (code == HLK_STEP_RUN)
		code = hlk_step_put(task, &step, "", 0);
	if (code == HLK_OK &&
	    noted(hlk_step_receive(task, "go", NULL, DAY_MS, NULL)) == HLK_TIMEOUT)
		OK(hlk_complete(task, "", 0));
}

static void the_mock_skips_sleeps_and_retry_delays_but_not_timeouts(void **state)
{
	struct hlk_result result;
	(void)state;
	OK(hlk_queue_create(w.c, w.type, NULL));
	OK(hlk_queue_configure(w.c, w.type, &((struct hlk_setting){ "rate", 1 }),
			       1)); /* a wake-up needs no token */
	submit(NULL);
	OK(hlk_serve(w.c, &((struct hlk_serve_options){ .type = w.type, .task = takes_days }),
		     NULL));
	UNTIL(w.c, strstr(w.log.text, "SUSPENDED"));
	OK(hlk_mock_advance(w.c, DAY_MS - 1));
	task_is("scheduled 0");
	OK(hlk_mock_advance(w.c, 1));
	OK(hlk_await_wait(w.c, w.id, PATIENCE_MS, &result));
	assert_string_equal(w.log.text, "top top top SUSPENDED top TIMEOUT ");
}

int main(void)
{
	static char mock[] = "mock://";
	static struct live real;
	const struct CMUnitTest tests[] = {
		ON_BOTH(changed_code_finds_its_steps_by_name),
		ON_BOTH(large_values_and_messages_come_back_whole),
		ON_BOTH(a_handler_that_ignores_its_suspension_changes_nothing),
		ON_BOTH(an_open_step_is_stored_after_a_suspension_and_no_wake_up_is_lost),
		ON_BOTH(a_timeout_is_stored_and_only_the_right_topic_wakes_the_task),
		ON_BOTH(early_messages_are_kept_in_order_and_once_for_each_key),
		ON_BOTH(a_final_failure_that_was_compensated_stays_after_a_redrive),
		ON_BOTH(a_redrive_runs_the_failed_step_again_despite_a_parallel_one),
		ON_BOTH(a_redrive_runs_the_failed_step_again),
		ON_BOTH(misuse_makes_a_dead_letter_that_names_the_step),
		ON_BOTH(a_full_journal_makes_a_dead_letter),
		ON_BOTH(a_parent_waits_for_the_first_child_and_then_for_all),
		ON_BOTH(a_redrive_takes_a_repaired_child_unless_the_parent_has_acted),
		ON_BOTH(a_cancellation_wakes_the_task_and_its_compensation_can_wait),
		STEPS_TEST(a_cancellation_lets_the_running_step_finish, real.url),
		STEPS_TEST(short_waits_stay_in_the_worker, real.url),
		STEPS_TEST(the_mock_skips_sleeps_and_retry_delays_but_not_timeouts, mock),
	};
	live_start(&real, "");
	int failed = cmocka_run_group_tests(tests, NULL, NULL);
	live_kill(&real);
	return failed;
}
