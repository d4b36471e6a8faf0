/* tests/unit/broker/test_shard_results_on_disk.c: kept results cost disk space and writes in proportion to their own size, and not to that
 * of the log around them. The disk is simulated and time is virtual. */
#include "tests/unit/shard_world.h"

#include "broker/records/payloads.h"

enum {
	SEGMENT = 6 << 20,
	TASKS = 12000,       /* one by one they fill eight segments, with a block each */
	COPY_OVERHEAD = 88,  /* of a result */
	COPIES_PER_S = 16384,
	RESULT_MAX = 16384,
	AT_ONCE_MAX = 500,
};

#define DAY_MS 86400000ull

struct scene {
	struct world w;
	struct client c; /* submits and works, so that an outcome shares its write with the next submission */
	uint64_t submitted;
	uint64_t peak_bytes;
};

struct load {
	uint32_t at_once, payload_size, result_size;
	uint64_t retention_ms;
};

static struct scene *scene_new(void)
{
	struct scene *s = calloc(1, sizeof *s);
	assert_non_null(s);
	world_init(&s->w);
	s->w.config.segment_bytes = SEGMENT;
	s->w.config.batch_bytes = 1 << 20;
	s->w.config.tasks.retained_max = 1000000;
	world_open(&s->w);

	client_open(&s->c, &s->w, 1);
	client_serve(&s->c, "job", AT_ONCE_MAX);
	return s;
}

static void scene_free(struct scene *s)
{
	client_free(&s->c);
	world_close(&s->w);
	free(s);
}

static struct log_stats stats_of(const struct scene *s)
{
	struct log_stats stats;
	log_get_stats(shard_log(s->w.shard), &stats);
	return stats;
}

/* Each file that is not reused is filled with zeros first. */
static uint64_t written_bytes(const struct scene *s)
{
	const uint64_t new_files = log_segments(shard_log(s->w.shard)).active - stats_of(s).segments_reused;
	return stats_of(s).bytes_written + new_files * SEGMENT;
}

static void put_result(struct buf *out, uint64_t task, uint32_t size)
{
	if (size > 0)
		memset(buf_extend(out, size), 'a' + (int)(task % 26), size);
}

static void submit(struct scene *s, struct load load, struct buf *frames)
{
	static const uint8_t zeros[1 << 19];
	uint32_t sizes[AT_ONCE_MAX];
	for (uint32_t i = 0; i < load.at_once; i++)
		sizes[i] = load.payload_size;

	struct buf head = { 0 };
	task_head_encode(&head, &(struct task_head){ .type = span_str("job"), .retention_ms = load.retention_ms });
	const struct msg_submit m = { .producer = 1, .first_seq = s->submitted + 1, .resolved_below = s->submitted + 1,
				      .head = buf_span(&head), .sizes = { sizes, load.at_once } };
	const struct span payloads = span_of(zeros, (size_t)load.at_once * load.payload_size);
	msg_encode(frames, &(struct msg){ .kind = FRAME_SUBMIT, .submit = m }, 0, &payloads, 1);

	s->submitted += load.at_once;
	buf_free(&head);
}

static void await_and_report(struct scene *s, struct load load, struct buf *frames)
{
	struct report_item items[AT_ONCE_MAX];
	struct buf results = { 0 };
	for (uint32_t count = 0; count < load.at_once;) {
		client_next(&s->c);
		assert_int_not_equal(s->c.msg.kind, FRAME_ERROR);

		const struct msg_deliver *m = &s->c.msg.deliver;
		for (uint32_t i = 0; s->c.msg.kind == FRAME_DELIVER && i < m->count; i++) {
			items[count++] = (struct report_item){ .ref = { m->items[i].task, m->items[i].attempt, m->epoch },
							       .size = load.result_size, .verb = REPORT_COMPLETE };
			put_result(&results, m->items[i].task, load.result_size);
		}
	}

	struct credit_item credit = { 5, load.at_once };
	const struct span bytes = buf_span(&results);
	msg_encode(frames, &(struct msg){ .kind = FRAME_REPORT, .report = { .items = items, .count = load.at_once } }, 0, &bytes, 1);
	msg_encode(frames, &(struct msg){ .kind = FRAME_CREDIT, .credit = { .items = &credit, .count = 1 } }, 0, NULL, 0);
	buf_free(&results);
}

/* One submission every 3 ms. */
static void run(struct scene *s, struct load load, uint32_t tasks)
{
	struct buf frames = { 0 };
	for (uint32_t done = 0; done < tasks; done += load.at_once) {
		submit(s, load, &frames);
		sim_peer_send(s->c.peer, buf_span(&frames));
		frames.len = 0;

		await_and_report(s, load, &frames);
		world_run(&s->w, 3 * SIM_MS);
		s->peak_bytes = MAX_OF(s->peak_bytes, stats_of(s).segment_bytes_on_disk);
	}

	sim_peer_send(s->c.peer, buf_span(&frames));
	world_run(&s->w, 20 * SIM_MS);
	buf_free(&frames);
}

static void assert_results(struct scene *s, uint64_t first, uint64_t last, uint32_t size)
{
	struct buf expected = { 0 };
	for (uint64_t task = first; task <= last; task++) {
		struct task_view view;
		struct log_record record;
		assert_true(tasks_show(shard_tasks(s->w.shard), task, &view));

		enum err e;
		while ((e = log_fetch(shard_log(s->w.shard), view.result_addr, &record)) == ERR_AGAIN)
			world_run(&s->w, SIM_MS);
		assert_int_equal(e, ERR_OK);

		expected.len = 0;
		put_result(&expected, task, size);
		assert_true(span_eq(settle_record_result(&record, task, NULL), buf_span(&expected)));
	}
	buf_free(&expected);
}

static struct load single(uint32_t result_size)
{
	return (struct load){ .at_once = 1, .payload_size = 16, .result_size = result_size, .retention_ms = DAY_MS };
}

static void results_of_single_tasks_cost_about_their_own_size(void **state)
{
	static const uint32_t sizes[] = { 4, 100, 450, 1024 };
	(void)state;
	struct scene *empty = scene_new();
	run(empty, single(0), TASKS);

	for (size_t i = 0; i < sizeof sizes / sizeof *sizes; i++) {
		struct scene *s = scene_new();
		run(s, single(sizes[i]), TASKS);

		const uint64_t live = (uint64_t)TASKS * (sizes[i] + COPY_OVERHEAD);
		assert_in_range(s->peak_bytes, 0, empty->peak_bytes + 2 * live + SEGMENT);
		assert_in_range(written_bytes(s), 0, written_bytes(empty) + 4 * live + 2 * (uint64_t)SEGMENT);

		world_stop_and_start(&s->w, true);
		assert_results(s, 1, TASKS, sizes[i]);
		scene_free(s);
	}
	scene_free(empty);
}

static void small_results_leave_the_large_ones_that_have_expired(void **state)
{
	enum { SMALL = 1000 };
	(void)state;
	struct scene *s = scene_new();
	run(s, (struct load){ .at_once = 100, .result_size = 4, .retention_ms = DAY_MS }, SMALL);
	run(s, (struct load){ .at_once = 10, .result_size = RESULT_MAX, .retention_ms = 5000 }, 500);

	world_run(&s->w, 100 * SIM_S);
	assert_true(log_segments(shard_log(s->w.shard)).oldest > 1);
	assert_results(s, 1, SMALL, 4);
	scene_free(s);
}

static void a_busy_broker_copies_at_a_bounded_rate_and_catches_up_when_it_is_idle(void **state)
{
	enum { MANY = 60000 };
	(void)state;
	struct scene *s = scene_new();
	const uint64_t began_ns = io_now_ns(s->w.io);
	run(s, (struct load){ .at_once = AT_ONCE_MAX, .payload_size = 1000, .result_size = 4, .retention_ms = DAY_MS }, MANY);

	const uint64_t rounds = (io_now_ns(s->w.io) - began_ns) / SIM_S + 1, other_records = 4 * MANY / AT_ONCE_MAX;
	assert_in_range(stats_of(s).records, 0, other_records + rounds * COPIES_PER_S);

	world_run(&s->w, 100 * SIM_S);
	assert_in_range(stats_of(s).records, MANY / 2, 2 * MANY); /* some copies land among new results, and move once more with them */
	assert_in_range(stats_of(s).segment_bytes_on_disk, 0, 5 * (uint64_t)SEGMENT);
	assert_results(s, 1, MANY, 4);
	scene_free(s);
}

static void expect_one_copy_each(uint32_t kept, uint32_t size)
{
	enum { LATER = 300 };
	struct scene *s = scene_new();
	run(s, single(size), kept);

	const uint64_t records = stats_of(s).records;
	for (uint32_t i = 0; i < 10; i++) {
		run(s, (struct load){ .at_once = 1, .payload_size = 100000, .result_size = 4, .retention_ms = 1 }, LATER / 10);
		world_run(&s->w, 2 * SIM_S);
	}
	assert_in_range(stats_of(s).records - records, kept, kept + 3 * LATER);
	assert_results(s, 1, kept, size);
	scene_free(s);
}

static void results_that_were_copied_are_not_carried_from_segment_to_segment(void **state)
{
	(void)state;
	expect_one_copy_each(1200, 1024);
	expect_one_copy_each(1200, 4); /* their segment stays sparse */
}

static void kill_after_copies(uint32_t copies)
{
	enum { FEW = 2000 };
	struct scene *s = scene_new();
	run(s, (struct load){ .at_once = AT_ONCE_MAX, .result_size = 4, .retention_ms = DAY_MS }, FEW);
	run(s, (struct load){ .at_once = 1, .payload_size = 200000, .retention_ms = 1 }, 40);

	const uint64_t records = stats_of(s).records;
	for (uint32_t i = 0; stats_of(s).records < records + copies; i++) {
		assert_in_range(i, 0, 100000);
		shard_turn_until(s->w.shard, io_now_ns(s->w.io) + SIM_MS);
	}
	world_stop_and_start(&s->w, true);
	assert_results(s, 1, FEW, 4);

	world_run(&s->w, 100 * SIM_S);
	assert_true(log_segments(shard_log(s->w.shard)).oldest > 1);
	assert_results(s, 1, FEW, 4);
	scene_free(s);
}

static void a_kill_among_the_copies_loses_no_result(void **state)
{
	(void)state;
	for (uint32_t copies = 100; copies < 2000; copies += 800)
		kill_after_copies(copies);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(results_of_single_tasks_cost_about_their_own_size),
		cmocka_unit_test(small_results_leave_the_large_ones_that_have_expired),
		cmocka_unit_test(a_busy_broker_copies_at_a_bounded_rate_and_catches_up_when_it_is_idle),
		cmocka_unit_test(results_that_were_copied_are_not_carried_from_segment_to_segment),
		cmocka_unit_test(a_kill_among_the_copies_loses_no_result),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
