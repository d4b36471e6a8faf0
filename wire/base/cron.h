/* wire/base/cron.h: five fields of cron, and the next moment that fits them in a time zone. Pure: no clock, no files.
 *
 *   minute (0-59)  hour (0-23)  day of the month (1-31)  month (1-12 or jan-dec)  day of the week (0-7 or sun-sat; 0 and 7: Sunday)
 *
 * Each a list of *, N, A-B, and those with a step /N. Where both days are restricted, either one is enough; a field with a * is not
 * restricted, whatever its step: so people say the first Sunday of a month. A zone is a list of changes of the distance to UTC, so that
 * nothing here reads the system's tables.
 *
 * When clocks change it is as in cron(8). Times with a * among their minutes or hours are those that clocks show: every quarter of an hour
 * goes on as such. Others are meant once a day: where the change leaves one out it means the moment of the change, where it comes twice,
 * the first. A change of over three hours is a correction: then all are those that clocks show. */
#pragma once

#include "err.h"
#include "span.h"

#define CRON_NEVER_S INT64_MAX
enum { CRON_TEXT = 256, CRON_CHANGE_S = 3 * 3600 };

struct cron {
	uint64_t minutes;
	uint32_t hours, days, months, weekdays; /* bits */
	bool both_days;  /* the day must fit both fields, not either */
	bool both_days_1; /* the same by the first rule of this broker, where only a * without step meant any day */
	bool shown;      /* the times that clocks show, all of them */
};
/* From `from_s` (since 1970, UTC) on, local time is UTC + offset_s. Ascending; the first counts for all time before it, too. */
struct zone_change { int64_t from_s; int64_t offset_s; };

/* What people write, as the five fields that are sent and kept, which brokers of every release read: @daily and the like, tabs, fri-sun.
 * Errors as those of cron_parse. */
enum err cron_write(struct span text, char out[CRON_TEXT], char why[128]) MUST_CHECK;
/* Drops the step from each range of one value: 9-9/2 becomes 9-9. cron_parse reads 9-9/2 as 9/2, and must go on doing so for the
 * schedules that are stored. `fields` ends with a zero. Returns whether it has changed. */
bool cron_drop_idle_steps(char *fields);
/* ERR_OK, or ERR_INVALID_INPUT and text names the field: "cron: hour: 25 is not from 0 to 23". */
enum err cron_parse(struct span text, struct cron *out, char why[128]) MUST_CHECK;
/* The first moment after `after_s` that fits; CRON_NEVER_S where there is none within forty years (31 2 or the like). count 0: UTC. */
int64_t cron_next(const struct cron *cron, const struct zone_change *zone, uint32_t count, int64_t after_s);
