/* tools/outbox/clock.h: the clock of the relay's deadlines. */
#pragma once

#include <stdint.h>
#include <time.h>

/* Milliseconds that also pass while the machine is suspended, as they do for the database and the broker. */
static inline int64_t boot_ms(void)
{
	struct timespec now;
	(void)clock_gettime(CLOCK_BOOTTIME, &now);
	return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}
