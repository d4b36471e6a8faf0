/* wire/base/memo.h: a small set of byte strings that may forget any of them, for skipping work that depends on those bytes alone.
 *
 * It compares whole strings, so it never has one that was not added. A collision only makes it forget. Zero-initialise it. */
#pragma once

#include "crc32c.h"

enum { MEMO_SLOTS = 64, MEMO_BYTES_MAX = UINT8_MAX };

struct memo_slot { uint8_t bytes[MEMO_BYTES_MAX], len; };
struct memo { struct memo_slot slots[MEMO_SLOTS]; };

/* The one slot that can have these bytes. NULL if they are empty or too long; the other functions accept that. */
static inline struct memo_slot *memo_slot_for(struct memo *set, struct span bytes)
{
	const bool fits = bytes.len > 0 && bytes.len <= MEMO_BYTES_MAX;
	return fits ? &set->slots[crc32c(0, bytes) % MEMO_SLOTS] : NULL;
}

static inline bool memo_has(const struct memo_slot *slot, struct span bytes)
{
	return slot && span_eq(span_of(slot->bytes, slot->len), bytes);
}

static inline void memo_add(struct memo_slot *slot, struct span bytes)
{
	if (!slot)
		return;

	ENSURE(bytes.len <= MEMO_BYTES_MAX);
	memmove(slot->bytes, bytes.data, bytes.len); /* gcc would turn a memcpy of bounded size into a slow string instruction */
	slot->len = (uint8_t)bytes.len;
}
