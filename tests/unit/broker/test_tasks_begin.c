/* tests/unit/broker/test_tasks_begin.c: a takeover in steps: each is bounded, and the views are those of a start in one piece. */
#define order ordering_key /* the test world has a struct order of its own */
#include "broker/tasks/tasks_impl.h"
#undef order

#include "tests/unit/tasks_world.h"

enum { FRAME = 1000, FRAMES = 8, EACH = FRAME * FRAMES, STEP_MAX = 4200, HOUR = 3600000 };

/* EACH tasks in each queue: delayed, due soon, expiring, plain, behind one ordering key, and dead, the youngest first. */
static struct world *backlog(void)
{
	static const struct order kinds[] = {
		{ "later", .head.delay_ms = HOUR }, { "soon", .head.delay_ms = 500 }, { "expires", .head.expires_ms = HOUR },
		{ "plain", .count = 0 }, { "ordered", .head = { .delay_ms = 500, .order_key = { (const uint8_t *)"k", 1 } } }, { "dead", .count = 0 },
	};
	static uint64_t held[EACH];
	struct world *w = world_new();
	struct holder *holder = tasks_holder_new(w->t, NULL);
	w->segment_bytes = 100000;
	for (uint32_t i = 0; i < FRAMES * COUNT_OF(kinds); i++) {
		struct order o = kinds[i % COUNT_OF(kinds)];
		o.count = FRAME;
		o.resolved_below = o.seq = 1 + (uint64_t)i * FRAME;
		(void)world_submit(w, &o);
	}
	assert_int_equal(world_lease(w, "dead", holder, EACH, held), EACH);
	for (uint32_t i = EACH; i-- > 0; w->now_ms += i % 100 == 0)
		world_report(w, holder, held[i], REPORT_REJECT, ERR_PERMANENT);
	tasks_holder_lost(w->t, LOG(w), holder, w->now_ms);
	return w;
}

static uint64_t prepare_all(struct tasks *t, uint64_t now_ms)
{
	uint64_t total = 0;
	for (bool more = true; more;) {
		uint64_t looks = 0;
		more = tasks_prepare(t, now_ms, &looks);
		assert_in_range(looks, 0, STEP_MAX);
		total += looks;
	}
	return total;
}

/* How many tasks have a place in the views. */
static uint64_t counted(const struct tasks *t)
{
	struct tasks_stats stats;
	tasks_get_stats(t, &stats);
	return stats.waiting + stats.scheduled + stats.leased + stats.dead;
}

static void begin_in_steps(struct tasks *t, uint64_t now_ms)
{
	for (bool done = false; !done;) {
		uint64_t looks = 0, before = counted(t);
		done = tasks_begin_step(t, now_ms, &looks);
		assert_in_range(counted(t) - before, 0, looks);
		assert_in_range(looks, 0, STEP_MAX);
	}
	assert_int_equal(counted(t), 6 * EACH); /* nothing is left for the last call */
	tasks_begin(t, now_ms);
}

/* Everything that can be seen of the views: counters, the next timer, the order of delivery and of dead letters. Frees the machine. */
static void describe(struct world *w, struct tasks *t, struct buf *out)
{
	struct holder *holder = tasks_holder_new(t, NULL);
	const uint64_t timers[2] = { t->timers.count, tasks_next_ms(t) };
	buf_append(out, timers, sizeof timers);
	for (uint32_t id = 1; id <= tasks_queue_count(t); id++) {
		const struct queue *q = queue_at(t, id);
		const uint64_t counts[4] = { q->ready, q->scheduled, q->dead, tasks_oldest_ready_ms(t, id, w->now_ms) };
		buf_append(out, counts, sizeof counts);
		for (uint64_t task = 0; (task = tasks_dead_next(t, id, task)) != 0;)
			buf_append(out, &task, sizeof task);
		for (struct ready_run run; tasks_peek(t, id, NULL, 0, 1, NULL, &run);
		     tasks_lease(t, NULL, 1, holder, &(struct lease_terms){ 0 }, w->now_ms))
			buf_append(out, &run.first_task, sizeof run.first_task);
	}
	tasks_holder_lost(t, LOG(w), holder, w->now_ms);
	tasks_free(t);
}

static void steps_are_bounded_and_give_the_views_of_a_plain_start(void **state)
{
	(void)state;
	struct world *w = backlog();
	struct buf plain = { 0 };
	const uint64_t prepared_at[] = { 0 /* not at all */, w->now_ms + 1000, w->now_ms + 2 * (uint64_t)HOUR /* by a wrong time */ };
	w->now_ms += 1000;
	struct tasks *t = world_recover(w, 8);
	tasks_begin(t, w->now_ms);
	describe(w, t, &plain);
	for (size_t i = 0; i < COUNT_OF(prepared_at); i++) {
		struct buf stepped = { 0 };
		t = world_recover(w, 8);
		if (prepared_at[i])
			(void)prepare_all(t, prepared_at[i]);
		begin_in_steps(t, w->now_ms);
		describe(w, t, &stepped);
		assert_int_equal(stepped.len, plain.len);
		assert_memory_equal(stepped.data, plain.data, plain.len);
		buf_free(&stepped);
	}
	buf_free(&plain);
	world_free(w);
}

static void dead_letters_are_listed_in_the_order_of_their_deaths(void **state)
{
	(void)state;
	struct world *w = backlog();
	uint64_t last_ms = 0, last = 0, count = 0;
	world_restart(w);
	for (uint64_t task = 0; (task = tasks_dead_next(w->t, world_queue(w, "dead"), task)) != 0; last = task, count++) {
		uint64_t died_ms = hot_find(w->t, task)->settled_ms;
		assert_true(died_ms > last_ms || (died_ms == last_ms && task > last));
		last_ms = died_ms;
	}
	assert_int_equal(count, EACH);
	world_free(w);
}

static void a_prepared_follower_takes_over_without_its_waiting_objects(void **state)
{
	(void)state;
	static struct hot kept[3 * FRAME]; /* delayed, due meanwhile, expiring */
	struct world *w = backlog();
	struct tasks *t = world_recover(w, 8);
	(void)prepare_all(t, w->now_ms);
	(void)prepare_all(t, w->now_ms += 1000);
	assert_int_equal(prepare_all(t, w->now_ms), 0);
	assert_int_equal(t->timers.count, 2 * EACH);
	for (uint64_t task = 1; task <= COUNT_OF(kept); task++) { /* a pass that reads one of them does not count it */
		kept[task - 1] = *hot_find(t, task);
		hot_find(t, task)->final = TASK_DONE;
	}
	begin_in_steps(t, w->now_ms);
	for (uint64_t task = 1; task <= COUNT_OF(kept); task++)
		*hot_find(t, task) = kept[task - 1];
	tasks_free(t);
	world_free(w);
}

static void a_record_takes_back_what_was_prepared(void **state)
{
	(void)state;
	struct world *w = world_new();
	struct holder *holder = tasks_holder_new(w->t, NULL);
	uint32_t records;
	uint64_t held;
	char text[256];
	const uint64_t retried = world_submit(w, &(struct order){ "a", .seq = 1, .count = 2, .head.delay_ms = HOUR });
	const uint64_t leased = world_submit(w, &(struct order){ "b", .seq = 3, .count = 1, .head.expires_ms = HOUR });
	assert_int_equal(tasks_propose_retry(w->t, LOG(w), retried, &records, text), ERR_OK);
	assert_int_equal(world_lease_once(w, "b", holder, 1, &held), 1);
	assert_int_equal(held, leased);
	world_flush(w);
	struct tasks *leader = w->t;
	w->t = world_recover(w, 9); /* prepares after each record */
	tasks_begin(w->t, w->now_ms);
	assert_int_equal(world_info(w, "a").ready, 1);
	assert_int_equal(world_info(w, "a").scheduled, 1);
	assert_int_equal(world_info(w, "b").leased, 1);
	tasks_holder_lost(leader, LOG(w), holder, w->now_ms);
	tasks_free(leader);
	world_free(w);
}

static void a_node_can_close_between_two_steps(void **state)
{
	(void)state;
	struct world *w = backlog();
	struct tasks *t = world_recover(w, 8);
	for (uint64_t looks = 0; t->begin.dead.count == 0;)
		assert_false(tasks_begin_step(t, w->now_ms, &looks));
	tasks_free(t); /* checks that all memory is given back */
	world_free(w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(steps_are_bounded_and_give_the_views_of_a_plain_start),
		cmocka_unit_test(dead_letters_are_listed_in_the_order_of_their_deaths),
		cmocka_unit_test(a_prepared_follower_takes_over_without_its_waiting_objects),
		cmocka_unit_test(a_record_takes_back_what_was_prepared),
		cmocka_unit_test(a_node_can_close_between_two_steps),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
