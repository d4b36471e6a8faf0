/* tests/unit/broker/test_flow_bound.c: the bounds of `fair = key` (docs/guides/flow-control.md) hold under seeded mixed workloads.
 *
 * Each run has backlogs with and without keys, an endless supply of one-task keys, a latest-wins task that is replaced all the time, and
 * parents that wait for children. Some runs have a rate limit that is scarcer than the workers, and some fill batches. */
#include "flow_world.h"

#include "broker/tasks/flow/flow.h"

#define NEVER UINT64_MAX
enum { SEEDS = 12, STEP_MS = 5, RUN_MS = 20 * SECOND, SETTLE_MS = 4 * SECOND, TASKS_MAX = 1 << 16, WORKERS_MAX = 40 };
enum { BACKLOGS = 3, VISITORS = 4, CHILDREN = 2, BATCH = 4, SLOWEST_MS = 100 };
enum kind { VISITOR = BACKLOGS, LATEST, PARENT, CHILD, KINDS };

struct place { uint64_t task, end_ms; uint32_t children_left; };

static struct run {
	uint64_t seed, task_ms[KINDS];
	uint32_t workers, rate, batch, visitors;
	uint8_t kinds[TASKS_MAX];
	uint64_t parents[TASKS_MAX];
	struct place at[WORKERS_MAX];
	uint64_t used[BACKLOGS], started_ms[KINDS];
} run;

static const char *const backlog_keys[BACKLOGS] = { NULL, "a", "b" };

static uint64_t add(enum kind kind, const char *key, struct task_head head)
{
	head.flow_key = span_str(key);
	uint64_t task = submit_as("q", NULL, 1, head);
	assert_in_range(task, 1, TASKS_MAX - 1);
	run.kinds[task] = (uint8_t)kind;
	return task;
}

static void add_visitor(void)
{
	char key[24];
	(void)snprintf(key, sizeof key, "visitor %u", run.visitors++);
	(void)add(VISITOR, key, (struct task_head){ .cost = 0 });
}

static void add_latest(void) { (void)add(LATEST, "page", (struct task_head){ .dedup = DEDUP_LATEST, .dedup_key = span_str("home") }); }

static void add_child(uint64_t parent)
{
	uint64_t child = add(CHILD, "family", (struct task_head){ .parent = parent });
	run.parents[child] = parent;
	flow_awaited(w->t, child, 1);
}

static void end_task(struct place *p)
{
	uint64_t task = p->task;
	finish(task);
	p->task = 0;
	for (struct place *parent = run.at; run.kinds[task] == CHILD && parent < run.at + run.workers; parent++) {
		if (parent->task == run.parents[task] && --parent->children_left > 0)
			add_child(parent->task);
		else if (parent->task == run.parents[task])
			parent->end_ms = w->now_ms;
	}
	if (run.kinds[task] == PARENT) {
		(void)add(PARENT, "family", (struct task_head){ .cost = 0 });
		run.started_ms[CHILD] = NEVER;
	}
}

static void start_task(struct place *p, bool measured)
{
	enum kind kind = run.kinds[p->task];
	p->end_ms = kind == PARENT ? NEVER : w->now_ms + run.task_ms[kind];
	world_report(w, worker, p->task, REPORT_START, 0);
	run.started_ms[kind] = w->now_ms;
	if (kind < VISITOR) {
		run.used[kind] += !measured ? 0 : run.rate ? 1 : run.task_ms[kind];
		(void)add(kind, backlog_keys[kind], (struct task_head){ .cost = 0 });
	} else if (kind == VISITOR) {
		add_visitor();
	} else if (kind == PARENT) {
		p->children_left = CHILDREN;
		run.started_ms[CHILD] = w->now_ms;
		add_child(p->task);
	}
}

/* A batch prefers the key of a task that has not started, so its tasks start together. */
static void fill_places(bool measured)
{
	struct place *taken[WORKERS_MAX];
	uint32_t count = 0;
	for (struct place *p = run.at; p < run.at + run.workers; p++) {
		tasks_prefer_key_of(w->t, count % run.batch ? taken[count - 1]->task : 0);
		if (!p->task && (p->task = take()) != 0)
			taken[count++] = p;
	}
	tasks_prefer_key_of(w->t, 0);
	for (uint32_t i = 0; i < count; i++)
		start_task(taken[i], measured);
}

static void check_bounds(void)
{
	/* What can be under way for one key, and twice that for two keys. */
	uint64_t lead = run.rate ? run.batch : (uint64_t)run.workers * SLOWEST_MS;
	for (uint32_t a = 0; a < BACKLOGS; a++)
		for (uint32_t b = 0; b < BACKLOGS; b++)
			if (run.used[a] > run.used[b] + 2 * lead + 2)
				fail_msg("seed %llu: backlog %u has got %llu, and backlog %u %llu", (unsigned long long)run.seed, a,
					 (unsigned long long)run.used[a], b, (unsigned long long)run.used[b]);
	/* Between two turns of a key, each of the others is charged at most about as much as its own last task. */
	uint64_t keys = BACKLOGS + VISITORS + 3, round_ms = keys * (run.rate ? (uint64_t)SECOND / run.rate * run.batch : SLOWEST_MS);
	for (uint32_t kind = 0; kind < KINDS; kind++)
		if (kind != PARENT && run.started_ms[kind] != NEVER && w->now_ms - run.started_ms[kind] > 3 * round_ms)
			fail_msg("seed %llu: tasks of kind %u have not started for %llu ms", (unsigned long long)run.seed, kind,
				 (unsigned long long)(w->now_ms - run.started_ms[kind]));
}

static void run_seed(uint64_t seed)
{
	uint64_t random = seed, begin_ms = w->now_ms;
	run = (struct run){ .seed = seed, .rate = seed % 3 == 0 ? 50 : 0, .batch = seed % 2 ? 1 : BATCH };
	run.workers = run.rate ? WORKERS_MAX : 2 + (uint32_t)next_random(&random, 3);
	for (uint32_t kind = 0; kind < KINDS; kind++) {
		run.task_ms[kind] = kind == 1 ? SLOWEST_MS : STEP_MS * (2 + next_random(&random, 8));
		run.started_ms[kind] = kind == CHILD ? NEVER : begin_ms;
	}
	SET(s.fair = FAIR_KEY, s.rate = run.rate, s.rate_period_ms = SECOND, s.rate_burst = run.rate ? 1 : 0);
	for (uint32_t i = 0; i < BACKLOGS * 2 * WORKERS_MAX; i++)
		(void)add(i % BACKLOGS, backlog_keys[i % BACKLOGS], (struct task_head){ .cost = 0 });
	for (uint32_t i = 0; i < VISITORS; i++)
		add_visitor();
	(void)add(PARENT, "family", (struct task_head){ .cost = 0 });
	for (; w->now_ms < begin_ms + RUN_MS; pass(STEP_MS)) {
		bool measured = w->now_ms >= begin_ms + (run.rate ? SETTLE_MS : 0);
		for (struct place *p = run.at; p < run.at + run.workers; p++)
			if (p->task && p->end_ms <= w->now_ms)
				end_task(p);
		if ((w->now_ms - begin_ms) % (4ULL * STEP_MS) == 0)
			add_latest();
		fill_places(measured);
		if (measured)
			check_bounds();
	}
}

static void test_no_key_gets_ahead_or_starves(void **state)
{
	for (uint64_t seed = 1; seed <= SEEDS; seed++) {
		(void)open_world(state);
		run_seed(seed);
		(void)close_world(state);
	}
}

/* One worker serves the backlogs. Returns the task that it has finished. */
static uint64_t work_once(void)
{
	uint64_t task = take();
	world_report(w, worker, task, REPORT_START, 0);
	pass(SLOWEST_MS);
	finish(task);
	return task;
}

static void test_a_new_key_does_not_wait_for_a_slow_task_that_has_ended(void **state)
{
	(void)state;
	SET(s.fair = FAIR_KEY);
	uint64_t slow = add(VISITOR, "slow", (struct task_head){ .cost = 0 });
	assert_int_equal(take(), slow);
	world_report(w, worker, slow, REPORT_START, 0);
	for (uint32_t i = 0; i < 2000; i++)
		(void)add(i % BACKLOGS, backlog_keys[i % BACKLOGS], (struct task_head){ .cost = 0 });
	for (uint32_t i = 0; i < 1000; i++)
		(void)work_once();
	finish(slow);
	uint64_t fresh = add(VISITOR, "fresh", (struct task_head){ .cost = 0 });
	for (uint32_t waited = 0; work_once() != fresh; waited++)
		assert_in_range(waited, 0, SECOND / SLOWEST_MS + BACKLOGS);
}

static void test_a_principal_with_other_work_gets_its_turn_at_a_limited_key(void **state)
{
	const struct task_head shared = { .flow_key = span_str("shared") };
	uint32_t ran = 0;
	(void)state;
	SET(s.fair = FAIR_KEY, s.key_concurrency = 1);
	uint64_t first = submit_as("q", "busy", 100, shared);
	(void)submit_as("q", "busy", 400, (struct task_head){ .cost = 0 });
	(void)submit_as("q", "other", 100, shared);
	for (uint32_t round = 0; round < 40; round++) {
		const uint64_t tasks[] = { take(), take(), take() };
		for (size_t i = 0; i < COUNT_OF(tasks); i++)
			world_report(w, worker, tasks[i], REPORT_START, 0);
		pass(SLOWEST_MS);
		for (size_t i = 0; i < COUNT_OF(tasks); i++) {
			finish(tasks[i]);
			ran += tasks[i] < first + 100;
		}
	}
	assert_in_range(ran, 19, 21);
}

static void test_the_children_of_waiting_parents_take_turns_with_other_keys(void **state)
{
	uint32_t children = 0;
	(void)state;
	SET(s.fair = FAIR_KEY, s.key_concurrency = 1);
	uint64_t parent = add(PARENT, "family", (struct task_head){ .cost = 0 });
	assert_int_equal(take(), parent);
	world_report(w, worker, parent, REPORT_START, 0);
	for (uint32_t i = 0; i < 40; i++) {
		add_child(parent);
		(void)add(1, backlog_keys[1], (struct task_head){ .cost = 0 });
	}
	for (uint32_t i = 0; i < 40; i++)
		children += run.kinds[work_once()] == CHILD;
	assert_in_range(children, 15, 25);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_no_key_gets_ahead_or_starves),
		cmocka_unit_test_setup_teardown(test_a_new_key_does_not_wait_for_a_slow_task_that_has_ended, open_world, close_world),
		cmocka_unit_test_setup_teardown(test_a_principal_with_other_work_gets_its_turn_at_a_limited_key, open_world, close_world),
		cmocka_unit_test_setup_teardown(test_the_children_of_waiting_parents_take_turns_with_other_keys, open_world, close_world),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
