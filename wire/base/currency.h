/* wire/base/currency.h: the content of the file "probe", in which a cluster node tells `hillock backup` how current its data is. The node
 * rewrites it in place, every 100 ms while its directory is pinned (pin.h). See docs/diskformat.md. */
#pragma once

#include "crc32c.h"

#define CURRENCY_FILE "probe"

enum {
	CURRENCY_LACKS_DATA = 1, /* the node has yet to copy blobs, or to repair its log */
	CURRENCY_OLD_LEADER = 2, /* it follows a leader before 0.6.0, so it knows only some election timeouts later that it was current */
};

struct currency_note {
	uint64_t written_ms;      /* the node's monotonic clock when it began this write */
	uint64_t current_ms;      /* on that clock: its disk has all that the cluster had confirmed by then. 0: not known since its start */
	uint64_t current_date_ms; /* the latest such moment that is known, in milliseconds since 1970; 0: none */
	uint32_t flags, crc;
};

static inline uint32_t currency_sum(const struct currency_note *note)
{
	return crc32c(0, span_of(note, offsetof(struct currency_note, crc)));
}

/* Zeros unless the file is an intact note. Versions before 0.6.0 write 8 other bytes. */
static inline struct currency_note currency_decode(struct span file)
{
	struct currency_note note = { 0 };
	if (file.len >= sizeof note)
		memcpy(&note, file.data, sizeof note);
	return note.crc == currency_sum(&note) ? note : (struct currency_note){ 0 };
}
