/* tests/unit/broker/test_lease_verdicts.c: the verdict at the end of a lease is that of lease_verdicts.txt in every case. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#include "lease_cases.h"

enum { ROWS_MAX = 256, LINE_MAX_BYTES = 256 };

struct row {
	char event[LINE_MAX_BYTES], verdict[LINE_MAX_BYTES];
	unsigned named, values; /* the bits of the facts that the row names, and what they must be */
	bool is_used;
};

static unsigned fact_bit(const char *name)
{
	for (unsigned i = 0; i < FACTS; i++)
		if (strcmp(fact_names[i], name) == 0)
			return 1u << i;
	fail_msg("the table names an unknown fact: %s", name);
	return 0;
}

static struct row parse_row(char *line)
{
	struct row row = { .is_used = false };
	char *arrow = strstr(line, "-> ");
	assert_non_null(arrow);
	assert_int_equal(sscanf(arrow, "-> %255[^\n]", row.verdict), 1);
	*arrow = 0;

	char *rest;
	(void)snprintf(row.event, sizeof row.event, "%s", strtok_r(line, " ", &rest));
	for (const char *word; (word = strtok_r(NULL, " ", &rest)) != NULL;) {
		const bool is_negated = word[0] == '!';
		const unsigned bit = fact_bit(word + is_negated);
		row.named |= bit;
		row.values |= is_negated ? 0 : bit;
	}
	return row;
}

static size_t read_table(struct row *rows)
{
	FILE *file = fopen(SOURCE_DIR "/tests/unit/broker/lease_verdicts.txt", "r");
	assert_non_null(file);

	size_t count = 0;
	for (char line[LINE_MAX_BYTES]; fgets(line, sizeof line, file);) {
		if (line[0] == '#' || line[0] == '\n')
			continue;
		assert_true(count < ROWS_MAX);
		rows[count++] = parse_row(line);
	}
	assert_int_equal(fclose(file), 0);
	return count;
}

/* As the table writes it. `not_started` is shown only where it changes a record. */
static void describe(enum lease_event event, struct lease_facts facts, char out[LINE_MAX_BYTES])
{
	const struct lease_verdict verdict = lease_verdict_of(event, &facts);
	const bool writes_record = verdict.action != LEASE_REQUEUE && verdict.action != LEASE_LEAVE;
	const bool counts_as_started = facts.has_started || is_restored(event);
	(void)snprintf(out, LINE_MAX_BYTES, "%s%s%s", action_names[verdict.action], verdict.uses_attempt ? " uses_attempt" : "",
		       verdict.not_started && writes_record && counts_as_started ? " not_started" : "");
}

static void check_case(struct row *rows, size_t count, enum lease_event event, unsigned bits)
{
	char verdict[LINE_MAX_BYTES];
	describe(event, facts_of(bits), verdict);

	unsigned matches = 0;
	for (struct row *row = rows; row < rows + count; row++) {
		if ((bits & row->named) != row->values || strcmp(row->event, event_names[event]) != 0)
			continue;
		if (strcmp(row->verdict, verdict) != 0)
			fail_msg("row %td, for %s with the facts %#x, has %s and not %s", row - rows + 1, row->event, bits, row->verdict, verdict);
		row->is_used = true;
		matches++;
	}
	assert_int_equal(matches, 1);
}

static void test_every_case_has_the_verdict_of_its_row(void **state)
{
	(void)state;
	static struct row rows[ROWS_MAX];
	const size_t count = read_table(rows);

	for (enum lease_event event = 0; event < LEASE_EVENTS; event++)
		for (unsigned bits = 0; bits < 1u << FACTS; bits++)
			if (can_occur(event, facts_of(bits)))
				check_case(rows, count, event, bits);

	for (size_t i = 0; i < count; i++)
		assert_true(rows[i].is_used);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_every_case_has_the_verdict_of_its_row),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
