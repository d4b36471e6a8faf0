/* tools/bench/bench_payload.c: see bench_payload.h. */
#include "bench_payload.h"

enum { SLICES = 64, STAMP = sizeof(struct bench_stamp) };

uint64_t bench_mix(uint64_t x)
{
	x = (x ^ x >> 30) * 0xbf58476d1ce4e5b9ull;
	x = (x ^ x >> 27) * 0x94d049bb133111ebull;
	return x ^ x >> 31;
}

void bench_payloads_init(struct bench_payloads *p, uint32_t size)
{
	size_t total = (size_t)size + SLICES + STAMP;
	*p = (struct bench_payloads){ .bytes = malloc(total), .size = size };
	ENSURE(p->bytes != NULL);
	for (size_t i = 0; i < total; i++)
		p->bytes[i] = (uint8_t)bench_mix(i + 1);
	memcpy(p->covered, p->bytes, STAMP);
}

const void *bench_payload_make(struct bench_payloads *p, struct bench_stamp stamp)
{
	memcpy(p->bytes + p->stamped_at, p->covered, STAMP);
	p->stamped_at = (uint32_t)(stamp.index % SLICES);
	uint8_t *payload = p->bytes + p->stamped_at;
	memcpy(p->covered, payload, STAMP);
	memcpy(payload, &stamp, STAMP);
	return payload;
}

struct bench_stamp bench_payload_stamp(const void *data, size_t size)
{
	struct bench_stamp stamp = { 0 };
	if (size >= STAMP)
		memcpy(&stamp, data, STAMP);
	else if (size >= BENCH_NUMBERED)
		memcpy(&stamp, data, BENCH_NUMBERED);
	return stamp;
}

bool bench_payload_intact(const struct bench_payloads *p, const void *data, size_t size)
{
	size_t known = MIN_OF(size, (size_t)p->size);
	if (known <= STAMP)
		return true;
	const uint8_t *slice = p->bytes + bench_payload_stamp(data, size).index % SLICES;
	return memcmp((const uint8_t *)data + STAMP, slice + STAMP, known - STAMP) == 0;
}
