/* tests/unit/broker/test_tasks_lease.c: what is begun lasts over restarts: from the log, and from a checkpoint; once, and in one pair of
 * hands. */
#include "tests/unit/tasks_world.h"

enum { LIMBO_MS = 1000 };

static struct world *new_world(void)
{
	struct world *w = world_new();
	w->config.limbo_ms = LIMBO_MS; /* of the machines after the first restart */
	return w;
}

static struct holder *holder_of(struct world *w, uint64_t key)
{
	struct holder *h = tasks_holder_new(w->t, w);
	tasks_holder_known(h, key, key + 1000, span_str("worker"));
	tasks_holder_keeps(h);
	return h;
}

/* `count` tasks of queue "q", begun by that holder now. */
static void begin_with(struct world *w, struct holder *h, uint32_t count, struct task_ref *refs, struct task_head head,
		       struct lease_terms terms)
{
	static uint64_t seq = 1;
	struct order o = { .queue = "q", .producer = 1, .seq = seq, .resolved_below = seq, .count = count, .head = head };
	struct ready_run run;
	seq += count;
	uint64_t first = world_submit(w, &o);
	for (uint32_t got = 0; got < count; got += run.count) {
		assert_true(tasks_peek(w->t, world_queue(w, "q"), NULL, 0, UINT32_MAX, NULL, &run));
		world_lease_peeked(w, run.count, h, terms);
	}
	for (uint32_t i = 0; i < count; i++) {
		refs[i] = (struct task_ref){ first + i, 1, w->config.epoch };
		world_report(w, h, first + i, REPORT_START, 0);
	}
}

static struct holder *begin(struct world *w, uint64_t key, uint32_t count, struct task_ref *refs, struct task_head head,
			    uint64_t execution_ms)
{
	struct holder *h = holder_of(w, key);
	begin_with(w, h, count, refs, head, (struct lease_terms){ .execution_ms = execution_ms });
	return h;
}

/* Time passes as it does: not at once. */
static void pass(struct world *w, uint64_t ms)
{
	for (uint64_t end = w->now_ms + ms; w->now_ms < end;)
		world_tick(w, MIN_OF(w->now_ms + 50, end));
}

/* What the crash leaves of it: nothing of what a machine does as its holders go. */
static void crash(struct world *w, struct holder **holders, uint32_t count)
{
	for (uint32_t i = 0; i < count; i++)
		tasks_holder_lost(w->t, LOG(w), holders[i], w->now_ms);
	w->signal_count = 0;
	world_restart(w);
}

static struct holder *back(struct world *w, uint64_t key, const struct task_ref *refs, uint32_t count)
{
	struct holder *h = holder_of(w, key);
	w->signal_count = 0;
	tasks_holder_adopt(w->t, h, refs, count, false, w->now_ms);
	tasks_holder_compare(w->t, LOG(w), h, refs, count, w->now_ms);
	return h;
}

static enum err say(struct world *w, struct holder *h, struct task_ref ref, uint8_t verb)
{
	const struct report_item item = { .ref = ref, .verb = verb };
	enum err e = world_say(w, h, item, NULL);
	world_flush(w);
	return e;
}

static void leave(struct world *w, struct holder *h)
{
	tasks_holder_lost(w->t, LOG(w), h, w->now_ms);
	world_flush(w);
}

static uint32_t lease_records(const struct world *w)
{
	uint32_t count = 0;
	for (uint32_t i = 0; i < w->count; i++)
		count += w->records[i].kind == REC_LEASE;
	return count;
}

static uint64_t next_ready(struct world *w)
{
	struct ready_run run;
	return tasks_peek(w->t, world_queue(w, "q"), NULL, 0, UINT32_MAX, NULL, &run) ? run.first_task : 0;
}

static void test_what_is_done_within_a_second_costs_nothing(void **state)
{
	(void)state;
	struct world *w = new_world();
	struct task_ref refs[50];
	struct holder *h = begin(w, 1, 50, refs, (struct task_head){ .priority = 0 }, 0);
	pass(w, 999);
	for (uint32_t i = 0; i < 50; i++)
		assert_int_equal(say(w, h, refs[i], REPORT_COMPLETE), ERR_OK);
	pass(w, 10000);
	assert_int_equal(lease_records(w), 0);
	leave(w, h);
	world_free(w);
}

static void test_many_that_last_are_one_record(void **state)
{
	(void)state;
	struct world *w = new_world();
	struct task_ref refs[3][40];
	struct holder *h[3];
	for (uint32_t i = 0; i < 3; i++)
		h[i] = begin(w, 1 + i, 40, refs[i], (struct task_head){ .priority = 0 }, 0);
	pass(w, 1500);
	assert_int_equal(lease_records(w), 1);
	pass(w, 60000);
	assert_int_equal(lease_records(w), 1); /* once */
	assert_true(tasks_next_ms(w->t) == UINT64_MAX); /* and nobody wakes up for them */
	for (uint32_t i = 0; i < 3; i++)
		leave(w, h[i]);
	world_free(w);
}

static void test_who_comes_back_goes_on_and_nobody_else(void **state)
{
	for (uint32_t from_checkpoint = 0; from_checkpoint < 2; from_checkpoint++) {
		struct world *w = new_world();
		struct task_ref refs[3];
		struct holder *h = begin(w, 1, 3, refs, (struct task_head){ .priority = 0 }, 0);
		(void)state;
		pass(w, 1500);
		if (from_checkpoint)
			world_checkpoint(w);
		crash(w, &h, 1);
		assert_int_equal(next_ready(w), 0);
		struct holder *thief = back(w, 2, refs, 3);
		assert_int_equal(tasks_holder_leases(thief), 0);
		assert_int_equal(w->signal_count, 3); /* and hears that it has none of them */
		assert_int_equal(say(w, thief, refs[0], REPORT_COMPLETE), ERR_STALE_LEASE);
		h = back(w, 1, refs, 3);
		assert_int_equal(tasks_holder_leases(h), 3);
		assert_int_equal(w->signal_count, 0);
		pass(w, 1500);
		crash(w, (struct holder *[]){ h, thief }, 2); /* again, and under the same token */
		h = back(w, 1, refs, 3);
		for (uint32_t i = 0; i < 3; i++)
			assert_int_equal(say(w, h, refs[i], REPORT_COMPLETE), ERR_OK);
		assert_int_equal(say(w, h, refs[0], REPORT_COMPLETE), ERR_OK); /* its answer was lost */
		for (uint32_t i = 0; i < 3; i++)
			assert_int_equal(world_state(w, refs[i].task), TASK_DONE);
		leave(w, h);
		world_free(w);
	}
}

static void test_a_task_that_starts_after_a_planned_restart_has_waited_for_seconds(void **state)
{
	(void)state;
	struct world *w = new_world();
	struct holder *h = holder_of(w, 1);
	struct ready_run run;
	const uint64_t submitted_ms = w->now_ms;
	const uint64_t task = world_submit(w, &(struct order){ .queue = "q", .producer = 9, .seq = 1, .resolved_below = 1, .count = 1 });
	const struct task_ref ref = { task, 1, w->config.epoch };
	assert_true(tasks_peek(w->t, world_queue(w, "q"), NULL, 0, 1, NULL, &run));
	world_lease_peeked(w, 1, h, (struct lease_terms){ 0 });
	tasks_hand_over(w->t, LOG(w), w->now_ms);
	world_flush(w);
	crash(w, &h, 1);

	h = back(w, 1, &ref, 1);
	pass(w, 3000);
	assert_int_equal(say(w, h, ref, REPORT_START), ERR_OK);

	struct task_view view;
	const struct queue_waits waits = tasks_queue_waits(w->t, world_queue(w, "q"));
	assert_int_equal(waits.started, 1);
	assert_in_range(waits.wait_ms, 3000, w->now_ms - submitted_ms);
	assert_true(tasks_show(w->t, task, &view));
	assert_int_equal(view.started_ms, w->now_ms);

	leave(w, h);
	world_free(w);
}

static void test_a_lease_younger_than_a_second_is_given_out_again(void **state)
{
	(void)state;
	struct world *w = new_world();
	struct task_ref ref;
	struct holder *h = begin(w, 1, 1, &ref, (struct task_head){ .priority = 0 }, 0);
	pass(w, 900);
	crash(w, &h, 1);
	assert_int_equal(next_ready(w), ref.task);
	h = back(w, 1, &ref, 1);
	assert_int_equal(w->signal_count, 1);
	assert_int_equal(w->signals[0].signal, SIGNAL_LEASE_LOST);
	assert_int_equal(w->signals[0].ref.epoch, ref.epoch);
	assert_int_equal(say(w, h, ref, REPORT_COMPLETE), ERR_STALE_LEASE);
	leave(w, h);
	world_free(w);
}

static void test_a_task_whose_worker_does_not_come_back_has_used_its_only_attempt(void **state)
{
	(void)state;
	struct world *w = new_world();
	struct task_ref ref;
	struct holder *h = begin(w, 1, 1, &ref, (struct task_head){ .max_attempts = 1 }, 0);
	pass(w, 1500);
	crash(w, &h, 1);
	pass(w, LIMBO_MS + 100);
	assert_int_equal(world_state(w, ref.task), TASK_DEAD);
	world_free(w);
}

static void test_who_does_not_come_back_leaves_them_in_front_and_in_order_and_nothing_is_counted(void **state)
{
	(void)state;
	struct world *w = new_world();
	struct task_ref refs[5];
	struct holder *h = begin(w, 1, 5, refs, (struct task_head){ .max_attempts = 2 }, 0);
	struct order later = { .queue = "q", .producer = 2, .seq = 1, .resolved_below = 1, .count = 3 };
	(void)world_submit(w, &later);
	pass(w, 1500);
	crash(w, &h, 1);
	world_tick(w, w->now_ms + LIMBO_MS - 1);
	assert_int_equal(world_state(w, refs[0].task), TASK_STARTED);
	world_tick(w, w->now_ms + 1);
	h = holder_of(w, 2);
	uint64_t got[8];
	assert_int_equal(world_lease(w, "q", h, 8, got), 8);
	for (uint32_t i = 0; i < 5; i++) {
		struct task_view v;
		assert_int_equal(got[i], refs[i].task);
		assert_true(tasks_show(w->t, got[i], &v));
		assert_int_equal(v.failed, 0);
	}
	pass(w, 600); /* the log hears of the ends, too */
	crash(w, &h, 1);
	assert_int_equal(next_ready(w), refs[0].task);
	world_free(w);
}

static void test_who_comes_back_with_less_gives_the_rest_back_at_once(void **state)
{
	(void)state;
	struct world *w = new_world();
	struct task_ref mine[4], others[2];
	struct holder *h[2] = { begin(w, 1, 4, mine, (struct task_head){ .priority = 0 }, 0) };
	h[1] = begin(w, 2, 2, others, (struct task_head){ .priority = 0 }, 0);
	pass(w, 1500);
	crash(w, h, 2);
	h[0] = back(w, 1, &mine[1], 1);
	assert_int_equal(tasks_holder_leases(h[0]), 1);
	assert_int_equal(world_state(w, mine[0].task), TASK_READY);
	assert_int_equal(world_state(w, mine[1].task), TASK_STARTED);
	assert_int_equal(world_state(w, others[0].task), TASK_STARTED); /* theirs is still waited for */
	assert_int_equal(next_ready(w), mine[0].task);
	struct holder *none = holder_of(w, 2);
	tasks_holder_adopt(w->t, none, NULL, 0, false, w->now_ms);
	assert_int_equal(world_state(w, others[1].task), TASK_READY);
	leave(w, h[0]);
	leave(w, none);
	world_free(w);
}

static void test_what_was_given_back_is_in_nobodys_hands_after_a_restart(void **state)
{
	(void)state;
	struct world *w = new_world();
	struct task_ref refs[2];
	struct holder *h = begin(w, 1, 2, refs, (struct task_head){ .priority = 0 }, 0);
	pass(w, 1500);
	assert_int_equal(say(w, h, refs[0], REPORT_RELEASE), ERR_OK);
	pass(w, 600);
	crash(w, &h, 1);
	assert_int_equal(world_state(w, refs[0].task), TASK_READY);
	assert_int_equal(world_state(w, refs[1].task), TASK_STARTED);
	world_free(w);
}

static void test_deadlines_go_on(void **state)
{
	(void)state;
	struct world *w = new_world();
	struct task_ref refs[2];
	uint64_t begun = w->now_ms;
	struct holder *h = begin(w, 1, 1, refs, (struct task_head){ .max_attempts = 1 }, 10000);
	const struct lease_terms with_heartbeat = { .execution_ms = 10000, .heartbeat_ms = 3000 };
	begin_with(w, h, 1, refs + 1, (struct task_head){ .max_attempts = 1 }, with_heartbeat);
	assert_int_equal(say(w, h, refs[1], REPORT_EXTEND), ERR_OK);
	pass(w, 1500);
	crash(w, &h, 1);
	w->now_ms += 500;
	h = back(w, 1, refs, 2);
	world_tick(w, w->now_ms + 2999);
	assert_int_equal(world_state(w, refs[1].task), TASK_STARTED);
	world_tick(w, w->now_ms + 1);
	assert_int_equal(world_state(w, refs[1].task), TASK_DEAD); /* silent for 3 s since it was back */
	const struct report_item longer = { .ref = refs[0], .verb = REPORT_EXTEND, .flags = REPORT_FLAG_DELAY, .delay_ms = 20000 };
	world_tick(w, begun + 9000);
	assert_int_equal(world_say(w, h, longer, NULL), ERR_OK);
	pass(w, 600);
	crash(w, &h, 1);
	h = back(w, 1, refs, 1);
	world_tick(w, begun + 28999);
	assert_int_equal(world_state(w, refs[0].task), TASK_STARTED);
	world_tick(w, begun + 29000);
	assert_int_equal(world_state(w, refs[0].task), TASK_DEAD);
	leave(w, h);
	world_free(w);
}

static void test_who_was_over_time_while_nobody_could_hear_him_may_still_say_it(void **state)
{
	(void)state;
	struct world *w = new_world();
	struct task_ref ref;
	struct holder *h = begin(w, 1, 1, &ref, (struct task_head){ .max_attempts = 1 }, 2000);
	pass(w, 1500);
	crash(w, &h, 1);
	w->now_ms += 900;
	h = back(w, 1, &ref, 1);
	world_tick(w, w->now_ms + 100);
	assert_int_equal(say(w, h, ref, REPORT_COMPLETE), ERR_OK);
	assert_int_equal(world_state(w, ref.task), TASK_DONE);
	leave(w, h);
	world_free(w);
}

static void cancel(struct world *w, uint64_t task)
{
	uint32_t records;
	char text[256];
	assert_int_equal(tasks_propose_cancel(w->t, LOG(w), task, span_str(NULL), w->now_ms, &records, text), ERR_OK);
	world_flush(w);
}

static void test_a_cancel_reaches_who_was_away(void **state)
{
	(void)state;
	struct world *w = new_world();
	struct task_ref refs[3];
	struct holder *h = begin(w, 1, 3, refs, (struct task_head){ .priority = 0 }, 0);
	cancel(w, refs[2].task); /* before the log hears of the lease */
	w->signal_count = 0;
	tasks_holder_remind(w->t, h, w->now_ms + 100); /* its connection was cut: said again */
	assert_int_equal(w->signal_count, 1);
	assert_int_equal(w->signals[0].signal, SIGNAL_CANCEL);
	assert_int_equal(w->signals[0].left_ms, 400);
	w->config.cancel_grace_ms = 5000;
	assert_int_equal(say(w, h, refs[2], REPORT_CANCELLED), ERR_OK);
	pass(w, 1500);
	cancel(w, refs[0].task); /* it does not hear that any more */
	crash(w, &h, 1);
	cancel(w, refs[1].task); /* and this it cannot */
	w->now_ms += 400;
	h = back(w, 1, refs, 2);
	assert_int_equal(w->signal_count, 2);
	assert_int_equal(w->signals[0].signal, SIGNAL_CANCEL);
	assert_int_equal(w->signals[0].left_ms, 100);
	assert_int_equal(w->signals[1].left_ms, 4600);
	for (uint32_t i = 0; i < 2; i++) {
		assert_int_equal(say(w, h, refs[i], REPORT_CANCELLED), ERR_OK);
		assert_int_equal(world_state(w, refs[i].task), TASK_CANCELLED);
	}
	leave(w, h);
	world_free(w);
}

static void test_without_room_in_the_log_it_is_noted_later(void **state)
{
	(void)state;
	struct world *w = new_world();
	struct task_ref ref;
	struct holder *h = begin(w, 1, 1, &ref, (struct task_head){ .priority = 0 }, 0);
	w->full = true;
	pass(w, 5000);
	assert_int_equal(lease_records(w), 0);
	w->full = false;
	pass(w, 500);
	assert_int_equal(lease_records(w), 1);
	leave(w, h);
	world_free(w);
}

/* ---- random histories: one pair of hands, one end, and what lasted goes on ---- */

enum { SESSIONS = 4, STEPS = 1500 };

struct session {
	struct holder *h;
	struct task_ref has[64];
	uint64_t begun_ms[64];
	uint32_t count;
	uint64_t key;
};

static uint32_t roll(uint64_t *random, uint32_t below)
{
	*random ^= *random << 13;
	*random ^= *random >> 7;
	*random ^= *random << 17;
	return (uint32_t)(*random % below);
}

static void drop(struct session *s, uint32_t i)
{
	s->has[i] = s->has[--s->count];
	s->begun_ms[i] = s->begun_ms[s->count];
}

static void hear(struct world *w, struct session *s)
{
	for (uint32_t i = 0; i < w->signal_count; i++)
		for (uint32_t k = s->count; w->signals[i].signal == SIGNAL_LEASE_LOST && k-- > 0;)
			if (memcmp(&s->has[k], &w->signals[i].ref, sizeof s->has[k]) == 0)
				drop(s, k);
	w->signal_count = 0;
}

/* For each task: how often its worker has not come back, or a crash has lost its release. A release is noted within RELEASE_MS. */
enum { RELEASE_MS = 250, TASKS = 2 * STEPS + 1 };
struct losses { uint32_t count[TASKS]; uint64_t released_ms[TASKS]; };

static void restart_all(struct world *w, struct session *s, uint64_t *random, struct losses *losses)
{
	for (uint32_t i = 0; i < SESSIONS; i++)
		tasks_holder_lost(w->t, LOG(w), s[i].h, w->now_ms);
	uint64_t down = w->now_ms;
	for (uint32_t task = 1; task < TASKS; task++) {
		losses->count[task] += losses->released_ms[task] != 0 && losses->released_ms[task] + RELEASE_MS >= down;
		losses->released_ms[task] = 0;
	}
	if (roll(random, 2))
		world_checkpoint(w);
	world_restart(w);
	w->now_ms += roll(random, 300);
	for (uint32_t i = 0; i < SESSIONS; i++) {
		uint32_t old = 0, count = s[i].count;
		if (roll(random, 4) == 0) { /* another process in its place */
			for (uint32_t k = 0; k < count; k++)
				losses->count[s[i].has[k].task]++;
			s[i].key += SESSIONS;
			s[i].count = count = 0;
		}
		for (uint32_t k = 0; k < count; k++)
			old += s[i].begun_ms[k] + 1500 <= down;
		s[i].h = back(w, s[i].key, s[i].has, s[i].count);
		hear(w, &s[i]);
		assert_true(tasks_holder_leases(s[i].h) >= old);
		assert_int_equal(tasks_holder_leases(s[i].h), s[i].count);
	}
}

static void test_random_histories_have_one_holder_and_one_end_for_each_task(void **state)
{
	(void)state;
	for (uint64_t seed = 1; seed <= 12; seed++) {
		struct world *w = new_world();
		struct session s[SESSIONS] = { { .h = NULL } };
		struct losses losses = { .count = { 0 } };
		uint64_t random = seed * 0x9e3779b97f4a7c15u, submitted = 0, done = 0;
		for (uint32_t i = 0; i < SESSIONS; i++)
			s[i].h = holder_of(w, s[i].key = i + 1);
		for (uint32_t step = 0; step < STEPS; step++) {
			struct session *one = &s[roll(&random, SESSIONS)];
			uint32_t what = roll(&random, 20), k = one->count ? roll(&random, one->count) : 0;
			if (what < 4) {
				struct order o = { .queue = "q", .producer = 1, .seq = submitted + 1, .resolved_below = submitted + 1, .count = 2 };
				(void)world_submit(w, &o);
				submitted += 2;
			} else if (what < 9 && one->count < 60 && submitted) {
				uint64_t got[3];
				for (uint32_t n = world_lease(w, "q", one->h, 1 + roll(&random, 3), got); n > 0; n--) {
					one->begun_ms[one->count] = w->now_ms;
					one->has[one->count++] = world_item(w, got[n - 1], REPORT_START).ref;
					assert_int_equal(say(w, one->h, one->has[one->count - 1], REPORT_START), ERR_OK);
				}
			} else if (what < 12 && one->count) {
				assert_int_equal(say(w, one->h, one->has[k], REPORT_COMPLETE), ERR_OK);
				drop(one, k);
				done++;
			} else if (what < 13 && one->count) {
				assert_int_equal(say(w, one->h, one->has[k], REPORT_RELEASE), ERR_OK);
				losses.released_ms[one->has[k].task] = w->now_ms;
				drop(one, k);
			} else if (what < 19) {
				pass(w, roll(&random, 700));
			} else {
				restart_all(w, s, &random, &losses);
			}
			w->signal_count = 0;
		}
		world_tick(w, w->now_ms + LIMBO_MS);
		uint32_t held = 0;
		for (uint32_t i = 0; i < SESSIONS; i++)
			held += s[i].count;
		struct queue_info info = world_info(w, "q");
		assert_int_equal(info.leased, held);
		assert_int_equal(info.done_total, done);
		assert_int_equal(info.ready + info.scheduled + info.leased + info.dead + done, submitted);
		for (uint64_t task = 1; task <= submitted; task++) { /* only lost workers use attempts here */
			if (world_state(w, task) == TASK_DEAD)
				assert_in_range(losses.count[task], info.settings.max_attempts, STEPS);
			if (world_state(w, task) == TASK_SCHEDULED)
				assert_in_range(losses.count[task], 1, STEPS);
		}
		for (uint32_t i = 0; i < SESSIONS; i++)
			leave(w, s[i].h);
		world_free(w);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_what_is_done_within_a_second_costs_nothing),
		cmocka_unit_test(test_many_that_last_are_one_record),
		cmocka_unit_test(test_who_comes_back_goes_on_and_nobody_else),
		cmocka_unit_test(test_a_task_that_starts_after_a_planned_restart_has_waited_for_seconds),
		cmocka_unit_test(test_a_lease_younger_than_a_second_is_given_out_again),
		cmocka_unit_test(test_a_task_whose_worker_does_not_come_back_has_used_its_only_attempt),
		cmocka_unit_test(test_who_does_not_come_back_leaves_them_in_front_and_in_order_and_nothing_is_counted),
		cmocka_unit_test(test_who_comes_back_with_less_gives_the_rest_back_at_once),
		cmocka_unit_test(test_what_was_given_back_is_in_nobodys_hands_after_a_restart),
		cmocka_unit_test(test_deadlines_go_on),
		cmocka_unit_test(test_who_was_over_time_while_nobody_could_hear_him_may_still_say_it),
		cmocka_unit_test(test_a_cancel_reaches_who_was_away),
		cmocka_unit_test(test_without_room_in_the_log_it_is_noted_later),
		cmocka_unit_test(test_random_histories_have_one_holder_and_one_end_for_each_task),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
