/* storage/log/scrub.h: reads all segments in the background and verifies their checksums, so that damage is found while other copies
 * still exist. A cluster member repairs what it finds (damage.h); a single node reports it. */
#pragma once

#include "log.h"

/* Starts scrubbing at no more than `rate` bytes per second. 0: never. */
void log_scrub(struct log *log, uint64_t rate);

struct log_scrub_stats {
	uint64_t bytes, passes, read_errors;
	uint64_t damaged_segments; /* with damage that is not repaired, now */
};
struct log_scrub_stats log_scrub_stats(const struct log *log);
