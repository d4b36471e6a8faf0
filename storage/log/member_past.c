/* storage/log/member_past.c: the entries that a member keeps for others: where they are, how they are read, and when they go.
 *
 * 1. Every entry behind `base` is in the cache or in a segment that is there. `base` is never beyond the checkpoint on disk, so that
 *    a snapshot and these entries are always the whole log.
 * 2. What comes from the disk is checked before it is sent. */
#include "member.h"

enum { CURSOR_BYTES = 1 << 20, TIDY_MS = 250, UNSENT_MAX = 20, CATCH_UP_MS = 3000 };

static const struct entry_place *place_of(const struct member *m, uint64_t index)
{
	const struct entry_place *all = (const void *)m->places.data;
	ENSURE(index - m->base < m->places.len / sizeof *all);
	return &all[index - m->base];
}

/* Of the entries behind one, up to and with another. */
static uint64_t bytes_between(const struct member *m, uint64_t from, uint64_t to)
{
	return place_of(m, to)->total - place_of(m, MAX_OF(from, m->base))->total;
}

static uint32_t segment_of(const struct member *m, uint64_t index) { return log_addr_segment(place_of(m, index)->addr); }

void member_place(struct log *log, const struct batch_head *head)
{
	struct member *m = log->member;
	const struct entry_place place = { log_addr(head->segment, head->offset),
					   place_of(m, head->index - 1)->total + batch_disk_bytes(head->body_len) };
	buf_append(&m->places, &place, sizeof place);
	if (head->type == BATCH_CHANGE)
		m->members_index = head->index;
}

bool log_keeps_up(const struct log *log, uint64_t id)
{
	uint64_t commit = raft_node_commit(log->raft), has = raft_node_match(log->raft, id);
	return raft_node_keeps_up(log->raft, id) && (has >= commit || bytes_between(log->member, has, commit) <= 4 * (uint64_t)LIMIT_BATCH_BYTES);
}

uint64_t member_unsynced_bytes(const struct log *log)
{
	return bytes_between(log->member, log->member->synced.index, log->index);
}

struct log_backlog log_backlog(const struct log *log)
{
	uint64_t commit = MIN_OF(raft_node_commit(log->raft), log->index);
	return (struct log_backlog){ log->pending.body_len, bytes_between(log->member, commit, log->index) };
}

/* ---- letting go ---- */

static void forget(struct log *log, uint64_t index)
{
	struct member *m = log->member;
	if (index > m->base)
		buf_consume(&m->places, (index - m->base) * sizeof(struct entry_place));
	m->base = index;
	raft_node_forget(log->raft, index);
	discard_release(log, index == m->checkpoint ? m->replayed_from : segment_of(m, index + 1));
}

void log_keep_nothing_before(struct log *log, uint64_t addr)
{
	if (!log->member)
		return;
	log->member->unkept.segment = log_addr_segment(addr);
	log->member->unkept.from_ms = io_now_ns(log->config.io) / 1000000 + CATCH_UP_MS;
}

static void let_go(struct log *log, uint64_t now_ms)
{
	const struct member *m = log->member;
	bool room = log_own_room(log) == LOG_ROOM_OK;
	uint64_t index = m->checkpoint;
	for (uint32_t i = 0; i < RAFT_MEMBERS_MAX && room; i++) {
		uint64_t has = m->advice.applied[i];
		if (has >= m->base && has < index && bytes_between(m, has, m->checkpoint) <= log->config.group->keep_bytes &&
		    (now_ms < m->unkept.from_ms || segment_of(m, has + 1) >= m->unkept.segment))
			index = has;
	}
	if (!room || !m->advice.pulled)
		forget(log, index);
}

void member_checkpointed(struct log *log, uint64_t index, uint32_t sum)
{
	log->member->sum = sum;
	log->member->checkpoint = index;
	log->member->replayed_from = segment_of(log->member, index + 1);
}

/* ---- reading ---- */

static void completed(struct io_op *op, int64_t res)
{
	struct cursor *c = op->ctx;
	c->result = res;
	c->done = true;
}

static void cursor_end(struct cursor *c)
{
	free(c->data);
	*c = (struct cursor){ 0 };
}

/* A file that does not open reads as one that is empty. */
static void cursor_read(struct log *log, struct cursor *c)
{
	struct segment *segment = segments_find(&log->segments, log_addr_segment(c->addr));
	int file = segments_reader(&log->segments, segment, log->turn);
	segment->reads++;
	c->op = (struct io_op){ .kind = file < 0 ? IO_NOP : IO_READ, .file = file, .data = c->data + c->filled, .len = c->len - c->filled,
				.offset = log_addr_offset(c->addr) + c->filled, .done = completed, .ctx = c };
	c->busy = true;
	io_submit(log->config.io, &c->op);
}

static void cursor_begin(struct log *log, struct cursor *c, uint64_t id, uint64_t index)
{
	const struct member *m = log->member;
	uint64_t last = index;
	while (last < log_durable(log) && segment_of(m, last + 1) == segment_of(m, index) && bytes_between(m, index, last + 1) < CURSOR_BYTES)
		last++;
	cursor_end(c);
	*c = (struct cursor){ .id = id, .first = index, .end = last + 1, .addr = place_of(m, index)->addr,
			      .len = bytes_between(m, index - 1, last) };
	c->data = aligned_alloc(DISK_BLOCK, c->len);
	ENSURE(c->data != NULL);
	cursor_read(log, c);
}

static bool cursor_intact(const struct cursor *c)
{
	struct batch_head head;
	size_t at = 0;
	for (uint64_t index = c->first; index < c->end; index++, at += batch_disk_bytes(head.body_len))
		if (!batch_decode(span_of(c->data + at, c->filled - at), &head) || head.index != index)
			return false;
	return true;
}

/* The next heartbeat reads again. If neither that nor a repair helps, the member gets a snapshot. */
static void cursor_failed(struct log *log, const struct cursor *c)
{
	bool lost = damage_is_lost(log, c->addr, c->addr + c->len / 8);
	if (!lost && (c->result >= 0 || log->member->unsent >= 2))
		(void)damage_suspect(log, segments_find(&log->segments, log_addr_segment(c->addr)));
	if (++log->member->unsent < UNSENT_MAX && !lost)
		return;
	log->member->unsent = 0;
	forget(log, log->member->checkpoint);
	if (lost && c->end - 1 > log->member->checkpoint && !log->checkpoint_busy)
		log_checkpoint_now(log);
}

static void cursor_landed(struct log *log, struct cursor *c, uint64_t now_ms)
{
	c->busy = c->done = false;
	c->used_ms = now_ms;
	c->filled += c->result > 0 ? (size_t)c->result / DISK_BLOCK * DISK_BLOCK : 0;
	segments_read_done(&log->segments, log_addr_segment(c->addr));
	if (c->first <= log->member->base) {
		cursor_end(c);
	} else if (c->result >= DISK_BLOCK && c->filled < c->len) {
		cursor_read(log, c);
	} else if (cursor_intact(c)) {
		log->member->unsent = 0;
		log_resume(log, c->id);
	} else {
		cursor_failed(log, c);
		cursor_end(c);
	}
}

static const uint8_t *from_disk(struct log *log, uint64_t to, uint64_t index)
{
	struct member *m = log->member;
	struct cursor *c = NULL;
	for (uint32_t i = 0; i < RAFT_MEMBERS_MAX; i++)
		if (m->cursors[i].id == to || (!c && m->cursors[i].id == 0))
			c = &m->cursors[i];
	if (!c || c->busy)
		return NULL;
	if (index >= c->first && index < c->end)
		return c->data + log_addr_offset(place_of(m, index)->addr - c->addr);
	cursor_begin(log, c, to, index);
	return NULL;
}

bool member_read(void *ctx, uint64_t to, uint64_t index, struct raft_entry *out)
{
	struct log *log = ctx;
	const struct log_group *group = log->config.group;
	struct batch_head head;
	uint64_t back = log->index - index + 1;
	/* Both nodes buffer what is in flight several times, so it shrinks with the batch, as it does in a small container. */
	uint64_t flight_max = MIN_OF((uint64_t)MEMBER_FLIGHT_BYTES, MAX_OF((uint64_t)log->config.batch_bytes, MEMBER_FLIGHT_BYTES / 4u));
	uint64_t in_flight = bytes_between(log->member, raft_node_match(log->raft, to), index - 1);
	if (!group->takes(group->ctx, to, in_flight) || in_flight >= flight_max)
		return false;
	const uint8_t *batch = back <= log->cache.next - log->cache.first ? cache_at(log, log->cache.next - back)->data :
			from_disk(log, to, index);
	if (!batch)
		return false;
	ENSURE(batch_head_decode(span_of(batch, BATCH_HEADER), &head) && head.index == index);
	out->type = (enum raft_type)head.type;
	out->bytes = span_of(batch, BATCH_HEADER + (size_t)head.body_len);
	return true;
}

void member_past_drive(struct log *log, uint64_t now_ms)
{
	struct member *m = log->member;
	for (struct cursor *c = m->cursors; c < m->cursors + RAFT_MEMBERS_MAX; c++) {
		if (c->done)
			cursor_landed(log, c, now_ms);
		else if (c->id && !c->busy && now_ms > c->used_ms + TIDY_MS)
			cursor_end(c);
	}
	if (now_ms < m->tidy_ms)
		return;
	m->tidy_ms = now_ms + TIDY_MS;
	let_go(log, now_ms);
	damage_tidy(log);
}
