/* tools/bench/bench_payload.c: see bench_payload.h. */
#include "bench_payload.h"

enum { SLICES = 64, STAMP = sizeof(struct bench_stamp) };

uint64_t bench_mix(uint64_t x)
{
	x = (x ^ x >> 30) * 0xbf58476d1ce4e5b9ull;
	x = (x ^ x >> 27) * 0x94d049bb133111ebull;
	return x ^ x >> 31;
}

void bench_payloads_init(struct bench_payloads *p, const struct bench_content *content)
{
	size_t total = (size_t)content->largest + SLICES + STAMP;
	*p = (struct bench_payloads){ .content = content, .bytes = malloc(total) };
	ENSURE(p->bytes != NULL);
	for (size_t i = 0; i < total; i++)
		p->bytes[i] = (uint8_t)bench_mix(i + 1);
	memcpy(p->covered, p->bytes, STAMP);
}

static struct span own_payload(const struct bench_content *content, uint64_t index)
{
	const size_t *ends = (const void *)content->ends.data;
	const uint64_t turn = index % content->own_count;
	const size_t start = turn > 0 ? ends[turn - 1] : 0;
	return span_sub(buf_span(&content->own), start, ends[turn] - start);
}

uint32_t bench_payload_size(const struct bench_content *content, uint64_t index)
{
	if (content->own_count == 0)
		return content->size;
	return (uint32_t)own_payload(content, index).len + (content->is_bare ? 0 : STAMP);
}

static struct span make_own(struct bench_payloads *p, struct bench_stamp stamp)
{
	const struct span own = own_payload(p->content, stamp.index);
	if (p->content->is_bare)
		return own;

	memcpy(p->bytes, &stamp, STAMP);
	memcpy(p->bytes + STAMP, own.data, own.len);
	return span_of(p->bytes, STAMP + own.len);
}

struct span bench_payload_make(struct bench_payloads *p, struct bench_stamp stamp)
{
	if (p->content->own_count > 0)
		return make_own(p, stamp);

	memcpy(p->bytes + p->stamped_at, p->covered, STAMP);
	p->stamped_at = (uint32_t)(stamp.index % SLICES);
	uint8_t *payload = p->bytes + p->stamped_at;
	memcpy(p->covered, payload, STAMP);
	memcpy(payload, &stamp, STAMP);
	return span_of(payload, p->content->size);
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

bool bench_payload_has_pattern(const struct bench_payloads *p, const void *data, size_t size)
{
	size_t known = MIN_OF(size, (size_t)p->content->size);
	if (known <= STAMP)
		return true;
	const uint8_t *slice = p->bytes + bench_payload_stamp(data, size).index % SLICES;
	return memcmp((const uint8_t *)data + STAMP, slice + STAMP, known - STAMP) == 0;
}

bool bench_payload_intact(const struct bench_payloads *p, const void *data, size_t size)
{
	if (p->content->own_count == 0)
		return size == p->content->size && bench_payload_has_pattern(p, data, size);
	if (size < STAMP)
		return false;

	const struct span own = own_payload(p->content, bench_payload_stamp(data, size).index);
	return span_eq(own, span_of((const uint8_t *)data + STAMP, size - STAMP));
}
