/* storage/log/log.c: append, flush, drive. storage/log/log.h is the contract; log_recover.c opens.
 *
 *   log_append -> pending batch -> log_flush: Raft entry, checksums, one write -> log_drive: durable -> Raft: committed -> apply
 *
 * 1. One write is in flight at most; meanwhile the next batch fills. So a batch on disk proves that all before it
 *    were durable (synced_end). Only a member whose disk is behind writes several at once, all of them committed.
 * 2. A record is applied only when Raft calls its batch committed, and that is durable here. A leader does not wait for its own disk
 *    within a segment (docs/adr/0093). So no index and no checkpoint covers an entry that is not durable here.
 * 3. A failed write or sync is final (log_fail). A short write is continued.
 * 4. Completion callbacks only note the result; log_drive acts on it.
 * 5. Batches are applied in order; where the segment changes, checkpoint_drive runs between the two batches. */
#include <errno.h>
#include <stdarg.h>

#include "member.h"

void log_note(struct log *log, const char *format, ...)
{
	char line[320];
	va_list args;

	va_start(args, format);
	(void)vsnprintf(line, sizeof line, format, args);
	va_end(args);
	log->config.note(log->config.ctx, line);
}

void log_fail(struct log *log, const char *what, int64_t res)
{
	int errno_value = res < 0 ? (int)-res : EIO;

	if (log->opening) {
		if (log->failed == 0) {
			log->failed = -errno_value;
			log->failed_what = what;
		}
		return;
	}
	log->config.fatal(log->config.ctx, what, errno_value);
	abort(); /* fatal must not return: after this nothing may be confirmed */
}

/* ---- append ---- */

static uint64_t space_left(const struct log *log)
{
	uint64_t size = log->config.segment_bytes;

	return log->segments.end < size ? size - log->segments.end : 0;
}

/* Nothing else has room for a batch any more. What can go by now goes with the checkpoint that this rotation is good for. */
static int rotate_into_reserve(struct log *log)
{
	if (!reserve_give(log, log->config.segment_bytes))
		return -ENOSPC;
	int res = segments_rotate(&log->segments);
	log->checkpoint_forced = log->checkpoint_forced || res == 0;
	return res;
}

/* Where the next batch goes, and how much may be in it. False where the disk has no room for `size`. */
static bool begin_pending(struct log *log, size_t size)
{
	struct segments *s = &log->segments;
	size_t least = batch_disk_bytes(record_bytes(size));
	uint64_t left = space_left(log);
	/* Rather start the next segment than make batches small at the end of this one. */
	uint64_t comfortable = MIN_OF((uint64_t)log->batch_max, log->config.segment_bytes / SEGMENT_TAIL_PARTS);

	if (log->member && !log->member->led)
		return false;
	if (left < MAX_OF((uint64_t)least, comfortable)) {
		int res = segments_rotate(s);
		if (res == -ENOSPC && left < least)
			res = rotate_into_reserve(log);
		if (res == -ENOSPC && left < least)
			return false;
		if (res < 0 && res != -ENOSPC)
			log_fail(log, "start a segment", res);
		left = space_left(log);
	}
	uint64_t room = MIN_OF(left, (uint64_t)log->batch_max) - BATCH_HEADER;
	log->pending = (struct open_batch){
		.data = cache_reserve(log, log->batch_max), .offset = s->end, .segment = s->active,
		.body_max = (uint32_t)MIN_OF(room, (uint64_t)log->body_max),
	};
	return true;
}

void *log_append(struct log *log, uint16_t kind, size_t size, uint64_t *addr_out)
{
	return log_append_summed(log, kind, size, 0, 0, addr_out);
}

void *log_append_summed(struct log *log, uint16_t kind, size_t size, uint32_t tail, uint32_t tail_crc, uint64_t *addr_out)
{
	struct open_batch *pending = &log->pending;

	if (size > log->config.batch_bytes)
		return NULL;
	size_t bytes = record_bytes(size);
	if (!pending->data && !begin_pending(log, size))
		return NULL;
	if (bytes > pending->body_max - pending->body_len)
		return NULL;
	uint64_t pos = BATCH_HEADER + pending->body_len;
	pending->body_len += (uint32_t)bytes;
	pending->records++;
	*addr_out = log_addr(pending->segment, pending->offset + pos);
	uint8_t *body = record_begin(pending->data + pos, kind, (uint32_t)size);
	if (tail > 0)
		record_set_tail(pending->data + pos, tail, tail_crc);
	return body;
}

/* No next segment is allocated. Only what is counts: another program may take what is free, or what the reserve gives back. */
static uint64_t scarce_room(struct log *log)
{
	int res = segments_prepare(&log->segments);

	if (res == -ENOSPC && space_left(log) < 2 * (uint64_t)DISK_BLOCK && (!log->member || log->member->led))
		res = rotate_into_reserve(log);
	if (res < 0 && res != -ENOSPC)
		log_fail(log, "start a segment", res);
	uint64_t left = space_left(log);
	return res == 0 ? log->body_max : left < DISK_BLOCK ? 0 : MIN_OF((uint64_t)log->body_max, left - BATCH_HEADER);
}

size_t log_append_room(struct log *log)
{
	const struct open_batch *pending = &log->pending;
	uint64_t room = log->body_max;

	if (pending->data)
		room = pending->body_max - pending->body_len;
	else if (log->segments.next == NEXT_NONE && space_left(log) < log->batch_max)
		room = scarce_room(log);
	return room < LOG_RECORD_HEADER ? 0 : (size_t)MIN_OF((room - LOG_RECORD_HEADER) / 8 * 8,
							      (uint64_t)log->config.batch_bytes);
}

/* ---- write ---- */

static void write_completed(struct io_op *op, int64_t res)
{
	struct log *log = (struct log *)op->ctx;

	log->result = res;
	log->landed = true;
}

static void submit_write(struct log *log)
{
	struct cached *cached = cache_at(log, log->write_next);
	struct segment *segment = segments_find(&log->segments, cached->head.segment);

	ENSURE(segment != NULL && segment->writer >= 0);
	log->op = (struct io_op){
		.kind = IO_WRITE, .file = segment->writer, .data = cached->data + log->flown,
		.len = log->flying_bytes - log->flown, .offset = cached->head.offset + log->flown,
		.done = write_completed, .ctx = log, .hurried = log->hurried,
	};
	log->landed = false;
	io_submit(log->config.io, &log->op);
}

/* May this batch go with those in front of it? Torn, such a write looks like damage: that costs nothing where others have all of it. */
static bool joins(struct log *log, const struct cached *first, size_t bytes, const struct cached *next)
{
	return next->head.index <= raft_node_commit(log->raft) && next->head.segment == first->head.segment && next->slab == first->slab &&
	       bytes < MEMBER_JOIN_BYTES;
}

static void begin_write(struct log *log)
{
	const struct cached *first = cache_at(log, log->write_next);
	size_t bytes = batch_disk_bytes(first->head.body_len);
	uint64_t end = log->write_next + 1;

	while (end < log->cache.next && joins(log, first, bytes, cache_at(log, end)))
		bytes += batch_disk_bytes(cache_at(log, end++)->head.body_len);
	if (!segments_may_write(&log->segments, first->head.segment, first->head.offset, bytes))
		return;
	log->write_end = end;
	log->flying_bytes = bytes;
	log->flown = 0;
	log->flying = true;
	log->flying_ns = io_now_ns(log->config.io);
	submit_write(log);
}

void log_enqueue(struct log *log, const struct batch_head *head, uint8_t *data)
{
	size_t bytes = batch_disk_bytes(head->body_len);

	(void)cache_push(log, head, data);
	segments_wrote(&log->segments, bytes);
	for (size_t at = DISK_BLOCK; at < bytes; at += DISK_BLOCK)
		if (batch_resembles(data + at, log->store))
			segments_active(&log->segments)->reusable = false;
	log->index = head->index;
	log->term = head->term;
	log->hash = head->hash;
	log->unmarked = head->type != (log->member ? BATCH_BARRIER : BATCH_MARK);
	if (log->member)
		member_place(log, head);

	log->stats.batches++;
	log->stats.records += head->records;
	log->stats.bytes_appended += head->body_len;
	log->stats.bytes_written += bytes;
	log->since_checkpoint += bytes;
}

/* The pending batch becomes this entry and is written. */
static void fly(struct log *log, enum batch_type type, uint64_t index, uint64_t term)
{
	struct open_batch *pending = &log->pending;
	struct batch_head head = {
		.type = (uint16_t)type, .segment = pending->segment, .offset = pending->offset, .store = log->store,
		.index = index, .term = term, .time_ms = log->time_ms, .prev = log->hash,
		.synced_end = log_addr(pending->segment, pending->offset),
		.body_len = pending->body_len, .records = pending->records, .commit = log->member ? raft_node_commit(log->raft) : 0,
	};

	ENSURE(pending->data != NULL);
	batch_encode(pending->data, &head);
	log_enqueue(log, &head, pending->data);
	*pending = (struct open_batch){ .data = NULL };
	if (!log->flying)
		begin_write(log);
}

void log_submit_pending(struct log *log, uint64_t now_ms)
{
	log->flushed_ms = now_ms;
	log->time_ms = MAX_OF(now_ms, log->time_ms);
	enum err e = raft_node_submit(log->raft, log_now_ms(log), RAFT_COMMAND, span_of(NULL, 0));
	ENSURE(e == ERR_OK);
}

void log_submit_barrier(struct log *log)
{
	enum err e = raft_node_submit(log->raft, log_now_ms(log), RAFT_BARRIER, span_of(NULL, 0));
	ENSURE(e == ERR_OK);
}

/* Says on an idle log that the last batch was synced, so that damage to it cannot pass for a torn write. */
static void write_mark(struct log *log)
{
	if (space_left(log) < DISK_BLOCK || !segments_may_write(&log->segments, log->segments.active, log->segments.end, DISK_BLOCK))
		return;
	if (log->member) {
		log_submit_barrier(log);
		return;
	}
	log->pending = (struct open_batch){
		.data = cache_reserve(log, log->batch_max), .offset = log->segments.end, .segment = log->segments.active,
	};
	fly(log, BATCH_MARK, log->index, log->term);
}

bool log_format_said(struct log *log)
{
	const struct open_batch *pending = &log->pending;
	const struct batch_head head = { .segment = pending->segment, .offset = pending->offset };
	const struct span body = { pending->data + BATCH_HEADER, pending->body_len };
	struct identity identity = log->identity;
	struct log_record record;
	struct buf bytes = { NULL, 0, 0 };
	size_t pos = 0;

	if (identity.format >= log->config.format || !log->config.record_format)
		return true;
	while (!log->format_rises && batch_next_record(&head, body, &pos, &record))
		identity.format = MAX_OF(identity.format, log->config.record_format(log->config.ctx, &record));
	if (log->format_rises || identity.format == log->identity.format)
		return !log->format_rises;
	ENSURE(identity.format <= log->config.format);
	identity_print(&identity, &bytes);
	struct replace_job *job = replace_add(&log->replace, "identity", &bytes);
	job->kind = JOB_IDENTITY;
	job->number = identity.format;
	log->format_rises = true;
	return false;
}

static bool may_flush(const struct log *log)
{
	return log->member ? member_may_flush(log) : !log->flying;
}

void log_flush(struct log *log, uint64_t now_ms, bool hurried)
{
	struct open_batch *pending = &log->pending;

	if (now_ms - log->segments.sampled_ms >= 1000) { /* also when the clock went back */
		segments_sample(&log->segments, now_ms, true);
		log->segments_due = true;
	}
	if (!may_flush(log))
		return;
	log->hurried = hurried && !log->member && pending->records > 0;
	if (pending->records == 0) {
		if (log->unmarked && !log->flying && now_ms - log->flushed_ms >= LOG_MARK_MS)
			write_mark(log);
		return;
	}
	if (!log_format_said(log))
		return;
	/* A member's entry goes to the others at once, and only its own write waits for the zeros. */
	if (!log->member && !segments_may_write(&log->segments, pending->segment, pending->offset, batch_disk_bytes(pending->body_len))) {
		segments_batch_waits(&log->segments);
		return;
	}
	log_submit_pending(log, now_ms);
}

/* ---- Raft's wishes ---- */

static void on_write(void *ctx, uint64_t index, const struct raft_entry *entry)
{
	struct log *log = (struct log *)ctx;

	if (log->member && member_follows(log, index))
		return;
	ENSURE(index == log->index + 1);
	if (entry->type != RAFT_COMMAND) {
		/* A barrier has no body here; a configuration travels as one record. */
		size_t size = entry->bytes.len;
		uint64_t addr;
		ENSURE(!log->pending.data);
		if (!begin_pending(log, size)) {
			log_fail(log, "start a segment", -ENOSPC);
			return;
		}
		if (entry->type == RAFT_CHANGE)
			memcpy(log_append(log, 0, size, &addr), entry->bytes.data, size);
	}
	fly(log, (enum batch_type)entry->type, index, entry->term);
}

static void on_promise(void *ctx, const struct raft_hard_state *promise)
{
	struct log *log = (struct log *)ctx;
	struct vote vote = {
		.term = promise->term, .voted_for = promise->voted_for, .index = log->index,
		.addr = log_addr(log->segments.active, log->segments.end),
	};

	int res = vote_keep(log, &vote);
	if (res < 0)
		log_fail(log, "write the file \"vote\"", res);
}

struct raft_node_hooks log_raft_hooks(struct log *log)
{
	return (struct raft_node_hooks){ .ctx = log, .save_hard_state = on_promise, .write = on_write };
}

/* ---- drive ---- */

/* The write is back. True when the batch is durable. */
static bool land(struct log *log)
{
	log->landed = false;
	if (log->result == -EINTR || log->result == -EAGAIN) {
		submit_write(log);
		return false;
	}
	/* Direct writes go on at a block boundary; what lies behind it is written again. */
	size_t blocks = log->result > 0 ? (size_t)log->result / DISK_BLOCK * DISK_BLOCK : 0;
	if (log->result <= 0 || blocks > log->flying_bytes - log->flown) {
		log_fail(log, "write to the log", log->result);
		return false;
	}
	if (blocks == 0 && ++log->stuck > 16) {
		log_fail(log, "write to the log (repeated short writes)", -EIO);
		return false;
	}
	log->flown += blocks;
	if (log->flown < log->flying_bytes) {
		submit_write(log);
		return false;
	}
	log->stuck = 0;
	return true;
}

static void landed(struct log *log)
{
	uint64_t now_ns = io_now_ns(log->config.io);
	uint64_t took = now_ns - log->flying_ns;
	const struct batch_head *head = &cache_at(log, log->write_next)->head;

	log->flying = false;
	log->write_ns = log->write_ns - log->write_ns / 8 + took / 8;
	log->stats.syncs++;
	histogram_add(&log->stats.sync_times, &histogram_short_ns, took);
	log->stats.sync_ns_total += took;
	log->stats.sync_ns_max = MAX_OF(log->stats.sync_ns_max, took);
	segments_find(&log->segments, head->segment)->bytes = head->offset + log->flying_bytes;
	uint64_t count = log->write_end - log->write_next;
	log->write_next = log->write_end;
	if (log->member)
		member_stored(log, count);
	else if (head->type != BATCH_MARK)
		raft_node_stored(log->raft);
}

static void apply_change(struct log *log, const struct batch_head *head, struct span body)
{
	struct log_record record;
	size_t pos = 0;

	if (!batch_next_record(head, body, &pos, &record))
		return;
	log->members.len = 0;
	buf_append(&log->members, record.body.data, record.body.len);
	log->members_index = head->index;
}

void log_apply_batch(struct log *log, const struct batch_head *head, struct span body, bool live)
{
	struct log_entry entry = { .index = head->index, .term = head->term, .time_ms = head->time_ms };
	struct log_record record;
	size_t pos = 0;

	log->applying_index = head->index;
	if (head->type == BATCH_CHANGE)
		apply_change(log, head, body);
	else if (head->type == BATCH_COMMAND)
		while (batch_next_record(head, body, &pos, &record))
			log->config.apply(log->config.ctx, &entry, &record, live);
	if (head->term != log->applied_term)
		log->stats.previous_term = log->applied_term;
	log->applied_index = head->index;
	log->applied_term = head->term;
	log->applied_hash = head->hash;
}

static void apply_committed(struct log *log)
{
	while (log->apply_next < log->cache.next) {
		struct cached *cached = cache_at(log, log->apply_next);
		struct batch_head head = cached->head; /* apply may append and so move the table */
		struct span body = { cached->data + BATCH_HEADER, head.body_len };

		if (head.index > raft_node_commit(log->raft))
			return;
		if (log->apply_next >= log->write_next && !(log->member && log->member->led))
			return;
		if (head.segment != log->applied_segment)
			checkpoint_drive(log);
		if (head.segment != log->applied_segment)
			return; /* zeros or batches are on their way to the one before */
		log_apply_batch(log, &head, body, !log->member || head.term == log->member->led);
		log->apply_next++;
	}
}

/* Bytes of sealed segments in which nothing lives any more. */
static uint64_t dead_bytes(const struct log *log)
{
	const struct segments *s = &log->segments;
	uint64_t sum = 0;

	for (uint32_t i = 0; i < s->count && s->at[i].number < log->applied_segment; i++)
		if (s->at[i].ending == END_NOT && !log->config.segment_live(log->config.ctx, s->at[i].number))
			sum += s->at[i].file_bytes;
	return sum;
}

/* A checkpoint comes with a full segment. Where that takes long, what could be deleted does not wait for it: at once where the disk is
 * filling up, else where it gives back more than it costs. A log that is being written keeps a few dead segments until the active one is
 * full: sealing that early would stall the writes while its blocks are freed, and leave a file that is too short to reuse. */
static void look_for_dead(struct log *log)
{
	const struct segments *s = &log->segments;
	bool low = log_room(log) != LOG_ROOM_OK, slow = log_now_ms(log) - log->sealed_ms >= LOG_SLOW_MS;
	bool filling = log->stats.bytes_written - log->written_at_look >= log->config.segment_bytes / LOG_FILLING_S;

	log->written_at_look = log->stats.bytes_written;
	if (log->checkpoint_busy || log->checkpoint_wanted || (!low && !slow) ||
	    (log->member && (!log->member->led || log->checkpoint_forced)) ||
	    (s->next == NEXT_NONE && log->reserve_bytes < log->config.segment_bytes))
		return;
	uint64_t tolerated = filling ? log->config.segment_bytes * LOG_DEAD_SEGMENTS : log->config.segment_bytes / 4;
	uint64_t least = low ? 1 : MAX_OF(tolerated, 2 * log->checkpoint_bytes);
	log->checkpoint_wanted = dead_bytes(log) >= least;
}

/* A member survives files that another program has deleted: see watch.h. */
static void file_failed(struct log *log, const char *what, int res)
{
	if (res == -ENOENT && log->member && !log->opening)
		member_end(log, res);
	else
		log_fail(log, what, res);
}

/* Files: prepare the next segment, zero it, write indexes and checkpoints. */
static void drive_files(struct log *log)
{
	struct segments *s = &log->segments;
	bool second = log->segments_due;

	log->segments_due = false;
	if (s->next == NEXT_NONE && !s->full) {
		int res = segments_prepare(s);
		if (res < 0 && res != -ENOSPC)
			log_fail(log, "allocate a segment", res);
		segments_sample(s, s->sampled_ms, true);
		s->full = res == -ENOSPC;
	}
	int res = segments_drive(s);
	if (res < 0)
		file_failed(log, "fill a segment with zeros", res);
	res = replace_drive(&log->replace);
	if (res < 0)
		file_failed(log, "write an index or a checkpoint", res);
	if (second)
		reserve_fill(log);
	if (second && log->discard.held)
		discard_look(log);
	if (second || log_room(log) != LOG_ROOM_OK)
		look_for_dead(log);
}

static bool files_due(const struct log *log)
{
	const struct segments *s = &log->segments;

	return log->segments_due || segments_due(s) || replace_due(&log->replace) || (s->next == NEXT_NONE && !s->full);
}

void log_drive(struct log *log)
{
	log->turn++;
	if (log->landed && land(log))
		landed(log);
	if (log->member && !member_drive(log))
		return;
	if (log->write_next < log->cache.next && !log->flying)
		begin_write(log);
	if (log->apply_next < log->cache.next)
		apply_committed(log);
	reach_drive(log);
	if (log->scrub.rate > 0)
		scrub_drive(log);
	if (log->refetch_ms != UINT64_MAX)
		damage_refetch(log);
	if (log->cache.completed > 0)
		cache_drive(log);
	if (log->heads.completed > 0)
		heads_drive(log);
	if (log->applied_segment < log->segments.active || log->checkpoint_wanted || log->checkpoint_forced || log->held.data)
		checkpoint_drive(log);
	if (files_due(log))
		drive_files(log);
	if (discard_due(log))
		discard_drive(log);
	if (log->cache.bytes > log->config.cache_bytes || log->cache.chunk_count > 0)
		cache_trim(log);
	if (log->heads.memory > 0)
		heads_trim(log);
}

bool log_waiting(const struct log *log)
{
	return log->pending.records > 0 && may_flush(log);
}

uint32_t log_pending_records(const struct log *log)
{
	return log->pending.records;
}

uint64_t log_write_ns(const struct log *log)
{
	return log->write_ns;
}

bool log_has_unapplied(const struct log *log)
{
	return log->pending.records > 0 || log->apply_next < log->cache.next;
}

bool log_busy(const struct log *log)
{
	return log_has_unapplied(log) || log->checkpoint_wanted || log->checkpoint_forced || log->checkpoint_busy_forced;
}

enum log_room log_room(const struct log *log)
{
	return log->member && log->member->advice.short_of_room ? LOG_ROOM_SETTLE : log_own_room(log);
}

static uint64_t room_needed(const struct log *log)
{
	return (log->config.reserve_segments - 1) * log->config.segment_bytes + reserve_wanted(log);
}

void log_set_reclaimable(struct log *log, uint64_t bytes)
{
	log->reclaimable_bytes = bytes;
}

void log_set_checkpoint_growth(struct log *log, uint64_t bytes)
{
	log->growth_bytes = bytes;
}

uint64_t log_shortage(struct log *log, uint64_t margin)
{
	struct segments *s = &log->segments;
	bool was_full = s->full;

	segments_sample(s, s->sampled_ms, true);
	s->full = was_full && s->free_bytes < log->config.segment_bytes;
	uint64_t needed = room_needed(log) + margin + (s->next == NEXT_NONE ? log->config.segment_bytes : 0);
	return needed - MIN_OF(needed, s->free_bytes + log->reserve_bytes);
}

static bool is_about_to_delete(const struct log *log)
{
	if (log->checkpoint_wanted || log->checkpoint_forced || log->checkpoint_busy || log->discard.left > 0)
		return true;
	return log_room(log) != LOG_ROOM_OK && dead_bytes(log) > 0; /* see look_for_dead */
}

/* Copying starts well before tasks are refused or the history has to give way, so that neither happens on a disk with enough garbage. */
struct log_copy_budget log_copy_budget(const struct log *log)
{
	enum { MARGIN_SEGMENTS = 2, MARGIN_PARTS = 8, SETTLE_PARTS = 4, CALM_SEGMENTS = 4 };
	const struct segments *s = &log->segments;
	const uint64_t segment = log->config.segment_bytes, next = s->next == NEXT_NONE ? 0 : segment, size = s->count * segment;
	if (is_about_to_delete(log))
		return (struct log_copy_budget){ 0, false };

	const uint64_t room = s->free_bytes + log->reserve_bytes + next, needed = room_needed(log) + segment;
	const uint64_t surplus = log_room(log) == LOG_ROOM_OK ? room - MIN_OF(room, needed) : 0;

	/* Without a surplus, the copies go into the segments that are allocated already. A part of those stays for settling. */
	const uint64_t allocated = space_left(log) + next, spare = allocated - MIN_OF(allocated, segment / SETTLE_PARTS);
	if (surplus < MARGIN_SEGMENTS * segment + size / MARGIN_PARTS)
		return (struct log_copy_budget){ MAX_OF(surplus / 2, MIN_OF(spare, segment)), true };

	/* A follower cannot make copies of its own, so the leader does it for a full one. */
	if (log->member && log->member->advice.one_is_short)
		return (struct log_copy_budget){ segment, true };
	return (struct log_copy_budget){ surplus < size ? MIN_OF(surplus / 2, CALM_SEGMENTS * segment) : 0, false };
}

struct raft_position log_kept(const struct log *log)
{
	if (log->apply_next <= log->write_next)
		return (struct raft_position){ log->applied_index, log->applied_term };
	return log->member->synced;
}

uint64_t log_applied(const struct log *log) { return log->applied_index; }
uint64_t log_durable(const struct log *log) { return log_kept(log).index; }
uint64_t log_time_ms(const struct log *log) { return log->time_ms; }
uint64_t log_applying(const struct log *log) { return log->applying_index; }

enum log_room log_own_room(const struct log *log)
{
	const struct segments *s = &log->segments;
	uint64_t needed = room_needed(log), room = s->free_bytes + log->reserve_bytes + log->reclaimable_bytes;

	/* The next segment is spoken for; the reserve comes on top. Just after a rotation there is none yet, which says nothing: only
	 * that the disk had no room for one does. */
	if (s->next == NEXT_NONE)
		return !s->full && room >= needed + log->config.segment_bytes ? LOG_ROOM_OK : LOG_ROOM_SETTLE;
	return room >= needed ? LOG_ROOM_OK : LOG_ROOM_SETTLE;
}

uint64_t log_store(const struct log *log)
{
	return log->store;
}

void log_get_stats(const struct log *log, struct log_stats *out)
{
	*out = log->stats;
	out->index = log->index;
	out->term = log->term;
	out->time_ms = log->time_ms;
	out->segments = log->segments.count;
	out->disk_free_bytes = log->segments.free_bytes;
	out->segment_bytes_on_disk = log->segments.next != NEXT_NONE ? log->config.segment_bytes : 0;
	for (uint32_t i = 0; i < log->segments.count; i++)
		out->segment_bytes_on_disk += log->segments.at[i].file_bytes;
	out->cache_bytes = log->cache.bytes + log->cache.chunk_total + log->heads.memory;
}

uint64_t log_sealed_bytes(struct log *log, uint32_t number)
{
	const struct segment *segment = number < log->applied_segment ? segments_find(&log->segments, number) : NULL;

	return segment && segment->ending == END_NOT ? segment->file_bytes : 0;
}

struct log_segments log_segments(const struct log *log)
{
	return (struct log_segments){ log->segments.at[0].number, log->applied_segment, log->segments.active };
}

void log_stop_reuse(struct log *log)
{
	log->segments.reuse_above = log->segments.active;
}

uint64_t log_memory(const struct log *log)
{
	const struct cache *c = &log->cache;
	return c->bytes + c->chunk_total + log->heads.memory + (c->spare ? c->slab_bytes : 0) + (c->chunk_spare ? c->chunk_most : 0);
}

void log_checkpoint_now(struct log *log)
{
	log->checkpoint_wanted = true;
}

void log_close(struct log *log)
{
	struct io *io = log->config.io;

	log->closing = true;
	if (log->imaging)
		io->v->image_cancel(io, &log->image);
	/* Zeros, reads and background files may still be on their way, and own memory of ours. */
	for (int idle = 0; idle < 64 && (log->flying || log->cache.reading > log->cache.completed || log->replace.busy ||
					 log->heads.reading > log->heads.completed || log->segments.zero_busy || log->discard.busy ||
					 log->reach.busy);
	     idle += !log->member) { /* the process of a member goes on */
		(void)io_reap(io, io_now_ns(io) + 1000000000ull);
		if (log->landed)
			log->flying = false;
	}
	while (log->imaging)
		(void)io_reap(io, io_now_ns(io) + 1000000000ull);
	scrub_close(log);
	for (enum watched which = WATCHED_IDENTITY; which < WATCHED_FILES; which++)
		watch_forget(log, which);
	buf_free(&log->lost);
	buf_free(&log->held);
	member_free(log);
	log->replace.busy = false;
	if (log->reach.file >= 0)
		io->v->close(io, log->reach.file);
	cache_free(log);
	heads_free(log);
	replace_free(&log->replace);
	checkpoint_close_gap(log);
	segments_free(&log->segments);
	raft_node_free(log->raft);
	buf_free(&log->members);
	free(log);
}
