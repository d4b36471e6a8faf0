/* tests/unit/client/test_client_alarm.c: the heap of deadlines, against a plain search. */
#include <setjmp.h>
#include <stdarg.h>

#include "clientlib/client/alarm.h"

#include <cmocka.h>

static void the_earliest_is_first_whatever_is_set_moved_or_taken(void **state)
{
	struct alarm each[200] = { 0 };
	struct alarms all = { 0 };
	uint64_t random = 1;
	(void)state;
	for (int step = 0; step < 20000 || all.count > 0; step++) {
		int64_t earliest = INT64_MAX;
		uint32_t set = 0;
		random = random * 48271 % INT32_MAX;
		if (step < 20000)
			alarm_set(&all, &each[random % COUNT_OF(each)], random % 7 ? step + (int64_t)(random % 997) : INT64_MAX);
		for (size_t i = 0; i < COUNT_OF(each); i++) {
			set += each[i].place > 0;
			earliest = each[i].place ? MIN_OF(earliest, each[i].at_ms) : earliest;
		}
		assert_int_equal(all.count, set);
		assert_int_equal(alarms_next(&all), earliest);
		assert_int_equal(alarms_take(&all, step) != NULL, earliest <= step);
	}
	free(all.at);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(the_earliest_is_first_whatever_is_set_moved_or_taken) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
