/* tests/unit/broker/test_tasks_dedup.c: unique, debounced and latest-wins tasks: single cases, and random histories against a model. */
#include "tests/unit/tasks_world.h"

static uint64_t next_seq;

static struct order keyed(uint8_t mode, const char *key, uint64_t delay_ms)
{
	next_seq++;
	return (struct order){ .queue = "q", .seq = next_seq, .resolved_below = next_seq > 100 ? next_seq - 100 : 1, .count = 1,
			       .head = { .type = span_str("t"), .dedup = mode, .dedup_key = span_str(key), .delay_ms = delay_ms } };
}

static struct confirm_run submit(struct world *w, struct order o)
{
	struct submit_answer a = world_propose(w, &o);
	world_flush(w);
	return a.run_count ? a.runs[0] : w->runs[0];
}

static uint64_t accepted(struct world *w, struct order o)
{
	struct confirm_run run = submit(w, o);
	assert_int_equal(run.code, ERR_OK);
	assert_int_equal(run.duplicate, 0);
	return run.first_task;
}

static uint64_t take(struct world *w, struct holder *holder)
{
	uint64_t task = 0;
	(void)world_lease(w, "q", holder, 1, &task);
	return task;
}

static struct task_view show(struct world *w, uint64_t task)
{
	struct task_view v;
	assert_true(tasks_show(w->t, task, &v));
	return v;
}

static void finish(struct world *w, struct holder *holder)
{
	tasks_holder_lost(w->t, LOG(w), holder, w->now_ms);
	world_flush(w);
	world_checkpoint(w);
	world_restart(w);
	world_free(w);
}

static void test_a_key_belongs_to_its_principal_queue_type_and_behaviour(void **state)
{
	(void)state;
	struct world *w = world_new();
	uint64_t first = accepted(w, keyed(DEDUP_UNIQUE, "k", 0));
	struct order others[] = { keyed(DEDUP_UNIQUE, "k", 0), keyed(DEDUP_UNIQUE, "k", 0), keyed(DEDUP_UNIQUE, "k", 0),
				  keyed(DEDUP_LATEST, "k", 0), keyed(DEDUP_DEBOUNCE, "k", 5) };
	others[0].head.scope = 5;
	others[1].queue = "other";
	others[2].head.type = span_str("u");
	for (size_t i = 0; i < COUNT_OF(others); i++)
		assert_int_equal(accepted(w, others[i]), first + 1 + i);
	assert_int_equal(world_info(w, "q").ready + world_info(w, "q").scheduled, 5);
	struct confirm_run run = submit(w, keyed(DEDUP_UNIQUE, "k", 0));
	assert_true(run.first_task == first && run.duplicate == DUPLICATE_DIFFERS);
	world_free(w);
}

static void test_a_dead_letter_frees_its_key_and_takes_it_again_when_retried(void **state)
{
	(void)state;
	struct world *w = world_new();
	struct holder *holder = tasks_holder_new(w->t, NULL);
	uint32_t records;
	char text[256];
	uint64_t dead = accepted(w, keyed(DEDUP_UNIQUE, "k", 0));
	world_report(w, holder, take(w, holder), REPORT_REJECT, ERR_PERMANENT);
	uint64_t second = accepted(w, keyed(DEDUP_UNIQUE, "k", 0));
	world_report(w, holder, take(w, holder), REPORT_REJECT, ERR_PERMANENT);
	tasks_holder_lost(w->t, LOG(w), holder, w->now_ms);
	world_checkpoint(w);
	world_restart(w);
	assert_int_equal(tasks_propose_retry(w->t, LOG(w), dead, &records, text), ERR_OK);
	assert_int_equal(tasks_propose_retry(w->t, LOG(w), second, &records, text), ERR_OK);
	world_flush(w);
	assert_int_equal(submit(w, keyed(DEDUP_UNIQUE, "k", 0)).first_task, dead);
	assert_int_equal(tasks_unique_rival(w->t, second), dead); /* apply has left it dead */
	assert_int_equal(world_purge(w, "q", false), 1);
	assert_int_equal(world_purge(w, "q", true), 1);
	assert_false(tasks_has_dedup(w->t));
	world_free(w);
}

static void test_a_debounce_puts_the_start_off_up_to_its_longest_wait(void **state)
{
	(void)state;
	for (uint64_t max_ms = 0; max_ms <= 25000; max_ms += 25000) {
		struct world *w = world_new();
		const uint64_t latest_ms = w->now_ms + (max_ms ? max_ms : 100000);
		uint64_t first = 0, task = 0;
		for (; w->now_ms < latest_ms; world_tick(w, w->now_ms + 4000)) {
			assert_true(!task || world_state(w, task) == TASK_SCHEDULED);
			struct order o = keyed(DEDUP_DEBOUNCE, "k", 10000);
			o.head.debounce_max_ms = max_ms;
			task = accepted(w, o);
			first = first ? first : task;
			const uint64_t ready_ms = MIN_OF(w->now_ms + 10000, latest_ms);
			w->now_ms++;
			assert_int_equal(submit(w, o).first_task, task); /* resent */
			assert_int_equal(show(w, task).ready_ms, ready_ms);
			assert_int_equal(tasks_result_source(w->t, first), task);
			if (task % 3 == 0)
				world_checkpoint(w);
			world_restart(w);
		}
		assert_int_equal(world_state(w, task), TASK_READY);
		assert_int_equal(tasks_replaced_by(w->t, first), first + 1);
		world_free(w);
	}
}

static void test_cancel_running_signals_the_worker_and_wakes_waiters_at_the_end(void **state)
{
	(void)state;
	struct world *w = world_new();
	struct holder *holder = tasks_holder_new(w->t, NULL);
	struct order o = keyed(DEDUP_LATEST, "k", 0);
	o.head.want_result = true;
	uint64_t old = accepted(w, o);
	assert_int_equal(take(w, holder), old);
	uint64_t newer = accepted(w, keyed(DEDUP_LATEST_CANCEL, "k", 0));
	assert_true(w->signal_count == 1 && w->signals[0].signal == SIGNAL_CANCEL && w->signals[0].ref.task == old);
	assert_int_equal(take(w, holder), 0);
	world_tick(w, w->now_ms + w->config.cancel_grace_ms); /* the worker is silent */
	assert_int_equal(tasks_replaced_by(w->t, old), newer);
	w->settled_count = 0;
	world_report(w, holder, take(w, holder), REPORT_COMPLETE, 0);
	assert_true(w->settled_count == 2 && w->settled[0] == old && w->settled[1] == newer);
	assert_false(show(w, newer).gone); /* it has inherited the retention */
	w->now_ms += 3600000;
	(void)world_submit(w, &(struct order){ .queue = "q", .producer = 2, .seq = 1, .count = 1 });
	assert_false(tasks_has_dedup(w->t));
	finish(w, holder);
}

/* The first task is back from its worker and about to be replaced, but its successor's cancellation is applied before the next tick. */
static void test_a_task_runs_after_all_if_its_successor_is_cancelled_in_time(void **state)
{
	(void)state;
	for (uint32_t cancel_both = 0; cancel_both < 2; cancel_both++) {
		struct world *w = world_new();
		struct holder *holder = tasks_holder_new(w->t, NULL);
		uint32_t records;
		char text[256];
		const uint64_t first = accepted(w, keyed(DEDUP_LATEST, "k", 0));
		assert_int_equal(take(w, holder), first);
		const uint64_t next = accepted(w, keyed(DEDUP_LATEST, "k", 0));
		world_report(w, holder, first, REPORT_RELEASE, 0);
		assert_int_equal(tasks_propose_cancel(w->t, LOG(w), next, span_str(NULL), w->now_ms, &records, text), ERR_OK);
		if (cancel_both)
			assert_int_equal(tasks_propose_cancel(w->t, LOG(w), first, span_str(NULL), w->now_ms, &records, text), ERR_OK);
		world_flush(w);
		world_tick(w, w->now_ms + 1);
		assert_int_equal(world_state(w, first), cancel_both ? TASK_CANCELLED : TASK_READY);
		assert_int_equal(take(w, holder), cancel_both ? 0 : first);
		finish(w, holder);
	}
}

static void test_a_key_that_is_replaced_all_the_time_still_gets_its_turn(void **state)
{
	(void)state;
	struct world *w = world_new();
	struct holder *holder = tasks_holder_new(w->t, NULL);
	uint64_t hot = accepted(w, keyed(DEDUP_LATEST, "k", 0));
	for (uint32_t round = 0; round < 5; round++) {
		(void)accepted(w, keyed(DEDUP_NONE, NULL, 1));
		world_tick(w, w->now_ms + 1);
		hot = accepted(w, keyed(DEDUP_LATEST, "k", 0));
	}
	assert_int_equal(take(w, holder), hot);
	finish(w, holder);
}

static void test_combinations_that_cannot_work_are_refused(void **state)
{
	(void)state;
	struct world *w = world_new();
	const uint64_t latest = accepted(w, keyed(DEDUP_LATEST, "k", 0)), unique = accepted(w, keyed(DEDUP_UNIQUE, "k", 0));
	struct order bad[] = { keyed(DEDUP_DEBOUNCE, "k", 0), keyed(DEDUP_DEBOUNCE, "k", 9), keyed(DEDUP_UNIQUE, "g", 0),
			       keyed(DEDUP_LATEST, "k", 0), keyed(DEDUP_NONE, NULL, 0) }, good = keyed(DEDUP_UNIQUE, "next", 0);
	bad[1].head.debounce_max_ms = 8;
	bad[2].head.group = span_str("g");
	bad[3].head.after = good.head.after = span_of(&unique, sizeof unique);
	bad[4].head.after = span_of(&latest, sizeof latest);
	for (size_t i = 0; i < COUNT_OF(bad); i++)
		assert_int_equal(submit(w, bad[i]).code, ERR_INVALID_INPUT);
	assert_int_equal(world_state(w, accepted(w, good)), TASK_SCHEDULED);
	assert_int_equal(world_state(w, latest), TASK_READY);
	world_free(w);
}

static void test_pointers_to_replacements_are_limited(void **state)
{
	(void)state;
	struct world *w = world_new();
	uint64_t task = 0;
	for (uint32_t i = 0; i < 2 * w->config.retained_max; i++)
		task = accepted(w, keyed(DEDUP_LATEST, "k", 0));
	assert_int_equal(tasks_result_source(w->t, 1), 1);
	assert_int_equal(tasks_result_source(w->t, task - w->config.retained_max / 2), task);
	world_checkpoint(w);
	world_restart(w);
	world_free(w);
}

static void test_a_namespace_over_its_share_leaves_the_pointers_of_others(void **state)
{
	(void)state;
	struct world *w = world_new();
	uint64_t replaced = accepted(w, keyed(DEDUP_LATEST, "k", 0)), last = accepted(w, keyed(DEDUP_LATEST, "k", 0)), first = 0;
	struct holder *holder = tasks_holder_new(w->t, NULL);
	assert_int_equal(take(w, holder), last);
	world_report(w, holder, last, REPORT_COMPLETE, 0);
	world_flush(w);
	assert_int_equal(tasks_result_source(w->t, replaced), last);
	for (uint32_t i = 0; i < w->config.retained_max; i++) {
		struct order other = keyed(DEDUP_LATEST, "k", 0);
		other.head.vnet = span_str("other");
		uint64_t task = accepted(w, other);
		first = first ? first : task;
	}
	assert_int_equal(tasks_result_source(w->t, first), first);
	assert_int_equal(tasks_result_source(w->t, replaced), last);
	finish(w, holder);
}

/* ---- the model: a key has at most one running and one waiting task ---- */

enum { KEYS = 4, STEPS = 400, TASKS_MAX = 4 * STEPS };

struct model {
	struct world *w;
	struct holder *holder;
	uint64_t random, running[KEYS], waiting[KEYS], replacement[TASKS_MAX];
	bool cancels[KEYS];
};

static uint32_t below(struct model *m, uint32_t n)
{
	m->random = m->random * 6364136223846793005u + 1442695040888963407u;
	return (uint32_t)(m->random >> 33) % n;
}

static bool is_unique(uint32_t key) { return key == 0; }

/* The running task is back in its queue. */
static void model_returns(struct model *m, uint32_t key)
{
	if (m->running[key] && m->waiting[key])
		m->replacement[m->running[key]] = m->waiting[key];
	else if (m->running[key])
		m->waiting[key] = m->running[key];
	m->running[key] = 0;
	m->cancels[key] = false;
}

/* Several submissions in one batch. Some frames are sent twice before the first copy is applied. */
static void model_submit(struct model *m, uint32_t key)
{
	static const char *const names[KEYS] = { "a", "b", "c", "d" };
	static const uint8_t modes[KEYS] = { DEDUP_UNIQUE, DEDUP_DEBOUNCE, DEDUP_LATEST, DEDUP_LATEST_CANCEL };
	struct order o = keyed(modes[key], names[key], modes[key] == DEDUP_DEBOUNCE);
	for (uint32_t i = 1 + below(m, 3); i > 0; i--) {
		o.head.retention_ms = below(m, 2) * 1000000ull;
		assert_int_equal(world_propose(m->w, &o).records, 1);
		if (below(m, 4) > 0)
			o = keyed(o.head.dedup, names[key], o.head.delay_ms);
	}
	world_flush(m->w);
	for (uint32_t i = 0; i < m->w->run_count; i++) {
		const struct confirm_run *run = &m->w->runs[i];
		const uint64_t open = m->running[key] + m->waiting[key];
		assert_int_equal(run->code, ERR_OK);
		if (is_unique(key) && open) {
			assert_true(run->duplicate && run->first_task == open);
		} else if (run->duplicate) {
			assert_true(i > 0 && run->first_seq == run[-1].first_seq && run->first_task == run[-1].first_task);
		} else {
			if (m->waiting[key])
				m->replacement[m->waiting[key]] = run->first_task;
			m->waiting[key] = run->first_task;
			m->cancels[key] = m->running[key] && modes[key] == DEDUP_LATEST_CANCEL;
		}
	}
}

static void model_lease(struct model *m)
{
	const uint64_t task = world_queue(m->w, "q") ? take(m->w, m->holder) : 0;
	bool found = task == 0;
	for (uint32_t key = 0; key < KEYS; key++) {
		assert_true(task || m->running[key] || !m->waiting[key]);
		if (task && m->waiting[key] == task && !m->running[key]) {
			m->running[key] = task;
			m->waiting[key] = 0;
			found = true;
		}
	}
	assert_true(found);
}

static void model_step(struct model *m)
{
	struct world *w = m->w;
	const uint32_t key = below(m, KEYS), what = below(m, 20);
	if (what < 7) {
		model_submit(m, key);
	} else if (what < 12) {
		model_lease(m);
	} else if (what < 15 && m->running[key]) {
		world_report(w, m->holder, m->running[key], what == 12 ? REPORT_REJECT : REPORT_COMPLETE, ERR_PERMANENT);
		m->running[key] = 0;
		m->cancels[key] = false;
	} else if (what < 17 && m->running[key]) {
		world_report(w, m->holder, m->running[key], REPORT_RELEASE, 0);
		model_returns(m, key);
	} else if (what == 17) {
		world_checkpoint(w);
	} else if (what == 18) {
		tasks_holder_lost(w->t, LOG(w), m->holder, w->now_ms);
		world_restart(w);
		m->holder = tasks_holder_new(w->t, NULL);
		for (uint32_t k = 0; k < KEYS; k++)
			model_returns(m, k);
	} else if (what == 19 && m->waiting[key] && !m->cancels[key]) {
		uint32_t records;
		char text[256];
		assert_int_equal(tasks_propose_cancel(w->t, LOG(w), m->waiting[key], span_str(NULL), w->now_ms, &records, text), ERR_OK);
		world_flush(w);
		m->waiting[key] = 0;
	}
	world_tick(w, w->now_ms + 1);
	world_tick(w, w->now_ms);
}

static void model_check(struct model *m)
{
	for (uint64_t task = tasks_newest(m->w->t); task > 0; task--) {
		bool open = false;
		uint64_t source = task;
		for (uint32_t key = 0; key < KEYS; key++)
			open = open || task == m->running[key] || task == m->waiting[key];
		while (m->replacement[source])
			source = m->replacement[source];
		const enum task_state state = world_state(m->w, task);
		assert_int_equal(state != TASK_UNKNOWN && state < TASK_DONE, open);
		assert_int_equal(tasks_result_source(m->w->t, task), source);
	}
}

static void test_random_histories_match_the_model(void **state)
{
	(void)state;
	for (uint64_t seed = 1; seed <= 12; seed++) {
		struct model m = { .w = world_new(), .random = seed };
		m.holder = tasks_holder_new(m.w->t, NULL);
		for (uint32_t step = 0; step < STEPS; step++) {
			model_step(&m);
			model_check(&m);
		}
		finish(m.w, m.holder);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_key_belongs_to_its_principal_queue_type_and_behaviour),
		cmocka_unit_test(test_a_dead_letter_frees_its_key_and_takes_it_again_when_retried),
		cmocka_unit_test(test_a_debounce_puts_the_start_off_up_to_its_longest_wait),
		cmocka_unit_test(test_cancel_running_signals_the_worker_and_wakes_waiters_at_the_end),
		cmocka_unit_test(test_a_task_runs_after_all_if_its_successor_is_cancelled_in_time),
		cmocka_unit_test(test_a_key_that_is_replaced_all_the_time_still_gets_its_turn),
		cmocka_unit_test(test_combinations_that_cannot_work_are_refused),
		cmocka_unit_test(test_pointers_to_replacements_are_limited),
		cmocka_unit_test(test_a_namespace_over_its_share_leaves_the_pointers_of_others),
		cmocka_unit_test(test_random_histories_match_the_model),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
