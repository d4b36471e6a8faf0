/* What only a C handler meets when a replay takes another path: steps that are open at once, and hlk_step_replay. */
#include "steps_world.h"

#include "wire/msg/steps.h"

/* The first delivery opens two steps, and puts only the second. In variant 1, the first then fails for good. */
HANDLER(puts_the_second_first)
{
	struct hlk_step first, second;
	OK(hlk_step_strict(task));
	if (hlk_task_info(task)->attempt > 1) {
		if (run(task, "first") == HLK_OK && run(task, "second") == HLK_OK)
			OK(hlk_complete(task, "", 0));
		return;
	}

	assert_int_equal(hlk_step_get(task, "first", &first), HLK_STEP_RUN);
	assert_int_equal(hlk_step_get(task, "second", &second), HLK_STEP_RUN);
	OK(hlk_step_put(task, &second, "second", strlen("second")));
	if (w.variant == 0)
		OK(hlk_release(task, 0));
	else
		(void)hlk_step_fail(task, &first, &(struct hlk_step_failure){ .code = HLK_PERMANENT });
}

static void a_step_that_was_open_beside_a_finished_one_is_not_new(void **state)
{
	(void)state;
	for (w.variant = 0; w.variant < 2; w.variant++) {
		submit(NULL);
		(void)work(puts_the_second_first);
		if (w.variant == 1)
			OK(hlk_task_retry(w.c, w.id));

		assert_string_equal(work(puts_the_second_first), "first ");
		task_is("done");
	}
}

/* The first delivery ends in the middle of its refund. */
HANDLER(loses_its_refund)
{
	struct hlk_step refund;
	const bool is_first = hlk_task_info(task)->attempt == 1;
	OK(hlk_step_compensate(task, is_first));
	if (is_first && hlk_step_get(task, "refund", &refund) == HLK_STEP_RUN)
		OK(hlk_release(task, 0));
	else
		(void)run(task, "ship");
}

static void a_refund_that_has_left_no_outcome_still_counts(void **state)
{
	(void)state;
	submit(NULL);
	(void)work(loses_its_refund);
	assert_string_equal(work(loses_its_refund), "PERMANENT ");
	task_is("dead 1 step \"refund\": this compensation has started");
}

/* ---- saved journals ---- */

enum { SAVED_TASK = 4711 };
enum release { SAME, GUARDED, RENAMED, OTHER_KIND, WITHOUT_WAIT };

static void save(struct buf *file, struct step_entry entry, const char *name, const char *value)
{
	step_append(file, (struct step){ .e = entry, .name = span_str(name), .value = span_str(value) });
}

static struct buf saved_order(void)
{
	struct buf file = { NULL, 0, 0 };
	save(&file, (struct step_entry){ .ref = SAVED_TASK }, "shop.Order", "input");
	save(&file, (struct step_entry){ .kind = STEP_NONE }, "customer", "ann");
	save(&file, (struct step_entry){ .kind = STEP_RUN, .state = TASK_DONE }, "charge", "charge");
	save(&file, (struct step_entry){ .kind = STEP_RECEIVE, .state = TASK_SCHEDULED, .ref = STEP_NO_DEADLINE }, "go", "go");
	return file;
}

HANDLER(fulfils)
{
	const struct hlk_task_info *info = hlk_task_info(task);
	assert_true(info->id == SAVED_TASK && info->size == strlen("input") && info->header_count == 1);
	assert_string_equal(info->headers[0].value, "ann");

	bool is_renamed = w.variant == RENAMED;
	if (w.variant == GUARDED)
		OK(hlk_step_patched(task, "card", &is_renamed));

	int code = w.variant == OTHER_KIND ? hlk_step_sleep(task, "charge", 1) : run(task, is_renamed ? "charge-card" : "charge");
	if (code == HLK_OK && w.variant != WITHOUT_WAIT)
		code = hlk_step_receive(task, "go", NULL, HLK_FOREVER, NULL);
	if (code == HLK_OK)
		OK(hlk_complete(task, "", 0));
}

static void a_saved_journal_is_replayed_against_new_code(void **state)
{
	static const char *const faults[] = {
		[RENAMED] = "step \"charge\": the journal has it, but the function does not reach it",
		[OTHER_KIND] = "step \"charge\": its kind has changed",
		[WITHOUT_WAIT] = "step \"go\": the journal has it",
	};
	struct buf file = saved_order();
	struct hlk_error error;
	(void)state;

	for (w.variant = SAME; w.variant <= WITHOUT_WAIT; w.variant++) {
		const int code = hlk_step_replay(file.data, file.len, fulfils, NULL, &error);
		assert_int_equal(code == HLK_OK, faults[w.variant] == NULL);
		assert_true(code == HLK_OK || strstr(error.text, faults[w.variant]));
	}
	assert_string_equal(w.log.text, "SUSPENDED "); /* no step has run */

	assert_int_equal(hlk_step_replay(file.data, file.len - 1, fulfils, NULL, NULL), HLK_INVALID_INPUT);
	assert_int_equal(hlk_step_replay(NULL, 0, fulfils, NULL, NULL), HLK_INVALID_INPUT);
	buf_free(&file);
}

int main(void)
{
	char mock[] = "mock://";
	const struct CMUnitTest tests[] = {
		STEPS_TEST(a_step_that_was_open_beside_a_finished_one_is_not_new, mock),
		STEPS_TEST(a_refund_that_has_left_no_outcome_still_counts, mock),
		STEPS_TEST(a_saved_journal_is_replayed_against_new_code, mock),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
