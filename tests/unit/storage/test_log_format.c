/* tests/unit/storage/test_log_format.c: earlier versions open a store until a later one has written something new; then they say so and
 * change nothing. Here settling an item is what is new. */
#include "wire/base/crc32c.h"
#include "tests/unit/log_world.h"

#include "storage/log/log_internal.h"

static int set_up(void **state)
{
	return world_set_up(state, 29);
}

static uint32_t later_format(void *ctx, const struct log_record *record)
{
	(void)ctx;
	return record->kind == MODEL_SETTLE ? LOG_FORMAT + 1 : 1;
}

static enum err earlier_known(void *ctx, const struct log_record *record, char text[256])
{
	(void)ctx;
	(void)snprintf(text, 256, "kind %u is not known", record->kind);
	return record->kind == MODEL_PUT ? ERR_OK : ERR_FOREIGN;
}

static void be_later(struct world *w, bool later)
{
	w->m.config.format = later ? LOG_FORMAT + 1 : 0;
	w->m.config.record_format = later ? later_format : NULL;
	w->m.config.known = later ? NULL : earlier_known;
}

static uint32_t format_on_disk(struct world *w)
{
	struct identity identity;
	char text[256];
	assert_int_equal(identity_read(w->m.config.io, 9, &identity, text), ERR_OK);
	assert_true(identity.ready);
	return identity.format;
}

static void restart(struct world *w)
{
	model_close(&w->m);
	w->m.config.io->v->free(w->m.config.io);
	w->m.config.io = sim_restart(w->sim, 0);
}

static void refuses(struct world *w, const char *part)
{
	assert_int_equal(model_open(&w->m), ERR_FOREIGN);
	assert_non_null(strstr(w->m.text, part));
	restart(w);
}

static void put(struct world *w)
{
	assert_true(model_put(&w->m, 200));
	model_settle_down(&w->m);
}

static void test_the_format_rises_with_the_first_new_record(void **state)
{
	struct world *w = *state;
	be_later(w, true);
	open_log(w);
	put(w);
	assert_int_equal(format_on_disk(w), 1);
	restart(w);
	be_later(w, false);
	open_log(w);
	put(w);
	restart(w);
	be_later(w, true);
	open_log(w);
	assert_int_equal(w->m.count, 2);
	assert_true(model_settle(&w->m, 0));
	put(w);
	assert_int_equal(format_on_disk(w), LOG_FORMAT + 1);
	assert_true(w->m.items[0].settled);
	assert_non_null(strstr(w->m.notes, "format 3"));
	restart(w);
	be_later(w, false);
	refuses(w, "format 3");
	be_later(w, true); /* and it has changed nothing */
	open_log(w);
	assert_int_equal(w->m.count, 3);
	assert_true(w->m.items[0].settled);
}

/* Whatever a crash leaves: a new record is never there without the file saying so. */
static void test_the_format_is_on_disk_before_the_record(void **state)
{
	struct world *w = *state;
	be_later(w, true);
	open_log(w);
	put(w);
	assert_true(model_settle(&w->m, 0));
	for (int turn = 0; turn < 100 && !w->m.items[0].settled; turn++) {
		model_turn(&w->m, 1000);
		if (w->m.log->flying)
			assert_int_equal(w->m.log->identity.format, LOG_FORMAT + 1);
	}
	sim_crash(w->sim, 0, SIM_CRASH_KEEP_ALL);
	sim_bury(w->sim, 0);
	restart(w);
	assert_int_equal(format_on_disk(w), LOG_FORMAT + 1);
}

static void test_a_record_that_is_not_known_is_refused_not_applied(void **state)
{
	struct world *w = *state;
	open_log(w);
	put(w);
	assert_true(model_settle(&w->m, 0));
	put(w);
	restart(w);
	be_later(w, false);
	refuses(w, "kind 2 is not known");
	w->m.config.accept_loss = true; /* it is no damage */
	refuses(w, "kind 2 is not known");
	be_later(w, true);
	open_log(w);
	assert_int_equal(w->m.count, 2);
}

static void test_a_batch_of_a_later_format_is_refused_not_cut(void **state)
{
	struct world *w = *state;
	open_log(w);
	put(w);
	put(w);
	uint64_t at = log_addr_offset(w->m.items[1].addr) / DISK_BLOCK * DISK_BLOCK;
	restart(w);

	struct io *io = w->m.config.io;
	uint8_t *block = aligned_alloc(DISK_BLOCK, DISK_BLOCK);
	assert_non_null(block);
	int file = io->v->open(io, "seg-00000001.log", IO_DIRECT | IO_DSYNC);
	assert_int_equal(io_do(io, IO_READ, file, block, DISK_BLOCK, at), DISK_BLOCK);
	block[4]++;                 /* docs/diskformat.md: the format, and the checksum of the header */
	memset(block + 20, 0, 4);
	uint32_t crc = crc32c(0, span_of(block, BATCH_HEADER));
	memcpy(block + 20, &crc, sizeof crc);
	assert_int_equal(io_do(io, IO_WRITE, file, block, DISK_BLOCK, at), DISK_BLOCK);
	io->v->close(io, file);
	free(block);
	refuses(w, "newer version");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(test_the_format_rises_with_the_first_new_record, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_the_format_is_on_disk_before_the_record, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_a_record_that_is_not_known_is_refused_not_applied, set_up, tear_down),
		cmocka_unit_test_setup_teardown(test_a_batch_of_a_later_format_is_refused_not_cut, set_up, tear_down),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
