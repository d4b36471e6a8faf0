/* tests/unit/storage/test_log_damage.c: damage is located and never cut, copies are proven, read errors pass, and the scrubber finds the
 * rest. */
#include <errno.h>

#include "tests/unit/log_world.h"

#include "storage/log/install.h"
#include "storage/log/log_internal.h"
#include "storage/log/scrub.h"

#define FIRST "seg-00000001.log"
enum { STORE = 7, RATE = 1 << 20 };

static int set_up(void **state) { return world_set_up(state, 29); }

static void put_singly(struct world *w, uint64_t count)
{
	for (uint64_t i = 0; i < count; i++) {
		assert_true(model_put(&w->m, 200));
		model_settle_down(&w->m);
	}
}

static void run_for(struct world *w, uint64_t ms)
{
	for (uint64_t end = sim_now_ns(w->sim) + ms * SIM_MS; sim_now_ns(w->sim) < end;)
		model_turn(&w->m, 10 * SIM_MS);
}

static uint64_t item_block(const struct world *w, uint64_t number)
{
	return log_addr_offset(w->m.items[number].addr) / DISK_BLOCK * DISK_BLOCK;
}

/* Ten items in a sealed segment, none of them in memory. */
static void open_cold(struct world *w)
{
	open_log(w);
	put_singly(w, 10);
	log_checkpoint_now(w->m.log);
	model_settle_down(&w->m);
	stop(w);
	open_log(w);
}

/* ---- a single node ---- */

static void test_a_fetch_outlasts_read_errors_that_pass(void **state)
{
	struct world *w = *state;
	struct log_record record;

	open_cold(w);
	sim_fail_kind(w->sim, SIM_READ, 0, EIO, true);
	for (int i = 0; i < 300; i++) {
		enum err e = log_fetch(w->m.log, w->m.items[4].addr, &record);
		assert_true(e == ERR_AGAIN || e == ERR_RESOURCE_EXHAUSTED);
		run_for(w, 10);
	}
	sim_fail_none(w->sim);
	assert_true(model_item_right(&w->m, 4));
	assert_int_equal(sim_spoil(w->sim, 0, FIRST, item_block(w, 6), 1), 0);
	assert_int_equal(model_fetch(&w->m, 6, &record), ERR_IO); /* and not ERR_DAMAGED, which makes a dead letter */
}

static void test_a_start_outlasts_read_errors_that_pass(void **state)
{
	struct world *w = *state;

	open_log(w);
	put_singly(w, 10);
	w->m.config.accept_loss = true;
	for (uint64_t at = 0, fired = true; fired; at++) {
		stop(w);
		for (uint64_t i = 0; i < 3; i++)
			sim_fail_more(w->sim, SIM_READ, at + i, EIO, false);
		open_log(w);
		fired = sim_fault_fired(w->sim);
		sim_fail_none(w->sim);
		assert_int_equal(w->m.count, 10);
		assert_null(strstr(w->m.notes, "loss accepted"));
	}
}

static void test_the_scrubber_reports_damage_once_and_a_restart_costs_only_that(void **state)
{
	struct world *w = *state;
	struct log_record record;

	open_log(w);
	put_singly(w, 10);
	log_scrub(w->m.log, RATE);
	run_for(w, 3000);
	assert_int_equal(log_scrub_stats(w->m.log).passes, 1);
	assert_int_equal(log_scrub_stats(w->m.log).damaged_segments, 0);
	assert_int_equal(sim_flip(w->sim, 0, FIRST, log_addr_offset(w->m.items[4].addr) + 60, 1), 0);
	run_for(w, 25000);
	assert_int_equal(log_scrub_stats(w->m.log).passes, 3);
	assert_int_equal(log_scrub_stats(w->m.log).damaged_segments, 1);
	const char *said = strstr(w->m.notes, "is damaged at offset");
	assert_non_null(said);
	assert_int_equal(strtoull(said + strlen("is damaged at offset"), NULL, 10), item_block(w, 4));
	assert_null(strstr(said + 1, "is damaged at offset"));
	stop(w);
	open_log(w);
	assert_int_equal(model_fetch(&w->m, 4, &record), ERR_DAMAGED);
	assert_true(model_item_right(&w->m, 5));
}

static void test_the_scrubber_keeps_to_its_rate_and_takes_no_read_error_for_damage(void **state)
{
	struct world *w = *state;

	open_log(w);
	put_singly(w, 600);
	log_scrub(w->m.log, RATE);
	run_for(w, 3000);
	assert_in_range(log_scrub_stats(w->m.log).bytes, RATE / 2, RATE + RATE / 2);
	sim_fail_kind(w->sim, SIM_READ, 0, EIO, true);
	run_for(w, 1500);
	sim_fail_none(w->sim);
	run_for(w, 3000);
	assert_int_equal(log_scrub_stats(w->m.log).passes, 1);
	assert_true(log_scrub_stats(w->m.log).read_errors > 0);
	assert_int_equal(log_scrub_stats(w->m.log).damaged_segments, 0);
}

/* A complete pass would be followed by a rest of nine times its six seconds. */
static void test_the_scrubber_returns_soon_to_a_segment_that_it_could_not_open(void **state)
{
	struct world *w = *state;

	open_cold(w);
	put_singly(w, 100);
	assert_int_equal(sim_flip(w->sim, 0, FIRST, log_addr_offset(w->m.items[4].addr) + 60, 1), 0);
	log_scrub(w->m.log, 100 * DISK_BLOCK / 6);
	run_for(w, 1500);
	sim_fail_kind(w->sim, SIM_OPEN, 0, EMFILE, false);
	run_for(w, 9000);
	assert_int_equal(log_scrub_stats(w->m.log).read_errors, 1);
	assert_int_equal(log_scrub_stats(w->m.log).damaged_segments, 0);
	run_for(w, 15000);
	assert_int_equal(log_scrub_stats(w->m.log).damaged_segments, 1);
}

/* ---- a member ---- */

struct member_world { struct log_group group; struct log_damage damage; char name[SEGMENT_NAME_MAX]; };

/* Twenty items of the only member of a cluster, which is killed. */
static void kill_a_member(struct world *w, struct member_world *x)
{
	*x = (struct member_world){ .group = { .election_ms = 100, .founders = { 1, { { LOG_FOUNDER, true, "test=tcp://127.0.0.1:1" } } },
				      .damage = &x->damage } };
	open_log(w);
	stop(w);
	w->m.config.group = &x->group;
	open_log(w);
	while (!log_standing(w->m.log).leads)
		model_turn(&w->m, SIM_MS);
	put_singly(w, 20);
	segment_name(x->name, log_addr_segment(w->m.items[0].addr), "log");
	stop(w);
}

static void test_a_member_says_where_it_is_damaged_and_changes_no_byte(void **state)
{
	struct world *w = *state;
	struct member_world x;
	struct buf before = { 0 }, after = { 0 };

	kill_a_member(w, &x);
	uint64_t at = item_block(w, 3);
	assert_int_equal(sim_flip(w->sim, 0, x.name, at + 30, 1), 0);
	assert_int_equal(sim_peek(w->sim, 0, x.name, &before), 0);
	assert_int_equal(model_open(&w->m), ERR_DAMAGED);
	assert_int_equal(x.damage.segment, segment_number(x.name, "log"));
	assert_int_equal(x.damage.offset, at);
	assert_true(x.damage.last.index >= x.damage.index + 16);
	assert_int_equal(sim_peek(w->sim, 0, x.name, &after), 0);
	assert_true(span_eq(buf_span(&before), buf_span(&after)));
	buf_free(&before);
	buf_free(&after);
}

static void test_a_last_batch_that_a_member_cannot_read_is_not_cut_as_torn(void **state)
{
	struct world *w = *state;
	struct member_world x;

	kill_a_member(w, &x);
	uint64_t at = item_block(w, 19);
	assert_int_equal(w->m.config.io->v->unlink(w->m.config.io, "reach"), 0);
	assert_int_equal(sim_spoil(w->sim, 0, x.name, at, 1), 0);
	assert_int_equal(model_open(&w->m), ERR_DAMAGED);
	assert_true(x.damage.unreadable);
	assert_int_equal(x.damage.offset, at);
}

/* The checkpoint that it has already comes as a snapshot, for a node that joins under a new number. */
static void test_a_snapshot_leaves_the_entries_behind_it(void **state)
{
	struct world *w = *state;
	struct member_world x;
	struct install_check checkpoint = { 0 };
	struct install_plan plan;
	struct log_origin as;

	kill_a_member(w, &x);
	struct io *io = w->m.config.io;
	assert_int_equal(log_origin(io, &as, w->m.text), ERR_OK);
	assert_int_equal(sim_peek(w->sim, 0, "checkpoint", &checkpoint.rest), 0);
	assert_int_equal(io->v->rename(io, "checkpoint", "checkpoint.new"), 0);
	checkpoint.store = as.store;
	as.member = 77;
	install_plan(io, NULL, &checkpoint, &plan);
	assert_int_equal(install_commit(io, NULL, &plan, &as, "test"), 0);
	open_log(w);
	assert_true(w->m.log->index >= plan.index + 20);
	buf_free(&checkpoint.rest);
	buf_free(&plan.files);
}

static void test_a_snapshot_fetches_each_segment_that_is_not_sealed_here_and_no_other(void **state)
{
	struct world *w = *state;
	struct install_check checkpoint = { 0 };
	struct install_plan plan;
	char name[SEGMENT_NAME_MAX];

	open_log(w);
	for (int i = 0; i < 3; i++) {
		put_singly(w, 2);
		log_checkpoint_now(w->m.log);
		model_settle_down(&w->m);
	}
	checkpoint.store = log_store(w->m.log);
	stop(w);
	struct io *io = w->m.config.io;
	assert_int_equal(sim_peek(w->sim, 0, "checkpoint", &checkpoint.rest), 0);
	for (uint32_t gone = 0; gone <= 3; gone++) {
		segment_name(name, gone, gone % 2 ? "idx" : "log");
		assert_int_equal(io->v->unlink(io, name), gone > 0 ? 0 : -ENOENT);
		install_plan(io, NULL, &checkpoint, &plan);
		assert_int_equal(plan.files.len / sizeof(struct install_file), 2 * gone);
		buf_free(&plan.files);
	}
	buf_free(&checkpoint.rest);
}

/* ---- copies ---- */

/* Appends the next batch of a log. `time_ms` tells two batches apart. */
static struct batch_head append(struct buf *log, struct batch_head before, uint64_t term, uint64_t time_ms)
{
	struct batch_head head = { .type = BATCH_BARRIER, .segment = 1, .offset = before.offset + DISK_BLOCK, .store = STORE,
				   .index = before.index + 1, .term = term, .time_ms = time_ms, .prev = before.hash };
	batch_encode(buf_extend(log, DISK_BLOCK), &head);
	return head;
}

static void test_a_copy_counts_only_if_it_is_proven_to_be_the_same_entry(void **state)
{
	const struct batch_head start = { .index = 10, .term = 1, .hash = 99 };
	struct buf ours = { 0 }, other = { 0 };
	(void)state;
	const struct batch_head first = append(&ours, start, 2, 0), second = append(&ours, first, 4, 0), third = append(&ours, second, 5, 0);
	(void)append(&other, append(&other, start, 3, 0), 3, 0); /* of a leader that has committed nothing */
	const struct log_damage damage = { .segment = 1, .index = 11, .last = { third.index, third.term } };

	const struct scan_gap body = { first.offset, second.offset, start.hash, .hash = first.hash };
	assert_int_equal(damage_prove(&damage, &body, STORE, &ours, 0).bytes, DISK_BLOCK);
	assert_int_equal(damage_prove(&damage, &body, STORE, &other, 10).bytes, 0);
	assert_int_equal(damage_prove(&damage, &body, STORE + 1, &ours, 0).bytes, 0);

	const struct scan_gap headers = { first.offset, third.offset, start.hash, .next = third };
	assert_int_equal(damage_prove(&damage, &headers, STORE, &ours, 0).bytes, 2 * DISK_BLOCK);
	assert_int_equal(damage_prove(&damage, &headers, STORE, &other, 10).bytes, 0);
	ours.data[DISK_BLOCK + 40] ^= 1; /* now nothing links the first to our own header */
	assert_int_equal(damage_prove(&damage, &headers, STORE, &ours, 10).bytes, 0);
	assert_int_equal(damage_prove(&damage, &headers, STORE, &ours, 11).bytes, DISK_BLOCK);

	const struct scan_gap elsewhere = { first.offset, third.offset, start.hash + 1, .next = third };
	assert_int_equal(damage_prove(&damage, &elsewhere, STORE, &ours, 13).bytes, 0);
	buf_free(&ours);
	buf_free(&other);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_a_fetch_outlasts_read_errors_that_pass),
		TEST(test_a_start_outlasts_read_errors_that_pass),
		TEST(test_the_scrubber_reports_damage_once_and_a_restart_costs_only_that),
		TEST(test_the_scrubber_keeps_to_its_rate_and_takes_no_read_error_for_damage),
		TEST(test_the_scrubber_returns_soon_to_a_segment_that_it_could_not_open),
		TEST(test_a_member_says_where_it_is_damaged_and_changes_no_byte),
		TEST(test_a_last_batch_that_a_member_cannot_read_is_not_cut_as_torn),
		TEST(test_a_snapshot_leaves_the_entries_behind_it),
		TEST(test_a_snapshot_fetches_each_segment_that_is_not_sealed_here_and_no_other),
		TEST(test_a_copy_counts_only_if_it_is_proven_to_be_the_same_entry),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
