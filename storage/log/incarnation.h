/* storage/log/incarnation.h: the number that a store gets when it becomes a cluster, and again after each recovery.
 *
 * The lower half is random. The upper half holds 16 bits of each of the two previous incarnations, so two nodes can tell whether one was
 * recovered from the other's history. Version 0.2.0 draws all bits at random, and copies the number unchanged. See docs/adr/0025. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

static inline uint16_t incarnation_tag(uint64_t incarnation) { return (uint16_t)(incarnation >> 1); /* bit 0 is always set */ }

/* `previous` is 0 for a store that never had members. */
static inline uint64_t incarnation_next(uint64_t previous, uint64_t random)
{
	if (previous == 0)
		return random | 1;
	return (previous >> 32 << 48) | (uint64_t)incarnation_tag(previous) << 32 | (uint32_t)random | 1;
}

/* True if `later` comes from `earlier` by one or two recoveries. Tags can match by chance, so the terms must agree: a recovery skips far
 * more terms than elections use. `later_term` is 0 while that node has no log. */
static inline bool incarnation_follows(uint64_t later, uint64_t later_term, uint64_t earlier, uint64_t earlier_term)
{
	enum { TERMS_SKIPPED_MIN = 1 << 16 };
	uint16_t tag = incarnation_tag(earlier);
	return later != earlier && ((uint16_t)(later >> 32) == tag || (uint16_t)(later >> 48) == tag) &&
	       (later_term == 0 || later_term > earlier_term + TERMS_SKIPPED_MIN);
}
