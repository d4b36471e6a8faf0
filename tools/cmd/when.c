/* tools/cmd/when.c: reads a moment. A local time that comes twice in autumn is the first one. */
#include "when.h"

#include <errno.h>
#include <stdarg.h>
#include <strings.h>
#include <time.h>
#include <unistd.h>

#include "wire/base/cron.h"

#define YEAR_10000_S 253402300800
enum { TEXT_MAX = 160, NUMERIC_MAX = 2 * TEXT_MAX };
#define DIGITS "0123456789"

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

/* The digits of a fraction of a second, cut to milliseconds. */
static int fraction_read(const char **at)
{
	int ms = 0;
	for (int unit = 100; **at >= '0' && **at <= '9'; unit /= 10)
		ms += unit * (*(*at)++ - '0');
	return ms;
}

/* HH:MM[:SS[.FRACTION]]; with `packed` without the colons. */
static bool clock_read(const char **at, bool packed, struct tm *tm, int *ms)
{
	tm->tm_hour = number(at, 2);
	if (!packed && !take(at, ":"))
		return false;
	tm->tm_min = number(at, 2);
	bool seconds = packed ? **at >= '0' && **at <= '9' : take(at, ":");
	tm->tm_sec = seconds ? number(at, 2) : 0;
	if (seconds && take(at, ".,"))
		*ms = fraction_read(at);
	return tm->tm_hour >= 0 && tm->tm_hour < 24 && tm->tm_min >= 0 && tm->tm_min < 60 && tm->tm_sec >= 0 && tm->tm_sec <= 60;
}

/* What may follow an offset: the zone's name as Go ("CET m=+0.1") and JavaScript ("(Central European Time)") print it. */
static void zone_name_skip(const char **at)
{
	const char *name = *at + strspn(*at, " "), *end = name + strspn(name, "ABCDEFGHIJKLMNOPQRSTUVWXYZ");
	if (name == *at)
		return;
	if (*name == '(' && strchr(name, ')'))
		end = strchr(name, '\0')[-1] == ')' ? strchr(name, '\0') : name;
	else if (*name == '+' || *name == '-')
		end = name + 1 + strspn(name + 1, DIGITS);
	else if (end - name < 3) /* not AM or PM */
		return;
	*at = strncmp(end, " m=", 3) == 0 ? end + 3 + strspn(end + 3, " +-." DIGITS) : end;
}

/* Z, UTC, +01:00, +0100, +01 or GMT+0100; *offset in seconds. With `plus_lost`, a space may stand for the plus sign, as it does in a
 * decoded query. False: none of these. */
static bool offset_read(const char **at, bool plus_lost, int *offset)
{
	plus_lost = plus_lost && **at == ' ';
	*at += strspn(*at, " ");
	if (take(at, "Zz"))
		return true;
	if (strncasecmp(*at, "UTC", 3) == 0 || strncasecmp(*at, "GMT", 3) == 0) {
		*at += 3;
		if (strnlen(*at, 5) < 5) /* UTC+1 is west of Greenwich in TZ, and east of it elsewhere */
			return true;
		plus_lost = take(at, " ");
	}
	bool west = **at == '-';
	if (!take(at, "+-") && !(plus_lost && strspn(*at, DIGITS) >= 2))
		return false;
	int hours = number(at, 2), minutes = take(at, ":") || (**at >= '0' && **at <= '9') ? number(at, 2) : 0;
	*offset = (hours * 60 + minutes) * (west ? -60 : 60);
	zone_name_skip(at);
	return hours >= 0 && hours < 24 && minutes >= 0 && minutes < 60;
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
		return refuse(why, "this date is ambiguous: write %04d-%02d-%02d or %04d-%02d-%02d", year, first, second, year, second, first);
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
	const char *rest = text + strspn(text, DIGITS);
	int ms = take(&rest, ".") ? fraction_read(&rest) : 0;
	*out_ms = (uint64_t)seconds * 1000 + (uint64_t)ms;
	return true;
}

/* DIGITS or DIGITS.DIGITS, and nothing else. */
static bool is_number(const char *text)
{
	size_t whole = strspn(text, DIGITS), fraction = text[whole] == '.' ? strspn(text + whole + 1, DIGITS) : 0;
	return whole > 0 && text[whole + (fraction ? fraction + 1 : 0)] == '\0';
}

static bool between(const char *at, int digits, int low, int high)
{
	int value = number(&at, digits);
	return value >= low && value <= high;
}

static bool is_year(const char *at)
{
	return between(at, 4, 1900, 2199);
}

/* Could these digits be a date in a form that is not read: YYYY, YYYYMM, YYMMDD, YYYYDDD, DDMMYYYY, MMDDYYYY, DDMMYYYYhhmm? As seconds they
 * would lie before 1974 or after the year 2286. */
static bool resembles_date(const char *text, size_t digits)
{
	switch (digits) {
	case 4: case 7: return is_year(text);
	case 6: return is_year(text) || (between(text + 2, 2, 1, 12) && between(text + 4, 2, 1, 31));
	case 8: case 12: return is_year(text + 4) && between(text, 2, 1, 31) && between(text + 2, 2, 1, 31);
	default: return false;
	}
}

/* ---- dates with the name of the month ---- */

/* The number of a word among English names, whole or its first three letters, from 1; or 0. */
static int name_number(const char *word, const char *const *names, int count)
{
	for (int i = 0; i < count; i++)
		if (strcasecmp(word, names[i]) == 0 || (strlen(word) == 3 && strncasecmp(word, names[i], 3) == 0))
			return i + 1;
	return 0;
}

struct worded { int year, month, day, noon; const char *clock; char zone[TEXT_MAX]; }; /* noon: 1 for AM, 2 for PM */

static void word_read(struct worded *w, const char *word)
{
	static const char *const months[] = { "January", "February", "March", "April", "May", "June", "July", "August", "September", "October",
					      "November", "December" };
	static const char *const days[] = { "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday" };
	static const char *const halves[] = { "AM", "PM" };
	size_t digits = strspn(word, DIGITS), len = strlen(w->zone);
	if (!w->month && name_number(word, months, 12))
		w->month = name_number(word, months, 12);
	else if (!w->noon && w->clock && name_number(word, halves, 2))
		w->noon = name_number(word, halves, 2);
	else if (!w->clock && digits > 0 && word[digits] == ':')
		w->clock = word;
	else if (!w->day && digits <= 2 && !word[digits])
		w->day = number(&word, 2);
	else if (!w->year && digits == 4 && !word[digits])
		w->year = number(&word, 4);
	else if (w->day || !name_number(word, days, 7))
		(void)snprintf(w->zone + len, sizeof w->zone - len, " %s", word);
}

/* Rewrites what date(1), HTTP, mail and JavaScript's Date print, such as "Thu Dec 24 04:40:00 PM UTC 2026", with the month as a number.
 * False: it is no such text. */
static bool words_rewrite(const char *text, char out[NUMERIC_MAX])
{
	struct worded w = { .clock = NULL };
	char copy[TEXT_MAX], *rest;
	(void)snprintf(copy, sizeof copy, "%s", text);
	for (const char *word = strtok_r(copy, " ,", &rest); word; word = strtok_r(NULL, " ,", &rest))
		word_read(&w, word);
	const char *clock = w.clock ? w.clock : "0:00";
	int hour = number(&clock, 2);
	if (!w.year || !w.month || !w.day || (w.noon && (hour < 1 || hour > 12)))
		return false;
	hour = w.noon ? hour % 12 + (w.noon - 1) * 12 : hour;
	return snprintf(out, NUMERIC_MAX, "%04d-%02d-%02d %02d%s%s", w.year, w.month, w.day, hour, clock, w.zone) < NUMERIC_MAX;
}

/* ---- the whole ---- */

bool when_parse(const char *text, const char *zone, uint64_t *out_ms, char why[256])
{
	return when_parse_in(text, (struct when_zone){ .name = zone }, out_ms, why);
}

/* A text that begins with the year. */
static bool date_read(const char *text, struct when_zone zone, uint64_t *out_ms, char why[256])
{
	struct tm tm = { .tm_isdst = 0 };
	int offset = 0, ms = 0;
	const char *at = text;
	size_t digits = strspn(at, DIGITS);
	bool packed = digits == 8 || digits == 12 || digits == 14;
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
	bool iso = take(&at, "Tt");
	bool clock = iso || digits > 8 || (*at == ' ' && at[strspn(at, " ")] >= '0' && at[strspn(at, " ")] <= '9');
	at += clock ? strspn(at, " ") : 0;
	const char *clock_at = at;
	if (clock && !clock_read(&at, packed, &tm, &ms))
		return refuse(why, "expected hours and minutes after the date: 18:00, 18:00:30");
	bool has_offset = *at != '\0', by_program = iso || at - clock_at > 5; /* "09:00 10:00" is no time with an offset */
	if (has_offset && (!offset_read(&at, by_program, &offset) || *at != '\0'))
		return refuse(why, "expected nothing more, or a zone: Z, +01:00");
	if (!has_offset && zone.name && !zone_good(zone.name, why))
		return false;
	time_t seconds = has_offset ? timegm(&tm) - offset : zone.count > 0 ? local(&tm, zone) : local_in(&tm, zone.name);
	if (seconds < 0)
		return refuse(why, "expected a time after 1970");
	*out_ms = (uint64_t)seconds * 1000 + (uint64_t)ms;
	return true;
}

bool when_parse_in(const char *text, struct when_zone zone, uint64_t *out_ms, char why[256])
{
	char plain[TEXT_MAX], numeric[NUMERIC_MAX];
	text += strspn(text, " \t");
	size_t len = strlen(text), digits = strspn(text, DIGITS);
	while (len > 0 && strchr(" \t\r\n", text[len - 1]))
		len--;
	if (len >= sizeof plain)
		return refuse_text("", why);
	(void)snprintf(plain, sizeof plain, "%.*s", (int)len, text);
	if (plain[0] == '@' && is_number(plain + 1))
		return seconds_read(plain + 1, out_ms, why);
	if (!is_number(plain))
		return date_read(words_rewrite(plain, numeric) ? numeric : plain, zone, out_ms, why);
	bool packed = (digits == 8 || digits == 12 || digits == 14) && between(plain, 4, 1900, 9999);
	if (packed && (is_year(plain) || (between(plain + 4, 2, 1, 12) && between(plain + 6, 2, 1, 28))))
		return date_read(plain, zone, out_ms, why);
	if (digits == len ? resembles_date(plain, digits) : digits < 9)
		return refuse(why, "this may be a date or seconds since 1970: write a date as 2026-12-24, seconds as @%.40s", plain);
	return seconds_read(plain, out_ms, why);
}
