/* tests/unit/broker/test_queue_ids.c: what is kept of a removed queue names it by its number: a start can open that, and no other queue
 * gets the number meanwhile. Earlier versions did give it away: what they left behind is told apart. */
#include "tests/unit/tasks_world.h"

enum { QUEUE_BYTES = 320, NAME_AT = 64 }; /* of a queue in the state of tasks: seven totals, four bytes, how many settings, and the name */

static struct world *small_world(uint32_t queues_max)
{
	struct tasks_config config = world_config(NULL);
	config.queues_max = queues_max;
	return world_new_with(&config);
}

static void drop_queue(struct world *w, const char *name)
{
	char text[256];
	uint32_t records;
	assert_int_equal(tasks_propose_remove(w->t, LOG(w), span_str(name), &records, text), ERR_OK);
	world_flush(w);
	assert_int_equal(w->affected, 1);
}

/* To VNET/NAME, of one letter each. */
static uint64_t submit(struct world *w, const char *queue, uint64_t seq)
{
	return world_submit(w, &(struct order){ .queue = queue + 2, .seq = seq, .count = 1,
						.head = { .vnet = span_of(queue, 1), .retention_ms = 100000 } });
}

/* A task with a result that somebody may still ask for. */
static uint64_t finished(struct world *w, const char *queue, uint64_t seq)
{
	uint64_t task = submit(w, queue, seq), got;
	struct holder *h = tasks_holder_new(w->t, NULL);
	assert_int_equal(world_lease(w, queue, h, 1, &got), 1);
	assert_int_equal(world_say(w, h, world_item(w, got, REPORT_COMPLETE), "the result"), ERR_OK);
	world_flush(w);
	tasks_holder_lost(w->t, LOG(w), h, w->now_ms);
	return task;
}

static uint64_t cancelled(struct world *w, const char *queue, uint64_t seq)
{
	char text[256];
	uint32_t records;
	uint64_t task = submit(w, queue, seq);
	assert_int_equal(tasks_propose_cancel(w->t, LOG(w), task, span_str(NULL), w->now_ms, &records, text), ERR_OK);
	world_flush(w);
	return task;
}

/* The queue that a task says it is of; "" = of none that may be told. */
static void assert_queue(struct world *w, uint64_t task, const char *name)
{
	struct task_view v;
	assert_true(tasks_show(w->t, task, &v));
	struct span is = tasks_queue_name(w->t, v.queue);
	if (!span_eq(is, span_str(name)))
		fail_msg("task %llu is of queue \"%.*s\", not \"%s\"", (unsigned long long)task, (int)is.len, (const char *)is.data, name);
}

static void test_a_queue_is_removed_and_what_is_kept_of_it_is_opened(void **state)
{
	(void)state;
	for (int checkpoint = 0; checkpoint < 2; checkpoint++) {
		struct world *w = world_new();
		uint64_t done = finished(w, "a/q", 1), gone = cancelled(w, "a/q", 2);
		drop_queue(w, "a/q");
		if (checkpoint)
			world_checkpoint(w);
		world_restart(w);
		assert_int_equal(world_state(w, done), TASK_DONE);
		assert_int_equal(world_state(w, gone), TASK_CANCELLED);
		assert_queue(w, done, "a/q");
		assert_queue(w, gone, "a/q");
		world_free(w);
	}
}

static void test_no_other_queue_gets_the_number_while_something_names_it(void **state)
{
	(void)state;
	struct world *w = small_world(1);
	uint64_t done = finished(w, "a/q", 1);
	uint32_t id = world_queue(w, "a/q");
	drop_queue(w, "a/q");
	(void)submit(w, "b/q", 2);
	assert_int_not_equal(world_queue(w, "b/q"), id);
	assert_queue(w, done, "a/q");
	(void)world_purge(w, "b/q", false);
	world_tick(w, w->now_ms + 10000000); /* all that was kept is over */
	(void)submit(w, "b/q", 3);
	(void)world_purge(w, "b/q", false);
	drop_queue(w, "b/q");
	(void)submit(w, "c/q", 4);
	assert_int_equal(world_queue(w, "c/q"), id);
	assert_queue(w, done, ""); /* it is remembered, but not as a task of c */
	world_restart(w);
	assert_queue(w, done, "");
	world_free(w);
}

static void test_a_queue_that_is_made_again_has_its_tasks_back(void **state)
{
	(void)state;
	struct world *w = world_new();
	char text[256];
	uint32_t records;
	uint64_t gone = cancelled(w, "a/q", 1);
	uint32_t id = world_queue(w, "a/q");
	drop_queue(w, "a/q");
	assert_int_equal(tasks_propose_retry(w->t, LOG(w), gone, &records, text), ERR_WRONG_STATE);
	(void)submit(w, "a/q", 2);
	assert_int_equal(world_queue(w, "a/q"), id);
	assert_int_equal(tasks_propose_retry(w->t, LOG(w), gone, &records, text), ERR_OK);
	world_flush(w);
	assert_int_equal(world_state(w, gone), TASK_READY);
	world_restart(w);
	assert_int_equal(world_info(w, "a/q").ready, 2);
	world_free(w);
}

/* The record by which an earlier version gave the number away. */
static void test_a_log_that_gives_the_number_away_shows_nobody_the_result(void **state)
{
	(void)state;
	struct world *w = world_new();
	uint64_t done = finished(w, "a/q", 1), gone = cancelled(w, "a/q", 2), addr;
	uint32_t id = world_queue(w, "a/q");
	struct { struct { uint8_t version, origin, op, name_size; uint32_t queue, settings, weight; } fixed; char name[4]; } rec =
		{ { 2, 1, 1, 3, id, 0, 0 }, "b/q" };
	drop_queue(w, "a/q");
	uint8_t *body = log_append(LOG(w), REC_QUEUE, sizeof rec.fixed + 3, &addr);
	memcpy(body, &rec, sizeof rec.fixed + 3);
	world_flush(w);
	assert_int_equal(world_queue(w, "b/q"), id);
	for (int i = 0; i < 2; i++) {
		assert_queue(w, done, "");
		assert_queue(w, gone, "");
		world_restart(w);
	}
	world_free(w);
}

/* The first queue of a checkpoint as an earlier version would have written it: with another name, or none, and without the former one. */
static void as_earlier(struct world *w, const char *name, uint64_t submitted)
{
	uint8_t *at = w->checkpoint.data;
	while (memcmp(at, "a/q", 4) != 0)
		at++;
	at -= NAME_AT;
	memcpy(at + 8, &submitted, sizeof submitted);
	memset(at + 56, 0, 4);
	memset(at + NAME_AT, 0, QUEUE_BYTES - NAME_AT);
	at[56] = (uint8_t)strlen(name);
	memcpy(at + NAME_AT, name, strlen(name));
}

static struct tasks *reopen(struct world *w)
{
	struct tasks *t = world_recover(w, w->config.epoch + 1);
	tasks_free(w->t);
	w->t = t;
	tasks_begin(t, w->now_ms);
	return t;
}

static void test_a_checkpoint_of_an_earlier_version_is_opened(void **state)
{
	(void)state;
	for (int given_away = 0; given_away < 2; given_away++) {
		struct world *w = world_new();
		uint64_t done = finished(w, "a/q", 1), gone = cancelled(w, "a/q", 2);
		drop_queue(w, "a/q");
		world_checkpoint(w);
		as_earlier(w, given_away ? "b/q" : "", given_away ? 0 : 2);
		(void)reopen(w);
		assert_int_equal(world_state(w, done), TASK_DONE);
		assert_int_equal(world_state(w, gone), TASK_CANCELLED);
		assert_queue(w, done, "");
		assert_queue(w, gone, "");
		world_free(w);
	}
}

/* Its own tasks stay its own, as many as it says it has had. */
static void test_what_a_queue_has_had_stays_with_it(void **state)
{
	(void)state;
	struct world *w = world_new();
	uint64_t old = finished(w, "a/q", 1), own = finished(w, "a/q", 2);
	world_checkpoint(w);
	as_earlier(w, "b/q", 1);
	(void)reopen(w);
	assert_queue(w, old, "");
	assert_queue(w, own, "b/q");
	world_free(w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_queue_is_removed_and_what_is_kept_of_it_is_opened),
		cmocka_unit_test(test_no_other_queue_gets_the_number_while_something_names_it),
		cmocka_unit_test(test_a_queue_that_is_made_again_has_its_tasks_back),
		cmocka_unit_test(test_a_log_that_gives_the_number_away_shows_nobody_the_result),
		cmocka_unit_test(test_a_checkpoint_of_an_earlier_version_is_opened),
		cmocka_unit_test(test_what_a_queue_has_had_stays_with_it),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
