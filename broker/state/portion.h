/* broker/state/portion.h: how much of a limit that all have in common is one tenant's.
 *
 * Nothing is pushed out by what is new, so a tenant that filled a limit would lock all others out. It gets more only while it has less
 * than eight times what is left. Alone it can have eight ninths, and a newcomer finds room. Tenant 0 is nobody in particular: the vnet
 * default of a broker without principals. It can have all. */
#pragma once

#include "wire/base/map64.h"
#include "wire/base/span.h"

enum { PORTION_OF_REST = 8 };

/* How much more a tenant may take that has `mine` of what is used. */
static inline uint64_t portion_room(uint64_t whose, uint64_t mine, uint64_t used, uint64_t max)
{
	uint64_t left = max - MIN_OF(max, used), allowed = PORTION_OF_REST * (left + 1);
	return whose == 0 ? left : MIN_OF(left, (allowed - MIN_OF(allowed, mine)) / (PORTION_OF_REST + 1));
}

/* Who has how much: a map from tenants. `memory` (may be NULL) follows what it allocates. */
uint64_t portion_of(const struct map64 *m, uint64_t whose);
void portion_take(struct map64 *m, uint64_t whose, uint64_t amount, uint64_t *memory);
void portion_give(struct map64 *m, uint64_t whose, uint64_t amount);
bool portion_fits(const struct map64 *m, uint64_t whose, uint64_t more, uint64_t used, uint64_t max);
/* Of a memory of `max` places in which the oldest make room: who has less than half of an equal part is passed over. So are fewer than
 * half of the places. */
static inline bool portion_spared(const struct map64 *m, uint64_t whose, uint64_t max) { return portion_of(m, whose) * m->count < max / 2; }

/* What has no owner in the log, like a queue, counts for its vnet (empty: default). Never 0. */
uint64_t portion_vnet(struct span vnet);
