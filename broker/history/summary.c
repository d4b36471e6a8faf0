/* broker/history/summary.c: builds and tests the summaries of chunks. See summary.h.
 *
 * An open chunk has filters of the largest size. Closing it folds each filter in halves until it is as small as its content allows. */
#include "summary.h"

#include "broker/state/hash.h"
#include "wire/base/memo.h"
#include "wire/msg/filter.h"
#include "wire/msg/submit_keys.h"

enum { KEY_BYTES = 4 * CHUNK_ROWS, TERM_BYTES = 8 * CHUNK_ROWS, FILTER_BYTES_MIN = 8, PROBES = 6, RANGE_GAP = 4096 };
enum { SET_PERCENT_MAX = 33 }; /* of a filter's bits. Then one chunk in 800 is read in vain */
enum term { TERM_KEY = 1, TERM_ID, TERM_QUEUE, TERM_TYPE, TERM_WORKER, TERM_FLOW_KEY, TERM_HEADER };

_Static_assert(sizeof(struct summary) == 112 && TASK_STATES <= 16, "on disk");

/* ---- Bloom filters ---- */

static uint64_t term_hash(uint64_t seed, enum term kind, struct span text)
{
	return text.len ? bytes_hash(text, seed + kind) | 1ull << 32 : 0;
}

static uint64_t id_hash(uint64_t seed, uint64_t task)
{
	return term_hash(seed, TERM_ID, span_of(&task, sizeof task));
}

static uint64_t header_hash(uint64_t seed, struct span name, struct span value)
{
	return bytes_hash(value, term_hash(seed, TERM_HEADER, name)) | 1ull << 32;
}

static uint32_t probe(uint64_t hash, uint32_t i, uint32_t bytes)
{
	return (uint32_t)(hash + i * (hash >> 32)) & (bytes * 8 - 1);
}

static inline void filter_add(uint8_t *filter, uint32_t bytes, uint64_t hash)
{
	if (hash == 0)
		return;
#pragma GCC unroll 6
	for (uint32_t i = 0; i < PROBES; i++) {
		uint32_t bit = probe(hash, i, bytes);
		filter[bit / 8] |= (uint8_t)(1u << bit % 8);
	}
}

static bool filter_has(const uint8_t *filter, uint32_t bytes, uint64_t hash)
{
	for (uint32_t i = 0; hash != 0 && i < PROBES; i++) {
		uint32_t bit = probe(hash, i, bytes);
		if (!(filter[bit / 8] >> bit % 8 & 1))
			return false;
	}
	return true;
}

/* Halves the filter while it is above `most` bytes, or while few enough bits would be set. Returns the new size. */
static uint16_t filter_fold(uint8_t *filter, uint32_t bytes, uint32_t most)
{
	uint64_t *words = (uint64_t *)(void *)filter;
	for (; bytes > FILTER_BYTES_MIN; bytes /= 2) {
		uint32_t half = bytes / 16, set = 0;
		for (uint32_t i = 0; i < half; i++)
			set += (uint32_t)__builtin_popcountll(words[i] | words[half + i]);
		if (bytes <= most && set * 100 > half * 64 * SET_PERCENT_MAX)
			break;
		for (uint32_t i = 0; i < half; i++)
			words[i] |= words[half + i];
	}
	return (uint16_t)bytes;
}

/* ---- building ---- */

/* A few ranges keep one old task from making the chunk look as if it had all ids in between. */
static void add_id(struct summary *s, uint64_t task)
{
	struct id_range *nearest = NULL;
	uint64_t least = UINT64_MAX;
	for (struct id_range *r = s->ids; r < s->ids + SUMMARY_RANGES && least > RANGE_GAP; r++) {
		if (r->low == 0) {
			*r = (struct id_range){ task, task };
			return;
		}
		uint64_t distance = task < r->low ? r->low - task : task - MIN_OF(task, r->high);
		if (!nearest || distance < least) {
			least = distance;
			nearest = r;
		}
	}
	*nearest = (struct id_range){ MIN_OF(nearest->low, task), MAX_OF(nearest->high, task) };
}

/* False if `last` has this text already. Otherwise it gets it. */
__attribute__((always_inline)) static inline bool is_new(struct buf *last, struct span text)
{
	if (span_eq(buf_span(last), text))
		return false;
	last->len = 0;
	buf_append(last, text.data, text.len);
	return true;
}

/* The idempotency key of a head that has nothing behind it, and begins with the first `key_at` bytes of `earlier`. Otherwise empty. */
static struct span key_after_same_bytes(struct span head, struct span earlier, size_t key_at)
{
	uint32_t length;
	if (head.len < key_at + sizeof length || memcmp(head.data, earlier.data, key_at) != 0)
		return span_of(NULL, 0);

	memcpy(&length, head.data + key_at, sizeof length);
	const bool is_last = length <= LIMIT_KEY_BYTES && head.len - key_at == align_up(sizeof length + length + 1, 8);
	return is_last ? span_sub(head, key_at + sizeof length, length) : span_of(NULL, 0);
}

/* The tasks of a frame with idempotency keys have heads that differ only in the key, so only the first is decoded. Returns false if the
 * head is not like c->head in this way. The proof of the form is costly, so it waits until several heads have looked alike. */
static bool add_only_key(struct open_chunk *c, uint64_t seed, struct span head)
{
	enum { ALIKE_BEFORE_PROOF = 8 };
	const struct span key = key_after_same_bytes(head, buf_span(&c->head), c->key_at);
	if (key.len == 0) {
		c->alike = 0;
		return false;
	}

	if (++c->alike == ALIKE_BEFORE_PROOF)
		c->has_keyed_form = head_has_keyed_form(head, c->key_at, false);
	if (c->alike < ALIKE_BEFORE_PROOF || !c->has_keyed_form)
		return false;

	filter_add(c->summary->filters, KEY_BYTES, term_hash(seed, TERM_KEY, key));
	return true;
}

/* Adds the terms of the row's head, unless the chunk has them. Tasks of a few types usually take turns. */
__attribute__((noinline)) static void add_head_terms(struct open_chunk *c, uint64_t seed, struct history_row *row)
{
	if (!c->heads && c->summary->rows > 1) {
		c->heads = calloc(1, sizeof *c->heads);
		ENSURE(c->heads != NULL);
	}
	c->key_at = 0;
	struct memo_slot *slot = c->heads ? memo_slot_for(c->heads, row->info.head) : NULL;
	if (memo_has(slot, row->info.head))
		return;

	uint8_t *keys = c->summary->filters, *terms = keys + KEY_BYTES;
	struct task_head head __attribute__((uninitialized)); /* two kilobytes, and decoding sets all that is read */
	if (row_read_head(row, &head)) {
		filter_add(keys, KEY_BYTES, term_hash(seed, TERM_KEY, head.key));
		filter_add(terms, TERM_BYTES, term_hash(seed, TERM_FLOW_KEY, head.flow_key));
		for (uint32_t i = 0; i < head.header_count; i++)
			filter_add(terms, TERM_BYTES, header_hash(seed, head.headers[i].name, head.headers[i].value));
		if (head.key.len + head.trace.len == 0) /* else it will not come again */
			memo_add(slot, row->info.head);
		if (head.key.len > 0)
			c->key_at = (uint32_t)(head.key.data - row->info.head.data) - (uint32_t)sizeof(uint32_t);
	}
	if (is_new(&c->type, row->info.type))
		filter_add(terms, TERM_BYTES, term_hash(seed, TERM_TYPE, row->info.type));
}

static void add_terms(struct open_chunk *c, uint64_t seed, struct history_row *row)
{
	uint8_t *terms = c->summary->filters + KEY_BYTES;
	filter_add(terms, TERM_BYTES, id_hash(seed, row->info.task));
	for (uint32_t i = 0; i < row->info.attempt_count; i++)
		filter_add(terms, TERM_BYTES, term_hash(seed, TERM_WORKER, row->info.attempts[i].worker));
	if (is_new(&c->queue, row->queue))
		filter_add(terms, TERM_BYTES, term_hash(seed, TERM_QUEUE, row->queue));
	if (is_new(&c->worker, row->info.worker))
		filter_add(terms, TERM_BYTES, term_hash(seed, TERM_WORKER, row->info.worker));
	if (c->key_at > 0 && add_only_key(c, seed, row->info.head))
		return;
	if (is_new(&c->head, row->info.head) || row->info.head.len == 0)
		add_head_terms(c, seed, row);
}

void chunk_add(struct open_chunk *c, uint64_t seed, uint32_t offset, uint32_t size, struct history_row *row)
{
	if (!c->summary) {
		c->summary = calloc(1, sizeof *c->summary + KEY_BYTES + TERM_BYTES);
		ENSURE(c->summary != NULL);
		*c->summary = (struct summary){ .offset = offset, .key_bytes = KEY_BYTES, .term_bytes = TERM_BYTES, .submitted_low = UINT64_MAX };
	}
	struct summary *s = c->summary;
	s->bytes += size;
	s->rows++;
	if (!row || row->info.task == 0)
		return;
	s->states |= (uint16_t)(1u << row->info.state);
	s->submitted_low = MIN_OF(s->submitted_low, row->info.submitted_ms);
	s->submitted_high = MAX_OF(s->submitted_high, row->info.submitted_ms);
	s->settled_high = MAX_OF(s->settled_high, row->info.settled_ms);
	s->until_ms = MAX_OF(s->until_ms, row->until_ms);
	add_id(s, row->info.task);
	add_terms(c, seed, row);
}

void chunk_add_copies(struct open_chunk *c, uint64_t seed, uint32_t size, uint64_t task, uint32_t count)
{
	struct summary *s = c->summary;
	s->bytes += count * size;
	s->rows = (uint16_t)(s->rows + count);
	for (uint32_t i = 1; i <= count; i++)
		filter_add(s->filters + KEY_BYTES, TERM_BYTES, id_hash(seed, task + i));
	for (struct id_range *r = s->ids; r < s->ids + SUMMARY_RANGES; r++)
		if (task >= r->low && task <= r->high) {
			r->high = MAX_OF(r->high, task + count);
			return;
		}
}

uint32_t chunk_room(const struct open_chunk *c, uint32_t size)
{
	const struct summary *s = c->summary;
	return chunk_is_full(c) ? 0 : MIN_OF((uint32_t)CHUNK_ROWS - s->rows, (CHUNK_BYTES - s->bytes + size - 1) / size);
}

bool chunk_is_full(const struct open_chunk *c)
{
	return c->summary && (c->summary->rows >= CHUNK_ROWS || c->summary->bytes >= CHUNK_BYTES);
}

void chunk_close(struct open_chunk *c, struct buf *summaries)
{
	struct summary *s = c->summary;
	if (!s)
		return;
	s->key_bytes = filter_fold(s->filters, KEY_BYTES, 5u * s->rows);
	s->term_bytes = filter_fold(s->filters + KEY_BYTES, TERM_BYTES, 8u * s->rows);
	buf_append(summaries, s, sizeof *s + s->key_bytes);
	buf_append(summaries, s->filters + KEY_BYTES, s->term_bytes);
	chunk_free(c);
}

void chunk_free(struct open_chunk *c)
{
	free(c->summary);
	c->summary = NULL;
	free(c->heads);
	c->heads = NULL;
	c->key_at = c->alike = 0;
	buf_free(&c->head);
	buf_free(&c->type);
	buf_free(&c->queue);
	buf_free(&c->worker);
}

void summaries_drop_filters(struct buf *summaries)
{
	size_t len = 0;
	for (size_t at = 0, size; at < summaries->len; at += size) {
		size = summary_size((const void *)(summaries->data + at));
		struct summary *s = memmove(summaries->data + len, summaries->data + at, sizeof *s);
		s->key_bytes = s->term_bytes = FILTER_BYTES_MIN;
		memset(s->filters, 0xff, 2 * (size_t)FILTER_BYTES_MIN);
		len += summary_size(s);
	}
	summaries->len = len;
}

static bool is_filter_size(uint32_t bytes)
{
	return bytes >= FILTER_BYTES_MIN && (bytes & (bytes - 1)) == 0;
}

bool summaries_valid(struct span summaries, uint64_t bytes)
{
	uint64_t offset = 0;
	for (size_t at = 0; at < summaries.len;) {
		const struct summary *s = (const void *)(summaries.data + at);
		if (summaries.len - at < sizeof *s || summaries.len - at < summary_size(s) || !is_filter_size(s->key_bytes) ||
		    !is_filter_size(s->term_bytes) || s->offset != offset || s->bytes > CHUNK_BYTES + ROW_BYTES_MAX)
			return false;
		offset += s->bytes;
		at += summary_size(s);
	}
	return offset == bytes;
}

/* ---- selecting ---- */

void selector_filter(struct selector *x, const struct msg_request *filter)
{
	struct span name, value;
	bool prefix = filter->type.len > 0 && filter->type.data[filter->type.len - 1] == '*';
	x->states = filter->state == TASK_UNKNOWN ? 0 : (uint16_t)(1u << filter->state);
	x->from_ms = filter->from_ms;
	x->to_ms = filter->to_ms;
	x->key = term_hash(x->seed, TERM_KEY, filter->key);
	x->terms[0] = header_filter_split(filter->header, &name, &value) ? header_hash(x->seed, name, value) : 0;
	x->terms[1] = term_hash(x->seed, TERM_FLOW_KEY, filter->flow_key);
	x->terms[2] = term_hash(x->seed, TERM_WORKER, filter->worker);
	x->terms[3] = prefix ? 0 : term_hash(x->seed, TERM_TYPE, filter->type);
	x->terms[4] = term_hash(x->seed, TERM_QUEUE, filter->name);
}

/* The place of the first of x->ids that is at least `task`. */
static uint32_t id_position(const struct selector *x, uint64_t task)
{
	uint32_t low = 0, high = x->id_count;
	while (low < high) {
		uint32_t middle = low + (high - low) / 2;
		if (x->ids[middle] < task)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

bool selector_has_id(const struct selector *x, uint64_t task)
{
	uint32_t i = id_position(x, task);
	return task >= x->low && task <= x->high && (!x->ids || (i < x->id_count && x->ids[i] == task));
}

static bool may_have_id(const struct summary *s, const struct selector *x, struct id_range r)
{
	enum { TRIES_MAX = 16 }; /* with more ids than this, reading the chunk is likely to pay */
	for (uint32_t i = id_position(x, r.low), tries = 0; i < x->id_count && x->ids[i] <= r.high; i++)
		if (++tries > TRIES_MAX || filter_has(s->filters + s->key_bytes, s->term_bytes, id_hash(x->seed, x->ids[i])))
			return true;
	return false;
}

bool summary_selected(const struct summary *s, const struct selector *x, struct id_range *wanted)
{
	if (s->until_ms <= x->now_ms || (x->states && !(x->states & s->states)) || s->submitted_high < x->from_ms ||
	    (x->to_ms && s->submitted_low >= x->to_ms))
		return false;
	*wanted = (struct id_range){ UINT64_MAX, 0 };
	for (const struct id_range *r = s->ids; r < s->ids + SUMMARY_RANGES && r->low != 0; r++) {
		const struct id_range both = { MAX_OF(r->low, x->low), MIN_OF(r->high, x->high) };
		if (both.low <= both.high && (!x->ids || may_have_id(s, x, both)))
			*wanted = (struct id_range){ MIN_OF(wanted->low, both.low), MAX_OF(wanted->high, both.high) };
	}
	bool selected = wanted->high != 0 && filter_has(s->filters, s->key_bytes, x->key);
	for (size_t i = 0; selected && i < SELECTOR_TERMS; i++)
		selected = filter_has(s->filters + s->key_bytes, s->term_bytes, x->terms[i]);
	return selected;
}
