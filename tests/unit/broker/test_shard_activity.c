/* tests/unit/broker/test_shard_activity.c: the figures behind the console's charts, in simulated time. */
#include <errno.h>

#include "tests/unit/shard_world.h"

#include "broker/activity/periods.h"

static int setup(void **state)
{
	struct world *w = calloc(1, sizeof *w);
	assert_non_null(w);
	world_init(w);
	w->config.heartbeat_ms = 3600000;
	w->config.tasks.defaults.max_attempts = 1;
	w->config.activity = activity_load(w->io, NULL);
	world_open(w);
	*state = w;
	return 0;
}

static int teardown(void **state)
{
	struct world *w = *state;
	world_close(w);
	activity_free(w->config.activity);
	free(w);
	return 0;
}

struct column { double sum, highest; uint32_t periods; }; /* periods: that have the figure */

static struct column figure_of(struct client *c, const char *queue, const char *range, const char *name)
{
	struct column found = { 0, 0, 0 };
	struct msg_reply *r = client_ask(c, (struct msg_request){ .verb = VERB_QUEUE_ACTIVITY, .name = span_str(queue), .text = span_str(range) });
	assert_int_equal(r->code, ERR_OK);
	for (uint32_t i = 0; i < r->stat_count; i++) {
		struct stat_item item;
		msg_reply_stat(r, i, &item);
		if (span_eq(item.name, span_str(name)))
			found = (struct column){ found.sum + item.value, MAX_OF(found.highest, item.value), found.periods + 1 };
	}
	return found;
}

static uint64_t total(struct client *c, const char *queue, const char *range, const char *name)
{
	return (uint64_t)figure_of(c, queue, range, name).sum;
}

static void submit(struct client *c, const char *type, uint32_t count)
{
	static uint64_t sequence = 1;
	client_submit(c, (struct submit_args){ .type = type, .producer = 9, .first_seq = sequence, .count = count });
	sequence += count;
	(void)client_expect(c, FRAME_CONFIRMS);
}

static void crash(struct world *w, uint64_t stopped_s)
{
	sim_crash(w->sim, 0, SIM_CRASH_DROP_ALL);
	sim_bury(w->sim, 0);
	shard_close(w->shard);
	w->io->v->free(w->io);
	w->io = sim_restart(w->sim, 0);
	for (uint64_t end = io_now_ns(w->io) + stopped_s * SIM_S; io_now_ns(w->io) < end;)
		(void)io_reap(w->io, end);
	w->config.activity = activity_load(w->io, w->config.activity);
	world_open(w);
}

static void restart(struct world *w, uint64_t stopped_s)
{
	shard_stop(w->shard);
	while (!shard_stopped(w->shard))
		shard_turn(w->shard);
	activity_save(w->config.activity, w->io);
	crash(w, stopped_s);
}

/* As the daemon does. */
static void run_and_save(struct world *w, uint32_t seconds)
{
	for (uint32_t i = 0; i < seconds; i++) {
		activity_autosave(w->config.activity, w->io);
		world_run(w, SIM_S);
	}
}

static void work_is_counted_for_its_queue_and_in_the_sum(void **state)
{
	struct world *w = *state;
	struct client c, worker;
	const uint64_t began_ms = w->shard->clock.now_ms;
	client_open(&c, w, 1);
	submit(&c, "a", 2);
	submit(&c, "b", 5);
	world_run(w, 130 * SIM_S);
	client_open(&worker, w, 2);
	client_serve(&worker, "a", 1);
	for (uint64_t task = 1; task <= 2; task++) {
		do
			client_next(&worker);
		while (worker.msg.kind != FRAME_DELIVER);
		const struct task_ref ref = { .task = task, .attempt = 1, .epoch = w->shard->epoch };
		client_report(&worker, ref, REPORT_START, "");
		client_report(&worker, ref, task == 1 ? REPORT_COMPLETE : REPORT_FAIL, "");
		client_credit(&worker, 1);
	}
	world_run(w, 10 * SIM_S);
	assert_int_equal(total(&c, "a", "hour", "submitted"), 2);
	assert_int_equal(total(&c, "", "hour", "submitted"), 7);
	assert_int_equal(total(&c, "", "day", "submitted"), 7);
	assert_int_equal(total(&c, "a", "day", "done"), 1);
	assert_int_equal(total(&c, "a", "day", "failed"), 1);
	assert_int_equal(total(&c, "a", "day", "failed_attempts"), 1);
	assert_int_equal(total(&c, "b", "day", "done"), 0);
	assert_in_range(figure_of(&c, "a", "hour", "wait_ms").highest, 129000, 136000);
	assert_int_equal(figure_of(&c, "b", "hour", "wait_ms").periods, 0);
	assert_in_range(figure_of(&c, "b", "hour", "oldest_ready_ms").highest, 130000, 146000);
	assert_in_range(figure_of(&c, "", "hour", "ready").highest * 100, 699, 701);
	const uint64_t covered_ms = total(&c, "", "hour", "covered_ms");
	assert_in_range(w->shard->clock.now_ms - began_ms - covered_ms, 0, ACTIVITY_SAMPLE_MS + 100);
	client_free(&worker);
	client_free(&c);
}

static void a_stop_is_a_gap_and_what_came_before_it_stays(void **state)
{
	struct world *w = *state;
	struct client c;
	client_open(&c, w, 1);
	submit(&c, "a", 3);
	world_run(w, 60 * SIM_S);
	client_free(&c);
	restart(w, 600);
	world_run(w, 60 * SIM_S);
	client_open(&c, w, 2);
	assert_int_equal(total(&c, "a", "hour", "submitted"), 3); /* the recovered counter is not counted again */
	assert_int_equal(figure_of(&c, "a", "hour", "time_ms").periods, 60);
	assert_in_range(figure_of(&c, "a", "hour", "submitted").periods, 2, 4);
	client_free(&c);
	restart(w, 3600);
	client_open(&c, w, 3);
	assert_int_equal(total(&c, "a", "hour", "submitted"), 0);
	assert_int_equal(total(&c, "a", "day", "submitted"), 3);
	client_free(&c);
}

static void a_crash_loses_only_the_time_since_the_last_save(void **state)
{
	struct world *w = *state;
	struct client c;
	client_open(&c, w, 1);
	run_and_save(w, 70);
	assert_int_equal(w->io->v->size_of(w->io, "activity"), -ENOENT); /* an idle broker does not write */
	submit(&c, "a", 3);
	run_and_save(w, 10);
	submit(&c, "a", 2);
	run_and_save(w, 60);
	submit(&c, "a", 10);
	run_and_save(w, 10);
	client_free(&c);
	assert_int_equal(w->io->v->sync_dir(w->io), 0); /* the simulated crash is a power failure */
	crash(w, 600);
	client_open(&c, w, 2);
	assert_int_equal(total(&c, "a", "hour", "submitted"), 5);
	assert_in_range(figure_of(&c, "a", "hour", "submitted").periods, 2, 4);
	client_free(&c);
}

struct peer { struct activity *activity; struct world *w; struct buf first; };

static void deliver(void *ctx, struct span period)
{
	struct peer *peer = ctx;
	if (peer->first.len == 0)
		buf_append(&peer->first, period.data, period.len);
	activity_merge(peer->activity, period, peer->w->shard->clock.date_ms);
}

static void run_and_share(struct peer *peer, uint32_t seconds)
{
	for (uint32_t i = 0; i < seconds; i++) {
		world_run(peer->w, SIM_S);
		activity_share(peer->w->config.activity, peer->w->shard->clock.now_ms, deliver, peer);
	}
}

static void a_node_that_takes_over_has_the_figures_of_the_last_leader(void **state)
{
	struct world *w = *state;
	struct client c;
	struct peer peer = { .activity = activity_new(), .w = w };
	client_open(&c, w, 1);
	submit(&c, "a", 3);
	world_run(w, 1200 * SIM_S); /* the other node is down */
	run_and_share(&peer, 60);
	submit(&c, "a", 2);
	run_and_share(&peer, 6);
	activity_merge(peer.activity, buf_span(&peer.first), w->shard->clock.date_ms); /* an older copy changes nothing */
	assert_int_equal(peer.activity->sources.count, 1);
	assert_int_equal(peer.activity->bytes, w->config.activity->bytes);
	const uint64_t covered_ms = total(&c, "a", "hour", "covered_ms");
	client_free(&c);
	activity_save(peer.activity, w->io);
	crash(w, 0);
	client_open(&c, w, 2);
	assert_int_equal(total(&c, "a", "hour", "submitted"), 5);
	assert_int_equal(total(&c, "a", "day", "submitted"), 5);
	assert_in_range(total(&c, "a", "hour", "covered_ms"), covered_ms, covered_ms + ACTIVITY_SAMPLE_MS); /* it samples too */
	assert_true(figure_of(&c, "a", "hour", "oldest_ready_ms").periods >= 21);
	client_free(&c);
	buf_free(&peer.first);
	activity_free(peer.activity);
}

static void a_shared_period_that_is_damaged_or_out_of_range_is_ignored(void **state)
{
	struct world *w = *state;
	struct client c;
	struct peer peer = { .activity = activity_new(), .w = w };
	struct activity *other = activity_new();
	client_open(&c, w, 1);
	submit(&c, "a", 3);
	run_and_share(&peer, 10);
	const uint64_t date_ms = w->shard->clock.date_ms;
	for (size_t len = 0; len < peer.first.len; len++)
		activity_merge(other, span_of(peer.first.data, len), date_ms);
	activity_merge(other, buf_span(&peer.first), date_ms + 86400000);
	activity_merge(other, buf_span(&peer.first), date_ms - 3600000);
	assert_int_equal(other->serial, 0);
	activity_merge(other, buf_span(&peer.first), date_ms);
	assert_int_equal(other->sources.count, 1);
	client_free(&c);
	buf_free(&peer.first);
	activity_free(peer.activity);
	activity_free(other);
}

static void a_damaged_file_is_ignored(void **state)
{
	struct world *w = *state;
	struct client c;
	struct buf file = { NULL, 0, 0 };
	client_open(&c, w, 1);
	submit(&c, "a", 3);
	world_run(w, 10 * SIM_S);
	activity_save(w->config.activity, w->io);
	assert_int_equal(io_read_file(w->io, "activity", 1 << 20, &file), 0);
	for (size_t len = 0; len <= file.len; len++) {
		assert_int_equal(io_replace_file(w->io, "activity", span_of(file.data, len)), 0);
		struct activity *a = activity_load(w->io, NULL);
		assert_int_equal(a->bytes, len == file.len ? w->config.activity->bytes : 0);
		activity_free(a);
	}
	buf_free(&file);
	client_free(&c);
}

static void an_idle_queue_takes_no_points_and_shows_zeros(void **state)
{
	struct world *w = *state;
	struct client c;
	client_open(&c, w, 1);
	assert_int_equal(client_ask(&c, (struct msg_request){ .verb = VERB_QUEUE_CREATE, .name = span_str("a") })->code, ERR_OK);
	world_run(w, 120 * SIM_S);
	assert_int_equal(w->config.activity->bytes, 0);
	assert_in_range(figure_of(&c, "a", "hour", "done").periods, 2, 3);
	struct msg_request ask = { .verb = VERB_QUEUE_ACTIVITY, .name = span_str("b"), .text = span_str("day") };
	assert_int_equal(client_ask(&c, ask)->code, ERR_NOT_FOUND);
	ask.text = span_str("week");
	assert_int_equal(client_ask(&c, ask)->code, ERR_INVALID_INPUT);
	client_free(&c);
}

static void a_queue_that_takes_the_id_of_a_removed_one_has_its_own_figures(void **state)
{
	struct world *w = *state;
	struct client c;
	w->config.tasks.queues_max = 1;
	restart(w, 0);
	client_open(&c, w, 1);
	submit(&c, "a", 3);
	world_run(w, 10 * SIM_S);
	assert_int_equal(client_ask(&c, (struct msg_request){ .verb = VERB_QUEUE_PURGE, .name = span_str("a") })->code, ERR_OK);
	world_run(w, 700 * SIM_S); /* its cancelled tasks are forgotten, and the idle queue is removed */
	submit(&c, "b", 4);
	assert_int_equal(tasks_queue_count(w->shard->tasks), 1);
	world_run(w, 10 * SIM_S);
	assert_int_equal(total(&c, "a", "hour", "submitted"), 3);
	assert_int_equal(total(&c, "b", "hour", "submitted"), 4);
	client_free(&c);
}

static void above_the_size_limit_the_oldest_periods_become_gaps(void **state)
{
	struct world *w = *state;
	struct client c;
	client_open(&c, w, 1);
	for (uint32_t i = 0; i < 100; i++) {
		char name[16];
		(void)snprintf(name, sizeof name, "q%u", i);
		submit(&c, name, 1);
	}
	w->config.activity->bytes_max = 30000;
	world_run(w, 900 * SIM_S);
	assert_in_range(w->config.activity->bytes, 20000, 30000);
	const struct column ready = figure_of(&c, "", "hour", "ready");
	assert_in_range(ready.periods, 3, 6);
	assert_in_range(ready.sum / ready.periods, 99, 100); /* the periods that are left are complete */
	client_free(&c);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
	const struct CMUnitTest tests[] = {
		TEST(work_is_counted_for_its_queue_and_in_the_sum),
		TEST(a_stop_is_a_gap_and_what_came_before_it_stays),
		TEST(a_crash_loses_only_the_time_since_the_last_save),
		TEST(a_node_that_takes_over_has_the_figures_of_the_last_leader),
		TEST(a_shared_period_that_is_damaged_or_out_of_range_is_ignored),
		TEST(a_damaged_file_is_ignored),
		TEST(an_idle_queue_takes_no_points_and_shows_zeros),
		TEST(a_queue_that_takes_the_id_of_a_removed_one_has_its_own_figures),
		TEST(above_the_size_limit_the_oldest_periods_become_gaps),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
