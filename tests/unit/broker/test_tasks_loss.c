/* tests/unit/broker/test_tasks_loss.c: what the task machine makes of the records behind a gap: queues that nobody has made, and records of
 * format 1, which do not say their numbers. */
#include "tests/unit/tasks_world.h"

#include "broker/tasks/loss.h"
#include "broker/records/tasks_record.h"

struct gap {
	uint16_t kind;    /* the first record of this kind is lost */
	bool seen;        /* its bytes are there, damaged */
	bool old, guarded;
};

static bool readable(void *ctx, uint64_t addr)
{
	(void)ctx;
	return addr != 0;
}

/* Tasks 1 to 3, 4 to 6 and 7 to 9 in a record each; the first five are done. */
static struct world *worked(void)
{
	struct world *w = world_new();
	uint64_t got[5];
	for (uint64_t seq = 1; seq < 10; seq += 3)
		(void)world_submit(w, &(struct order){ .queue = "mail", .seq = seq, .count = 3 });
	struct holder *h = tasks_holder_new(w->t, NULL);
	assert_int_equal(world_lease(w, "mail", h, 5, got), 5);
	for (size_t i = 0; i < COUNT_OF(got); i++)
		world_report(w, h, got[i], REPORT_COMPLETE, 0);
	tasks_holder_lost(w->t, LOG(w), h, w->now_ms);
	return w;
}

static struct losses replay(struct world *w, struct gap gap)
{
	struct buf old = { NULL, 0, 0 };
	struct submit_view v;
	tasks_free(w->t);
	w->t = tasks_new(&w->config);
	for (const struct world_record *r = w->records; r < w->records + w->applied; r++) {
		struct log_record record = { .addr = r->addr, .kind = r->kind, .body = span_of(r->body, r->size) };
		if (gap.old && r->kind == REC_SUBMIT && rec_submit_read(record.body, &v) == ERR_OK) {
			v.fixed.version = REC_VERSION;
			v.fixed.flags &= (uint16_t)~SUBMIT_ONCE;
			old.len = 0;
			rec_submit_write(&v, buf_extend(&old, rec_submit_size(&v)));
			record.body = buf_span(&old);
		}
		if (r->kind == gap.kind) {
			tasks_lost(w->t, &(struct log_loss){ .entries = 1, .record = gap.seen ? &record : NULL });
			gap.kind = 0;
		} else if (tasks_behind_gap(w->t, &record, gap.guarded)) {
			tasks_apply(w->t, &r->entry, &record, false, &w->last);
		}
	}
	buf_free(&old);
	tasks_lost(w->t, &(struct log_loss){ .end = true });
	const struct losses cost = tasks_salvaged(w->t, readable, NULL, w->now_ms);
	tasks_begin(w->t, w->now_ms);
	return cost;
}

static void test_tasks_behind_a_gap_keep_their_numbers(void **state)
{
	static const struct gap gaps[] = { { .kind = REC_SUBMIT }, { .kind = REC_SUBMIT, .old = true, .seen = true } };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(gaps); i++) {
		struct world *w = worked();
		assert_int_equal(replay(w, gaps[i]).tasks, 3);
		for (uint64_t task = 1; task < 10; task++)
			assert_int_equal(world_state(w, task), task < 4 ? TASK_UNKNOWN : task < 6 ? TASK_DONE : TASK_READY);
		world_free(w);
	}
}

static void test_where_numbers_cannot_be_known_nothing_counts_as_done(void **state)
{
	struct world *w = worked();
	(void)state;
	(void)replay(w, (struct gap){ .kind = REC_SUBMIT, .old = true });
	assert_int_equal(world_info(w, "mail").ready, 6);
	world_free(w);
}

static void test_a_lost_queue_is_made_anew_and_given_to_no_tenant(void **state)
{
	(void)state;
	struct world *w = worked();
	const struct losses cost = replay(w, (struct gap){ .kind = REC_QUEUE, .guarded = true });
	assert_int_equal(cost.queues, 1);
	assert_int_equal(cost.tasks, 0);
	assert_int_equal(world_info(w, "lost-and-found/queue.1").ready, 4);
	world_free(w);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_tasks_behind_a_gap_keep_their_numbers),
		cmocka_unit_test(test_where_numbers_cannot_be_known_nothing_counts_as_done),
		cmocka_unit_test(test_a_lost_queue_is_made_anew_and_given_to_no_tenant),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
