/* broker/history/delivered.c: see delivered.h. */
#include "delivered.h"

enum { LARGE_PAYLOAD_BYTES = 16 << 10 }; /* on average in a record. Smaller ones stay in the log's cache for thousands of tasks */

struct delivered_copy {
	struct delivered_copy *next;
	uint64_t addr;
	size_t bytes;
	struct submit_record record;
	uint32_t sizes[]; /* then the head and the submitter, each 8-aligned */
};

static void drop_oldest(struct delivered *d)
{
	struct delivered_copy *copy = d->oldest;

	d->oldest = copy->next;
	if (!d->oldest)
		d->newest = NULL;

	map64_remove(&d->by_addr, map64_find(&d->by_addr, copy->addr));
	d->memory -= copy->bytes;
	free(copy);
}

static struct span copy_to(uint8_t *to, struct span from)
{
	return span_of(from.len > 0 ? memcpy(to, from.data, from.len) : NULL, from.len);
}

static struct delivered_copy *copy_new(uint64_t addr, const struct submit_record *record)
{
	const size_t sizes_bytes = record->count * sizeof *record->sizes;
	const size_t head_at = align_up(sizeof(struct delivered_copy) + sizes_bytes, 8);
	const size_t submitter_at = head_at + align_up(record->head.len, 8);
	const size_t bytes = submitter_at + record->submitter.len;

	struct delivered_copy *copy = malloc(bytes);
	ENSURE(copy != NULL);
	*copy = (struct delivered_copy){ .addr = addr, .bytes = bytes, .record = *record };
	copy->record.sizes = memcpy(copy->sizes, record->sizes, sizes_bytes);
	copy->record.head = copy_to((uint8_t *)copy + head_at, record->head);
	copy->record.submitter = copy_to((uint8_t *)copy + submitter_at, record->submitter);
	copy->record.payload = span_of(NULL, 0);
	return copy;
}

void delivered_add(struct delivered *d, uint64_t addr, const struct submit_record *record, uint64_t memory_max)
{
	const bool is_large = record->payload.len >= (uint64_t)record->count * LARGE_PAYLOAD_BYTES;
	if (!is_large || delivered_find(d, addr))
		return;

	struct delivered_copy *copy = copy_new(addr, record);
	*(d->newest ? &d->newest->next : &d->oldest) = copy;
	d->newest = copy;
	d->memory += copy->bytes;
	map64_add(&d->by_addr, addr, (uintptr_t)copy, &d->memory);

	while (d->oldest && d->memory > memory_max)
		drop_oldest(d);
}

const struct submit_record *delivered_find(const struct delivered *d, uint64_t addr)
{
	const struct delivered_copy *copy = addr ? ids_get(&d->by_addr, addr) : NULL;
	return copy ? &copy->record : NULL;
}

void delivered_free(struct delivered *d)
{
	while (d->oldest)
		drop_oldest(d);
	map64_free(&d->by_addr, &d->memory);
}
