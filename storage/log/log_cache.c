/* storage/log/log_cache.c: what of the log is in memory: the recent batches, and chunks read back for log_fetch.
 *
 * Data flow: log_append fills memory from cache_reserve; after the write the batch stays where it is, until cache_bytes is
 * exceeded. log_fetch looks there first, then in the chunks, and reads from the segment file where neither has it.
 *
 * Batches lie one after the other in slabs; slabs are dropped whole, oldest first, and one is kept to be used again. Only
 * touched pages of a slab cost memory.
 *
 * Who goes on where a chunk ended, as a backlog that is worked off does, gets a chunk of twice the size, up to CHUNKS_AHEAD times the
 * first and a quarter of what chunks may take; once it looks into such a one, the next is read. Chunks overlap, because a record must
 * lie whole in one of them. What another chunk has already is copied from there, and not read again.
 *
 * Where large records of several readers alternate, config.stretch says where those of one reader end. No read goes beyond that, and
 * reading ahead leaps to the reader's next stretches.
 *
 * 1. A slab is dropped only when all its batches are durable and applied, and log_fetch has not lent from it in this turn.
 * 2. A chunk with a read in flight is neither moved nor freed.
 * 3. Bytes from disk are handed out only after their checksum, which includes their address, was verified. */
#include <errno.h>

#include "storage/io/pages.h"
#include "member.h"

enum { HUGE_PAGES_FROM = 32 << 10 }; /* bytes of an average batch */
enum { CHUNKS_AHEAD = 8, SCATTERED_BYTES = 8 << 10, SCATTERED_FROM = 16, SCATTERED_MAX = 32 };
enum { LEAPS_AHEAD = 8, LEAPS_PAUSED = 256 };

/* Most chunks that were dropped lately had served a single fetch, so reading more than a record is a waste. */
static bool is_scattered(const struct cache *c)
{
	return c->scattered >= SCATTERED_FROM && c->chunk_bytes > 2 * SCATTERED_BYTES;
}

static size_t chunks_limit(const struct log *log)
{
	return MAX_OF((size_t)log->config.cache_bytes / 4, 4 * log->cache.chunk_bytes);
}

void cache_init(struct log *log)
{
	struct cache *c = &log->cache;
	size_t budget = (size_t)log->config.cache_bytes;

	*c = (struct cache){ .cap = 64 };
	c->at = (struct cached *)calloc(c->cap, sizeof *c->at);
	ENSURE(c->at != NULL);
	c->slab_bytes = align_up(MAX_OF(2 * log->batch_max, MIN_OF(4 * log->batch_max, budget / 4)), DISK_BLOCK);
	c->chunk_bytes = budget >= (8 << 20) ? 128 << 10 : 16 << 10;
	c->chunk_most = MAX_OF(c->chunk_bytes, MIN_OF(CHUNKS_AHEAD * c->chunk_bytes, chunks_limit(log) / 4 / DISK_BLOCK * DISK_BLOCK));
}

static void slab_free(struct slab *slab)
{
	if (slab)
		pages_free(slab->data, slab->size);
	free(slab);
}

void cache_spare_free(struct log *log)
{
	slab_free(log->cache.spare);
	log->cache.spare = NULL;
	free(log->cache.chunk_spare);
	log->cache.chunk_spare = NULL;
}

void cache_free(struct log *log)
{
	struct cache *c = &log->cache;

	while (c->oldest) {
		struct slab *slab = c->oldest;
		c->oldest = slab->next;
		slab_free(slab);
	}
	slab_free(c->spare);
	for (uint32_t i = 0; i < c->chunk_count; i++) {
		free(c->chunks[i]->data);
		free(c->chunks[i]->waiters);
		free(c->chunks[i]);
	}
	free(c->chunk_spare);
	free(c->chunks);
	free(c->at);
	memset(c, 0, sizeof *c);
}

/* ---- batches ---- */

static bool oldest_is_unused(const struct log *log)
{
	const struct cache *c = &log->cache;

	return c->oldest->pinned != log->turn && c->first + c->oldest->batches <= MIN_OF(log->apply_next, log->write_next);
}

static bool slab_droppable(const struct log *log)
{
	return log->cache.oldest != log->cache.newest && oldest_is_unused(log);
}

static void drop_oldest(struct cache *c)
{
	struct slab *slab = c->oldest;

	c->oldest = slab->next;
	c->first += slab->batches;
	c->bytes -= slab->used;
	if (!c->spare && slab->size == c->slab_bytes) {
		*slab = (struct slab){ .data = slab->data, .size = slab->size, .has_huge_pages = slab->has_huge_pages };
		c->spare = slab;
	} else {
		slab_free(slab);
	}
}

/* The newest slab alone can be far above a small limit, and only new batches would replace it. */
void log_set_cache(struct log *log, uint64_t bytes)
{
	struct cache *c = &log->cache;

	log->config.cache_bytes = bytes;
	while (c->bytes > bytes && !log->pending.data && !log->flying && oldest_is_unused(log)) {
		drop_oldest(c);
		c->newest = c->oldest ? c->newest : NULL;
	}
	cache_spare_free(log);
}

uint8_t *cache_reserve(struct log *log, size_t bytes)
{
	struct cache *c = &log->cache;

	if (c->newest && c->newest->size - c->newest->used >= bytes)
		return c->newest->data + c->newest->used;
	while (c->oldest && c->bytes + c->slab_bytes > log->config.cache_bytes && slab_droppable(log))
		drop_oldest(c);

	/* The first touch of a huge page stops the loop for as long as many small batches take, and only large ones gain from it. */
	const bool wants_huge_pages = log->segments.batch_mean >= HUGE_PAGES_FROM;
	const bool is_oversized = bytes > c->slab_bytes; /* of a leader with other settings */
	if (is_oversized || (wants_huge_pages && c->spare && !c->spare->has_huge_pages))
		cache_spare_free(log);

	struct slab *slab = c->spare;
	c->spare = NULL;
	if (!slab) {
		slab = (struct slab *)calloc(1, sizeof *slab);
		ENSURE(slab != NULL);
		slab->size = MAX_OF(c->slab_bytes, bytes);
		slab->has_huge_pages = wants_huge_pages;
		slab->data = pages_new(slab->size, wants_huge_pages);
	}
	if (c->newest)
		c->newest->next = slab;
	else
		c->oldest = slab;
	c->newest = slab;
	return slab->data;
}

struct cached *cache_push(struct log *log, const struct batch_head *head, uint8_t *data)
{
	struct cache *c = &log->cache;
	size_t bytes = batch_disk_bytes(head->body_len);

	ENSURE(data == c->newest->data + c->newest->used);
	ENSURE(bytes <= c->newest->size - c->newest->used);
	if (c->next - c->first == c->cap) {
		struct cached *at = (struct cached *)calloc(size_mul(c->cap, 2), sizeof *at);
		ENSURE(at != NULL);
		for (uint64_t i = c->first; i != c->next; i++)
			at[i & (2 * c->cap - 1)] = c->at[i & (c->cap - 1)];
		free(c->at);
		c->at = at;
		c->cap *= 2;
	}
	struct cached *cached = &c->at[c->next++ & (c->cap - 1)];
	*cached = (struct cached){ .head = *head, .data = data, .slab = c->newest };
	c->newest->used += bytes;
	c->newest->batches++;
	c->bytes += bytes;
	return cached;
}

static bool batch_has(const struct batch_head *head, uint64_t addr)
{
	return addr >= log_addr(head->segment, head->offset) && addr < log_addr(head->segment, head->offset + BATCH_HEADER + head->body_len);
}

bool cache_is_recent(struct log *log, uint64_t addr)
{
	const struct batch_head *oldest = log->cache.first < log->cache.next ? &cache_at(log, log->cache.first)->head : NULL;
	return oldest && addr >= log_addr(oldest->segment, oldest->offset);
}

static struct cached *find_batch(struct log *log, uint64_t addr)
{
	struct cache *c = &log->cache;
	uint64_t low = c->first, high = c->next;

	if (c->found >= low && c->found < high && batch_has(&cache_at(log, c->found)->head, addr))
		return cache_at(log, c->found);
	while (low < high) { /* the first batch that starts behind addr */
		uint64_t middle = low + (high - low) / 2;
		const struct batch_head *head = &cache_at(log, middle)->head;
		if (log_addr(head->segment, head->offset) <= addr)
			low = middle + 1;
		else
			high = middle;
	}
	if (low == c->first)
		return NULL;
	c->found = low - 1;
	return batch_has(&cache_at(log, c->found)->head, addr) ? cache_at(log, c->found) : NULL;
}

/* ---- chunks ---- */

static void chunk_free(struct cache *c, uint32_t index)
{
	struct chunk *chunk = c->chunks[index];

	c->chunk_total -= chunk->size;
	if (!c->chunk_spare && chunk->size == c->chunk_most)
		c->chunk_spare = chunk->data;
	else
		free(chunk->data);
	free(chunk->waiters);
	free(chunk);
	c->chunks[index] = c->chunks[--c->chunk_count];
}

void cache_forget(struct log *log, uint32_t segment)
{
	for (uint32_t i = log->cache.chunk_count; i-- > 0;)
		if (log->cache.chunks[i]->segment == segment)
			chunk_free(&log->cache, i);
}

static void trim_chunks(struct log *log)
{
	struct cache *c = &log->cache;
	uint64_t limit = chunks_limit(log);

	/* Chunks are searched one by one, so small ones must not become many. */
	while (c->chunk_total > limit || (is_scattered(c) && c->chunk_count > limit / c->chunk_bytes)) {
		uint32_t oldest = UINT32_MAX;
		for (uint32_t i = 0; i < c->chunk_count; i++) {
			const struct chunk *chunk = c->chunks[i];
			if (chunk->state != CHUNK_READING && chunk->used != log->turn &&
			    (oldest == UINT32_MAX || chunk->used < c->chunks[oldest]->used))
				oldest = i;
		}
		if (oldest == UINT32_MAX)
			return;
		if (c->chunks[oldest]->is_leap && c->chunks[oldest]->hits == 0)
			c->leaps_paused = LEAPS_PAUSED;
		if (c->chunks[oldest]->hits <= 1)
			c->scattered += c->scattered < SCATTERED_MAX;
		else
			c->scattered -= c->scattered > 0;
		chunk_free(c, oldest);
	}
}

void cache_trim(struct log *log)
{
	struct cache *c = &log->cache;

	while (c->oldest && c->bytes > log->config.cache_bytes && slab_droppable(log))
		drop_oldest(c);
	if (c->chunk_count > 0)
		trim_chunks(log);
}

static void chunk_completed(struct io_op *op, int64_t res)
{
	struct chunk *chunk = (struct chunk *)op->ctx;

	chunk->result = res;
	chunk->completed = true;
	chunk->log->cache.completed++;
}

static bool chunk_submit(struct chunk *chunk)
{
	struct log *log = chunk->log;
	struct segment *segment = segments_find(&log->segments, chunk->segment);

	ENSURE(segment != NULL);
	int file = segments_reader(&log->segments, segment, log->turn);
	chunk->result = file;
	if (file < 0)
		return false;
	segment->reads++;
	chunk->completed = false;
	chunk->op = (struct io_op){
		.kind = IO_READ, .file = file, .data = chunk->data + chunk->filled,
		.len = chunk->len - chunk->filled, .offset = chunk->offset + chunk->filled,
		.done = chunk_completed, .ctx = chunk,
	};
	io_submit(log->config.io, &chunk->op);
	return true;
}

static enum err chunk_wait(struct chunk *chunk, uint64_t addr)
{
	if (chunk->waiting >= LOG_WAITERS_MAX)
		return ERR_RESOURCE_EXHAUSTED;
	if (chunk->waiting == chunk->waiters_cap) {
		chunk->waiters_cap = chunk->waiters_cap ? chunk->waiters_cap * 2 : 8;
		chunk->waiters = (uint64_t *)realloc(chunk->waiters, chunk->waiters_cap * sizeof *chunk->waiters);
		ENSURE(chunk->waiters != NULL);
	}
	chunk->waiters[chunk->waiting++] = addr;
	return ERR_AGAIN;
}

/* A chunk of the segment that has the byte at `offset`, or is reading it. */
static struct chunk *chunk_at(const struct cache *c, uint32_t segment, uint64_t offset, enum chunk_state state)
{
	for (uint32_t i = c->chunk_count; i-- > 0;) {
		struct chunk *chunk = c->chunks[i];
		if (chunk->segment == segment && chunk->state == state && offset >= chunk->offset && offset < chunk->offset + chunk->len)
			return chunk;
	}
	return NULL;
}

/* Fills the start of a new chunk from others. The last block is always left for the read, whose completion wakes the waiters. */
static void copy_overlap(const struct cache *c, struct chunk *chunk)
{
	const size_t most = chunk->len - DISK_BLOCK;
	const struct chunk *source;

	while (chunk->filled < most && (source = chunk_at(c, chunk->segment, chunk->offset + chunk->filled, CHUNK_READY)) != NULL) {
		const size_t from = (size_t)(chunk->offset + chunk->filled - source->offset);
		const size_t bytes = MIN_OF(source->len - from, most - chunk->filled);
		memcpy(chunk->data + chunk->filled, source->data + from, bytes);
		chunk->filled += bytes;
	}
}

static enum err chunk_begin(struct log *log, struct segment *segment, uint64_t from, size_t len, struct chunk **out)
{
	struct cache *c = &log->cache;
	struct chunk *chunk = (struct chunk *)calloc(1, sizeof *chunk + (len / DISK_BLOCK + 1) * sizeof *chunk->checked);

	ENSURE(chunk != NULL);
	*chunk = (struct chunk){
		.state = CHUNK_READING, .log = log, .segment = segment->number, .offset = from,
		.len = len, .size = len, .used = log->turn,
	};
	if (c->chunk_spare && len == c->chunk_most) {
		chunk->data = c->chunk_spare;
		c->chunk_spare = NULL;
	} else {
		chunk->data = (uint8_t *)aligned_alloc(DISK_BLOCK, len);
		ENSURE(chunk->data != NULL);
	}
	if (!segment->wary)
		copy_overlap(c, chunk);
	c->chunks = (struct chunk **)realloc(c->chunks, (c->chunk_count + 1) * sizeof(struct chunk *));
	ENSURE(c->chunks != NULL);
	c->chunks[c->chunk_count++] = chunk;
	c->chunk_total += chunk->size;
	log->stats.cache_misses++;
	if (!chunk_submit(chunk)) {
		int error = (int)-chunk->result;
		if (!segment->wary)
			log_note(log, "segment %08x cannot be opened for reading: %s", segment->number, strerror(error));
		segment->wary = true;
		chunk_free(c, c->chunk_count - 1);
		return error == ENOENT ? ERR_DAMAGED : ERR_IO;
	}
	c->reading++;
	*out = chunk;
	return ERR_OK;
}

/* The stretch that begins at `addr`, if it ends before the offset `to` or shortly after. */
static struct log_stretch stretch_at(const struct log *log, uint64_t addr, uint64_t to)
{
	const uint64_t limit = log_addr(log_addr_segment(addr), to + LOG_SKIP_BYTES);
	return log->config.stretch ? log->config.stretch(log->config.ctx, addr, limit) : (struct log_stretch){ 0 };
}

/* The offset at which a read of the stretch ends. The header of a batch is not worth another block. */
static uint64_t stretch_end(struct log_stretch stretch)
{
	if (stretch.end == 0)
		return UINT64_MAX;

	const uint64_t end = log_addr_offset(stretch.end);
	return end % DISK_BLOCK == BATCH_HEADER ? end - BATCH_HEADER : align_up(end, DISK_BLOCK);
}

/* Reads from the block that holds addr, at least `need` bytes of the record, and `ahead` bytes where its stretch has so many. */
static enum err chunk_read(struct log *log, struct segment *segment, uint64_t addr, size_t need, size_t ahead)
{
	struct cache *c = &log->cache;
	uint64_t from = log_addr_offset(addr) / DISK_BLOCK * DISK_BLOCK;
	uint64_t least = align_up((size_t)(log_addr_offset(addr) - from) + need, DISK_BLOCK);

	if (from + least > segment->bytes)
		return ERR_DAMAGED; /* its header promises more than was ever written */
	if (c->reading >= LOG_READS_MAX)
		return ERR_RESOURCE_EXHAUSTED;

	bool continues = false;
	for (uint32_t i = 0; i < c->chunk_count; i++)
		continues = continues || c->chunks[i]->next_stretch == addr;

	const struct log_stretch stretch = stretch_at(log, addr, from + MAX_OF(least, (uint64_t)ahead));
	const uint64_t useful = segment->wary ? 0 : MIN_OF((uint64_t)ahead, stretch_end(stretch) - from);
	uint64_t len = MIN_OF(MAX_OF(least, useful), segment->bytes - from);
	struct chunk *chunk;
	enum err e = chunk_begin(log, segment, from, (size_t)len, &chunk);
	if (e != ERR_OK)
		return e;
	chunk->only = len == least ? addr : 0;
	chunk->continues = continues;
	chunk->next_stretch = stretch.next;
	return chunk_wait(chunk, addr);
}

static bool has_bytes_at(const struct cache *c, uint32_t segment, uint64_t offset)
{
	return chunk_at(c, segment, offset, CHUNK_READY) || chunk_at(c, segment, offset, CHUNK_READING);
}

/* Leaps that wait for their readers may take a quarter of what chunks may. With many queues they would otherwise push each other out. */
static bool has_room_for_leap(const struct log *log, uint64_t len)
{
	const struct cache *c = &log->cache;
	uint64_t bytes = MAX_OF(len, (uint64_t)c->chunk_bytes);

	for (uint32_t i = 0; i < c->chunk_count; i++)
		if (c->chunks[i]->is_leap && c->chunks[i]->hits == 0)
			bytes += MAX_OF(c->chunks[i]->len, c->chunk_bytes);
	return bytes <= chunks_limit(log) / 4 && c->reading < LOG_READS_MAX / 2;
}

/* Begins to read the stretches from `addr` on, for a reader whose last record had `record` bytes. Of each it reads about as much as two
 * such records take, because the end of a stretch may also be results or steps. */
static void leap_ahead(struct log *log, struct segment *segment, uint64_t addr, size_t record)
{
	struct cache *c = &log->cache;
	const uint64_t most = align_up(2 * record, DISK_BLOCK) + DISK_BLOCK;
	uint64_t ahead = 0;

	if (c->leaps_paused > 0) {
		c->leaps_paused--;
		return;
	}
	for (uint32_t leaps = 0; addr != 0 && leaps < LEAPS_AHEAD && ahead < c->chunk_most; leaps++) {
		const uint64_t from = log_addr_offset(addr) / DISK_BLOCK * DISK_BLOCK;
		const struct log_stretch stretch = stretch_at(log, addr, from + most);
		const uint64_t to = MIN_OF(MIN_OF(from + most, stretch_end(stretch)), segment->bytes);
		if (to <= from || cache_is_recent(log, addr))
			return;

		if (!has_bytes_at(c, segment->number, from) || !has_bytes_at(c, segment->number, to - 1)) {
			struct chunk *chunk;
			if (!has_room_for_leap(log, to - from) || chunk_begin(log, segment, from, (size_t)(to - from), &chunk) != ERR_OK)
				return;
			chunk->continues = chunk->is_leap = true;
			chunk->next_stretch = stretch.next;
		}
		ahead += to - from;
		addr = stretch.next;
	}
}

/* Begins to read what lies behind the chunk, in which a record of `record` bytes at `addr` was fetched. The next records are probably
 * like it, so the new chunk starts where one of them could cross the end, and has room for it. Half of the reads stay for
 * what is asked for. */
static void read_ahead(struct log *log, struct segment *segment, struct chunk *chunk, uint64_t addr, size_t record)
{
	struct cache *c = &log->cache;
	const uint64_t end = chunk->offset + chunk->len;
	struct chunk *next;

	if (segment->wary || end >= segment->bytes || c->reading >= LOG_READS_MAX / 2)
		return;
	chunk->followed = true;

	const uint64_t from = MAX_OF(log_addr_offset(addr) + record, end - record) / DISK_BLOCK * DISK_BLOCK;
	const size_t for_record = MIN_OF(align_up(record, DISK_BLOCK) + c->chunk_bytes, chunks_limit(log) / 2 / DISK_BLOCK * DISK_BLOCK);
	const uint64_t most = MIN_OF(from + MAX_OF(c->chunk_most, for_record), segment->bytes);
	const struct log_stretch stretch = stretch_at(log, addr, most);
	if (stretch.last == addr || stretch_end(stretch) <= end) {
		leap_ahead(log, segment, stretch.next, record);
		return;
	}

	const uint64_t to = MIN_OF(most, stretch_end(stretch));
	if (chunk->len <= c->chunk_bytes || to <= end || has_bytes_at(c, segment->number, end))
		return;
	if (chunk_begin(log, segment, from, (size_t)(to - from), &next) == ERR_OK) {
		next->continues = stretch.end != 0;
		next->next_stretch = stretch.next;
	}
}

/* One read came back. True when the chunk is finished. */
static bool chunk_advance(struct chunk *chunk)
{
	struct log *log = chunk->log;
	bool again = chunk->result == -EINTR || chunk->result == -EAGAIN;

	chunk->completed = false;
	segments_read_done(&log->segments, chunk->segment);
	if (chunk->result > 0) {
		chunk->filled += (size_t)chunk->result / DISK_BLOCK * DISK_BLOCK;
		log->stats.bytes_read += (uint64_t)chunk->result;
	}
	struct segment *segment = segments_find(&log->segments, chunk->segment);
	bool partial = chunk->result >= DISK_BLOCK && chunk->filled < chunk->len;
	if (segment && (again || partial) && chunk_submit(chunk))
		return false;
	chunk->state = chunk->filled == chunk->len ? CHUNK_READY : CHUNK_FAILED;
	chunk->used = log->turn;
	if (chunk->state == CHUNK_FAILED && segment && !segment->wary) {
		log_note(log, "cannot read segment %08x at %llu: %s", chunk->segment,
			 (unsigned long long)(chunk->offset + chunk->filled),
			 chunk->result < 0 ? strerror((int)-chunk->result) : "the file was truncated");
		segment->wary = true;
	}
	return true;
}

static struct chunk *completed_chunk(struct cache *c)
{
	for (uint32_t i = 0; i < c->chunk_count; i++)
		if (c->chunks[i]->completed)
			return c->chunks[i];
	return NULL;
}

void cache_drive(struct log *log)
{
	struct cache *c = &log->cache;
	struct chunk *chunk;

	c->completed = 0;
	/* The owner may fetch from inside `fetched`: chunks come, and failed ones go. So look afresh each time. */
	while ((chunk = completed_chunk(c)) != NULL) {
		if (!chunk_advance(chunk))
			continue;
		c->reading--;
		uint64_t *waiters = chunk->waiters;
		uint32_t waiting = chunk->waiting;
		chunk->waiters = NULL;
		chunk->waiting = chunk->waiters_cap = 0;
		for (uint32_t i = 0; i < waiting; i++)
			log->config.fetched(log->config.ctx, waiters[i]);
		free(waiters);
	}
}

/* ---- fetch ---- */

/* A record of many tasks is fetched again for each few of them. One that is larger than a block is checked only the first time. */
static enum err chunk_record(struct chunk *chunk, struct span bytes, uint64_t addr, size_t *need, struct log_record *out)
{
	uint64_t *checked = &chunk->checked[(size_t)(bytes.data - chunk->data) / DISK_BLOCK];

	if (*checked == addr) {
		*need = record_view(bytes, addr, out);
		return ERR_OK;
	}
	enum err e = record_decode(bytes, addr, need, out);
	if (e != ERR_OK)
		return e;
	chunk->log->stats.bytes_checked += *need;
	if (*need >= DISK_BLOCK)
		*checked = addr;
	return ERR_OK;
}

bool cache_lend(struct log *log, uint64_t addr, struct log_record *out)
{
	const uint64_t offset = log_addr_offset(addr);
	struct chunk *chunk = chunk_at(&log->cache, log_addr_segment(addr), offset, CHUNK_READY);
	size_t need;
	if (!chunk)
		return false;

	const struct span bytes = { chunk->data + (offset - chunk->offset), (size_t)(chunk->offset + chunk->len - offset) };
	if (chunk_record(chunk, bytes, addr, &need, out) != ERR_OK)
		return false;
	chunk->used = log->turn;
	return true;
}

static enum err fetch_from_chunks(struct log *log, struct segment *segment, uint64_t addr, struct log_record *out)
{
	struct cache *c = &log->cache;
	uint64_t offset = log_addr_offset(addr);
	size_t need = LOG_RECORD_HEADER, ahead = is_scattered(c) ? SCATTERED_BYTES : c->chunk_bytes;
	struct chunk *reading = NULL;

	for (uint32_t i = c->chunk_count; i-- > 0;) {
		struct chunk *chunk = c->chunks[i];
		if (chunk->segment != segment->number || offset < chunk->offset)
			continue;
		if (offset <= chunk->offset + chunk->len + BATCH_HEADER + DISK_BLOCK)
			ahead = MAX_OF(ahead, MIN_OF(2 * chunk->len, c->chunk_most));
		if (offset + LOG_RECORD_HEADER > chunk->offset + chunk->len)
			continue;
		if (chunk->state == CHUNK_READING) {
			reading = chunk; /* unless another one has all of it */
			continue;
		}
		if (chunk->state == CHUNK_FAILED) {
			bool its = chunk->only == addr, lasts = chunk->result >= 0;
			if (!its && chunk->only != 0)
				continue; /* it is the answer for another record */
			chunk_free(c, i); /* the next try reads again */
			if (its)
				return lasts ? ERR_DAMAGED : ERR_IO;
			continue;
		}
		struct span bytes = { chunk->data + (offset - chunk->offset), (size_t)(chunk->offset + chunk->len - offset) };
		enum err e = chunk_record(chunk, bytes, addr, &need, out);
		if (e == ERR_AGAIN) { /* its end is not in this chunk, but may be on its way into the next */
			reading = reading ? reading : chunk_at(c, segment->number, chunk->offset + chunk->len, CHUNK_READING);
			continue;
		}
		chunk->used = log->turn;
		if (e != ERR_OK)
			return e;
		log->stats.cache_hits++;
		chunk->hits++;
		if (!chunk->followed && (chunk->len > c->chunk_bytes || chunk->continues))
			read_ahead(log, segment, chunk, addr, need);
		return ERR_OK;
	}
	return reading ? chunk_wait(reading, addr) : chunk_read(log, segment, addr, need, ahead);
}

enum err log_fetch(struct log *log, uint64_t addr, struct log_record *out)
{
	const struct open_batch *pending = &log->pending;
	uint64_t pending_addr = log_addr(pending->segment, pending->offset);

	if (pending->data && addr >= pending_addr &&
	    addr < log_addr(pending->segment, pending->offset + BATCH_HEADER + pending->body_len)) {
		struct batch_head head = { .segment = pending->segment, .offset = pending->offset };
		struct span body = { pending->data + BATCH_HEADER, pending->body_len };
		size_t pos = (size_t)(addr - pending_addr) * 8 - BATCH_HEADER;
		return batch_next_record(&head, body, &pos, out) ? ERR_OK : ERR_NOT_FOUND;
	}
	struct cached *cached = find_batch(log, addr);
	if (cached) {
		struct span body = { cached->data + BATCH_HEADER, cached->head.body_len };
		size_t pos = (size_t)(addr - log_addr(cached->head.segment, cached->head.offset)) * 8;
		if (pos < BATCH_HEADER)
			return ERR_NOT_FOUND;
		pos -= BATCH_HEADER;
		cached->slab->pinned = log->turn;
		log->stats.cache_hits++;
		return batch_next_record(&cached->head, body, &pos, out) ? ERR_OK : ERR_NOT_FOUND;
	}
	struct segment *segment = segments_find(&log->segments, log_addr_segment(addr));
	if (!segment || segment->ending != END_NOT || log_addr_offset(addr) + LOG_RECORD_HEADER > segment->bytes)
		return ERR_NOT_FOUND;
	if (segment->rewritten)
		return damage_of_fetch(log, segment, addr, ERR_AGAIN);
	enum err e = fetch_from_chunks(log, segment, addr, out);
	return e == ERR_DAMAGED || e == ERR_IO ? damage_of_fetch(log, segment, addr, e) : e;
}
