/* tests/unit/storage/test_log_image.c: checkpoints that are made of a picture of memory, and files larger than 32 bits can say. */
#include <errno.h>

#include "tests/unit/log_world.h"

#include "storage/log/log_internal.h"

static int set_up(void **state)
{
	int res = world_set_up(state, 31);
	struct world *w = *state;
	w->m.config.image_above = 1;
	return res;
}

/* ---- sizes ---- */

static struct { int64_t size; uint64_t read; } big;

static int big_open(struct io *io, const char *name, unsigned flags) { (void)io, (void)name, (void)flags; return 0; }
static void big_close(struct io *io, int file) { (void)io, (void)file; }
static int64_t big_size(struct io *io, int file) { (void)io, (void)file; return big.size; }
static uint64_t big_now(struct io *io) { (void)io; return 0; }
static uint32_t big_reap(struct io *io, uint64_t deadline_ns) { (void)io, (void)deadline_ns; return 0; }

/* As much as the kernel moves at a time; no byte of it is looked at. */
static void big_submit(struct io *io, struct io_op *op)
{
	(void)io;
	assert_int_equal(op->offset, big.read);
	size_t moved = MIN_OF(op->len, (size_t)1 << 30);
	big.read += moved;
	op->done(op, (int64_t)moved);
}

static void test_a_file_that_no_32_bits_can_measure_is_read_whole(void **state)
{
	static const struct io_vtable v = { .open = big_open, .close = big_close, .size = big_size, .submit = big_submit, .now_ns = big_now,
					    .reap = big_reap };
	struct io io = { .v = &v };
	struct buf out = { NULL, 0, 0 };

	(void)state;
	big.size = (5LL << 30) + 1;
	assert_int_equal(io_read_file(&io, "checkpoint", SIZE_MAX, &out), 0);
	assert_int_equal(out.len, (5ULL << 30) + 1);
	assert_int_equal(out.cap, out.len); /* and it takes no more memory than it has */
	assert_int_equal(big.read, out.len);
	buf_free(&out);
	big.size = INT64_MAX / 2; /* more than there can be: a refusal, not the end */
	assert_int_equal(io_read_file(&io, "checkpoint", SIZE_MAX, &out), -ENOMEM);
	buf_free(&out);
}

/* ---- pictures ---- */

static void put_all(struct world *w, uint64_t count)
{
	for (uint64_t i = 0; i < count;)
		if (model_put(&w->m, 2000))
			i++;
		else
			model_turn(&w->m, 1000000);
	model_settle_down(&w->m);
}

static uint64_t checkpoints(struct world *w)
{
	struct log_stats stats;

	log_get_stats(w->m.log, &stats);
	return stats.checkpoints;
}

/* Begins one; it is not written yet. */
static void take_picture(struct world *w)
{
	while (w->m.log->checkpoint_busy) /* one that a full segment has brought */
		model_turn(&w->m, 1000000);
	uint64_t before = sim_calls_of(w->sim, SIM_IMAGE);
	log_checkpoint_now(w->m.log);
	log_drive(w->m.log);
	assert_int_equal(sim_calls_of(w->sim, SIM_IMAGE), before + 1);
	assert_true(w->m.log->imaging);
}

/* What is settled while the bytes are on their way is not in them: it is in the log behind. */
static void test_a_checkpoint_is_of_one_instant_whatever_happens_while_it_is_made(void **state)
{
	struct world *w = *state;
	struct buf then = { NULL, 0, 0 }, file = { NULL, 0, 0 };
	struct checkpoint c;

	open_log(w);
	put_all(w, 200);
	uint64_t index = w->m.last_index;
	model_checkpoint(&w->m, &then);
	take_picture(w);
	uint64_t before = checkpoints(w);
	for (uint64_t i = 0; checkpoints(w) == before; i++) {
		assert_true(i >= 200 || model_settle(&w->m, i));
		model_turn(&w->m, 10000);
	}
	assert_true(w->m.last_index > index + 1);
	assert_int_equal(sim_peek(w->sim, 0, "checkpoint", &file), 0);
	assert_int_equal(checkpoint_decode(buf_span(&file), log_store(w->m.log), &c, w->m.text), ERR_OK);
	assert_int_equal(c.index, index);
	assert_true(span_eq(c.state, buf_span(&then)));
	checkpoint_free(&c);
	buf_free(&then);
	buf_free(&file);

	model_settle_down(&w->m);
	uint64_t settled = 0, found = 0;
	for (uint64_t i = 0; i < 200; i++)
		settled += w->m.items[i].settled;
	sim_crash(w->sim, 0, SIM_CRASH_DROP_ALL);
	sim_bury(w->sim, 0);
	stop(w);
	open_log(w);
	assert_int_equal(w->m.restored, 200);
	for (uint64_t i = 0; i < 200; i++)
		found += w->m.items[i].settled;
	assert_int_equal(found, settled);
}

static void test_a_checkpoint_that_comes_to_nothing_is_told_and_the_next_segment_brings_another(void **state)
{
	struct world *w = *state;

	open_log(w);
	put_all(w, 50);
	sim_fail_kind(w->sim, SIM_IMAGE, 0, ECHILD, false);
	take_picture(w);
	uint64_t before = checkpoints(w);
	model_settle_down(&w->m); /* and nobody waits for it */
	assert_int_equal(checkpoints(w), before);
	assert_non_null(strstr(w->m.notes, "no checkpoint: the checkpoint process was killed"));
	put_all(w, 150);
	for (int i = 0; i < 100; i++)
		model_turn(&w->m, 1000000);
	assert_true(checkpoints(w) > before);
	stop(w);
	open_log(w);
	assert_int_equal(w->m.count, 200);
}

static void test_a_log_is_closed_behind_its_picture(void **state)
{
	struct world *w = *state;

	open_log(w);
	put_all(w, 50);
	take_picture(w);
	stop(w);
	open_log(w);
	assert_int_equal(w->m.count, 50);
}

/* ---- copies ---- */

static uint64_t segments(struct world *w)
{
	struct log_stats stats;

	log_get_stats(w->m.log, &stats);
	return stats.segments;
}

static void settle_all(struct world *w)
{
	for (uint64_t i = 0; i < w->m.count; i++)
		while (!w->m.items[i].settled && !model_settle(&w->m, i))
			model_turn(&w->m, 1000000);
	model_settle_down(&w->m);
	log_checkpoint_now(w->m.log);
	model_settle_down(&w->m);
}

/* Damage on the way from the process that makes a checkpoint, and on the disk. */
static void test_a_damaged_checkpoint_replaces_nothing_and_deletes_nothing(void **state)
{
	struct world *w = *state;

	open_log(w);
	put_all(w, 300);
	for (uint64_t i = 0; i < w->m.count; i++)
		while (!model_settle(&w->m, i))
			model_turn(&w->m, 1000000);
	model_settle_down(&w->m);
	for (int on_disk = 0; on_disk < 2; on_disk++) {
		take_picture(w);
		uint64_t before = checkpoints(w), kept = segments(w);
		w->m.notes[0] = '\0';
		if (on_disk) {
			while (w->m.log->imaging || w->m.log->replace.first->kind != JOB_CHECKPOINT || w->m.log->replace.step != REPLACE_SYNCING)
				model_turn(&w->m, 1000);
			assert_int_equal(sim_flip(w->sim, 0, "checkpoint.tmp", 100, 4), 0);
		} else {
			w->m.log->image.bytes.data[100] ^= 4;
		}
		model_settle_down(&w->m);
		for (int i = 0; i < 100; i++)
			model_turn(&w->m, 1000000);
		assert_non_null(strstr(w->m.notes, "no checkpoint: reading it back failed (wrong checksum)"));
		assert_int_equal(checkpoints(w), before);
		assert_int_equal(segments(w), kept);
	}
	stop(w);
	open_log(w);
	assert_int_equal(w->m.count, 300);
	uint64_t kept = segments(w);
	settle_all(w);
	for (int i = 0; i < 100; i++)
		model_turn(&w->m, 1000000);
	assert_true(segments(w) < kept);
}

static void test_segments_wait_for_whoever_copies_them_and_go_then(void **state)
{
	struct world *w = *state;

	open_log(w);
	sim_pin(w->sim, 0, true);
	put_all(w, 500);
	settle_all(w);
	uint64_t kept = segments(w);
	assert_true(kept > 3);
	put_all(w, 300);
	settle_all(w); /* a second checkpoint names none of them again */
	assert_true(segments(w) > kept);
	assert_non_null(strstr(w->m.notes, "no files are deleted until the copy is complete"));
	stop(w);
	open_log(w); /* a start removes nothing, either */
	struct buf first = { NULL, 0, 0 };
	assert_int_equal(sim_peek(w->sim, 0, "seg-00000002.log", &first), 0);
	stop(w);
	sim_pin(w->sim, 0, false);
	open_log(w);
	assert_int_equal(sim_peek(w->sim, 0, "seg-00000002.log", &first), -ENOENT);
	buf_free(&first);

	sim_pin(w->sim, 0, true);
	put_all(w, 300);
	settle_all(w);
	kept = segments(w);
	sim_pin(w->sim, 0, false);
	for (int i = 0; i < 100 && segments(w) >= kept; i++)
		model_turn(&w->m, 1000000000);
	assert_true(segments(w) < kept); /* with nothing else to do */
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_a_file_that_no_32_bits_can_measure_is_read_whole),
		cmocka_unit_test_setup_teardown(test_a_checkpoint_is_of_one_instant_whatever_happens_while_it_is_made, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_a_checkpoint_that_comes_to_nothing_is_told_and_the_next_segment_brings_another, set_up,
						tear_down),
		cmocka_unit_test_setup_teardown(test_a_log_is_closed_behind_its_picture, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_a_damaged_checkpoint_replaces_nothing_and_deletes_nothing, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_segments_wait_for_whoever_copies_them_and_go_then, set_up, tear_down),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
