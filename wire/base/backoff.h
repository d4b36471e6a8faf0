/* wire/base/backoff.h: exponential backoff. Callers choose the unit and add their own jitter. */
#pragma once

#include <stdint.h>

/* Returns `delay` doubled `doublings` times, but at most `max`. No argument can make it overflow. */
static inline uint64_t backoff_double(uint64_t delay, uint64_t doublings, uint64_t max)
{
	if (delay == 0)
		return 0;
	if (doublings >= 64 || delay > max >> doublings)
		return max;
	return delay << doublings;
}
