/* Tests of tools/cmd/when.c: moments with and without a zone, and what is refused with the right way to write it. */
#include "tools/cmd/when.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#include "tools/cmd/when.c"

enum { CHRISTMAS_S = 1798130400 }; /* 2026-12-24 16:40 UTC */

static void test_moments_are_read(void **state)
{
	static const struct { const char *text, *zone; int64_t after_s; } cases[] = {
		{ "1798130400", NULL, 0 }, { "2026-12-24T16:40Z", NULL, 0 }, { "2026-12-24 16:40:30Z", NULL, 30 },
		{ "2026-12-24t16:40:00.000z", NULL, 0 }, { "2026-12-24T17:40+01:00", NULL, 0 }, { "2026-12-24 17:40 +0100", NULL, 0 },
		{ "2026-12-24T11:40-05", NULL, 0 }, { "20261224T164000Z", NULL, 0 }, { "2026/12/24 16:40 UTC", NULL, 0 },
		{ "2026-12-24 17:40", NULL, 0 }, { "2026-12-24T17:40", NULL, 0 }, { "2026-12-24  17:40", NULL, 0 }, /* here: Berlin */
		{ "2026-12-24", NULL, -17 * 3600 - 40 * 60 }, { "2026-12-24 11:40", "America/New_York", 0 },
		{ "2026-12-24 16:40Z", "America/New_York", 0 },
		{ "2026-10-25 02:30", NULL, 1792888200 - CHRISTMAS_S }, /* comes twice: the first */
		{ "2026-10-25 01:30", "Europe/Dublin", 1792888200 - CHRISTMAS_S }, /* also where winter is what differs from the standard */
		{ "2026-04-05 01:45", "Australia/Lord_Howe", 1775313900 - CHRISTMAS_S }, { "2026-03-29 02:30", NULL, 1774747800 - CHRISTMAS_S },
		{ "20261224", NULL, -17 * 3600 - 40 * 60 }, { "202612241740", NULL, 0 }, { "20261224174030", NULL, 30 },
		{ "20261224164000Z", NULL, 0 }, { "@1798130400", NULL, 0 }, { "1798130400.000123\n", NULL, 0 }, { "0", NULL, -CHRISTMAS_S },
		{ "@20261224", NULL, 20261224 - CHRISTMAS_S }, { "253402300799", NULL, 253402300799 - CHRISTMAS_S },
		{ "2026-12-24T16:40:00.000999+00:00", NULL, 0 }, { "2026-12-24 17:40:00,000123456+01:00", NULL, 0 },
		{ "2026-12-24T18:40:00 02:00", NULL, 0 }, { "2026-12-24 22:10:00.000001 05:30", NULL, 0 }, { "2026-12-25T12:40:00+20:00", NULL, 0 },
		{ "2026-12-24 18:40:00.0004 +0200 EET m=+0.000012", NULL, 0 }, { "2026-12-24 13:40:00 -0300 -03", NULL, 0 },
		{ "Thu Dec 24 16:40:00 UTC 2026", NULL, 0 }, { "Thu Dec 24 04:40:00 PM UTC 2026", NULL, 0 }, { "Thu Dec 24 17:40:00 2026", NULL, 0 },
		{ "Thu, 24 Dec 2026 16:40:00 GMT", NULL, 0 }, { "Thu, 24 Dec 2026 11:40:00 -0500", NULL, 0 },
		{ "Thu Dec 24 2026 18:40:00 GMT+0200 (Eastern European Standard Time)", NULL, 0 },
		{ "December 24, 2026 12:00 AM", NULL, -17 * 3600 - 40 * 60 },
		{ "2026-1-5 8:05", NULL, 1767596700 - CHRISTMAS_S },
	};
	(void)state;
	if (access("/usr/share/zoneinfo/Europe/Berlin", R_OK) != 0)
		skip();
	assert_int_equal(setenv("TZ", "Europe/Berlin", 1), 0);
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		char why[256] = "";
		uint64_t ms = 0;
		if (!when_parse(cases[i].text, cases[i].zone, &ms, why) || (int64_t)ms != (CHRISTMAS_S + cases[i].after_s) * 1000)
			fail_msg("%s: %llu %s", cases[i].text, (unsigned long long)ms, why);
		assert_string_equal(getenv("TZ"), "Europe/Berlin");
	}
}

static void test_refusals_show_how_it_is_written(void **state)
{
	static const char form[] = "expected a time such as \"2026-12-24 18:00\", 2026-12-24T17:00Z, 2026-12-24, or seconds since 1970";
	static const struct { const char *text, *why; } cases[] = {
		{ "01/02/2026", "this date is ambiguous: write 2026-01-02 or 2026-02-01" },
		{ "1.2.2026 18:00", "this date is ambiguous: write 2026-01-02 or 2026-02-01" },
		{ "24.12.2026", "write 2026-12-24" }, { "12/24/2026", "write 2026-12-24" }, { "18:00", form }, { "soon", form }, { "", form },
		{ "13/13/2026", "there is no such day" }, { "31.4.2026", "there is no such day" }, { "2/29/2026", "there is no such day" },
		{ "1/99/2026", "there is no such day" }, { "29.2.2028", "write 2028-02-29" }, { "5.5.2026", "write 2026-05-05" },
		{ "2026-02-30", "there is no such day, or it is before 1970" }, { "1969-12-24 10:00", "there is no such day, or it is before 1970" },
		{ "2026-12-24 25:00", "expected hours and minutes after the date: 18:00, 18:00:30" },
		{ "2026-12-24 18:00 or so", "expected nothing more, or a zone: Z, +01:00" },
		{ "2026-12-24 18:00 CET", "expected nothing more, or a zone: Z, +01:00" },
		{ "20260230", "there is no such day, or it is before 1970" }, { "202613011800", "there is no such day, or it is before 1970" },
		{ "2026", "this may be a date or seconds since 1970: write a date as 2026-12-24, seconds as @2026" },
		{ "261224", "this may be a date or seconds since 1970: write a date as 2026-12-24, seconds as @261224" },
		{ "24122026", "this may be a date or seconds since 1970: write a date as 2026-12-24, seconds as @24122026" },
		{ "Thu Dec 24 17:40:00 CST 2026", "expected nothing more, or a zone: Z, +01:00" },
		{ "2026-12-24 09:00 10:00", "expected nothing more, or a zone: Z, +01:00" },
		{ "2026-12-24 06:00:00 PM", "expected nothing more, or a zone: Z, +01:00" },
		{ "1798130400000", "expected seconds since 1970; these may be milliseconds: 1798130400" },
	};
	(void)state;
	for (size_t i = 0; i < COUNT_OF(cases); i++) {
		char why[256] = "";
		uint64_t ms;
		assert_false(when_parse(cases[i].text, NULL, &ms, why));
		assert_string_equal(why, cases[i].why);
	}
	char why[256] = "";
	uint64_t ms;
	assert_false(when_parse("2026-12-24 18:00", "Moon/Crater", &ms, why));
	assert_string_equal(why, "time zone Moon/Crater: not in /usr/share/zoneinfo: expected a name like Europe/Berlin");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_moments_are_read),
		cmocka_unit_test(test_refusals_show_how_it_is_written),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
