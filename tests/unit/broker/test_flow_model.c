/* tests/unit/broker/test_flow_model.c: random histories against a simple model. Every task that starts must fit the model's limits, no task
 * may wait that fits them, and a peek that failed must be followed by the ready hook before one succeeds. */
#include "flow_world.h"

enum { KEYS = 4 /* and one for the queue */, TASKS_MAX = 2048, STEPS = 500, SEEDS = 40 };

struct gate {
	int64_t concurrency, rate, level; /* the level is in thousandths of a token; the period is a second, and the burst is the rate */
	uint64_t paused_until_ms;
};

static const char *const names[KEYS] = { NULL, "a", "b", "c" };
static struct gate gates[KEYS]; /* gate 0 is the queue's */
static struct { uint8_t key, cost; } tasks[TASKS_MAX];
static uint64_t seed, newest;
static uint32_t calls_at_rest; /* of the ready hook, when a peek last found nothing; UINT32_MAX = it found something */

static uint64_t below(uint64_t limit)
{
	return next_random(&seed, limit);
}

static bool is_leased(uint64_t task)
{
	return world_state(w, task) == TASK_LEASED || world_state(w, task) == TASK_STARTED;
}

static bool gate_admits(uint32_t index, int64_t cost)
{
	const struct gate *g = &gates[index];
	int64_t running = 0;
	for (uint64_t task = 1; g->concurrency > 0 && task <= newest; task++)
		running += (index == 0 || tasks[task].key == index) && is_leased(task);
	return g->paused_until_ms <= w->now_ms && (g->concurrency == 0 || running < g->concurrency) &&
	       (g->rate == 0 || g->level >= (int64_t)MIN_OF(cost, g->rate) * SECOND);
}

static void check_rest(void)
{
	enum { COST_MAX = 3 }; /* the broker may be saving tokens for a more expensive task */
	bool open[KEYS];
	for (uint32_t i = 0; i < KEYS; i++)
		open[i] = gate_admits(i, COST_MAX);
	for (uint64_t task = 1; open[0] && task <= newest; task++)
		assert_false(open[tasks[task].key] && world_state(w, task) == TASK_READY && tasks_waits_for(w->t, task) == 0);
	calls_at_rest = w->ready_calls;
}

static void lease_some(void)
{
	struct ready_run run;
	uint32_t calls = w->ready_calls;
	if (!tasks_peek(w->t, 1, NULL, 0, 1 + (uint32_t)below(4), NULL, &run)) {
		if (tasks_next_ms(w->t) > w->now_ms) /* else the peek's time was old, and a timer makes up for that */
			check_rest();
		return;
	}
	assert_int_not_equal(calls, calls_at_rest);
	calls_at_rest = UINT32_MAX;
	world_lease_peeked(w, run.count, worker, (struct lease_terms){ 0 });
	for (uint32_t index = 0; index < KEYS; index++) {
		struct gate *g = &gates[index];
		int64_t cost = tasks[run.first_task].cost;
		if (index != 0 && index != tasks[run.first_task].key)
			continue;
		g->level -= g->rate ? (run.count - 1) * cost * SECOND : 0;
		g->concurrency += g->concurrency > 0; /* the last task of the run is counted already */
		assert_true(gate_admits(index, cost));
		g->concurrency -= g->concurrency > 0;
		g->level -= g->rate ? cost * SECOND : 0;
	}
}

static void submit_some(void)
{
	uint32_t key = (uint32_t)below(KEYS), count = 1 + (uint32_t)below(3);
	const struct task_head head = {
		.flow_key = span_str(names[key]), .cost = below(3) ? 1 : 3, .priority = below(4) == 0, .delay_ms = below(6) ? 0 : 100,
		.expires_ms = below(8) ? 0 : 700, .order_key = span_str(below(6) ? NULL : "o"), .requirements = span_str(below(4) ? NULL : "x == 1"),
	};
	uint64_t first = submit_as("q", below(3) ? "p" : "r", count, head);
	for (newest = first; newest < first + count; newest++) {
		tasks[newest].key = (uint8_t)key;
		tasks[newest].cost = (uint8_t)head.cost;
	}
	newest--;
}

static void report_one(void)
{
	uint64_t held[64];
	uint32_t count = tasks_holder_list(worker, held, COUNT_OF(held));
	static const uint8_t verbs[] = { REPORT_COMPLETE, REPORT_COMPLETE, REPORT_START, REPORT_FAIL, REPORT_RELEASE, REPORT_REJECT };
	uint64_t task = count ? held[below(count)] : 0;
	if (task && below(12) == 0) {
		release_and_pause(task, 150);
		gates[tasks[task].key].paused_until_ms = w->now_ms + 150;
	} else if (task) {
		world_report(w, worker, task, verbs[below(COUNT_OF(verbs))], ERR_TRANSIENT);
	}
}

static void advance(uint64_t ms)
{
	for (struct gate *g = gates; g < gates + KEYS; g++)
		g->level = MIN_OF(g->level + (int64_t)ms * g->rate, g->rate * SECOND);
	pass(ms);
}

static void change_limit(uint32_t index)
{
	struct gate *g = &gates[index];
	g->concurrency = (int64_t)below(index ? 3 : 8);
	if (index == 0)
		SET(s.concurrency = g->concurrency, s.rate = g->rate, s.fair = (int64_t)below(FAIR_KINDS));
	else
		assert_int_equal(except(names[index], (int32_t)g->concurrency, (int32_t)g->rate, -1, 1 + (int32_t)below(3)), ERR_OK);
}

static void administer(void)
{
	char text[256];
	uint32_t records;
	uint64_t task = newest - below(MIN_OF(newest, 30u)), what = below(12);
	if (what == 0) {
		(void)world_purge(w, "q", false);
	} else if (what < 3) {
		tasks_holder_lost(w->t, LOG(w), worker, w->now_ms);
		new_worker();
	} else if (what < 6) {
		assert_int_equal(tasks_propose_redrive(w->t, LOG(w), span_str("q"), 0, 2, &records, text), ERR_OK);
	} else if (world_state(w, task) != TASK_UNKNOWN && world_state(w, task) < TASK_DONE) {
		cancel(task);
	}
	settle_time();
}

static void step(void)
{
	uint64_t what = below(100);
	if (what < 18) {
		submit_some();
	} else if (what < 55) {
		lease_some();
	} else if (what < 78) {
		report_one();
	} else if (what < 90) {
		advance(1 + below(400));
	} else if (what < 95) {
		administer();
	} else if (what < 98) {
		change_limit((uint32_t)below(KEYS));
	} else if (what < 99) {
		world_checkpoint(w);
	} else {
		advance(100); /* all levels are in the log by then */
		crash();
	}
	settle_time();
	verify();
}

static void test_random_histories_keep_the_limits(void **state)
{
	for (uint64_t i = 1; i <= SEEDS; i++) {
		seed = i;
		newest = 0;
		calls_at_rest = UINT32_MAX;
		(void)open_world(state);
		w->segment_bytes = 4096;
		submit_some();
		for (uint32_t index = 0; index < KEYS; index++) {
			int64_t rate = below(3) ? 2 + (int64_t)below(index ? 6 : 20) : 0;
			gates[index] = (struct gate){ .rate = rate, .level = rate * SECOND };
			change_limit(index);
		}
		for (uint32_t k = 0; k < STEPS; k++)
			step();
		(void)close_world(state);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(test_random_histories_keep_the_limits) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
