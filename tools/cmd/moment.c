/* tools/cmd/moment.c: see moment.h. */
#include "moment.h"

#include <ctype.h>
#include <time.h>

#include "clientlib/client/zone.h"
#include "clientlib/hillock.h"

enum { UP_TO_SECONDS = sizeof "2026-12-24 18:00:00" - 1, FRACTION = sizeof ".000" - 1, OFFSET = sizeof " +0100" - 1 };

static int format_local(char text[MOMENT_TEXT], int64_t ms)
{
	time_t seconds = (time_t)(ms / 1000);
	struct tm parts;
	char whole[28], zone[24];
	if (ms <= 0 || !localtime_r(&seconds, &parts) || !strftime(whole, sizeof whole, "%F %T", &parts))
		return snprintf(text, MOMENT_TEXT, "-");
	bool utc = parts.tm_gmtoff == 0 && strcmp(parts.tm_zone, "UTC") == 0;
	bool named = isalpha((unsigned char)parts.tm_zone[0]); /* some zones have only a number, such as -03 */
	if (!named || !strftime(zone, sizeof zone, "%z %Z", &parts))
		(void)strftime(zone, sizeof zone, "%z", &parts);
	return snprintf(text, MOMENT_TEXT, "%s.%03d %s", whole, (int)(ms % 1000), utc ? "UTC" : zone);
}

static bool zone_is_known(const char *zone)
{
	struct schedule_info info = { .zone_count = 0 };
	struct hlk_error error;
	return strcmp(zone, "UTC") == 0 || zone_load(zone, &info, &error) == HLK_OK;
}

int moment_format(char text[MOMENT_TEXT], int64_t ms, const char *zone)
{
	if (!zone || !zone_is_known(zone))
		return format_local(text, ms);
	const char *local = getenv("TZ");
	char *saved = local ? strdup(local) : NULL;
	ENSURE(!local || saved);
	(void)setenv("TZ", zone, 1);
	tzset();
	int len = format_local(text, ms);
	(void)(saved ? setenv("TZ", saved, 1) : unsetenv("TZ"));
	tzset();
	free(saved);
	return len;
}

size_t moment_shorten(char *text, size_t len)
{
	if (len <= UP_TO_SECONDS + FRACTION || text[UP_TO_SECONDS] != '.')
		return len;
	size_t zone = MIN_OF(len - UP_TO_SECONDS - FRACTION, (size_t)OFFSET);
	memmove(text + UP_TO_SECONDS, text + UP_TO_SECONDS + FRACTION, zone);
	return UP_TO_SECONDS + zone;
}

void moment_age(char text[MOMENT_TEXT], uint64_t ms)
{
	const unsigned long long s = ms / 1000;
	if (s < 60)
		(void)snprintf(text, MOMENT_TEXT, "%llus", s);
	else if (s < 3600)
		(void)snprintf(text, MOMENT_TEXT, "%llum%02llus", s / 60, s % 60);
	else if (s < 86400)
		(void)snprintf(text, MOMENT_TEXT, "%lluh%02llum", s / 3600, s / 60 % 60);
	else
		(void)snprintf(text, MOMENT_TEXT, "%llud%02lluh", s / 86400, s / 3600 % 24);
}
