/* broker/history/summary.h: what memory knows about a chunk, a stretch of rows in one file. It decides which chunks a search reads.
 *
 * A summary has the ranges of the chunk's ids and times, and two Bloom filters. One has the idempotency keys. The other has the ids and all
 * other terms, so that tasks with many headers do not slow down a lookup by key. Together they take at most 13 bytes per row. */
#pragma once

#include "row.h"

enum { CHUNK_ROWS = 1024, CHUNK_BYTES = 256 << 10, SUMMARY_RANGES = 4, SELECTOR_TERMS = 5 };

struct id_range { uint64_t low, high; }; /* inclusive; low 0 = unused */

struct summary { /* on disk as it is */
	uint32_t offset, bytes; /* of the chunk in its file */
	uint16_t rows, states;  /* states: one bit for each */
	uint16_t key_bytes, term_bytes; /* sizes of the filters: powers of two, at least 8 */
	struct id_range ids[SUMMARY_RANGES];
	uint64_t submitted_low, submitted_high, settled_high; /* dates */
	uint64_t until_ms;      /* log time at which its last row expires */
	uint8_t filters[];
};

static inline size_t summary_size(const struct summary *s) { return sizeof *s + s->key_bytes + s->term_bytes; }

/* The summary of the chunk that is being filled. */
struct open_chunk {
	struct summary *summary; /* NULL = there is none */
	struct buf head, type, queue, worker; /* of the last row, whose terms the next row often repeats */
	struct memo *heads;      /* earlier heads of this chunk; NULL until the head changes */
	uint32_t key_at;         /* where `head` has its idempotency key; 0 = it has none */
	uint32_t alike;          /* how many heads in a row have differed from the one before only behind key_at */
	bool has_keyed_form;     /* they have, see head_has_keyed_form. Only set once there were enough of them */
};

/* Adds the row that takes `size` bytes at `offset`. A NULL row stands for padding. */
void chunk_add(struct open_chunk *c, uint64_t seed, uint32_t offset, uint32_t size, struct history_row *row);
/* Adds `count` rows of `size` bytes that differ from the last one, of `task`, only in having the next ids. */
void chunk_add_copies(struct open_chunk *c, uint64_t seed, uint32_t size, uint64_t task, uint32_t count);
/* How many more rows of this size make the open chunk full. */
uint32_t chunk_room(const struct open_chunk *c, uint32_t size);
bool chunk_is_full(const struct open_chunk *c);
/* Shrinks the filters and appends the summary to `summaries`. Does nothing if there is no open chunk. */
void chunk_close(struct open_chunk *c, struct buf *summaries);
void chunk_free(struct open_chunk *c);
/* Replaces the filters by the smallest ones, which let everything pass. */
void summaries_drop_filters(struct buf *summaries);
/* Are these the summaries of a file with so many bytes of rows? `summaries` is 8-aligned. */
bool summaries_valid(struct span summaries, uint64_t bytes);

/* Which rows a search is for, as far as summaries can tell. */
struct selector {
	uint64_t seed;
	uint64_t low, high;      /* ids, inclusive */
	const uint64_t *ids;     /* only these, ascending; NULL = all */
	uint32_t id_count;
	uint16_t states;         /* 0 = any */
	uint64_t from_ms, to_ms; /* as in a request */
	uint64_t now_ms;         /* rows that have expired by then are not wanted */
	uint64_t key, terms[SELECTOR_TERMS]; /* hashes; 0 = none */
};

/* Takes over the filters of a request, in which `name` is the full name of a queue. */
void selector_filter(struct selector *x, const struct msg_request *filter);
bool selector_has_id(const struct selector *x, uint64_t task);
/* Can the chunk have a wanted row? If so, *wanted spans all ids that such rows can have. */
bool summary_selected(const struct summary *s, const struct selector *x, struct id_range *wanted);
