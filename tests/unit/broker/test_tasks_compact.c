/* tests/unit/broker/test_tasks_compact.c: whatever is needed of a segment leaves it, so that a few old tasks never hold the log; and what
 * time takes away goes in pieces. Pieces are counted, not timed. */
#include "tests/unit/tasks_world.h"

#include <stdio.h>

#include "broker/records/tasks_record.h"

/* Round after round, until one finds nothing. */
static void compact_all(struct world *w)
{
	uint32_t before = 0;
	for (uint32_t rounds = 0; w->count != before; rounds++) {
		assert_true(rounds < 10);
		before = w->count;
		for (uint32_t i = 0; tasks_compact(w->t, LOG(w)) != COMPACT_REST; i++) {
			assert_true(i < 2000);
			world_flush(w);
		}
	}
}

static void finish(struct world *w, const char *queue, uint32_t count)
{
	uint64_t got[64];
	struct holder *h = tasks_holder_new(w->t, w);
	assert_int_equal(world_lease(w, queue, h, count, got), count);
	for (uint32_t i = 0; i < count; i++)
		assert_int_equal(world_say(w, h, world_item(w, got[i], REPORT_COMPLETE), NULL), ERR_OK);
	world_flush(w);
	tasks_holder_lost(w->t, LOG(w), h, w->now_ms);
}

/* Segments fill up with tasks that are done at once. */
static void traffic(struct world *w, uint32_t segments)
{
	for (uint32_t end = w->segment + segments; w->segment < end;) {
		world_submit(w, &(struct order){ .queue = "traffic", .producer = 7, .seq = 1 + 64ull * w->count, .count = 64 });
		finish(w, "traffic", 64);
	}
	world_submit(w, &(struct order){ .queue = "traffic", .producer = 7, .seq = 1 + 64ull * w->count, .count = 1 });
	finish(w, "traffic", 1); /* no segment of the others is the last one */
}

static uint32_t held_below(struct world *w, uint32_t end)
{
	uint32_t count = 0;
	for (uint32_t i = 1; i < end; i++)
		count += tasks_segment_live(w->t, i);
	return count;
}

/* Payload, result and yields of a task, as a client would be given them. */
static void assert_text(struct world *w, uint64_t task, const char *result, uint32_t yields)
{
	struct task_view v;
	struct log_record record;
	assert_true(tasks_show(w->t, task, &v));
	if (result) {
		assert_int_equal(log_fetch(LOG(w), v.result_addr, &record), ERR_OK);
		struct span text = settle_record_result(&record, task, NULL);
		assert_true(span_eq(text, span_str(result)));
	}
	assert_int_equal(v.yields, yields);
	for (uint32_t i = 0; i < yields; i++) {
		uint64_t addr, offset = 0;
		uint32_t index = 0;
		struct span text;
		uint8_t kind;
		assert_true(tasks_yield_at(w->t, task, i, &addr));
		assert_int_equal(log_fetch(LOG(w), addr, &record), ERR_OK);
		assert_true(yield_record_next(&record, task, i, &index, &offset, &text, &kind));
		assert_true(span_eq(text, span_str(i % 2 ? "odd" : "even")));
	}
}

static void assert_payload(struct world *w, uint64_t task, uint64_t mark)
{
	struct task_view v;
	struct log_record record;
	struct submit_record r;
	assert_true(tasks_show(w->t, task, &v));
	assert_int_equal(log_fetch(LOG(w), v.addr, &record), ERR_OK);
	assert_int_equal(submit_record_open(&record, &r), ERR_OK);
	uint32_t item = submit_record_item(&r, v.item);
	struct span payload = span_sub(r.payload, submit_record_offset(&r, item), r.sizes[item]);
	assert_int_equal(payload.len, 8);
	assert_memory_equal(payload.data, &mark, 8);
	if (v.queue == tasks_queue_find(w->t, span_str("old")))
		assert_true(span_eq(r.submitter, span_str("old-timer")));
}

/* One task of each kind that can hold a segment: its number, and what it says. */
enum { DELAYED, BLOCKED, DEAD, DONE, RUNNING, KINDS };
struct old { uint64_t task[KINDS]; struct holder *holder; };

static void yield(struct world *w, struct holder *h, uint64_t task, uint32_t number)
{
	struct report_item item = world_item(w, task, REPORT_YIELD);
	item.app_code = number;
	assert_int_equal(world_say(w, h, item, number % 2 ? "odd" : "even"), ERR_OK);
	world_flush(w);
}

static void old_tasks(struct world *w, struct old *o)
{
	uint64_t got[1];
	struct holder *h = o->holder = tasks_holder_new(w->t, w);
	for (uint32_t i = 0; i < KINDS; i++) {
		struct order order = { .queue = i == DELAYED || i == BLOCKED ? "later" : "old", .producer = 2, .seq = 1 + i, .count = 1 };
		const uint64_t after[1] = { o->task[DELAYED] };
		order.head.delay_ms = i == DELAYED ? 1000000 : 0;
		order.head.principal = span_str("old-timer");
		order.head.retention_ms = i == DONE ? 1000000 : 0;
		if (i == BLOCKED)
			order.head.after = span_of(after, sizeof after);
		o->task[i] = world_submit(w, &order);
		if (i < DEAD)
			continue;
		assert_int_equal(world_lease(w, "old", h, 1, got), 1);
		world_report(w, h, got[0], REPORT_START, 0);
		yield(w, h, got[0], 0);
		traffic(w, 1); /* the next one is in another segment */
		yield(w, h, got[0], 1);
		struct report_item end = world_item(w, got[0], i == DEAD ? REPORT_REJECT : REPORT_COMPLETE);
		assert_int_equal(i == RUNNING ? ERR_OK : world_say(w, h, end, i == DEAD ? "last words" : "42"), ERR_OK);
		world_flush(w);
	}
}

static void assert_old(struct world *w, const struct old *o)
{
	for (uint32_t i = 0; i < KINDS; i++)
		if (i != DONE)
			assert_payload(w, o->task[i], 1 + i);
	assert_text(w, o->task[DEAD], "last words", 2);
	assert_text(w, o->task[DONE], "42", 2);
	assert_text(w, o->task[RUNNING], NULL, 2);
}

static void test_whatever_a_task_needs_leaves_its_segment_and_is_the_same_there(void **state)
{
	for (int cold = 0; cold < 2; cold++) {
		struct world *w = world_new();
		struct old o = { { 0 }, NULL };
		(void)state;
		old_tasks(w, &o);
		traffic(w, 6);
		uint32_t end = w->segment;
		assert_true(held_below(w, end) >= 4);
		w->cold = cold;
		compact_all(w);
		w->cold = false;
		/* What they need fits one segment, and that was written last. */
		assert_int_equal(held_below(w, end), 0);
		assert_old(w, &o);
		world_checkpoint(w);
		for (uint32_t i = 1; i < end; i++)
			w->index_there[i] = false; /* the log has deleted them */
		tasks_holder_lost(w->t, LOG(w), o.holder, w->now_ms);
		world_flush(w);
		world_restart(w);
		assert_old(w, &o);
		traffic(w, 6);
		compact_all(w); /* and once more, out of the records that they were moved to */
		assert_old(w, &o);
		world_restart(w);
		assert_old(w, &o);
		world_free(w);
	}
}

static void test_an_event_of_many_queues_is_moved_once(void **state)
{
	enum { QUEUES = 10, EVENTS = 40 };
	(void)state;
	struct world *w = world_new();
	uint16_t queues[QUEUES];
	uint32_t records, sizes[EVENTS];
	uint64_t payload[EVENTS + 2];
	char text[256], name[QUEUES][8];
	for (uint32_t i = 0; i < QUEUES; i++) {
		const struct queue_settings unset = QUEUE_SETTINGS_UNSET;
		(void)snprintf(name[i], sizeof name[i], "q%u", i);
		assert_int_equal(tasks_propose_queue(w->t, LOG(w), span_str(name[i]), &unset, true, &records, text), ERR_OK);
		world_flush(w);
		queues[i] = (uint16_t)world_queue(w, name[i]);
	}
	for (uint32_t i = 0; i < EVENTS; i++) {
		sizes[i] = 8;
		payload[i] = i;
	}
	const struct topics_publish events = { .queues = queues, .queue_count = QUEUES, .head = span_of(payload, 16), .sizes = sizes,
					       .count = EVENTS, .payload = span_of(payload, EVENTS * sizeof *payload) };
	assert_true(topics_propose_events(w->t, LOG(w), &events, w->now_ms));
	world_flush(w);
	struct holder *h = tasks_holder_new(w->t, w);
	uint64_t got[EVENTS];
	for (uint32_t q = 0; q < QUEUES; q++) { /* all but the last two events are dealt with */
		assert_int_equal(world_lease(w, name[q], h, EVENTS - 2, got), EVENTS - 2);
		for (uint32_t i = 0; i < EVENTS - 2; i++)
			assert_int_equal(world_say(w, h, world_item(w, got[i], REPORT_COMPLETE), NULL), ERR_OK);
		world_flush(w);
	}
	traffic(w, 3);
	for (uint32_t round = 0; round < 2; round++) {
		uint32_t before = w->count;
		compact_all(w);
		assert_int_equal(w->count, before + 2);
		traffic(w, 3);
	}
	for (uint32_t q = 0; q < QUEUES; q++) {
		assert_int_equal(world_lease(w, name[q], h, EVENTS, got), 2);
		assert_payload(w, got[0], EVENTS - 2);
		assert_payload(w, got[1], EVENTS - 1);
	}
	tasks_holder_lost(w->t, LOG(w), h, w->now_ms);
	world_free(w);
}

static void test_results_that_fill_a_segment_stay_there(void **state)
{
	(void)state;
	struct world *w = world_new();
	struct holder *h = tasks_holder_new(w->t, w);
	uint64_t got[40];
	world_submit(w, &(struct order){ .queue = "q", .seq = 1, .count = 40, .head.retention_ms = 1000000 });
	assert_int_equal(world_lease(w, "q", h, 40, got), 40);
	for (uint32_t i = 0; i < 40; i++)
		assert_int_equal(world_say(w, h, world_item(w, got[i], REPORT_COMPLETE), "a result of its own"), ERR_OK);
	world_flush(w);
	tasks_holder_lost(w->t, LOG(w), h, w->now_ms);
	traffic(w, 3);
	uint32_t before = w->count;
	compact_all(w);
	assert_int_equal(w->count, before);
	world_free(w);
}

/* ---- in pieces ---- */

static void test_what_expires_at_once_is_proposed_in_pieces(void **state)
{
	enum { TASKS = 5000 };
	(void)state;
	struct world *w = world_new();
	for (uint64_t seq = 1; seq <= TASKS; seq += 1000)
		world_submit(w, &(struct order){ .queue = "q", .seq = seq, .count = 1000, .head.expires_ms = 1000 });
	w->now_ms += 2000;
	uint32_t turns = 0;
	for (; tasks_next_ms(w->t) <= w->now_ms; turns++) {
		uint32_t before = w->count;
		for (int i = 0; i < 10; i++) /* the write of the first piece takes its time */
			tasks_tick(w->t, LOG(w), w->now_ms);
		assert_int_equal(w->count, before + 1);
		world_flush(w);
		assert_true(w->affected <= 1024);
	}
	assert_true(turns >= 5);
	assert_int_equal(world_info(w, "q").expired_total, TASKS);
	world_free(w);
}

static uint64_t retained(struct world *w)
{
	struct tasks_stats stats;
	tasks_get_stats(w->t, &stats);
	return stats.retained;
}

static void test_results_that_end_at_once_go_in_pieces_once_the_log_says_so(void **state)
{
	enum { TASKS = 5000 };
	(void)state;
	for (int paced = 0; paced < 2; paced++) {
		struct world *w = world_new();
		tasks_free(w->t);
		w->config.retained_max = 100000;
		w->t = tasks_new(&w->config);
		tasks_begin(w->t, w->now_ms);
		assert_true(tasks_propose_rules(w->t, LOG(w)));
		world_flush(w);
		struct holder *h = tasks_holder_new(w->t, w);
		static uint64_t got[TASKS];
		for (uint64_t seq = 1; seq <= TASKS; seq += 1000)
			world_submit(w, &(struct order){ .queue = "q", .seq = seq, .count = 1000, .head.retention_ms = 1000 });
		assert_false(tasks_propose_pace(w->t, LOG(w))); /* nothing is kept yet: the store stays as it is */
		assert_int_equal(world_lease(w, "q", h, TASKS, got), TASKS);
		for (uint32_t i = 0; i < TASKS; i++)
			assert_int_equal(world_say(w, h, world_item(w, got[i], REPORT_COMPLETE), NULL), ERR_OK);
		world_flush(w);
		tasks_holder_lost(w->t, LOG(w), h, w->now_ms);
		world_submit(w, &(struct order){ .queue = "other", .seq = TASKS + 1, .count = 1 }); /* closes their last segment */
		if (paced) {
			assert_true(tasks_propose_pace(w->t, LOG(w)));
			assert_false(tasks_propose_pace(w->t, LOG(w)));
			world_flush(w);
		}
		assert_int_equal(retained(w), TASKS);
		w->now_ms += 2000;
		uint32_t entries = 0;
		for (uint64_t left = TASKS; left > 0; entries++, w->now_ms++) {
			assert_true(tasks_forget_ms(w->t) <= w->now_ms);
			assert_true(blobs_propose_time(LOG(w)));
			world_flush(w);
			assert_true(!paced || left - retained(w) <= 1024);
			left = retained(w);
			if (entries == 2 && paced) { /* replay says the same, in the middle of it */
				buf_free(&w->checkpoint);
				assert_true(tasks_is_paced(w->t));
				world_restart(w);
				assert_int_equal(retained(w), left);
			}
		}
		assert_int_equal(entries, paced ? 5 : 1);
		world_free(w);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_whatever_a_task_needs_leaves_its_segment_and_is_the_same_there),
		cmocka_unit_test(test_an_event_of_many_queues_is_moved_once),
		cmocka_unit_test(test_results_that_fill_a_segment_stay_there),
		cmocka_unit_test(test_what_expires_at_once_is_proposed_in_pieces),
		cmocka_unit_test(test_results_that_end_at_once_go_in_pieces_once_the_log_says_so),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
