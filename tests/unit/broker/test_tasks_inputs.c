/* tests/unit/broker/test_tasks_inputs.c: results that are kept beyond their retention for the tasks that come after them. */
#include "tests/unit/tasks_world.h"

static const uint64_t RETENTION_MS = 1000, MINUTE = 60000, HOUR = 3600000;

struct flow { struct world *w; struct holder *h; uint64_t seq; };

static struct flow flow_new(uint32_t retained_max)
{
	struct flow f = { .w = world_new(), .seq = 1 };
	struct tasks_config config = f.w->config;
	config.retained_max = retained_max;
	world_free(f.w);
	f.w = world_new_with(&config);
	f.h = tasks_holder_new(f.w->t, f.w);
	return f;
}

static void flow_free(struct flow *f)
{
	tasks_holder_lost(f->w->t, LOG(f->w), f->h, f->w->now_ms);
	world_free(f->w);
}

/* world_restart also checks that the state after recovery has the same checkpoint. */
static void restart(struct flow *f, bool checkpoint)
{
	tasks_holder_lost(f->w->t, LOG(f->w), f->h, f->w->now_ms);
	if (checkpoint)
		world_checkpoint(f->w);
	world_restart(f->w);
	f->h = tasks_holder_new(f->w->t, f->w);
}

/* With a head that is really encoded, which world_propose does not do. */
static uint64_t submit(struct flow *f, const char *queue, struct task_head head)
{
	struct buf bytes = { NULL, 0, 0 };
	struct submit_answer answer;
	uint32_t size = 1;
	head.type = head.queue = span_str(queue);
	head.retention_ms = RETENTION_MS;
	task_head_encode(&bytes, &head);
	const struct msg_submit m = { .producer = 1, .first_seq = f->seq++, .resolved_below = 1, .head = buf_span(&bytes), .sizes = { &size, 1 } };
	const struct submitter from = { .principal = span_str(NULL) };
	tasks_propose_submit(f->w->t, LOG(f->w), &from, &m, &head, span_str("p"), f->w->now_ms, &answer);
	buf_free(&bytes);
	assert_true(answer.records > 0);
	world_flush(f->w);
	assert_int_equal(f->w->runs[0].code, ERR_OK);
	return f->w->runs[0].first_task;
}

static void work(struct flow *f, const char *queue, uint8_t verb, uint16_t code)
{
	uint64_t task = 0;
	assert_int_equal(world_lease(f->w, queue, f->h, 1, &task), 1);
	struct report_item item = world_item(f->w, task, verb);
	item.class_code = code;
	assert_int_equal(world_say(f->w, f->h, item, "result"), ERR_OK);
	world_flush(f->w);
}

static uint64_t done(struct flow *f, const char *group)
{
	uint64_t task = submit(f, "part", (struct task_head){ .group = span_str(group) });
	work(f, "part", REPORT_COMPLETE, ERR_OK);
	return task;
}

static uint64_t follower(struct flow *f, const char *queue, uint64_t task)
{
	return submit(f, queue, (struct task_head){ .after = span_of(&task, sizeof task), .on_failure = ON_FAILURE_RUN });
}

static uint64_t callback(struct flow *f)
{
	return submit(f, "total", (struct task_head){ .after_group = span_str("g") });
}

static void pass(struct flow *f, uint64_t ms)
{
	world_tick(f->w, f->w->now_ms + ms);
	assert_true(blobs_propose_time(LOG(f->w)));
	world_flush(f->w);
}

static bool readable(struct flow *f, uint64_t task)
{
	struct task_view v;
	struct log_record record;
	if (!tasks_show(f->w->t, task, &v) || !v.result_addr)
		return false;
	assert_int_equal(log_fetch(LOG(f->w), v.result_addr, &record), ERR_OK);
	return span_eq(settle_record_result(&record, task, NULL), span_str("result"));
}

static uint64_t kept(struct flow *f)
{
	struct tasks_stats stats;
	tasks_get_stats(f->w->t, &stats);
	return stats.retained;
}

static void test_results_of_members_stay_until_the_callback_is_done(void **state)
{
	(void)state;
	struct flow f = flow_new(0);
	uint64_t first = done(&f, "g"), other = done(&f, NULL), last = submit(&f, "slow", (struct task_head){ .group = span_str("g") });
	(void)callback(&f);
	pass(&f, 48 * HOUR);
	assert_false(readable(&f, other));
	restart(&f, false);
	work(&f, "slow", REPORT_COMPLETE, ERR_OK);
	work(&f, "total", REPORT_FAIL, ERR_TRANSIENT);
	restart(&f, true);
	pass(&f, HOUR);
	assert_true(readable(&f, first) && readable(&f, last));
	work(&f, "total", REPORT_COMPLETE, ERR_OK);
	pass(&f, 9 * MINUTE);
	assert_int_equal(kept(&f), 0);
	flow_free(&f);
}

static void test_a_result_stays_until_its_last_follower_is_done(void **state)
{
	(void)state;
	struct flow f = flow_new(0);
	const uint32_t back = 1;
	uint64_t first = submit(&f, "part", (struct task_head){ .priority = 0 });
	(void)submit(&f, "a", (struct task_head){ .after_back = span_of(&back, sizeof back) });
	(void)follower(&f, "b", first);
	work(&f, "part", REPORT_COMPLETE, ERR_OK);
	restart(&f, true);
	work(&f, "b", REPORT_COMPLETE, ERR_OK);
	pass(&f, 2 * RETENTION_MS);
	restart(&f, true);
	assert_true(readable(&f, first));
	work(&f, "a", REPORT_COMPLETE, ERR_OK);
	pass(&f, 2 * RETENTION_MS);
	assert_int_equal(kept(&f), 0);
	flow_free(&f);
}

static void test_a_follower_that_is_submitted_after_the_end_keeps_the_result_too(void **state)
{
	(void)state;
	struct flow f = flow_new(0);
	const uint32_t back = 1;
	uint64_t by_id = done(&f, NULL), by_sequence = done(&f, NULL);
	(void)submit(&f, "a", (struct task_head){ .after_back = span_of(&back, sizeof back) });
	(void)follower(&f, "a", by_id);
	pass(&f, HOUR);
	restart(&f, false);
	assert_true(readable(&f, by_id) && readable(&f, by_sequence));
	flow_free(&f);
}

static void test_a_dead_callback_keeps_its_inputs_beyond_the_life_of_its_group(void **state)
{
	(void)state;
	struct flow f = flow_new(0);
	struct group_info info;
	uint64_t first = done(&f, "g");
	(void)callback(&f);
	work(&f, "total", REPORT_REJECT, ERR_PERMANENT);
	pass(&f, HOUR);
	assert_false(tasks_group(f.w->t, span_str("g"), &info));
	restart(&f, true);
	pass(&f, HOUR);
	assert_true(readable(&f, first));
	assert_int_equal(world_purge(f.w, "total", true), 1);
	pass(&f, 9 * MINUTE);
	assert_int_equal(kept(&f), 0);
	flow_free(&f);
}

static void test_a_group_without_a_callback_keeps_results_while_it_is_active_and_for_a_day_at_most(void **state)
{
	(void)state;
	struct flow f = flow_new(0);
	uint64_t idle = done(&f, "idle"), busy = done(&f, "busy");
	(void)submit(&f, "slow", (struct task_head){ .group = span_str("busy") });
	pass(&f, 9 * MINUTE);
	assert_true(readable(&f, idle));
	pass(&f, 23 * HOUR);
	assert_true(!readable(&f, idle) && readable(&f, busy));
	pass(&f, HOUR);
	assert_false(readable(&f, busy));
	flow_free(&f);
}

static void test_other_results_do_not_push_inputs_out_and_inputs_are_bounded(void **state)
{
	(void)state;
	struct flow f = flow_new(4);
	uint64_t first = done(&f, NULL);
	(void)follower(&f, "a", first);
	for (uint32_t i = 0; i < 20; i++)
		(void)done(&f, NULL);
	assert_true(readable(&f, first));
	(void)submit(&f, "total", (struct task_head){ .after_group = span_str("g"), .group_size = 20 });
	for (uint32_t i = 0; i < 20; i++)
		(void)done(&f, "g");
	assert_int_equal(kept(&f), 8);
	restart(&f, true);
	flow_free(&f);
}

/* A node of version 0.2.0 has forgotten the task by then, and would not follow the retry. */
static void test_a_failed_input_cannot_be_retried_after_its_retention(void **state)
{
	(void)state;
	struct flow f = flow_new(0);
	uint64_t first = submit(&f, "part", (struct task_head){ .priority = 0 });
	(void)follower(&f, "a", first);
	work(&f, "part", REPORT_FAIL, ERR_INVALID_INPUT);
	pass(&f, HOUR);
	assert_true(readable(&f, first));
	char text[256];
	uint32_t records = 0;
	assert_int_not_equal(tasks_propose_retry(f.w->t, LOG(f.w), first, &records, text), ERR_OK);
	flow_free(&f);
}

static void retry(struct flow *f, uint64_t task)
{
	char text[256];
	uint32_t records;
	assert_int_equal(tasks_propose_retry(f->w->t, LOG(f->w), task, &records, text), ERR_OK);
	world_flush(f->w);
}

static void test_a_chain_that_is_resumed_by_hand_keeps_its_inputs(void **state)
{
	(void)state;
	for (int dead = 0; dead < 2; dead++) {
		struct flow f = flow_new(0);
		uint64_t first = submit(&f, "part", (struct task_head){ .priority = 0 });
		const uint64_t both[] = { first, submit(&f, "slow", (struct task_head){ .priority = 0 }) };
		uint64_t second = submit(&f, "a", (struct task_head){ .after = span_of(both, sizeof both) });
		work(&f, "part", REPORT_FAIL, dead ? ERR_PERMANENT : ERR_INVALID_INPUT);
		pass(&f, 1);
		assert_int_equal(world_state(f.w, first), dead ? TASK_DEAD : TASK_FAILED);
		assert_int_equal(world_state(f.w, second), TASK_CANCELLED);
		retry(&f, first);
		restart(&f, true);
		work(&f, "part", REPORT_COMPLETE, ERR_OK);
		work(&f, "slow", REPORT_COMPLETE, ERR_OK);
		retry(&f, second);
		pass(&f, HOUR);
		assert_true(readable(&f, both[0]) && readable(&f, both[1]));
		flow_free(&f);
	}
}

static struct blob *blob_new(struct flow *f, uint8_t number, struct blob_ref *ref)
{
	*ref = (struct blob_ref){ .size = 100, .digest = { number } };
	assert_true(blobs_propose_add(LOG(f->w), &(struct blob_add){ .number = number, .size = ref->size, .digest = ref->digest }));
	world_flush(f->w);
	return blobs_by_number(tasks_blobs(f->w->t), number);
}

static void report_blob(struct flow *f, uint64_t task, uint8_t verb, const struct blob_ref *ref)
{
	struct report_item item = world_item(f->w, task, verb);
	struct reported_item refused;
	uint32_t refused_count;
	item.flags = REPORT_FLAG_BLOB;
	item.size = BLOB_REF_BYTES;
	const struct msg_report m = { .items = &item, .count = 1 };
	(void)tasks_propose_report(f->w->t, LOG(f->w), f->h, &m, span_of(ref, sizeof *ref), f->w->now_ms, &refused, &refused_count);
	assert_int_equal(refused_count, 0);
	world_flush(f->w);
}

/* A leader of version 0.2.0 collects these blobs, and a node that still had a reference would not follow it. */
static void test_an_input_has_no_reference_to_any_blob_and_its_result_cannot_be_removed(void **state)
{
	(void)state;
	struct flow f = flow_new(0);
	struct blob_ref item, result;
	char text[256];
	const struct blob *yielded = blob_new(&f, 1, &item), *returned = blob_new(&f, 2, &result);
	uint64_t task = submit(&f, "part", (struct task_head){ .priority = 0 });
	(void)follower(&f, "a", task);
	assert_int_equal(world_lease(f.w, "part", f.h, 1, &task), 1);
	report_blob(&f, task, REPORT_YIELD, &item);
	report_blob(&f, task, REPORT_COMPLETE, &result);
	assert_true(yielded->references == 1 && returned->references == 1);
	pass(&f, HOUR);
	assert_true(yielded->references == 0 && returned->references == 0);
	restart(&f, true);
	struct blob *restored = blobs_by_number(tasks_blobs(f.w->t), 2);
	assert_int_equal(blobs_propose_remove(LOG(f.w), restored, text), ERR_WRONG_STATE);
	work(&f, "a", REPORT_COMPLETE, ERR_OK);
	pass(&f, HOUR);
	assert_int_equal(blobs_propose_remove(LOG(f.w), restored, text), ERR_OK);
	flow_free(&f);
}

/* ---- random histories against a model ---- */

enum { MODEL_TASKS = 120, MODEL_STEPS = 700, MODEL_SEEDS = 30 };

/* Arrays are indexed by task id. */
struct model {
	struct flow f;
	uint64_t random, newest, group, moves;
	uint64_t group_of[MODEL_TASKS + 1], address[MODEL_TASKS + 1];
	bool done[MODEL_TASKS + 1], needs[MODEL_TASKS + 1][MODEL_TASKS + 1]; /* [reader][input] */
};

static uint64_t roll(struct model *m, uint64_t below)
{
	m->random = m->random * 6364136223846793005u + 1442695040888963407u;
	return (m->random >> 33) % below;
}

static bool is_there(struct model *m, uint64_t task)
{
	struct task_view v;
	return tasks_show(m->f.w->t, task, &v) && !v.gone;
}

/* A follower, a member, or the callback of the current group. Half of them wait in a queue that is seldom served. */
static void model_submit(struct model *m)
{
	char name[24];
	struct group_info info;
	uint64_t task = m->newest + 1, kind = roll(m, 5), before = m->newest - roll(m, MIN_OF(task, 6u));
	struct task_head head = { .on_failure = roll(m, 2) ? ON_FAILURE_RUN : ON_FAILURE_CANCEL };
	(void)snprintf(name, sizeof name, "g%llu", (unsigned long long)m->group);
	if (task > MODEL_TASKS)
		return;
	if (kind < 2 && before) {
		head.after = span_of(&before, sizeof before);
		m->needs[task][before] = is_there(m, before);
	} else if (kind == 2 && tasks_group(m->f.w->t, span_str(name), &info)) {
		head.after_group = span_str(name);
		for (uint64_t member = 1; member < task; member++)
			m->needs[task][member] = m->group_of[member] == m->group && is_there(m, member);
		m->group++;
	} else {
		head.group = span_str(name);
		m->group_of[task] = m->group;
	}
	m->newest = submit(&m->f, roll(m, 2) ? "slow" : "part", head);
	assert_int_equal(m->newest, task);
}

static void model_work(struct model *m, const char *queue)
{
	static const uint16_t codes[] = { ERR_OK, ERR_OK, ERR_OK, ERR_OK, ERR_TRANSIENT, ERR_PERMANENT, ERR_INVALID_INPUT };
	uint64_t task = 0;
	uint16_t code = codes[roll(m, COUNT_OF(codes))];
	if (!world_queue(m->f.w, queue) || world_lease(m->f.w, queue, m->f.h, 1, &task) == 0)
		return;
	struct report_item item = world_item(m->f.w, task, code ? REPORT_FAIL : REPORT_COMPLETE);
	item.class_code = code;
	assert_int_equal(world_say(m->f.w, m->f.h, item, "result"), ERR_OK);
	world_flush(m->f.w);
	m->done[task] = code == ERR_OK;
}

/* world_restart does not seal segments while it replays, as the log does. */
static bool sealed_since_checkpoint(const struct world *w)
{
	return w->checkpoint_at < w->applied && log_addr_segment(w->records[w->checkpoint_at].addr) != w->segment;
}

static void model_step(struct model *m)
{
	struct world *w = m->f.w;
	char text[256];
	uint32_t records;
	uint64_t pick = roll(m, 100), task = m->newest - roll(m, MIN_OF(m->newest + 1, 12u));
	enum err e = ERR_OK;
	if (pick < 20)
		model_submit(m);
	else if (pick < 50)
		model_work(m, pick < 27 ? "slow" : "part");
	else if (pick < 70)
		e = tasks_propose_retry(w->t, LOG(w), task, &records, text);
	else if (pick < 72)
		e = tasks_propose_cancel(w->t, LOG(w), task, span_str(NULL), w->now_ms, &records, text);
	else if (pick < 74)
		(void)world_purge(w, roll(m, 2) ? "slow" : "part", roll(m, 2));
	else if (pick < 78)
		restart(&m->f, roll(m, 2) || sealed_since_checkpoint(w));
	else if (pick < 88)
		(void)tasks_compact(w->t, LOG(w));
	else
		pass(&m->f, roll(m, roll(m, 8) ? 3 * RETENTION_MS : 30 * MINUTE));
	assert_int_not_equal(e, ERR_INTERNAL);
	world_flush(w);
}

/* Each task that is open or a dead letter can read its inputs, from a segment that the log may not delete. */
static void model_check(struct model *m, uint64_t seed)
{
	struct task_view v;
	for (uint64_t reader = 1; reader <= m->newest; reader++) {
		enum task_state state = world_state(m->f.w, reader);
		bool can_run = is_there(m, reader) && (state < TASK_DONE || state == TASK_DEAD);
		for (uint64_t input = 1; can_run && input < reader; input++) {
			if (!m->needs[reader][input] || !m->done[input])
				continue;
			if (!readable(&m->f, input))
				fail_msg("seed %u: task %u cannot read the result of task %u", (unsigned)seed, (unsigned)reader, (unsigned)input);
			assert_true(tasks_show(m->f.w->t, input, &v) && tasks_segment_live(m->f.w->t, log_addr_segment(v.result_addr)));
			m->moves += m->address[input] != 0 && m->address[input] != v.result_addr;
			m->address[input] = v.result_addr;
		}
	}
}

static void test_in_random_histories_inputs_can_be_read_and_nothing_is_left_afterwards(void **state)
{
	(void)state;
	uint64_t moves = 0;
	for (uint64_t seed = 1; seed <= MODEL_SEEDS; seed++) {
		struct model *m = calloc(1, sizeof *m);
		assert_non_null(m);
		m->f = flow_new(0);
		m->random = seed;
		m->group = 1;
		for (uint32_t i = 0; i < MODEL_STEPS; i++) {
			model_step(m);
			model_check(m, seed);
		}
		for (int dead = 0; dead < 2; dead++)
			assert_true(world_purge(m->f.w, "slow", dead) + world_purge(m->f.w, "part", dead) <= MODEL_TASKS);
		pass(&m->f, 48 * HOUR);
		pass(&m->f, HOUR);
		restart(&m->f, true);
		assert_int_equal(kept(&m->f), 0);
		for (uint32_t segment = 1; segment < m->f.w->segment; segment++)
			assert_false(tasks_segment_live(m->f.w->t, segment));
		moves += m->moves;
		flow_free(&m->f);
		free(m);
	}
	assert_true(moves > 0); /* compaction has moved inputs */
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_results_of_members_stay_until_the_callback_is_done),
		cmocka_unit_test(test_a_result_stays_until_its_last_follower_is_done),
		cmocka_unit_test(test_a_follower_that_is_submitted_after_the_end_keeps_the_result_too),
		cmocka_unit_test(test_a_dead_callback_keeps_its_inputs_beyond_the_life_of_its_group),
		cmocka_unit_test(test_a_group_without_a_callback_keeps_results_while_it_is_active_and_for_a_day_at_most),
		cmocka_unit_test(test_other_results_do_not_push_inputs_out_and_inputs_are_bounded),
		cmocka_unit_test(test_a_failed_input_cannot_be_retried_after_its_retention),
		cmocka_unit_test(test_a_chain_that_is_resumed_by_hand_keeps_its_inputs),
		cmocka_unit_test(test_an_input_has_no_reference_to_any_blob_and_its_result_cannot_be_removed),
		cmocka_unit_test(test_in_random_histories_inputs_can_be_read_and_nothing_is_left_afterwards),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
