/* tests/unit/storage/test_log_reuse.c: what a reused file still holds is never taken for the log, whatever clients have put there. */
#include "tests/unit/log_world.h"

#include "storage/log/log_internal.h"

enum { OLD = 2, NEW = 5, OTHER_KIND = 9, FORGED_KIND = 10, BIG = 30000 };

static int set_up(void **state)
{
	int res = world_set_up(state, 29);
	open_log(*state);
	return res;
}

/* Batches in which nothing lives, until the log is in this segment. `second` becomes the second block of each. */
static void run_to(struct world *w, uint32_t segment, const uint8_t *second)
{
	for (uint64_t addr = 0; log_addr_segment(addr) < segment; model_settle_down(&w->m)) {
		uint8_t *body = log_append(w->m.log, OTHER_KIND, BIG, &addr);
		ENSURE(body != NULL);
		memset(body, 'x', BIG);
		if (second)
			memcpy(body + DISK_BLOCK - BATCH_HEADER - LOG_RECORD_HEADER, second, DISK_BLOCK);
	}
}

static void rotate(struct world *w)
{
	log_checkpoint_now(w->m.log);
	for (int i = 0; i < 60; i++)
		model_turn(&w->m, 100000);
}

/* A client stores a batch made for the second block of segment NEW, in the second block of OLD. The log ends at the start of NEW. */
static void forge(struct world *w, bool with_head)
{
	uint8_t block[DISK_BLOCK];
	struct batch_head head = { .type = BATCH_COMMAND, .segment = NEW, .offset = DISK_BLOCK, .store = log_store(w->m.log), .index = 1000,
				   .term = 2, .synced_end = log_addr(NEW + 1, 0), .body_len = (uint32_t)record_bytes(8), .records = 1 };

	memset(record_begin(block + BATCH_HEADER, FORGED_KIND, 8), 0, 8);
	batch_encode(block, &head);
	if (!with_head)
		memset(block, 'x', BATCH_HEADER);
	run_to(w, OLD, block);
	assert_true(model_put(&w->m, 8));
	model_settle_down(&w->m);
	run_to(w, OLD + 1, block);
	assert_true(model_settle(&w->m, 0));
	model_settle_down(&w->m);
	rotate(w);
	assert_int_equal(w->m.log->stats.segments_reused, !with_head);
	assert_true(model_put(&w->m, 8));
	model_settle_down(&w->m);
	rotate(w);
	assert_int_equal(w->m.log->segments.active, NEW);
	assert_int_equal(w->m.log->segments.end, 0);
}

static void ignore(void *ctx, const char *text)
{
	(void)ctx;
	(void)text;
}

static void expect_a_clean_end(struct world *w)
{
	struct log_check check;

	stop(w);
	assert_int_equal(log_check_dir(w->m.config.io, &check, ignore, NULL), ERR_OK);
	assert_int_equal(check.torn_bytes, 0);
	stop(w);
	open_log(w);
	assert_null(strstr(w->m.notes, "torn"));
	assert_true(w->m.count == 2 && model_item_right(&w->m, 1));
}

static void test_old_batches_are_no_torn_write(void **state)
{
	forge(*state, false);
	expect_a_clean_end(*state);
}

static void test_a_file_with_a_forged_head_is_not_reused(void **state)
{
	forge(*state, true);
	expect_a_clean_end(*state);
}

static void apply_unforged(void *ctx, const struct log_entry *entry, const struct log_record *record, bool live)
{
	assert_int_not_equal(record->kind, FORGED_KIND);
	model_apply(ctx, entry, record, live);
}

static void test_damage_is_refused_and_its_salvage_takes_no_forged_record(void **state)
{
	struct world *w = *state;

	forge(w, false);
	sim_run_for(w->sim, 50 * SIM_MS); /* the file "reach" is due again */
	assert_true(model_put(&w->m, 8));
	model_settle_down(&w->m);
	stop(w);
	assert_int_equal(sim_flip(w->sim, 0, "seg-00000005.log", BATCH_HEADER + LOG_RECORD_HEADER, 1), 0);
	assert_int_equal(model_open(&w->m), ERR_DAMAGED);
	stop(w);
	w->m.config.accept_loss = true;
	w->m.config.apply = apply_unforged;
	open_log(w);
	assert_int_equal(w->m.count, 2);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_old_batches_are_no_torn_write, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_a_file_with_a_forged_head_is_not_reused, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_damage_is_refused_and_its_salvage_takes_no_forged_record, set_up, tear_down),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
