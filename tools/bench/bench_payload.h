/* tools/bench/bench_payload.h: the payloads of the benchmarks, which a receiver can check without asking the sender.
 *
 * A payload begins with as much of a stamp as fits. The rest is a slice of a fixed pattern, chosen by the stamp's index. */
#pragma once

#include "wire/base/base.h"

struct bench_stamp {
	uint64_t index, due_ns;
	uint64_t sender; /* bench_scope.id, with a number for each producer and task kind in the low 16 bits */
};

enum {
	BENCH_NUMBERED = 16,  /* a smaller payload has no index and no time, so it cannot be timed or recognized when it is repeated */
	BENCH_MAGIC = 0xbe9c, /* the high 16 bits of `sender` */
	BENCH_SIZE_MAX = 64 << 20,
};

/* A sender needs one of its own. Receivers may share one that no sender uses. */
struct bench_payloads {
	uint8_t *bytes;
	uint32_t size;
	uint32_t stamped_at;
	uint8_t covered[sizeof(struct bench_stamp)]; /* the pattern under the last stamp */
};

void bench_payloads_init(struct bench_payloads *p, uint32_t size); /* free p->bytes afterwards */
/* Returns p->size bytes, which are valid until the next call. */
const void *bench_payload_make(struct bench_payloads *p, struct bench_stamp stamp);
/* The fields that the payload is too small for are 0. */
struct bench_stamp bench_payload_stamp(const void *data, size_t size);
/* Compares the pattern, up to p->size bytes of it. The caller checks the size. */
bool bench_payload_intact(const struct bench_payloads *p, const void *data, size_t size);

/* Scrambles a number. */
uint64_t bench_mix(uint64_t x);
