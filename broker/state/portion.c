/* broker/state/portion.c: see portion.h. */
#include "portion.h"

#include "hash.h"

uint64_t portion_of(const struct map64 *m, uint64_t whose)
{
	const struct map64_slot *slot = whose ? map64_find(m, whose) : NULL;
	return slot ? slot->value : 0;
}

bool portion_fits(const struct map64 *m, uint64_t whose, uint64_t more, uint64_t used, uint64_t max)
{
	return more <= portion_room(whose, portion_of(m, whose), used, max);
}

void portion_take(struct map64 *m, uint64_t whose, uint64_t amount, uint64_t *memory)
{
	struct map64_slot *slot = whose ? map64_find(m, whose) : NULL;
	if (slot)
		slot->value += amount;
	else if (whose)
		map64_add(m, whose, amount, memory);
}

void portion_give(struct map64 *m, uint64_t whose, uint64_t amount)
{
	struct map64_slot *slot = whose ? map64_find(m, whose) : NULL;
	ENSURE(!whose || (slot && slot->value >= amount));
	if (slot && (slot->value -= amount) == 0)
		map64_remove(m, slot);
}

uint64_t portion_vnet(struct span vnet)
{
	return bytes_hash(vnet.len ? vnet : span_str("default"), 0) | 1;
}
