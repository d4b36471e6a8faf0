/* tests/unit/broker/test_submit_record.c: both readers of a REC_SUBMIT agree, also about damaged ones. */
#include <setjmp.h>
#include <stdarg.h>

#include "broker/records/tasks_record.h"

#include <cmocka.h>

/* Reads a copy of exactly this size, so that sanitizers see every byte that is read too far. */
static enum err read_both_ways(const uint8_t *bytes, size_t size)
{
	uint8_t *copy = malloc(size);
	ENSURE(copy != NULL);
	const struct log_record record = { .kind = REC_SUBMIT, .body = span_of(memcpy(copy, bytes, size), size) };

	struct submit_view v;
	struct submit_record r;
	const enum err e = rec_submit_read(record.body, &v);
	assert_int_equal(submit_record_reopen(&record, &r), e);
	if (e == ERR_OK) {
		assert_true(span_eq(r.head, v.head) && span_eq(r.payload, v.payload) && span_eq(r.submitter, v.submitter));
		assert_true(r.sizes == v.sizes && r.count == v.fixed.count && r.submitted_ms == v.fixed.submitted_ms && r.queues == 1);
	}
	free(copy);
	return e;
}

static void flip_and_cut(uint16_t flags, uint32_t count)
{
	static const uint32_t sizes[3] = { 7 };
	const struct submit_view v = {
		.fixed = { .version = REC_SUBMIT_NUMBERED, .flags = flags, .head_size = 11, .count = count, .submitted_ms = 5 },
		.first_task = 1, .sizes = sizes, .head = span_str("a task head"), .payload = span_str("payload"), .submitter = span_str("shop"),
	};
	uint8_t bytes[512];
	const size_t size = rec_submit_size(&v);
	rec_submit_write(&v, bytes);
	assert_int_equal(read_both_ways(bytes, size), ERR_OK);

	for (size_t cut = 1; cut < size; cut++)
		(void)read_both_ways(bytes, cut);
	for (size_t bit = 0; bit < size * 8; bit++) {
		bytes[bit / 8] ^= (uint8_t)(1u << bit % 8);
		(void)read_both_ways(bytes, size);
		bytes[bit / 8] ^= (uint8_t)(1u << bit % 8);
	}
}

static void the_readers_agree_for_every_mix_of_sections(void **state)
{
	(void)state;
	const uint32_t all = SUBMIT_OPTIONS | SUBMIT_OWNER | SUBMIT_BLOB | SUBMIT_ONCE | SUBMIT_BY | SUBMIT_LIFE;
	for (uint32_t flags = 0; flags <= all; flags++)
		for (uint32_t count = 1; count <= 3 && (flags & ~all) == 0; count++)
			flip_and_cut((uint16_t)flags, count);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(the_readers_agree_for_every_mix_of_sections) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
