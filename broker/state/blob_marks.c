/* broker/state/blob_marks.c: see blob_marks.h. There are two generations of maps, so that forgetting needs no search. */
#include "blob_index_impl.h"

void blob_mark_set(struct blobs *x, enum blob_mark kind, uint64_t key, uint64_t now_ms)
{
	struct map64_slot *slot = map64_find(&x->marks[0][kind], key);
	if (slot)
		slot->value = now_ms;
	else
		map64_add(&x->marks[0][kind], key, now_ms, &x->memory);
	x->marked_generations = 2;
}

uint64_t blob_mark_time(const struct blobs *x, enum blob_mark kind, uint64_t key)
{
	const struct map64_slot *slot = map64_find(&x->marks[0][kind], key);
	slot = slot ? slot : map64_find(&x->marks[1][kind], key);
	return slot ? slot->value : 0;
}

bool blob_marks_any(const struct blobs *x)
{
	return x->marked_generations > 0;
}

void blob_marks_age(struct blobs *x)
{
	for (int kind = 0; kind < BLOB_MARKS; kind++) {
		map64_free(&x->marks[1][kind], &x->memory);
		x->marks[1][kind] = x->marks[0][kind];
		x->marks[0][kind] = (struct map64){ NULL, 0, 0 };
	}
	x->marked_generations -= x->marked_generations > 0;
}

const struct blob *blob_of_payload(const struct blobs *x, uint64_t task)
{
	return ids_get(&x->held[BLOB_OF_PAYLOAD], task);
}
