/* broker/cluster/repair.c: repairs damaged batches of the log with copies from other nodes. See repair.h.
 *
 * 1. Only proven batches are written, and only over a gap. A crash during the write leaves a gap that is no larger.
 * 2. A range is lost only when every other voter has answered and none has it intact. A read error or a missing link proves nothing.
 * 3. A node of 0.2.0 serves only sealed segments, and only under a ticket that started at offset 0. */
#include <errno.h>

#include "node_impl.h"
#include "storage/log/segment.h"

enum {
	REPLY_TIMEOUT_ELECTIONS = 20,
	CHECKPOINT_ELECTIONS = 8,
	WARN_AFTER_ELECTIONS = 6, /* the other nodes may still be starting */
	WARN_EVERY_MS = 60000,
	UNPROVEN_BYTES_MAX = 2 * LIMIT_BATCH_BYTES,
};
static const uint64_t segment_bytes_max = (uint64_t)UINT32_MAX / DISK_BLOCK * DISK_BLOCK * 8;

static bool is_replay(const struct repair *x) { return x->job.end == 0; }

void repair_ask_checkpoint(struct node *n)
{
	struct node_link *leader = link_with(n, NODE_LEADS);
	if (n->now_ms < n->repair.checkpoint_ms || (!leader && !n->standing.leads))
		return;

	n->repair.checkpoint_ms = n->now_ms + (uint64_t)CHECKPOINT_ELECTIONS * n->config.election_ms;
	if (n->standing.leads)
		log_checkpoint_now(n->log);
	else /* every release replaces a checkpoint that is reported as damaged */
		link_say(leader, &(struct node_msg){ .kind = NODE_GET,
						     .file = { .kind = INSTALL_CHECKPOINT, .code = ERR_DAMAGED } });
}

/* ---- the source ---- */

static bool serves_ranges(const struct node_link *l) { return l->state.flags & NODE_SERVES_RANGES; }
static uint64_t committed_of(const struct node_link *l) { return l->state.flags & NODE_HAS_LOG ? l->state.index : 0; }

static void request(struct repair *x, uint64_t offset, uint64_t size)
{
	const struct node_file file = {
		.ticket = x->source.ticket, .number = x->job.segment, .offset = offset, .size = size,
		.kind = serves_ranges(x->source.link) ? FILE_RANGE : INSTALL_SEGMENT,
	};
	link_say(x->source.link, &(struct node_msg){ .kind = NODE_GET, .file = file });
}

static void leave_source(struct repair *x)
{
	if (x->source.link && x->source.file_bytes > 0)
		request(x, x->source.file_bytes, 0); /* it closes the file */
	x->source = (struct repair_source){ 0 };
	x->copy.len = 0;
}

/* Requests more bytes from the source, until the copy has `need` bytes. */
static void ask(struct node *n, size_t need)
{
	struct repair *x = &n->repair;
	const uint64_t at = x->gap.from + x->copy.len;
	uint64_t end = x->gap.from + need;

	/* A node of 0.2.0 needs a ticket that starts at offset 0. repair_data drops the bytes in front of `at`. */
	const bool opens = !serves_ranges(x->source.link) && x->source.file_bytes == 0;
	if (x->source.file_bytes == 0)
		x->source.ticket = ++n->tickets;
	if (!x->source.narrow)
		end = MAX_OF(end, x->gap.to);

	x->source.asked_ms = n->now_ms;
	x->stage = REPAIR_ASKED;
	request(x, opens ? 0 : at, MIN_OF(end - at, (uint64_t)PULL_BYTES));
}

static bool may_ask(const struct node *n, const struct node_link *l)
{
	const struct repair_round *round = &n->repair.round;
	for (uint32_t i = 0; i < round->asked_count; i++)
		if (round->asked[i] == l->state.id)
			return false;
	return l->bulk && link_counts(n, l) && round->asked_count < REPAIR_SOURCES_MAX;
}

static void new_round(struct repair *x)
{
	buf_free(&x->round.damaged);
	x->round = (struct repair_round){ 0 };
}

/* ---- the attempt ---- */

static void release(struct node *n)
{
	struct repair *x = &n->repair;
	while (x->busy)
		(void)io_reap(n->io, UINT64_MAX);
	leave_source(x);
	new_round(x);
	buf_free(&x->copy);
	free(x->blocks);
	x->blocks = NULL;
	if (x->file >= 0)
		n->io->v->close(n->io, x->file);
	x->file = -1;
	if (x->scan.io)
		scan_close(&x->scan);
	x->stage = REPAIR_IDLE;
}

static void warn_of_waiting(struct node *n)
{
	struct repair *x = &n->repair;
	if (x->warn_ms == 0)
		x->warn_ms = n->now_ms + (uint64_t)WARN_AFTER_ELECTIONS * n->config.election_ms;
	if (n->now_ms < x->warn_ms)
		return;

	x->warn_ms = n->now_ms + WARN_EVERY_MS;
	node_note(n, SHARD_ERROR, "repair",
		  "segment %08x is damaged, and no node that answers has an intact copy. The files stay as they are, "
		  "and this node keeps asking. Start the other nodes%s",
		  n->log ? x->job.segment : x->found.segment,
		  n->log ? "" : "; if no copy is left, stop this node and see hillockd recover");
}

static void note_outcome(struct node *n, bool done)
{
	const struct repair *x = &n->repair;
	if (x->batches > 0)
		node_note(n, SHARD_WARN, "repair", "repaired %llu batches of segment %08x with copies from other nodes",
			  (unsigned long long)x->batches, x->job.segment);

	if (n->log && x->lost_bytes > 0)
		node_note(n, SHARD_ERROR, "repair",
			  "no node has an intact copy of %llu bytes of segment %08x, so tasks whose payloads are there "
			  "become dead letters; drop them, or restore the segment from a backup",
			  (unsigned long long)x->lost_bytes, x->job.segment);
	else if (n->log && done)
		node_note(n, SHARD_INFO, "repair", "segment %08x is intact again", x->job.segment);
}

static void finish(struct node *n)
{
	struct repair *x = &n->repair;
	const bool done = n->log ? !x->incomplete : x->batches > 0;
	release(n);

	const bool failed_without_log = !n->log && !done;
	x->sweep.due = failed_without_log && !x->sweep.running && x->sweep.answered > 0;
	note_outcome(n, done);

	if (n->log)
		damage_end(n->log, x->job.segment, done);
	else
		n->reopen = !x->sweep.running && (done || !x->confirmed);

	/* An attempt may read a whole segment, so the pause grows with its duration. */
	const uint64_t took_ms = n->now_ms - x->began_ms;
	const uint64_t pause_ms = MIN_OF(4 * took_ms, 10 * (uint64_t)n->config.election_ms);
	x->retry_ms = done ? 0 : n->now_ms + MAX_OF(pause_ms, n->config.election_ms / 2);
	if (x->sweep.running) {
		x->retry_ms = 0;
		return;
	}

	if (done)
		x->warn_ms = 0;
	if (done || n->reopen)
		return;
	warn_of_waiting(n);
	if (x->wants_checkpoint && x->snapshot_from == 0)
		repair_ask_checkpoint(n);
}

static void fail(struct node *n, const char *what, int64_t res)
{
	node_note(n, SHARD_ERROR, "repair", "cannot %s segment %08x: %s", what, n->repair.job.segment, strerror((int)-res));
	n->repair.incomplete = n->repair.confirmed = true;
	finish(n);
}

static void begin_scan(struct node *n)
{
	struct repair *x = &n->repair;
	/* Failed reads are retried without a pause: if the error would have passed, a batch is only replaced by the same bytes. */
	x->scan = (struct log_scan){
		.io = n->io, .store = n->state.store, .segment = x->job.segment, .at = x->job.offset,
		.prev = x->job.prev, .end = is_replay(x) ? segment_bytes_max : x->job.end,
	};
	x->stage = REPAIR_SCAN;
	n->more = true;

	int res = scan_open(&x->scan);
	if (res < 0) {
		x->scan.io = NULL;
		fail(n, "open", res);
	}
}

struct next_file { uint32_t behind, number; };

static void each_file(void *ctx, const char *name)
{
	struct next_file *next = ctx;
	uint32_t number = segment_number(name, "log");
	if (number > next->behind && (next->number == 0 || number < next->number))
		next->number = number;
}

/* The job of a node without a log: the place where its start has failed, or the next file of the sweep. */
static void choose_job(struct node *n)
{
	struct repair *x = &n->repair;
	struct next_file next = { .behind = x->sweep.segment };
	x->job = x->found;
	if (x->sweep.due && x->snapshot_from == 0)
		(void)n->io->v->list(n->io, "", each_file, &next);

	x->sweep.running = next.number != 0;
	if (!x->sweep.running)
		return;
	x->sweep.segment = next.number;
	x->job = (struct log_damage){ .segment = next.number, .last = x->found.last };
}

void repair_tick(struct node *n)
{
	struct repair *x = &n->repair;
	if (x->stage != REPAIR_IDLE || n->now_ms < x->retry_ms || n->reopen)
		return;

	if (n->log) {
		if (n->standing.hurt == 0 || !damage_begin(n->log, n->standing.hurt, &x->job))
			return;
	} else {
		if (x->found.segment == 0 || n->snapshot.active)
			return;
		choose_job(n);
	}

	x->file = -1;
	x->batches = x->lost_bytes = x->snapshot_from = 0;
	x->incomplete = x->wants_checkpoint = x->confirmed = false;
	x->began_ms = n->now_ms;
	begin_scan(n);
}

void repair_cancel(struct node *n)
{
	struct repair *x = &n->repair;
	if (x->stage != REPAIR_IDLE)
		release(n);
	x->found = (struct log_damage){ 0 };
	memset(&x->sweep, 0, sizeof x->sweep);
	x->snapshot_from = 0;
}

/* ---- one gap ---- */

/* The first `bytes` of the gap are dealt with. */
static void pass(struct repair *x, uint64_t bytes, uint64_t hash)
{
	x->gap.from += bytes;
	x->gap.prev = hash;
	new_round(x);
	x->stage = x->gap.from < x->gap.to ? REPAIR_CHOOSE : REPAIR_SCAN;
	if (x->stage == REPAIR_SCAN) { /* what the scan has read ahead lies behind what was written */
		x->scan.at = x->gap.from;
		x->scan.prev = hash;
	}
}

/* A replay stops at the first gap. Where that has no end, the segment may be complete, and the damage at the start of the next one. */
static void end_replay(struct node *n)
{
	struct repair *x = &n->repair;
	bool open_ended = x->gap.to == x->scan.end;
	if (x->sweep.running && !open_ended) {
		pass(x, x->gap.to - x->gap.from, x->gap.hash);
		return;
	}

	if (!x->sweep.running && x->round.asked_count > x->sweep.answered) {
		x->sweep.answered = x->round.asked_count;
		x->sweep.segment = 0;
	}

	const bool may_be_in_next = x->batches == 0 && open_ended && x->job.segment == x->found.segment;
	if (x->sweep.running || !may_be_in_next) {
		finish(n);
		return;
	}

	release(n);
	x->job.segment++;
	x->job.offset = 0;
	begin_scan(n);
}

/* No node has the first batch of the gap. */
static void give_up(struct node *n)
{
	struct repair *x = &n->repair;
	if (is_replay(x)) {
		end_replay(n);
		return;
	}

	uint32_t voters = 0;
	for (uint32_t i = 0; i < n->peer_count; i++)
		voters += roster_may_vote(n, n->peers[i].address.name);

	/* A gap with a hash is one batch. In any other gap, a node may have a later batch. */
	const uint64_t left = x->gap.to - x->gap.from;
	const bool skips_part = x->round.skip != 0 && x->gap.hash == 0;
	const uint64_t bytes = skips_part ? MIN_OF(x->round.skip, left) : left;

	const bool lost = x->round.refusals >= voters;
	if (lost && n->log)
		damage_lost(n->log, x->job.segment, x->gap.from, x->gap.from + bytes);
	x->lost_bytes += lost ? bytes : 0;
	x->incomplete = x->incomplete || !lost;
	pass(x, bytes, 0);
}

/* The leader is asked last. */
static void choose(struct node *n)
{
	struct repair *x = &n->repair;
	struct node_link *best = NULL;
	leave_source(x);
	for (struct node_link *l = n->links.first; l; l = l->next)
		if (may_ask(n, l) && (!best || best->state.flags & NODE_LEADS))
			best = l;

	if (!best) {
		give_up(n);
		n->more = true;
		return;
	}

	x->round.asked[x->round.asked_count++] = best->state.id;
	x->source = (struct repair_source){ .link = best, .committed = committed_of(best) };
	ask(n, DISK_BLOCK);
}

/* The source has answered, and has no copy that can be used. `certain`: asking it again would not help. */
static void refused(struct node *n, bool certain)
{
	struct repair *x = &n->repair;
	const struct node_link *l = x->source.link;
	x->round.refusals += certain && roster_may_vote(n, l->peer.name);
	x->stage = REPAIR_CHOOSE;
	if (n->log)
		return;
	x->wants_checkpoint = x->wants_checkpoint || l->state.flags & NODE_LEADS;
	if (l->state.flags & NODE_HAS_LOG && l->state.checkpoint >= x->found.index)
		x->snapshot_from = l->state.id;
}

/* ---- the write ---- */

static void completed(struct io_op *op, int64_t res)
{
	struct node *n = op->ctx;
	n->repair.result = op->kind == IO_WRITE && res == 0 ? -EIO : res;
	n->repair.busy = false;
	n->more = true;
}

static void submit(struct node *n)
{
	struct repair *x = &n->repair;
	size_t left = x->proof.bytes - x->written;
	if (left > 0) {
		x->stage = REPAIR_WRITE;
		x->op = (struct io_op){ .kind = IO_WRITE, .file = x->file, .data = x->blocks + x->written, .len = left,
					.offset = x->gap.from + x->written, .done = completed, .ctx = n };
	} else {
		x->stage = REPAIR_SYNC;
		x->op = (struct io_op){ .kind = IO_SYNC, .file = x->file, .done = completed, .ctx = n };
	}

	x->busy = true;
	io_submit(n->io, &x->op);
}

static int open_file(struct node *n)
{
	struct repair *x = &n->repair;
	char name[SEGMENT_NAME_MAX];
	uint64_t bytes;
	segment_name(name, x->job.segment, "log");
	x->file = n->io->v->open(n->io, name, IO_DIRECT | IO_DSYNC);
	/* An open log appends to a segment that is not sealed through its own handle, which a new file would not have. */
	if (x->file == -ENOENT && (!n->log || install_sealed(n->log, x->job.segment, &bytes) != ERR_AGAIN))
		x->file = n->io->v->open(n->io, name, IO_CREATE | IO_DIRECT | IO_DSYNC);
	x->wants_checkpoint = x->wants_checkpoint || x->file == -ENOENT;
	return x->file < 0 ? x->file : n->io->v->sync_dir(n->io);
}

static void write_proven(struct node *n)
{
	struct repair *x = &n->repair;
	int res = x->file < 0 ? open_file(n) : 0;
	if (res < 0) {
		fail(n, "open", res);
		return;
	}

	ENSURE(x->proof.bytes <= x->copy.len && x->gap.from < x->gap.to);
	free(x->blocks);
	x->blocks = aligned_alloc(DISK_BLOCK, x->proof.bytes);
	ENSURE(x->blocks != NULL);
	memcpy(x->blocks, x->copy.data, x->proof.bytes);
	x->written = 0;
	submit(n);
}

/* ---- the answer ---- */

/* Our copy of the batch and those of two other nodes are all damaged. Unless two have the same bit wrong, the majority is right. */
static void outvote(struct repair *x)
{
	const struct span own = scan_damaged(&x->scan);
	struct buf *other = &x->round.damaged;
	if (other->len == 0) {
		buf_append(other, x->copy.data, own.len);
		return;
	}

	for (size_t i = 0; i < own.len; i++) {
		const uint8_t a = own.data[i];
		const uint8_t b = other->data[i];
		const uint8_t c = x->copy.data[i];
		other->data[i] = c;
		x->copy.data[i] = (uint8_t)((a & b) | (a & c) | (b & c));
	}
}

/* Verifies the copy, and then writes it, requests more or rejects it. `at_end`: the source has no more bytes. */
static void check_copy(struct node *n, bool at_end)
{
	struct repair *x = &n->repair;
	uint64_t committed = MIN_OF(x->source.committed, committed_of(x->source.link));
	size_t known = x->gap.hash != 0 ? x->gap.to - x->gap.from : 0; /* the size of the batch, by our own header */
	if (x->copy.len < known && !at_end) {
		ask(n, known);
		return;
	}

	x->proof = damage_prove(&x->job, &x->gap, n->state.store, &x->copy, committed);
	if (x->proof.intact == 0 && known > 0 && x->copy.len >= known) {
		outvote(x);
		x->proof = damage_prove(&x->job, &x->gap, n->state.store, &x->copy, committed);
	}

	if (x->proof.bytes > 0) {
		write_proven(n);
		return;
	}
	if (x->proof.need > 0 && x->proof.need <= UNPROVEN_BYTES_MAX && !at_end) {
		ask(n, x->proof.need);
		return;
	}

	if (x->copy.len > 0 && !x->round.has_header) {
		x->round.has_header = x->proof.first_bytes > 0;
		x->round.skip = MAX_OF(x->proof.first_bytes, (size_t)DISK_BLOCK);
	}
	refused(n, x->proof.intact == 0 || known > 0);
}

static void take_error(struct node *n, enum err e)
{
	struct repair *x = &n->repair;
	x->source.file_bytes = 0;
	if (e == ERR_IO && !x->source.narrow && serves_ranges(x->source.link)) {
		/* The bad block may be in another batch. */
		x->source.narrow = true;
		check_copy(n, false);
		return;
	}

	if (e == ERR_IO && x->round.skip == 0)
		x->round.skip = DISK_BLOCK;
	x->wants_checkpoint = x->wants_checkpoint || e == ERR_AGAIN;
	refused(n, e == ERR_NOT_FOUND);
}

void repair_data(struct node *n, const struct node_link *l, const struct node_msg *m)
{
	struct repair *x = &n->repair;
	if (x->stage != REPAIR_ASKED || x->source.link != l || x->source.ticket != m->file.ticket)
		return;
	n->more = true;
	if (m->file.code != ERR_OK) {
		take_error(n, (enum err)m->file.code);
		return;
	}

	const uint64_t at = x->gap.from + x->copy.len;
	const uint64_t end = m->file.offset + m->bytes.len;
	bool at_end = m->bytes.len == 0 || MAX_OF(at, end) >= m->file.size;
	n->pulled_bytes_total += m->bytes.len;
	if (m->file.offset <= at && at < end)
		buf_append(&x->copy, m->bytes.data + (at - m->file.offset), end - at);
	if (!serves_ranges(l))
		x->source.file_bytes = m->bytes.len > 0 && end < m->file.size ? m->file.size : 0;
	check_copy(n, at_end);
}

void repair_link_ended(struct node *n, const struct node_link *l)
{
	if (n->repair.source.link == l)
		n->repair.source.link = NULL;
}

/* ---- the turn ---- */

static void scan_on(struct node *n)
{
	struct repair *x = &n->repair;
	enum scan_step step = scan_step(&x->scan, n->now_ms);
	if (step == SCAN_END) {
		finish(n);
	} else if (step == SCAN_GAP) {
		x->gap = x->scan.gap;

		/* If the gap is elsewhere, the sweep has repaired the reported one. */
		const bool same_place = x->job.segment == x->found.segment && x->gap.from == x->job.offset;
		const bool as_reported = x->found.unreadable ? x->gap.unreadable : (!is_replay(x) || same_place);
		x->confirmed = x->confirmed || as_reported;
		choose(n);
	}
}

static void written(struct node *n)
{
	struct repair *x = &n->repair;
	if (x->result < 0) {
		fail(n, "write", x->result);
	} else if (x->stage == REPAIR_WRITE) {
		x->written += (size_t)x->result / DISK_BLOCK * DISK_BLOCK;
		submit(n);
	} else {
		x->batches += x->proof.batches;
		x->batches_total += x->proof.batches;
		pass(x, x->proof.bytes, x->proof.hash);
		n->more = true;
	}
}

static bool reply_is_overdue(const struct node *n)
{
	return n->now_ms > n->repair.source.asked_ms + (uint64_t)REPLY_TIMEOUT_ELECTIONS * n->config.election_ms;
}

void repair_run(struct node *n)
{
	struct repair *x = &n->repair;
	if (x->stage == REPAIR_IDLE || x->busy)
		return;

	if (x->stage == REPAIR_SCAN)
		scan_on(n);
	else if (x->stage == REPAIR_WRITE || x->stage == REPAIR_SYNC)
		written(n);
	else if (x->stage == REPAIR_CHOOSE || !x->source.link || reply_is_overdue(n))
		choose(n);
}
