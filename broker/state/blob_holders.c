/* broker/state/blob_holders.c: see blob_holders.h.
 *
 * blob.holders maps a task and its role to a count, and the hash of a name (with the bit NAMED) to a struct named_holder. */
#include "blob_holders.h"

#include "blob_index_impl.h"
#include "hash.h"

#define NAMED (UINT64_C(1) << 63)
enum { SLOTS_MIN = 4 }; /* most blobs have one holder, and map64 would start with 64 slots */

struct named_holder {
	uint32_t count;
	uint8_t kind, size;
	char name[];
};

static uint64_t key_of(const struct blobs *x, struct blob_holder holder)
{
	if (holder.kind >= HOLDER_LAST_VALUE)
		return bytes_hash(holder.name, x->seed + holder.kind) | NAMED;
	return holder.task * BLOB_OWNERS + holder.kind;
}

static struct named_holder *named_new(struct blobs *x, struct blob_holder holder)
{
	ENSURE(holder.name.len > 0 && holder.name.len <= UINT8_MAX);
	struct named_holder *named = blob_must(malloc(sizeof *named + holder.name.len));
	*named = (struct named_holder){ 1, (uint8_t)holder.kind, (uint8_t)holder.name.len };
	memcpy(named->name, holder.name.data, holder.name.len);
	x->memory += sizeof *named + named->size;
	return named;
}

static void named_free(struct blobs *x, struct named_holder *named)
{
	x->memory -= sizeof *named + named->size;
	free(named);
}

void blob_holder_add(struct blobs *x, struct blob *b, struct blob_holder holder)
{
	uint64_t key = key_of(x, holder);
	struct map64_slot *slot = map64_find(&b->holders, key);
	if (b->holders.cap == 0)
		map64_resize(&b->holders, SLOTS_MIN, &x->memory);
	if (!slot)
		map64_add(&b->holders, key, key & NAMED ? (uintptr_t)named_new(x, holder) : 1, &x->memory);
	else if (key & NAMED)
		((struct named_holder *)blob_pointer(slot->value))->count++;
	else
		slot->value++;
}

void blob_holder_remove(struct blobs *x, struct blob *b, struct blob_holder holder)
{
	struct map64_slot *slot = map64_find(&b->holders, key_of(x, holder));
	ENSURE(slot != NULL);
	struct named_holder *named = slot->key & NAMED ? blob_pointer(slot->value) : NULL;
	if ((named ? --named->count : --slot->value) > 0)
		return;
	if (named)
		named_free(x, named);
	map64_remove(&b->holders, slot);
	if (b->holders.count == 0)
		map64_free(&b->holders, &x->memory);
	else if (b->holders.count < b->holders.cap / 8)
		map64_resize(&b->holders, b->holders.cap / 2, &x->memory);
}

void blob_holders_free(struct blobs *x, struct blob *b)
{
	for (uint32_t i = 0; i < b->holders.cap; i++)
		if (b->holders.slots[i].key & NAMED)
			named_free(x, blob_pointer(b->holders.slots[i].value));
	map64_free(&b->holders, &x->memory);
}

bool blob_holder_next(const struct blob *b, uint32_t *cursor, struct blob_holder *out)
{
	while (*cursor < b->holders.cap) {
		const struct map64_slot *slot = &b->holders.slots[(*cursor)++];
		if (slot->key == 0)
			continue;
		const struct named_holder *named = slot->key & NAMED ? blob_pointer(slot->value) : NULL;
		if (named)
			*out = (struct blob_holder){ .kind = (enum holder_kind)named->kind, .name = span_of(named->name, named->size) };
		else
			*out = (struct blob_holder){ .kind = (enum holder_kind)(slot->key % BLOB_OWNERS), .task = slot->key / BLOB_OWNERS };
		return true;
	}
	return false;
}
