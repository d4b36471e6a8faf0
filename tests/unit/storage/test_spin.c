/* Polling is given up where it is in vain, and taken up again. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "storage/io/spin.h"

enum { CHANCES = 25600, EVERY = 256 };

/* How often it polls where so many tenths of the polls get what they wait for. */
static uint32_t polls(struct spin *s, uint32_t tenths)
{
	uint32_t count = 0;
	for (int i = 0; i < CHANCES; i++)
		if (spin_worth(s, EVERY))
			spin_note(s, count++ % 10 < tenths);
	return count;
}

static void it_follows_what_polling_brings(void **state)
{
	struct spin s = { 0, 0 };
	(void)state;
	assert_int_equal(polls(&s, 8), CHANCES);
	assert_in_range(polls(&s, 0), CHANCES / EVERY - 1, CHANCES / EVERY + 6);
	assert_in_range(polls(&s, 3), CHANCES / EVERY, CHANCES / 50);
	assert_in_range(polls(&s, 10), CHANCES - EVERY, CHANCES);
}

int main(void)
{
	const struct CMUnitTest tests[] = { cmocka_unit_test(it_follows_what_polling_brings) };
	return cmocka_run_group_tests(tests, NULL, NULL);
}
