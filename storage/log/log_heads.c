/* storage/log/log_heads.c: the first bytes of records, for lists that do not show the rest.
 *
 *   log_fetch_head -> wanted -> one read for all wanted heads that lie close together -> a copy of each head -> log_fetch_head
 *
 * Heads are kept apart from the chunks of log_cache.c. So a list does not push a backlog out of the cache, and log_fetch never sees them.
 *
 * 1. A record that lies whole in a read is verified. Only the head of a longer one is not.
 * 2. Nothing here judges damage. If anything is wrong with a head or its segment, log_fetch reads the record and decides.
 * 3. While a head is wanted, a read is under way, whose completion starts the next ones. So no timer is needed.
 * 4. A head that was used in this turn or the last is not freed, and its bytes are replaced only in log_drive. A request that waits is
 *    tried in every turn, so it keeps the heads that it has. */
#include "log_internal.h"

enum {
	HEAD_BYTES_MIN = DISK_BLOCK - BATCH_HEADER, /* with its header. The first record of a batch then needs one block */
	HEAD_BYTES_MAX = 128 << 10,
	READ_BYTES_MAX = 256 << 10,
	MEMORY_MIN = 128 << 10,
	OVERDRAFT = 4, /* heads that are in use may take so many times the limit */
};

enum head_state { HEAD_WANTED, HEAD_READING, HEAD_READY, HEAD_FAILED };

struct head {
	struct chain_node by_use;
	uint64_t addr;
	uint64_t used;    /* turn */
	enum head_state state;
	uint32_t wanted;  /* bytes, from the record's header on */
	uint32_t charged; /* what heads.memory counts for it */
	struct buf bytes; /* what the last read has brought; also valid while more is wanted */
};

struct head_read {
	struct chain_node node;
	struct log *log;
	struct io_op op;
	uint32_t segment;
	uint64_t from, to; /* offsets of blocks */
	uint8_t *data;
	struct buf heads;  /* struct head * */
	int64_t result;
	bool completed;
};

static struct head **heads_in(const struct buf *list, size_t *count)
{
	*count = list->len / sizeof(struct head *);
	return (void *)list->data;
}

/* ---- memory ---- */

static uint64_t memory_limit(const struct log *log)
{
	return MAX_OF(log->config.cache_bytes / 16, (uint64_t)MEMORY_MIN);
}

static void charge(struct heads *all, struct head *head, size_t bytes)
{
	all->memory -= head->charged;
	head->charged = (uint32_t)(sizeof *head + bytes);
	all->memory += head->charged;
}

static void head_free(struct heads *all, struct head *head)
{
	map64_remove(&all->by_addr, map64_find(&all->by_addr, head->addr));
	chain_leave(&head->by_use);
	all->memory -= head->charged;
	buf_free(&head->bytes);
	free(head);
}

static bool is_awaited(const struct head *head)
{
	return head->state == HEAD_WANTED || head->state == HEAD_READING;
}

void heads_trim(struct log *log)
{
	struct heads *all = &log->heads;

	for (struct chain_node *n = all->by_use.first, *next; n && all->memory > memory_limit(log); n = next) {
		struct head *head = CONTAINER_OF(n, struct head, by_use);
		next = n->next;
		if (head->used + 1 >= log->turn)
			return;
		if (!is_awaited(head))
			head_free(all, head);
	}
}

/* A head that is wanted has no read yet, so it will be read from the repaired file. */
void heads_forget(struct log *log, uint32_t segment)
{
	for (struct chain_node *n = log->heads.by_use.first, *next; n; n = next) {
		struct head *head = CONTAINER_OF(n, struct head, by_use);
		next = n->next;
		if (log_addr_segment(head->addr) != segment)
			continue;
		if (is_awaited(head))
			head->bytes.len = 0;
		else
			head_free(&log->heads, head);
	}
}

static void read_free(struct head_read *read)
{
	chain_leave(&read->node);
	buf_free(&read->heads);
	free(read->data);
	free(read);
}

void heads_free(struct log *log)
{
	struct heads *all = &log->heads;

	while (all->reads.first)
		/* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): what is freed has left its chain */
		read_free(CONTAINER_OF(all->reads.first, struct head_read, node));
	while (all->by_use.first)
		/* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): what is freed has left its chain */
		head_free(all, CONTAINER_OF(all->by_use.first, struct head, by_use));
	map64_free(&all->by_addr, NULL);
	buf_free(&all->wanted);
}

/* ---- reading ---- */

/* The segment of the record, or NULL if it is gone or has had any trouble. */
static struct segment *sound_segment(struct log *log, uint64_t addr)
{
	struct segment *s = segments_find(&log->segments, log_addr_segment(addr));
	if (!s || s->ending != END_NOT || log_addr_offset(addr) + LOG_RECORD_HEADER > s->bytes)
		return NULL;

	const bool is_suspect = s->wary || s->hurt || s->rewritten || s->has_lost || s->lost_words > 0;
	return is_suspect ? NULL : s;
}

/* Adds the head to the read if it is the first, or if little lies between them. */
static bool read_take(struct head_read *read, struct head *head)
{
	const uint64_t offset = log_addr_offset(head->addr);
	uint64_t from = offset / DISK_BLOCK * DISK_BLOCK;
	uint64_t to = align_up(offset + head->wanted, DISK_BLOCK);

	if (read->heads.len > 0) {
		const bool is_near = from < read->to + LOG_SKIP_BYTES && read->from < to + LOG_SKIP_BYTES;
		from = MIN_OF(from, read->from);
		to = MAX_OF(to, read->to);
		if (log_addr_segment(head->addr) != read->segment || !is_near || to - from > READ_BYTES_MAX)
			return false;
	}

	read->segment = log_addr_segment(head->addr);
	read->from = from;
	read->to = to;
	head->state = HEAD_READING;
	buf_append(&read->heads, &head, sizeof(struct head *));
	return true;
}

static void read_completed(struct io_op *op, int64_t res)
{
	struct head_read *read = op->ctx;

	read->result = res;
	read->completed = true;
	read->log->heads.completed++;
}

static bool read_submit(struct log *log, struct head_read *read, uint64_t first_addr)
{
	struct segment *segment = sound_segment(log, first_addr);
	const int file = segment ? segments_reader(&log->segments, segment, log->turn) : -1;
	if (file < 0)
		return false;

	read->to = MIN_OF(read->to, segment->bytes);
	read->data = aligned_alloc(DISK_BLOCK, read->to - read->from);
	ENSURE(read->data != NULL);
	read->op = (struct io_op){
		.kind = IO_READ, .file = file, .data = read->data, .len = read->to - read->from, .offset = read->from,
		.done = read_completed, .ctx = read,
	};

	segment->reads++;
	log->stats.cache_misses++;
	log->heads.reading++;
	chain_append(&log->heads.reads, &read->node);
	io_submit(log->config.io, &read->op);
	return true;
}

/* Reads the head that has been wanted longest, and its neighbours. Those that cannot be read are appended to `ended`. */
static void read_next(struct log *log, struct buf *ended)
{
	struct head_read *read = calloc(1, sizeof *read);
	ENSURE(read != NULL);
	read->log = log;

	size_t count, left = 0;
	struct head **heads = heads_in(&log->heads.wanted, &count);
	for (size_t i = 0; i < count; i++)
		if (!read_take(read, heads[i]))
			heads[left++] = heads[i];
	log->heads.wanted.len = left * sizeof(struct head *);

	heads = heads_in(&read->heads, &count);
	if (read_submit(log, read, heads[0]->addr))
		return;

	for (size_t i = 0; i < count; i++) {
		heads[i]->state = HEAD_FAILED;
		buf_append(ended, &heads[i]->addr, sizeof(uint64_t));
	}
	read_free(read);
}

/* Copies the head out of a read that has brought all its bytes. False: they cannot be those of an intact record. */
static bool head_fill(struct log *log, struct head *head, const struct head_read *read, const struct segment *segment)
{
	const uint64_t offset = log_addr_offset(head->addr);
	const struct span bytes = span_of(read->data + (offset - read->from), read->to - offset);
	struct log_record record;
	size_t need;

	const enum err e = record_decode(bytes, head->addr, &need, &record);
	const size_t kept = MIN_OF(need, (size_t)head->wanted);
	const bool is_longer = e == ERR_AGAIN && kept <= bytes.len && offset + need <= segment->bytes;
	if (e != ERR_OK && !is_longer)
		return false;

	free(head->bytes.data);
	head->bytes = (struct buf){ .data = malloc(kept), .len = kept, .cap = kept };
	ENSURE(head->bytes.data != NULL);
	memcpy(head->bytes.data, bytes.data, kept);
	charge(&log->heads, head, kept);
	return true;
}

static void read_end(struct log *log, struct head_read *read, struct buf *ended)
{
	const bool is_complete = read->result == (int64_t)(read->to - read->from);
	size_t count;
	struct head **heads = heads_in(&read->heads, &count);

	log->stats.bytes_read += (uint64_t)MAX_OF(read->result, (int64_t)0);
	for (size_t i = 0; i < count; i++) {
		const struct segment *segment = is_complete ? sound_segment(log, heads[i]->addr) : NULL;
		heads[i]->state = segment && head_fill(log, heads[i], read, segment) ? HEAD_READY : HEAD_FAILED;
		buf_append(ended, &heads[i]->addr, sizeof(uint64_t));
	}

	segments_read_done(&log->segments, read->segment);
	log->heads.reading--;
	log->heads.completed--;
	read_free(read);
}

void heads_drive(struct log *log)
{
	struct heads *all = &log->heads;
	struct buf ended = { NULL, 0, 0 }; /* addresses */

	for (struct chain_node *n = all->reads.first, *next; n; n = next) {
		struct head_read *read = CONTAINER_OF(n, struct head_read, node);
		next = n->next;
		if (read->completed)
			read_end(log, read, &ended);
	}
	while (all->wanted.len > 0 && all->reading < LOG_READS_MAX)
		read_next(log, &ended);

	/* This comes last, because the owner may fetch from inside `fetched`. */
	for (struct reader r = { .rest = buf_span(&ended) }; r.rest.len > 0;)
		log->config.fetched(log->config.ctx, read_u64(&r));
	buf_free(&ended);
}

/* ---- fetching ---- */

static void head_use(struct log *log, struct head *head)
{
	struct heads *all = &log->heads;

	if (all->turn != log->turn) {
		all->turn = log->turn;
		all->used_memory = 0;
	}
	if (head->used != log->turn)
		all->used_memory += head->charged;
	head->used = log->turn;
	chain_append(&all->by_use, &head->by_use);
}

/* Asks for so many bytes of the record. `head` may be NULL, and is not awaited. Returns NULL if there is no memory for that. */
static struct head *head_want(struct log *log, struct head *head, uint64_t addr, size_t bytes)
{
	struct heads *all = &log->heads;

	if (all->memory > OVERDRAFT * memory_limit(log))
		return NULL;

	if (!head) {
		head = calloc(1, sizeof *head);
		ENSURE(head != NULL);
		head->addr = addr;
		map64_add(&all->by_addr, addr, (uintptr_t)head, NULL);
		head_use(log, head);
	}
	all->used_memory += bytes;
	head->state = HEAD_WANTED;
	head->wanted = (uint32_t)bytes;
	charge(all, head, bytes);
	buf_append(&all->wanted, &head, sizeof(struct head *));

	/* Only the first is read at once. Those that the caller wants after it can then share their reads. */
	if (all->reading == 0) {
		struct buf ended = { NULL, 0, 0 };
		read_next(log, &ended);
		buf_free(&ended);
	}
	return head;
}

/* False if the head has fewer than `bytes` bytes of a longer record. */
static bool head_view(const struct head *head, size_t bytes, struct log_head *out)
{
	if (head->bytes.len == 0)
		return false;

	out->missing = record_view_start(buf_span(&head->bytes), head->addr, &out->record);
	return head->bytes.len >= MIN_OF(bytes, record_bytes(out->record.body.len + out->missing));
}

enum err log_fetch_head(struct log *log, uint64_t addr, size_t body_bytes, struct log_head *out)
{
	const size_t bytes = MAX_OF(record_bytes(body_bytes), (size_t)HEAD_BYTES_MIN);

	if (bytes <= HEAD_BYTES_MAX && !cache_is_recent(log, addr) && sound_segment(log, addr)) {
		struct head *head = ids_get(&log->heads.by_addr, addr);
		if (head)
			head_use(log, head);
		if (head && head->state != HEAD_FAILED && head_view(head, bytes, out)) {
			log->stats.cache_hits++;
			return ERR_OK;
		}

		out->missing = 0;
		if (cache_lend(log, addr, &out->record)) {
			log->stats.cache_hits++;
			return ERR_OK;
		}

		if (!head || head->state == HEAD_READY)
			head = head_want(log, head, addr, bytes);
		if (head && is_awaited(head))
			return ERR_AGAIN;
	}

	out->missing = 0;
	return log_fetch(log, addr, &out->record);
}

void log_want_head(struct log *log, uint64_t addr)
{
	struct head *head = ids_get(&log->heads.by_addr, addr);

	if (head)
		head_use(log, head);
	else if (!cache_is_recent(log, addr) && sound_segment(log, addr))
		(void)head_want(log, NULL, addr, HEAD_BYTES_MIN);
}

bool log_heads_are_crowded(const struct log *log)
{
	return log->heads.turn == log->turn && log->heads.used_memory >= memory_limit(log);
}
