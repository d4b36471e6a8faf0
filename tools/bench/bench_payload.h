/* tools/bench/bench_payload.h: the payloads of the benchmarks, which a receiver can check without asking the sender.
 *
 * A payload begins with as much of a stamp as fits. The rest is a slice of a fixed pattern, chosen by the stamp's index. With the user's
 * own payloads, it is a whole stamp followed by one of those, which take turns by the index. */
#pragma once

#include "wire/base/span.h"

struct bench_stamp {
	uint64_t index, due_ns;
	uint64_t sender; /* bench_scope.id, with a number for each producer and task kind in the low 16 bits */
};

enum {
	BENCH_NUMBERED = 16,  /* a smaller payload has no index and no time, so it cannot be timed or recognized when it is repeated */
	BENCH_MAGIC = 0xbe9c, /* the high 16 bits of `sender` */
	BENCH_SIZE_MAX = 64 << 20,
};

/* What the payloads of a run are made of. All threads read it. */
struct bench_content {
	uint32_t size;        /* of each payload as it is sent; of the user's own, the mean */
	uint32_t largest;     /* the same, but of the user's own, the largest */
	uint64_t own_count;   /* of the user's own payloads. 0: the pattern */
	struct buf own, ends; /* their bytes, and a size_t for the end of each */
	bool is_bare;         /* they are sent without a stamp, because no receiver of this run needs one */
};

/* A sender needs one of its own. Receivers may share one that no sender uses. */
struct bench_payloads {
	const struct bench_content *content;
	uint8_t *bytes;
	uint32_t stamped_at;
	uint8_t covered[sizeof(struct bench_stamp)]; /* the pattern under the last stamp */
};

void bench_payloads_init(struct bench_payloads *p, const struct bench_content *content); /* free p->bytes afterwards */
uint32_t bench_payload_size(const struct bench_content *content, uint64_t index);
/* The bytes are valid until the next call. */
struct span bench_payload_make(struct bench_payloads *p, struct bench_stamp stamp);
/* The fields that the payload is too small for are 0. */
struct bench_stamp bench_payload_stamp(const void *data, size_t size);
/* Has it the size and the bytes that belong to its stamp? */
bool bench_payload_intact(const struct bench_payloads *p, const void *data, size_t size);
/* For a payload of any size: compares the pattern, as far as `p` has it. */
bool bench_payload_has_pattern(const struct bench_payloads *p, const void *data, size_t size);

/* Scrambles a number. */
uint64_t bench_mix(uint64_t x);
