/* tests/unit/client/test_client_zone.c: time zones as a schedule carries them, against what the C library says of the same: files with a
 * table, and those that have hardly more than their last line. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>
#include <time.h>

#include "clientlib/client/client.h"

enum { NOW_S = 1797000000, YEAR_S = 31556952 }; /* December 2026 */

static int64_t offset_here(int64_t at_s)
{
	time_t t = at_s;
	struct tm tm;
	assert_non_null(localtime_r(&t, &tm));
	return tm.tm_gmtoff;
}

static void same_as_here(const char *name, const struct schedule_info *zone, int64_t from_s, int64_t to_s)
{
	uint32_t i = 0;
	assert_in_range(zone->zone_count, 1, ZONE_CHANGES_MAX);
	for (int64_t at = from_s; at < to_s; at += 3600) {
		while (i + 1 < zone->zone_count && zone->zone[i + 1].from_s <= at)
			i++;
		if (zone->zone[i].offset_s != offset_here(at))
			fail_msg("%s at %lld: %lld, not %lld", name, (long long)at, (long long)zone->zone[i].offset_s, (long long)offset_here(at));
	}
	for (i = 1; i < zone->zone_count; i++) {
		assert_true(zone->zone[i].from_s > zone->zone[i - 1].from_s);
		if (zone->zone[i].from_s < to_s && offset_here(zone->zone[i].from_s - 1) != zone->zone[i - 1].offset_s)
			fail_msg("%s: the change at %lld is another second", name, (long long)zone->zone[i].from_s);
	}
}

static void use(const char *zone)
{
	assert_int_equal(setenv("TZ", zone, 1), 0);
	tzset();
}

static void the_files_of_this_machine_mean_what_they_mean_to_everybody(void **state)
{
	static const char *const names[] = { "Europe/Berlin", "Europe/Dublin", "Australia/Lord_Howe", "Asia/Kathmandu", "Asia/Kolkata",
		"Africa/Casablanca", "Antarctica/Troll", "Pacific/Chatham", "America/Sao_Paulo", "America/St_Johns", "America/Havana",
		"America/Nuuk", "Asia/Gaza", "Australia/Adelaide", "America/Santiago", "UTC" };
	(void)state;
	for (size_t i = 0; i < COUNT_OF(names); i++) {
		struct schedule_info zone;
		struct hlk_error error;
		int64_t now = time(NULL);
		assert_int_equal(zone_load(names[i], &zone, &error), HLK_OK);
		use(names[i]);
		same_as_here(names[i], &zone, now, now + 12 * (int64_t)YEAR_S);
	}
}

/* A file of version 3 without a table. */
static struct span file_of(const char *line, uint8_t *out)
{
	static const uint8_t head[44] = { 'T', 'Z', 'i', 'f', '3', [39] = 1, [43] = 4 };
	static const uint8_t type[10] = { 0, 0, 0, 0, 0, 0, 'U', 'T', 'C', 0 };
	size_t at = 0;
	for (int half = 0; half < 2; half++) {
		memcpy(out + at, head, sizeof head);
		memcpy(out + at + sizeof head, type, sizeof type);
		at += sizeof head + sizeof type;
	}
	return span_of(out, at + (size_t)snprintf((char *)out + at, 100, "\n%s\n", line));
}

static void a_last_line_alone_is_enough(void **state)
{
	static const char *const lines[] = { "CET-1CEST,M3.5.0,M10.5.0/3", "IST-1GMT0,M10.5.0,M3.5.0/1",
		"<+1030>-10:30<+11>-11,M10.1.0,M4.1.0",
		"EST5EDT,M3.2.0,M11.1.0", "<-02>2<-01>,M3.5.0/-1,M10.5.0/0", "EET-2EEST,M3.4.4/50,M10.4.4/50", "<+0545>-5:45", "UTC0",
		"AAA3BBB,J60/0,J300/2:30", "AAA3BBB,59/0,299/2:30:30", "AAA-9BBB,J300,J60",
		"NZST-12NZDT,M9.5.0,M4.1.0/3", "XXX3YYY1,M2.5.1/0,M8.4.6/167" };
	uint8_t bytes[300];
	struct schedule_info always;
	(void)state;
	assert_true(zone_read(file_of("EST5EDT,0/0,J365/25", bytes), NOW_S, &always)); /* summer time all year: tzfile(5) */
	assert_int_equal(always.zone_count, 1);
	assert_int_equal(always.zone[0].offset_s, -4 * 3600);
	for (size_t i = 0; i < COUNT_OF(lines); i++) {
		struct schedule_info zone;
		assert_true(zone_read(file_of(lines[i], bytes), NOW_S, &zone));
		use(lines[i]);
		same_as_here(lines[i], &zone, NOW_S, NOW_S + 12 * (int64_t)YEAR_S);
	}
}

static void what_is_no_such_file_is_refused(void **state)
{
	static const char *const lines[] = { "CE-1", "CET", "CET-1CEST", "CET-1CEST,M3.5.0", "CET-1CEST,M13.5.0,M10.5.0",
		"CET-1CEST,M3.5.0,M10.5.0/",
		"CET-1CEST,M3.5.0,M10.5.0/3x", "<CET-1", "CET-1CEST,J0,J300", "CET200" };
	uint8_t bytes[300];
	struct schedule_info zone;
	(void)state;
	for (size_t i = 0; i < COUNT_OF(lines); i++)
		if (zone_read(file_of(lines[i], bytes), NOW_S, &zone))
			fail_msg("%s was taken", lines[i]);
	struct span whole = file_of("CET-1CEST,M3.5.0,M10.5.0/3", bytes);
	for (size_t len = 0; len < whole.len; len++)
		assert_false(zone_read(span_sub(whole, 0, len), NOW_S, &zone));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(the_files_of_this_machine_mean_what_they_mean_to_everybody),
		cmocka_unit_test(a_last_line_alone_is_enough),
		cmocka_unit_test(what_is_no_such_file_is_refused),
	};
	return cmocka_run_group_tests(tests, NULL, NULL);
}
