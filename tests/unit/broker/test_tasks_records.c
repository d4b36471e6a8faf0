/* tests/unit/broker/test_tasks_records.c: outcomes and lease notes are stored as docs/diskformat.md says, and reading loses nothing. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "broker/records/lease_note.h"
#include "broker/records/settle.h"

struct stored_settle {
	uint8_t version, origin;
	uint16_t worker_size;
	uint32_t count;
	uint64_t task, time_ms;
	uint32_t attempt, epoch, size, app_code, holder;
	uint16_t code;
	uint8_t state, verb;
};

static struct stored_settle stored(enum applied_origin origin, uint8_t state, uint8_t verb, uint16_t code, uint64_t time_ms, uint32_t size)
{
	const uint8_t version = state == TASK_LOST && origin != APPLIED_REPORT ? 4 : 1;
	return (struct stored_settle){ version, (uint8_t)origin, 0, 1, 11, time_ms, 12, 13, size, 14, 15, code, state, verb };
}

static struct outcome read_outcome(const struct stored_settle *record)
{
	struct settle_view view;
	struct outcome outcome;
	assert_int_equal(rec_settle_read(span_of(record, sizeof *record), &view), ERR_OK);
	settle_outcome(&view, 0, &outcome);
	return outcome;
}

static void check_written_again(struct stored_settle record)
{
	const struct outcome outcome = read_outcome(&record);
	const struct settle_parts parts = { .origin = record.origin, .outcomes = &outcome, .count = 1 };
	struct stored_settle again;
	assert_int_equal(settle_size(&parts), sizeof again);
	(void)settle_write((uint8_t *)&again, &parts);

	assert_memory_equal(&again, &record, sizeof record);
	assert_int_equal(outcome_state(&outcome), record.state);
}

static void test_every_stored_outcome_is_written_again_with_the_same_bytes(void **state)
{
	(void)state;
	for (unsigned task_state = TASK_SCHEDULED; task_state < TASK_STATES; task_state++) {
		if (task_state == TASK_STARTED) /* no version has stored it */
			continue;

		for (unsigned verb = 0; verb <= REPORT_LAST; verb++) {
			for (unsigned variant = 0; variant < 3 * 2 * 3 * 2; variant++) {
				const enum applied_origin origins[] = { APPLIED_INTERNAL, APPLIED_REPORT, APPLIED_ADMIN };
				const uint16_t code = variant / 3 % 2 ? ERR_INTERNAL : ERR_OK;
				check_written_again(stored(origins[variant % 3], (uint8_t)task_state, (uint8_t)verb, code,
							   variant / 6 % 3, variant / 18));
			}
		}
	}
}

static void test_the_encodings_are_read_as_kinds(void **state)
{
	(void)state;
	const struct { struct stored_settle record; enum outcome_kind kind; bool worker_lost; } cases[] = {
		{ stored(APPLIED_REPORT, TASK_SCHEDULED, REPORT_RELEASE, ERR_OK, 5, 0), OUTCOME_DELAYED, false },
		{ stored(APPLIED_REPORT, TASK_SCHEDULED, REPORT_RELEASE, ERR_OK, 5, 16), OUTCOME_SUSPENDED, false },
		{ stored(APPLIED_INTERNAL, TASK_CANCELLED, REPORT_NONE, ERR_CANCELLED, 0, 0), OUTCOME_CANCELLED, false },
		{ stored(APPLIED_INTERNAL, TASK_CANCELLED, REPORT_NONE, ERR_CANCELLED, 1, 0), OUTCOME_SUPERSEDED, false },
		{ stored(APPLIED_ADMIN, TASK_LEASED, REPORT_NONE, ERR_CANCELLED, 5, 0), OUTCOME_CANCEL_REQUESTED, false },
		{ stored(APPLIED_ADMIN, TASK_LEASED, REPORT_CANCELLED, ERR_CANCELLED, 0, 0), OUTCOME_COMPENSATION_REQUESTED, false },
		{ stored(APPLIED_REPORT, TASK_DEAD, REPORT_FAIL, ERR_INTERNAL, 0, 0), OUTCOME_DEAD, false },
		{ stored(APPLIED_INTERNAL, TASK_DEAD, REPORT_FAIL, ERR_INTERNAL, 0, 0), OUTCOME_DEAD, true },
	};

	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		const struct outcome outcome = read_outcome(&cases[i].record);
		assert_int_equal(outcome.kind, cases[i].kind);
		assert_int_equal(outcome.worker_lost, cases[i].worker_lost);
	}
}

static void test_every_stored_note_is_written_again_with_the_same_bytes(void **state)
{
	(void)state;
	enum { KIND_AT = 64, UNSTARTED_AT, HOLDER_AT, UNSURE_AT };
	uint8_t bytes[LEASE_NOTE_BYTES];
	for (size_t i = 0; i < sizeof bytes; i++)
		bytes[i] = (uint8_t)(i + 1);

	for (unsigned variant = 0; variant < 3 * 2 * 2; variant++) {
		bytes[KIND_AT] = LEASE_SOFT;
		bytes[HOLDER_AT] = (uint8_t)(variant % 3);
		bytes[UNSTARTED_AT] = (uint8_t)(variant / 3 % 2);
		bytes[UNSURE_AT] = (uint8_t)(variant / 6);
		const struct lease_note note = lease_note_get(&(struct reader){ .rest = span_of(bytes, sizeof bytes) });
		assert_int_equal(note.detached, bytes[HOLDER_AT] == 2);

		uint8_t body[LEASE_HEAD_BYTES + LEASE_NOTE_BYTES];
		lease_record_write(body, &note, 1, false);
		assert_int_equal(body[0], note.detached ? 3 : 2); /* the record's version */
		assert_memory_equal(body + LEASE_HEAD_BYTES, bytes, sizeof bytes);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_every_stored_outcome_is_written_again_with_the_same_bytes),
		cmocka_unit_test(test_the_encodings_are_read_as_kinds),
		cmocka_unit_test(test_every_stored_note_is_written_again_with_the_same_bytes),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
