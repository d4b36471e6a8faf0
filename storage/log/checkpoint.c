/* storage/log/checkpoint.c: when segments are sealed and checkpoints are taken, and what goes with them.
 *
 * Data flow: log_drive -> checkpoint_drive: a segment whose batches are all applied is sealed (config.seal -> seg-N.idx); with a
 * seal, when the log has grown enough, config.checkpoint -> "checkpoint": here when it is small, else of a picture of memory (io_image),
 * beside the loop. Both are written by replace.c in the background, in this order. When the checkpoint is durable, Raft is told
 * and dead segments go.
 *
 * 1. A checkpoint covers exactly the entries of the segments before next_segment: its state and its head are of one instant.
 * 2. Indexes of all segments it names are durable before it is (one queue).
 * 3. A segment is deleted only after a durable checkpoint that does not name it, and that was read back from the disk and matched
 *    the checksum of the process that made it.
 * 4. One that comes to nothing changes nothing: the next occasion takes another. */
#include <errno.h>

#include "checkpoint_interval.h"
#include "member.h"
#include "wire/base/crc32c.h"

static void seal(struct log *log, uint32_t number)
{
	struct segment *segment = segments_find(&log->segments, number);
	struct buf out = { NULL, 0, 0 };
	char name[SEGMENT_NAME_MAX];

	ENSURE(segment != NULL);
	int res = segments_seal(&log->segments, number);
	if (res < 0)
		log_fail(log, "truncate a sealed segment", res);
	index_begin(&out);
	log->config.seal(log->config.ctx, number, &out);
	index_end(&out, log->store, number, segment->bytes);
	log->index_bytes = out.len;
	log->sealed_ms = log_now_ms(log);
	segment_name(name, number, "idx");
	replace_add(&log->replace, name, &out)->kind = JOB_INDEX;
	log->applied_segment = number + 1;
}

/* Returns the checksum of the state that members compare, or anything if this is no member. */
static uint32_t put_state(const struct log *log, struct buf *out)
{
	const struct log_config *config = &log->config;
	const size_t from = out->len;

	if (log->gap) {
		gap_measure(log->gap);
		return config->checkpoint_around(config->ctx, out, log->gap);
	}
	config->checkpoint(config->ctx, out);
	if (!log->member)
		return 0;
	const struct span state = span_sub(buf_span(out), from, out->len - from);
	return config->state_sum ? config->state_sum(config->ctx, state) : crc32c(0, state);
}

/* What the process that makes a checkpoint finds out about it. */
struct findings { uint64_t sum, gap_at, gap_bytes; };

/* The checkpoint, followed by its findings. This may run in another process, so nothing else that it changes is kept. */
static void make(void *ctx, struct buf *out)
{
	const struct log *log = (const struct log *)ctx;

	checkpoint_begin(out);
	uint32_t sum = crc32c(put_state(log, out), log->taken.members);
	checkpoint_end(out, log->store, &log->taken, log->gap);
	const struct findings found = { log->member ? sum : 0, log->gap ? log->gap->at : 0, log->gap ? log->gap->bytes : 0 };
	buf_append(out, &found, sizeof found);
}

void checkpoint_close_gap(struct log *log)
{
	if (log->gap)
		log->gap->close(log->gap);
	log->gap = NULL;
}

static void write_if_ready(struct log *log)
{
	if (log->config.checkpoint_ready && !log->config.checkpoint_ready(log->config.ctx, log->taken_index))
		return;
	struct replace_job *job = replace_add(&log->replace, "checkpoint", &log->held);
	log->held = (struct buf){ NULL, 0, 0 };
	job->kind = JOB_CHECKPOINT;
	job->droppable = true;
	job->gap = log->gap;
	job->size = log->checkpoint_bytes;
	job->crc = checkpoint_crc(buf_span(&job->bytes), &job->crc_from);
	job->number = log->taken_index;
}

static void write_it(struct log *log, struct buf *bytes)
{
	struct findings found;

	checkpoint_free(&log->taken);
	bytes->len -= sizeof found;
	memcpy(&found, bytes->data + bytes->len, sizeof found);
	log->taken_sum = (uint32_t)found.sum;
	if (log->gap)
		log->gap->at = found.gap_at;
	log->checkpoint_bytes = bytes->len + found.gap_bytes;
	log->held = *bytes;
	*bytes = (struct buf){ NULL, 0, 0 };
	write_if_ready(log);
}

/* It came to nothing: all is as before. */
static void forget(struct log *log)
{
	for (uint32_t i = 0; i < log->segments.count; i++)
		log->segments.at[i].dead = false;
	checkpoint_close_gap(log);
	log->since_checkpoint += log->taken_since;
	log->checkpoint_busy = false;
	log->checkpoint_busy_forced = false;
}

static void made(void *ctx)
{
	struct log *log = (struct log *)ctx;

	log->imaging = false;
	if (log->closing) {
		checkpoint_free(&log->taken);
		buf_free(&log->image.bytes);
		return;
	}
	if (log->image.held < 0)
		log_note(log, "cannot fork for the checkpoint (%s), so the broker paused to write it", strerror(-log->image.held));
	if (log->image.res == 0) {
		write_it(log, &log->image.bytes);
		return;
	}
	checkpoint_free(&log->taken);
	forget(log);
	log_note(log, "no checkpoint: the checkpoint process %s; the broker tries again after the next full segment",
		 log->image.res == -ECHILD ? "was killed" : strerror(-log->image.res));
}

/* The head of a checkpoint of this moment. */
static void take_head(struct log *log)
{
	struct segments *s = &log->segments;
	struct checkpoint_segment *live =
		(struct checkpoint_segment *)calloc(s->count + 1, sizeof *live);
	uint32_t count = 0;

	ENSURE(live != NULL);
	for (uint32_t i = 0; i < s->count; i++) {
		struct segment *segment = &s->at[i];
		if (segment->number >= log->applied_segment || segment->ending != END_NOT)
			continue;
		segment->dead = !log->config.segment_live(log->config.ctx, segment->number);
		if (!segment->dead)
			live[count++] = (struct checkpoint_segment){ segment->number, segment->lost_words, segment->bytes };
	}
	log->taken = (struct checkpoint){
		.index = log->applied_index, .term = log->applied_term, .hash = log->applied_hash,
		.time_ms = log->time_ms, .members_index = log->members_index, .members = buf_span(&log->members),
		.next_segment = log->applied_segment, .segments = live, .segment_count = count,
	};
	log->taken_index = log->applied_index;
	log->taken_since = log->since_checkpoint;
	log->since_checkpoint = 0;
}

/* 0 if the file has these bytes, or -errno. */
static int read_back(struct io *io, const char *name, struct span written)
{
	struct buf bytes = { NULL, 0, 0 };
	int res = io_read_file(io, name, SIZE_MAX, &bytes);

	if (res == 0 && !span_eq(buf_span(&bytes), written))
		res = -EIO;
	buf_free(&bytes);
	return res;
}

/* The owner may still need the replayed records, which no replay visits after a checkpoint. It has no turns while the log opens, so it
 * does that work inside checkpoint_ready, and may fetch records there. */
static void await_owner(struct log *log)
{
	enum { LOOK_NS = 10000000 };
	struct io *io = log->config.io;

	while (log->config.checkpoint_ready && !log->config.checkpoint_ready(log->config.ctx, log->applied_index)) {
		(void)io_reap(io, io_now_ns(io) + LOOK_NS);
		log->turn++;
		cache_drive(log);
		cache_trim(log);
	}
}

int checkpoint_write(struct log *log)
{
	struct buf bytes = { NULL, 0, 0 };

	await_owner(log);
	take_head(log);
	make(log, &bytes);
	bytes.len -= sizeof(struct findings);
	checkpoint_free(&log->taken);
	int res = io_replace_file(log->config.io, "checkpoint", buf_span(&bytes));
	if (errno_is_full(res) && reserve_give(log, bytes.len))
		res = io_replace_file(log->config.io, "checkpoint", buf_span(&bytes));
	if (res == 0)
		res = read_back(log->config.io, "checkpoint", buf_span(&bytes));
	log->checkpoint_bytes = log->stats.checkpoint_bytes = bytes.len;
	buf_free(&bytes);
	return res;
}

static void take(struct log *log)
{
	take_head(log);
	log->checkpoint_busy = true;
	log->checkpoint_busy_forced = log->checkpoint_forced;
	log->checkpoint_forced = false;
	log->gap = log->config.gap_open ? log->config.gap_open(log->config.ctx) : NULL;
	uint64_t size = log->config.checkpoint_size ? log->config.checkpoint_size(log->config.ctx) : 0;
	if (size > (log->config.image_above ? log->config.image_above : LOG_IMAGE_ABOVE)) {
		log->imaging = true;
		log->image = (struct io_image){ .make = make, .done = made, .ctx = log };
		io_image(log->config.io, &log->image);
		return;
	}
	struct buf bytes = { NULL, 0, 0 };
	make(log, &bytes);
	write_it(log, &bytes);
}

bool checkpoint_room(void *ctx, uint64_t bytes)
{
	return reserve_give((struct log *)ctx, bytes);
}

void checkpoint_finished(void *ctx, struct replace_job *job, bool done)
{
	struct log *log = (struct log *)ctx;

	if (job->kind != JOB_INDEX)
		watch_forget(log, job->kind == JOB_IDENTITY ? WATCHED_IDENTITY : WATCHED_CHECKPOINT);
	if (job->kind == JOB_IDENTITY) {
		log->identity.format = (uint32_t)job->number;
		log->format_rises = false;
		identity_risen(log);
	}
	if (job->kind != JOB_CHECKPOINT)
		return;
	if (!done) {
		forget(log);
		if (job->res == -ENOSPC)
			log_note(log, "no checkpoint: the disk is full");
		else
			log_note(log, "no checkpoint: reading it back failed (%s). The previous one and all segments are kept; check the disk and "
				 "the memory", job->res == -EBADMSG ? "wrong checksum" : strerror(-job->res));
		return;
	}
	log->checkpoint_busy = false;
	log->checkpoint_busy_forced = false;
	checkpoint_close_gap(log);
	log->stats.checkpoints++;
	log->stats.checkpoint_bytes = job->size;
	discard_begin(log);
	if (log->member)
		member_checkpointed(log, job->number, log->taken_sum);
	else
		raft_node_forget(log->raft, job->number);
	log_note(log, "checkpoint at entry %llu: %zu bytes, %u segments", (unsigned long long)job->number,
		 job->size, log->segments.count);
}

/* Seals without an occasion: asked for, or the disk is filling up and something could be deleted. */
static void consider_forced(struct log *log)
{
	struct segments *s = &log->segments;

	if (log->pending.data || log->checkpoint_busy || (log->member && !member_may_submit(log)))
		return;
	if (s->end > 0) {
		int res = segments_rotate(s);
		if (res == -ENOSPC && reserve_give(log, log->config.segment_bytes))
			res = segments_rotate(s);
		if (res < 0 && res != -ENOSPC)
			log_fail(log, "start a segment", res);
		if (res < 0)
			log_note(log, "no checkpoint: no space for a new segment");
		log->checkpoint_forced = res == 0;
	} else {
		log->checkpoint_forced = true;
	}
	log->checkpoint_wanted = false;
	if (log->member && s->end == 0)
		log_submit_barrier(log);
}

/* Until an entry behind a segment is committed, another leader may go on in it. Until that entry is durable here, the
 * segment may lack batches that a leader has applied. A barrier there asks all members for a checkpoint. */
static bool is_left(struct log *log)
{
	const struct batch_head *next = log->apply_next < log->write_next ? &cache_at(log, log->apply_next)->head : NULL;

	if (!next || next->index > raft_node_commit(log->raft))
		return false;
	log->checkpoint_forced = log->checkpoint_forced || next->type == BATCH_BARRIER;
	return true;
}

void checkpoint_drive(struct log *log)
{
	if (log->held.data)
		write_if_ready(log);
	if (log->checkpoint_wanted)
		consider_forced(log);
	while (log->applied_segment < log->segments.active) {
		if (log->apply_next < log->cache.next &&
		    cache_at(log, log->apply_next)->head.segment == log->applied_segment)
			return;
		if (log->member && !is_left(log))
			return;
		if (segments_zeroing(&log->segments, log->applied_segment))
			return; /* their completion comes back here */
		seal(log, log->applied_segment);
		bool grown = log->since_checkpoint >= checkpoint_interval(log->checkpoint_bytes, log->segments.free_bytes);
		if (!log->checkpoint_busy && (log->checkpoint_forced || grown))
			take(log);
	}
	if (log->checkpoint_forced && log->member) { /* the moment has passed */
		log->checkpoint_forced = false;
		log->checkpoint_wanted = log->member->led;
	}
	if (log->checkpoint_forced && !log->checkpoint_busy && log->segments.end == 0)
		take(log);
}
