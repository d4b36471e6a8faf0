/* tools/cmd/when.c: reads a moment. A local time that comes twice in autumn is the first one. */
#include "when.h"

#include <errno.h>
#include <stdarg.h>
#include <time.h>
#include <unistd.h>

#include "wire/base/cron.h"

enum { YEAR_10000_S = 253402300800 };

PRINTF_LIKE(2, 3) static bool refuse(char why[256], const char *format, ...)
{
	va_list list;
	va_start(list, format);
	(void)vsnprintf(why, 256, format, list);
	va_end(list);
	return false;
}

/* One or more digits, at most `most`; -1: none here. */
static int number(const char **at, int most)
{
	int n = 0, digits = 0;
	for (; digits < most && **at >= '0' && **at <= '9'; digits++)
		n = n * 10 + *(*at)++ - '0';
	return digits > 0 ? n : -1;
}

static bool take(const char **at, const char *one_of)
{
	bool found = **at && strchr(one_of, **at);
	*at += found;
	return found;
}

/* HH:MM[:SS[.mmm]]; with `packed` without the colons. */
static bool clock_read(const char **at, bool packed, struct tm *tm, int *ms)
{
	tm->tm_hour = number(at, 2);
	if (!packed && !take(at, ":"))
		return false;
	tm->tm_min = number(at, 2);
	bool seconds = packed ? **at >= '0' && **at <= '9' : take(at, ":");
	tm->tm_sec = seconds ? number(at, 2) : 0;
	if (seconds && take(at, ".,"))
		for (int unit = 100; unit > 0 && **at >= '0' && **at <= '9'; unit /= 10)
			*ms += unit * (*(*at)++ - '0');
	return tm->tm_hour >= 0 && tm->tm_hour < 24 && tm->tm_min >= 0 && tm->tm_min < 60 && tm->tm_sec >= 0 && tm->tm_sec <= 60;
}

/* Z, UTC, +01:00, +0100 or +01; *offset in seconds. False: none of these. */
static bool offset_read(const char **at, int *offset)
{
	*at += strspn(*at, " ");
	if (take(at, "Zz"))
		return true;
	if (strncmp(*at, "UTC", 3) == 0 || strncmp(*at, "GMT", 3) == 0) {
		*at += 3;
		return true;
	}
	bool west = **at == '-';
	if (!take(at, "+-"))
		return false;
	int hours = number(at, 2), minutes = take(at, ":") || (**at >= '0' && **at <= '9') ? number(at, 2) : 0;
	*offset = (hours * 60 + minutes) * (west ? -60 : 60);
	return hours >= 0 && hours <= 14 && minutes >= 0 && minutes < 60;
}

static time_t offset_at(struct when_zone zone, time_t at)
{
	struct tm there;
	while (zone.count > 1 && zone.changes[zone.count - 1].from_s > at)
		zone.count--;
	if (zone.count > 0)
		return zone.changes[zone.count - 1].offset_s;
	ENSURE(localtime_r(&at, &there) != NULL);
	return there.tm_gmtoff;
}

/* By the distance to UTC of the day before, then by that of the day after: so a time that comes twice is the first one, whatever the zone
 * calls summer. One that is left out in spring is what clocks would show had nobody changed them. */
static time_t local(const struct tm *tm, struct when_zone zone)
{
	struct tm copy = *tm;
	time_t wall = timegm(&copy), first = 0;
	for (int side = -1; side <= 1; side += 2) {
		time_t at = wall - offset_at(zone, wall + (time_t)side * 86400);
		if (at + offset_at(zone, at) == wall)
			return at;
		first = side < 0 ? at : first;
	}
	return first;
}

static time_t local_in(const struct tm *tm, const char *zone)
{
	const char *here = getenv("TZ");
	char *before = here ? strdup(here) : NULL;
	ENSURE(!here || before);
	if (zone)
		(void)setenv("TZ", zone, 1);
	tzset();
	time_t at = local(tm, (struct when_zone){ 0 });
	if (zone && before)
		(void)setenv("TZ", before, 1);
	else if (zone)
		(void)unsetenv("TZ");
	tzset();
	free(before);
	return at;
}

static bool zone_good(const char *zone, char why[256])
{
	char path[512];
	(void)snprintf(path, sizeof path, "/usr/share/zoneinfo/%s", zone);
	return (zone[0] != '/' && !strstr(zone, "..") && access(path, R_OK) == 0) ||
	       refuse(why, "time zone %.60s: not in /usr/share/zoneinfo: expected a name like Europe/Berlin", zone);
}

/* What it may have meant. */
static bool refuse_text(const char *text, char why[256])
{
	const char *at = text;
	int first = number(&at, 2), second = take(&at, "/.-") ? number(&at, 2) : -1, year = take(&at, "/.-") ? number(&at, 4) : -1;
	if (year >= 1970 && first > 0 && second > 0 && first <= 12 && second <= 12 && first != second)
		return refuse(why, "this may be two days: write %04d-%02d-%02d or %04d-%02d-%02d", year, first, second, year, second, first);
	if (year >= 1970 && first > 0 && second > 0)
		return refuse(why, "write %04d-%02d-%02d", year, second <= 12 ? second : first, second <= 12 ? first : second);
	return refuse(why, "expected a time such as \"2026-12-24 18:00\", 2026-12-24T17:00Z, 2026-12-24, or seconds since 1970");
}

static bool seconds_read(const char *text, uint64_t *out_ms, char why[256])
{
	errno = 0;
	unsigned long long seconds = strtoull(text, NULL, 10);
	if (errno || seconds >= YEAR_10000_S)
		return refuse(why, "expected seconds since 1970; these may be milliseconds: %.*s", (int)MAX_OF(strlen(text), 4u) - 3, text);
	*out_ms = seconds * 1000;
	return true;
}

bool when_parse(const char *text, const char *zone, uint64_t *out_ms, char why[256])
{
	return when_parse_in(text, (struct when_zone){ .name = zone }, out_ms, why);
}

bool when_parse_in(const char *text, struct when_zone zone, uint64_t *out_ms, char why[256])
{
	struct tm tm = { .tm_isdst = 0 };
	int offset = 0, ms = 0;
	const char *at = text + strspn(text, " ");
	size_t digits = strspn(at, "0123456789");
	bool packed = digits == 8;
	if (digits > 0 && at[digits] == '\0')
		return seconds_read(at, out_ms, why);
	if (digits != 4 && !packed)
		return refuse_text(at, why);
	int year = number(&at, 4), month = packed || take(&at, "-/") ? number(&at, 2) : -1, day = packed || take(&at, "-/") ? number(&at, 2) : -1;
	tm.tm_year = year - 1900;
	tm.tm_mon = month - 1;
	tm.tm_mday = day;
	struct tm check = tm;
	if (month < 1 || day < 1)
		return refuse_text(text, why);
	if (timegm(&check) < 0 || check.tm_mon != tm.tm_mon || check.tm_mday != day)
		return refuse(why, "there is no such day, or it is before 1970");
	bool clock = take(&at, "Tt") || (*at == ' ' && at[strspn(at, " ")] >= '0' && at[strspn(at, " ")] <= '9');
	at += clock ? strspn(at, " ") : 0;
	if (clock && !clock_read(&at, packed, &tm, &ms))
		return refuse(why, "expected hours and minutes behind the day: 18:00, 18:00:30");
	bool has_offset = *at != '\0';
	if (has_offset && (!offset_read(&at, &offset) || *at != '\0'))
		return refuse(why, "expected nothing more, or a zone: Z, +01:00");
	if (!has_offset && zone.name && !zone_good(zone.name, why))
		return false;
	time_t seconds = has_offset ? timegm(&tm) - offset : zone.count > 0 ? local(&tm, zone) : local_in(&tm, zone.name);
	if (seconds < 0)
		return refuse(why, "expected a time after 1970");
	*out_ms = (uint64_t)seconds * 1000 + (uint64_t)ms;
	return true;
}
