/* broker/history/delivered.h: what rows need of the large records that were delivered lately.
 *
 * A row has the head of its task, and usually no payload. But the log can only read and verify a whole record, and a large one has often
 * left the cache when its task ends. So delivery, which has the record anyway, leaves a copy of everything but the payloads here.
 *
 * It is only a cache: the oldest copies go first, and a row without one is made from the log. */
#pragma once

#include "broker/records/payloads.h"
#include "wire/base/map64.h"

struct delivered_copy;

struct delivered {
	struct map64 by_addr;
	struct delivered_copy *oldest, *newest;
	uint64_t memory; /* of the copies and the map */
};

/* Copies the record at `addr` if its payloads are large, and then drops the oldest copies that exceed `memory_max`. */
void delivered_add(struct delivered *d, uint64_t addr, const struct submit_record *record, uint64_t memory_max);
/* The record without its payloads, or NULL. It is valid until the next delivered_add. */
const struct submit_record *delivered_find(const struct delivered *d, uint64_t addr);
void delivered_free(struct delivered *d);
