/* tests/unit/broker/test_tasks_packed.c: kept results behave the same whether they are packed or have an object, and take little memory. */
#include "broker/tasks/edit/edit.h"
#include "broker/tasks/edit/freeze.h"
#include "broker/tasks/results/packed.h"
#define order world_order /* tasks_impl.h has a struct of that name, too */
#include "tests/unit/tasks_world.h"

enum { MODEL_TASKS = 6000, BATCH = 50, VNETS = 3, LONG_MS = 1000000 };
static const char *const QUEUES[VNETS] = { "q", "a/q", "b/q" }, *const VNET_NAMES[VNETS] = { "", "a", "b" };

static struct world *world_keeping(uint32_t retained_max)
{
	struct tasks_config config = world_config(NULL);
	config.retained_max = retained_max;
	config.recent_max = 16; /* so that the recent outcomes do not hide a result that is missing */
	return world_new_with(&config);
}

static void start(struct world *w, struct holder *holder, uint32_t vnet, uint32_t count, uint64_t retention_ms, uint64_t *out)
{
	const uint64_t seq = tasks_newest(w->t) + 1;
	const struct task_head head = { .vnet = span_str(VNET_NAMES[vnet]), .retention_ms = retention_ms };
	world_submit(w, &(struct order){ .queue = "q", .seq = seq, .resolved_below = seq, .count = count, .head = head });
	assert_int_equal(world_lease(w, QUEUES[vnet], holder, count, out), count);
}

static void complete(struct world *w, struct holder *holder, uint64_t task)
{
	assert_int_equal(world_say(w, holder, world_item(w, task, REPORT_COMPLETE), "result"), ERR_OK);
	world_flush(w);
}

static void run(struct world *w, uint32_t count, uint64_t retention_ms)
{
	uint64_t tasks[4096];
	struct holder *holder = tasks_holder_new(w->t, NULL);
	start(w, holder, 0, count, retention_ms, tasks);
	for (uint32_t i = 0; i < count; i++)
		complete(w, holder, tasks[i]);
	tasks_holder_lost(w->t, LOG(w), holder, w->now_ms);
}

static void erase(struct world *w, uint64_t task)
{
	char text[256];
	uint32_t records;
	struct map64 released = { 0 };
	assert_int_equal(tasks_propose_erase(w->t, LOG(w), task, span_of(NULL, 0), NULL, &released, &records, text), ERR_OK);
	world_flush(w);
}

static void restart_from_checkpoint(struct world *w)
{
	world_seal(w);
	world_checkpoint(w);
	world_restart(w);
}

/* ---- the order in which results go ---- */

struct model {
	struct { uint64_t until_ms; uint32_t vnet; } tasks[MODEL_TASKS + 1]; /* until_ms 0: not kept */
	uint64_t random;
};

static uint32_t below(struct model *m, uint32_t limit)
{
	m->random = m->random * 6364136223846793005u + 1;
	return (uint32_t)(m->random >> 33) % limit;
}

static void model_forget(struct model *m, const struct world *w)
{
	uint32_t count[VNETS] = { 0 }, first[VNETS] = { 0 }, total = 0, fullest = 0;
	for (uint32_t task = 1; task <= MODEL_TASKS; task++) {
		const uint32_t vnet = m->tasks[task].vnet;
		if (m->tasks[task].until_ms <= w->now_ms)
			continue;
		if (count[vnet]++ == 0 || m->tasks[task].until_ms < m->tasks[first[vnet]].until_ms)
			first[vnet] = task;
		total++;
	}

	for (uint32_t vnet = 1; vnet < VNETS; vnet++)
		if (count[vnet] > count[fullest] || (count[vnet] == count[fullest] && first[vnet] < first[fullest]))
			fullest = vnet;
	if (total > w->config.retained_max)
		m->tasks[first[fullest]].until_ms = 0;
}

/* A batch ends in random order. Some of its tasks get their object back. */
static void model_batch(struct model *m, struct world *w)
{
	uint64_t tasks[BATCH];
	const uint32_t vnet = below(m, VNETS), retention_ms = 20 + 40 * below(m, 4);
	struct holder *holder = tasks_holder_new(w->t, NULL);
	start(w, holder, vnet, BATCH, retention_ms, tasks);

	for (uint32_t left = BATCH; left > 0; left--) {
		const uint32_t i = below(m, left);
		const uint64_t task = tasks[i];
		tasks[i] = tasks[left - 1];

		w->now_ms += below(m, 8) == 0;
		complete(w, holder, task);
		if (below(m, 10) == 0)
			(void)task_unpack(w->t, task);

		m->tasks[task].until_ms = w->now_ms + retention_ms;
		m->tasks[task].vnet = vnet;
		model_forget(m, w);
	}
	tasks_holder_lost(w->t, LOG(w), holder, w->now_ms);
}

static void results_go_by_time_and_id_from_the_fullest_namespace(void **state)
{
	(void)state;
	for (uint32_t retained_max = 2; retained_max <= 2000; retained_max *= 10) {
		struct world *w = world_keeping(retained_max);
		struct model m = { .random = retained_max };

		while (tasks_newest(w->t) < MODEL_TASKS) {
			model_batch(&m, w);
			const uint32_t newest = (uint32_t)tasks_newest(w->t);
			for (uint32_t left = below(&m, 10) == 0 ? 800 : 3; left > 0; left--) {
				const uint32_t task = newest - below(&m, MIN_OF(newest, 600u));
				erase(w, task);
				m.tasks[task].until_ms = 0;
			}
			if (below(&m, 20) == 0)
				restart_from_checkpoint(w);
			(void)tasks_shrink(w->t);

			for (uint32_t task = 1; task <= newest; task++)
				assert_int_equal(task_has_details(w->t, task), m.tasks[task].until_ms > w->now_ms);
		}
		world_free(w);
	}
}

/* ---- what is known of a packed result ---- */

static void a_packed_result_keeps_its_times_and_its_place(void **state)
{
	(void)state;
	struct world *w = world_keeping(10);
	struct holder *holder = tasks_holder_new(w->t, NULL);
	uint64_t task;
	start(w, holder, 0, 1, LONG_MS, &task);
	w->now_ms = 1005;
	world_report(w, holder, task, REPORT_START, 0);
	w->now_ms = 1012;
	complete(w, holder, task);
	tasks_holder_lost(w->t, LOG(w), holder, w->now_ms);

	struct task_view v;
	assert_non_null(packed_find(w->t, task));
	assert_true(tasks_show(w->t, task, &v));
	assert_true(v.state == TASK_DONE && v.acquired == 1 && v.result_size == 6);
	assert_true(v.leased_ms == 1000 && v.started_ms == 1005 && v.settled_ms == 1012);
	assert_int_equal(v.result_addr, w->records[w->count - 1].addr);

	world_seal(w);
	tasks_compact_below(w->t, w->segment);
	while (tasks_compact(w->t, LOG(w)) != COMPACT_REST)
		world_flush(w);
	assert_false(tasks_segment_live(w->t, 1));

	restart_from_checkpoint(w);
	assert_int_equal(packed_find(w->t, task)->result_addr, w->records[w->count - 1].addr);
	world_free(w);
}

static void a_checkpoint_and_a_walk_do_not_depend_on_packing(void **state)
{
	(void)state;
	struct world *w = world_keeping(1000);
	run(w, 300, LONG_MS);
	world_checkpoint(w);
	for (uint64_t task = 1; task <= 300; task += 3)
		assert_non_null(task_unpack(w->t, task));

	struct buf mixed = { 0 };
	tasks_checkpoint(w->t, &mixed);
	assert_true(span_eq(buf_span(&mixed), buf_span(&w->checkpoint)));
	buf_free(&mixed);

	uint64_t sum = 0;
	uint32_t queue;
	for (uint64_t at = 0, task; (task = tasks_next_object(w->t, &at, &queue)) != 0; sum += task)
		assert_int_equal(queue, world_queue(w, "q"));
	assert_int_equal(sum, 300 * 301 / 2);
	world_free(w);
}

static void memory_follows_the_results_that_are_left(void **state)
{
	(void)state;
	enum { PAGES = 400, SLACK = 16384 };
	struct world *w = world_keeping(100000);
	w->segment_bytes = 1 << 30; /* each pinned segment takes memory, too */
	run(w, 64, 0);
	const uint64_t before = w->t->memory;

	for (uint32_t i = 0; i < PAGES; i++) {
		run(w, 1, LONG_MS);
		run(w, 63, 100);
	}
	world_seal(w);
	assert_in_range(w->t->memory - before, 0, PAGES * 64 * 64 + SLACK);

	w->now_ms += 100;
	run(w, 1, 0);
	(void)tasks_shrink(w->t);
	assert_int_equal(w->t->packed.count, PAGES);
	assert_in_range(w->t->memory - before, 0, PAGES * 256 + SLACK);

	uint64_t listed[PAGES + 1], next;
	assert_int_equal(tasks_list(w->t, 0, TASK_UNKNOWN, 0, PAGES + 1, listed, &next), PAGES);
	world_free(w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(results_go_by_time_and_id_from_the_fullest_namespace),
		cmocka_unit_test(a_packed_result_keeps_its_times_and_its_place),
		cmocka_unit_test(a_checkpoint_and_a_walk_do_not_depend_on_packing),
		cmocka_unit_test(memory_follows_the_results_that_are_left),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
