/* tests/unit/storage/test_log_pacing.c: background work puts little in front of a synced write, also when the segment changes. */
#include "tests/unit/log_world.h"

#include "storage/log/log_internal.h"
#include "wire/base/crc32c.h"

enum { SEGMENT_BYTES = 4 << 20, PIECE_BYTES = 64 << 10, ZERO_BYTES = 128 << 10, ITEM_BYTES = 3000, SEGMENTS_MAX = 16 };

/* What the log has submitted to the simulated disk. */
static struct {
	const struct io_vtable *real;
	struct io_vtable vtable;
	struct log *log;
	uint64_t zeros_since_batch, most_zeros_between_batches, largest_file_piece, batches_without_zeros;
	uint64_t batches, writes_of_zeros, syncs_of_zeros;
	struct { uint64_t from, to; } zeroed[SEGMENTS_MAX];
} seen;

static void note_zeros(uint32_t segment, const struct io_op *op)
{
	if (seen.zeroed[segment].to != op->offset)
		seen.zeroed[segment].from = op->offset;
	seen.zeroed[segment].to = op->offset + op->len;
	seen.writes_of_zeros++;
	seen.zeros_since_batch += op->len;
	seen.most_zeros_between_batches = MAX_OF(seen.most_zeros_between_batches, seen.zeros_since_batch);
}

static void note_and_submit(struct io *io, struct io_op *op)
{
	const struct segments *s = &seen.log->segments;

	assert_true(s->active + 1 < SEGMENTS_MAX);
	if (op == &s->zero_op && op->kind == IO_WRITE) {
		note_zeros(s->zero_segment, op);
	} else if (op == &s->zero_op) {
		seen.syncs_of_zeros++;
	} else if (op == &seen.log->replace.op) {
		seen.largest_file_piece = MAX_OF(seen.largest_file_piece, (uint64_t)op->len);
	} else if (op == &seen.log->op) {
		seen.batches++;
		seen.zeros_since_batch = 0;
		seen.batches_without_zeros += op->offset < seen.zeroed[s->active].from || op->offset + op->len > seen.zeroed[s->active].to;
	}
	seen.real->submit(io, op);
}

static int set_up(void **state)
{
	(void)world_set_up(state, 73);
	struct world *w = *state;
	struct io *io = w->m.config.io;

	w->m.config.segment_bytes = SEGMENT_BYTES;
	w->m.config.batch_bytes = SEGMENT_BYTES / 4;
	open_log(w);
	memset(&seen, 0, sizeof seen);
	seen.log = w->m.log;
	seen.real = io->v;
	seen.vtable = *io->v;
	seen.vtable.submit = note_and_submit;
	io->v = &seen.vtable;
	return 0;
}

static void run_for(struct world *w, uint64_t ns)
{
	for (const uint64_t end = sim_now_ns(w->sim) + ns; sim_now_ns(w->sim) < end;)
		model_turn(&w->m, SIM_MS);
}

/* Writes one block every 10 ms, so that a segment takes 9 s. With `settle`, each batch also settles the item of the previous one. */
static void write_until_segment(struct world *w, uint32_t segment, bool settle)
{
	while (w->m.log->segments.active < segment) {
		if (settle && w->m.count > 0)
			assert_true(model_settle(&w->m, w->m.count - 1));
		assert_true(model_put(&w->m, ITEM_BYTES));
		run_for(w, 10 * SIM_MS);
	}
}

static void test_zeros_come_in_small_pieces_and_still_stay_ahead_of_the_batches(void **state)
{
	write_until_segment(*state, 4, false);
	assert_int_equal(seen.most_zeros_between_batches, ZERO_BYTES);
	assert_in_range(seen.batches_without_zeros, 0, 4 * 2 * SEGMENT_ZERO_GAP / DISK_BLOCK); /* the first ones of each segment */
}

static void test_few_batches_have_zeros_in_front_of_them_and_none_has_to_sync_those(void **state)
{
	write_until_segment(*state, 4, false);
	assert_in_range(seen.writes_of_zeros, 1, seen.batches / 25);
	assert_int_equal(seen.syncs_of_zeros, seen.writes_of_zeros);
}

static void test_a_reused_file_gets_no_zeros(void **state)
{
	write_until_segment(*state, 7, true);
	assert_true(seen.zeroed[2].to > 0);
	assert_int_equal(seen.zeroed[5].to + seen.zeroed[6].to, 0);
}

static void test_only_large_batches_get_huge_pages(void **state)
{
	struct world *w = *state;
	const struct cache *cache = &w->m.log->cache;

	write_until_segment(w, 3, true);
	for (const struct slab *slab = cache->oldest; slab; slab = slab->next)
		assert_false(slab->has_huge_pages);

	while (w->m.log->segments.active < 7) {
		assert_true(model_put(&w->m, 100 * ITEM_BYTES));
		model_settle_down(&w->m);
	}
	for (const struct slab *slab = cache->oldest; slab; slab = slab->next)
		assert_true(slab->has_huge_pages);
}

static void test_the_end_of_a_segment_that_sealing_cuts_off_gets_no_zeros(void **state)
{
	struct world *w = *state;

	write_until_segment(w, 2, false);
	const uint64_t used = log_sealed_bytes(w->m.log, 1);
	assert_in_range(seen.zeroed[1].to, used, used + SEGMENT_ZERO_GAP);
}

static void test_a_small_checkpoint_is_written_and_verified_in_small_pieces(void **state)
{
	struct world *w = *state;

	while (w->m.log->checkpoint_bytes <= PIECE_BYTES) {
		for (int i = 0; i < 20000; i++)
			assert_true(model_put(&w->m, 8));
		model_settle_down(&w->m);
		log_checkpoint_now(w->m.log);
		model_settle_down(&w->m);
	}
	assert_int_equal(seen.largest_file_piece, PIECE_BYTES);
}

static void test_a_dead_segment_waits_for_a_full_one_only_while_the_log_is_written(void **state)
{
	struct world *w = *state;
	struct log *log = w->m.log;

	for (uint32_t segment = 1; segment <= 4; segment++) {
		write_until_segment(w, segment + 1, true);
		assert_in_range(log_sealed_bytes(log, segment), SEGMENT_BYTES / 8 * 7, SEGMENT_BYTES);
	}
	assert_int_equal(log->stats.segments_reused, 2);
	run_for(w, (LOG_SLOW_MS + 1500) * SIM_MS);
	assert_null(segments_find(&log->segments, 4));
}

static void test_a_drained_backlog_is_deleted_without_waiting_for_a_full_segment(void **state)
{
	struct world *w = *state;

	write_until_segment(w, 4, false);
	for (uint64_t i = 0; i + 1 < w->m.count; i++)
		assert_true(model_settle(&w->m, i));
	const uint64_t drained_ns = sim_now_ns(w->sim);
	write_until_segment(w, 5, true);
	run_for(w, 10 * SIM_MS);
	assert_in_range(sim_now_ns(w->sim) - drained_ns, 0, (LOG_SLOW_MS + 1500) * SIM_MS);
	assert_int_equal(log_segments(w->m.log).oldest, 4);
}

/* One piece in SPARSE_EVERY has bytes, as among the keys of a namespace that has left. */
enum { SPARSE_EVERY = 3000, SPARSE_PIECES = 10 * SPARSE_EVERY, SPARSE_BYTES = 20000 };
static uint32_t sparse_at;

static void sparse_rewind(struct gap *gap)
{
	(void)gap;
	sparse_at = 0;
}

static bool sparse_next(struct gap *gap, struct buf *out)
{
	(void)gap;
	if (++sparse_at % SPARSE_EVERY == 1 && sparse_at < SPARSE_PIECES)
		memset(buf_extend(out, SPARSE_BYTES), (int)(sparse_at / SPARSE_EVERY), SPARSE_BYTES);
	return sparse_at <= SPARSE_PIECES;
}

static void expect_done(void *ctx, struct replace_job *job, bool done)
{
	(void)ctx;
	assert_true(done && job->res == 0);
}

static void test_the_empty_pieces_of_a_gap_take_many_turns(void **state)
{
	struct io *io = ((struct world *)*state)->m.config.io;
	struct gap gap = { .rewind = sparse_rewind, .next = sparse_next, .at = 4 };
	struct buf bytes = { NULL, 0, 0 };
	struct replace r;

	gap_measure(&gap);
	buf_append(&bytes, "headtail", 8);
	const uint32_t crc = gap_crc(0, buf_span(&bytes), 0, 8, &gap);
	replace_init(&r, io, NULL, expect_done);
	struct replace_job *job = replace_add(&r, "sparse", &bytes);
	job->gap = &gap;
	job->size += gap.bytes;
	for (uint32_t before = 0; !replace_idle(&r); before = sparse_at) {
		if (!replace_due(&r))
			(void)io_reap(io, io_now_ns(io) + SIM_MS);
		assert_int_equal(replace_drive(&r), 0);
		assert_in_range(sparse_at - before, 0, SPARSE_EVERY / 2);
	}
	assert_int_equal(io_read_file(io, "sparse", SIZE_MAX, &bytes), 0);
	assert_true(bytes.len == 8 + 10 * SPARSE_BYTES && crc32c(0, buf_span(&bytes)) == crc);
	buf_free(&bytes);
	replace_free(&r);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(test_zeros_come_in_small_pieces_and_still_stay_ahead_of_the_batches),
		TEST(test_few_batches_have_zeros_in_front_of_them_and_none_has_to_sync_those),
		TEST(test_a_reused_file_gets_no_zeros),
		TEST(test_only_large_batches_get_huge_pages),
		TEST(test_the_end_of_a_segment_that_sealing_cuts_off_gets_no_zeros),
		TEST(test_a_small_checkpoint_is_written_and_verified_in_small_pieces),
		TEST(test_the_empty_pieces_of_a_gap_take_many_turns),
		TEST(test_a_dead_segment_waits_for_a_full_one_only_while_the_log_is_written),
		TEST(test_a_drained_backlog_is_deleted_without_waiting_for_a_full_segment),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
