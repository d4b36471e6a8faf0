/* wire/base/histogram.h: how often a duration was up to each of some fixed bounds. Counting needs no floating point. */
#pragma once

#include "base.h"

enum { HISTOGRAM_BUCKETS = 13 };

/* Bounds ascend, and the last one is UINT64_MAX. */
struct histogram_scale { uint64_t per_second, bounds[HISTOGRAM_BUCKETS]; };
struct histogram { uint64_t sum, counts[HISTOGRAM_BUCKETS]; };

static const struct histogram_scale histogram_short_ns = {
	1000000000, { 100000, 250000, 500000, 1000000, 2500000, 5000000, 10000000, 25000000, 100000000, 500000000, 2500000000, UINT64_MAX }
};
static const struct histogram_scale histogram_long_ms = {
	1000, { 1, 10, 100, 500, 1000, 5000, 15000, 60000, 300000, 1800000, 7200000, 43200000, UINT64_MAX }
};

static inline void histogram_add(struct histogram *h, const struct histogram_scale *scale, uint64_t value)
{
	size_t i = 0;
	while (value > scale->bounds[i])
		i++;
	h->counts[i]++;
	h->sum += value;
}
