/* clientlib/client/alarm.h: deadlines, the earliest first: a heap whose nodes lie in what they are about. Zeros are an empty heap, and an
 * alarm that is not set. */
#pragma once

#include "wire/base/span.h"

struct alarm { int64_t at_ms; uint32_t place; /* from 1; 0 = not set */ };
struct alarm_slot { int64_t at_ms; struct alarm *alarm; }; /* the time again: comparing reads the heap alone */
struct alarms { struct alarm_slot *at; uint32_t count, cap; };

void alarm_set(struct alarms *all, struct alarm *a, int64_t at_ms); /* INT64_MAX takes it out */

static inline int64_t alarms_next(const struct alarms *all)
{
	return all->count > 0 ? all->at[0].at_ms : INT64_MAX;
}

/* Takes out the earliest one, if it is due. */
static inline struct alarm *alarms_take(struct alarms *all, int64_t now_ms)
{
	struct alarm *a = alarms_next(all) <= now_ms ? all->at[0].alarm : NULL;
	if (a)
		alarm_set(all, a, INT64_MAX);
	return a;
}
