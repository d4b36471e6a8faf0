/* broker/relay/cache.c: see cache.h. */
#include "cache.h"

#include "broker/state/hash.h"
#include "wire/base/crc32c.h"
#include "wire/msg/codec.h"

enum {
	INDEX_KEYS = 48 << 10, /* fills a map of 1 MiB */
	TINY_BYTES = 24,       /* fewer bytes than this are cheaper to send than to refer to */
	TINY_EVENTS = 64,      /* tiny events form one chunk, up to an id that is a multiple of this */
	LARGE_HEAD = 256,
};
#define NOWHERE UINT64_MAX

/* ---- the ring and its index ---- */

bool cache_store(struct buf *ring, size_t offset, struct span bytes)
{
	if (offset > ring->len)
		return false;
	size_t inside = MIN_OF(bytes.len, ring->len - offset);
	if (inside > 0)
		memcpy(ring->data + offset, bytes.data, inside);
	buf_append(ring, bytes.data + inside, bytes.len - inside);
	return true;
}

void cache_clear(struct event_cache *cache)
{
	buf_free(&cache->ring);
	map64_free(&cache->index[0], NULL);
	map64_free(&cache->index[1], NULL);
	cache->end = 0;
}

static uint64_t find(const struct event_cache *cache, uint64_t key, struct span bytes)
{
	const struct map64_slot *slot = map64_find(&cache->index[0], key);
	if (!slot)
		slot = map64_find(&cache->index[1], key);
	if (!slot || cache->end - slot->value > cache->size)
		return NOWHERE;
	size_t offset = slot->value % cache->size;
	bool same = offset + bytes.len <= cache->ring.len && span_eq(span_sub(buf_span(&cache->ring), offset, bytes.len), bytes);
	return same ? slot->value : NOWHERE;
}

static void remember(struct event_cache *cache, uint64_t key, uint64_t position)
{
	struct map64_slot *slot = map64_find(&cache->index[0], key);
	if (slot) {
		slot->value = position;
		return;
	}
	if (cache->index[0].count == INDEX_KEYS) {
		map64_free(&cache->index[1], NULL);
		cache->index[1] = cache->index[0];
		cache->index[0] = (struct map64){ NULL, 0, 0 };
	}
	map64_add(&cache->index[0], key, position, NULL);
}

/* Where `len` new bytes would go. A chunk never wraps around. */
static uint64_t next_position(const struct event_cache *cache, size_t len)
{
	size_t room = cache->size - cache->end % cache->size;
	return len <= room ? cache->end : cache->end + room;
}

/* ---- dividing frames into chunks ---- */

/* Looks ahead as far as the body of the next EVENTS frame. */
static void scan(struct cache_cursor *at)
{
	while (at->body == 0 && at->plain < at->rest.len) {
		struct frame frame;
		size_t used = 0, need = 0;
		char text[128];
		if (frame_decode(span_sub(at->rest, at->plain, at->rest.len - at->plain), LIMIT_FRAME_BYTES, &frame, &used, &need, text) != ERR_OK) {
			at->plain = at->rest.len;
		} else if (frame.kind == FRAME_EVENTS && frame.meta.len > 0) {
			*at = (struct cache_cursor){ .rest = at->rest, .plain = at->plain + LIMIT_FRAME_HEADER, .body = used - LIMIT_FRAME_HEADER,
						     .meta = frame.meta.len };
		} else {
			at->plain += used;
		}
	}
}

static void advance(struct cache_cursor *at, size_t len) { at->rest = span_sub(at->rest, len, at->rest.len - len); }

/* A frame that does not decode is one part. */
static void decode(struct cache_cursor *at)
{
	struct msg m;
	char text[128];
	const struct span meta = span_sub(at->rest, 0, at->meta);
	at->meta = 0;
	if (codec_read(FRAME_EVENTS, meta, &m, text) != ERR_OK)
		return;
	bool large = m.events.head.len >= LARGE_HEAD;
	at->sections[0] = large ? (uint32_t)(m.events.head.data - meta.data) : 0;
	at->sections[1] = large ? (uint32_t)m.events.head.len : 0;
	at->sections[2] = (uint32_t)meta.len - at->sections[0] - at->sections[1];
	at->sizes = m.events.sizes;
	at->id = m.events.id;
}

static size_t take_event(struct cache_cursor *at)
{
	at->id.lo++;
	at->sizes.count--;
	return *at->sizes.at++;
}

static size_t next_part(struct cache_cursor *at)
{
	if (at->section < COUNT_OF(at->sections))
		return at->sections[at->section++];
	if (at->sizes.count == 0)
		return at->body;
	at->part_id = at->id.lo;
	size_t len = take_event(at);
	if (len < TINY_BYTES)
		while (at->sizes.count > 0 && at->sizes.at[0] < TINY_BYTES && at->id.lo % TINY_EVENTS != 0)
			len += take_event(at);
	return len;
}

static struct span next_chunk(struct cache_cursor *at)
{
	while (at->part == 0)
		at->part = next_part(at);
	at->part = MIN_OF(at->part, at->body);
	return span_sub(at->rest, 0, MIN_OF(at->part, (size_t)CACHE_CHUNK_BYTES));
}

/* ---- items ---- */

/* Consecutive bytes of the ring that are all new (STORE), or all known to the follower (REPEAT). */
struct run { enum relay_op op; uint64_t position; size_t len; };

static struct run take_chunks(struct event_cache *cache, struct cache_cursor *at, size_t allowed)
{
	struct run run = { RELAY_DATA, 0, 0 };
	while (at->body > 0) {
		const struct span chunk = next_chunk(at);
		if (run.len + chunk.len > allowed)
			break;
		const uint64_t name[] = { at->id.hi, at->part_id, (uint64_t)chunk.len << 32 | crc32c(0, chunk) };
		uint64_t key = bytes_hash(span_of(name, sizeof name), cache->seed) | 1, position = find(cache, key, chunk);
		enum relay_op op = position == NOWHERE || (run.op == RELAY_STORE && chunk.len < TINY_BYTES) ? RELAY_STORE : RELAY_REPEAT;
		if (op == RELAY_STORE)
			position = next_position(cache, chunk.len);
		if (run.len == 0)
			run = (struct run){ op, position, 0 };
		else if (op != run.op || position != run.position + run.len || position % cache->size == 0)
			break;
		if (op == RELAY_STORE) {
			ENSURE(cache_store(&cache->ring, position % cache->size, chunk));
			cache->end = position + chunk.len;
			remember(cache, key, position);
		}
		run.len += chunk.len;
		at->part -= chunk.len;
		at->body -= chunk.len;
		advance(at, chunk.len);
	}
	return run;
}

/* Most subscribers get the same frame, which then needs no decoding. Its meta part has the id and the checksum of the events. */
static struct run begin_frame(struct event_cache *cache, struct cache_cursor *at, size_t allowed)
{
	const struct span body = span_sub(at->rest, 0, at->body);
	uint64_t key = bytes_hash(span_sub(body, 0, at->meta), ~cache->seed) | 1;
	struct run run = { RELAY_REPEAT, body.len <= allowed ? find(cache, key, body) : NOWHERE, body.len };
	if (run.position != NOWHERE) {
		at->body = 0;
		advance(at, body.len);
		return run;
	}
	decode(at);
	run = take_chunks(cache, at, allowed);
	if (run.len == body.len)
		remember(cache, key, run.position);
	return run;
}

bool cache_next(struct event_cache *cache, struct cache_cursor *at, size_t allowed, struct relay_item *out)
{
	scan(at);
	size_t plain = MIN_OF(at->plain, allowed);
	*out = (struct relay_item){ .op = RELAY_DATA, .bytes = span_sub(at->rest, 0, plain) };
	at->plain -= plain;
	advance(at, plain);
	if (at->body == 0 || plain == allowed)
		return plain > 0;
	const struct run run = at->meta > 0 ? begin_frame(cache, at, allowed - plain) : take_chunks(cache, at, allowed - plain);
	out->op = run.op;
	out->with.range = (struct relay_range){ (uint32_t)(run.position % cache->size), (uint32_t)run.len };
	out->bytes.len += run.op == RELAY_STORE ? run.len : 0;
	return plain + run.len > 0;
}
