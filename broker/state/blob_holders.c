/* broker/state/blob_holders.c: see blob_holders.h. */
#include "blob_holders.h"

#include "blob_index_impl.h"

static bool holds(enum blob_owner owner, uint64_t held, const struct blob *b)
{
	if (owner != BLOB_OF_YIELD)
		return blob_pointer(held) == b;
	const struct held_yield *y = blob_pointer(held);
	while (y && y->blob != b)
		y = y->next;
	return y != NULL;
}

bool blobs_any_holder(const struct blobs *x, const struct blob *b, bool (*fits)(const void *ctx, uint64_t task), const void *ctx)
{
	for (enum blob_owner owner = 0; owner < BLOB_OWNERS && b->references > 0; owner++) {
		const struct map64 *m = &x->held[owner];
		for (uint32_t i = 0; i < m->cap; i++)
			if (m->slots[i].key && holds(owner, m->slots[i].value, b) && fits(ctx, m->slots[i].key))
				return true;
	}
	return false;
}
