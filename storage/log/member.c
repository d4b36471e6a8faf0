/* storage/log/member.c: a log among others: its role, and the entries that come from a leader. See group.h.
 *
 * 1. An entry is looked at, and has its room on the disk, before Raft hears of it.
 * 2. Nothing is cut while the log runs: `vote` says where, and the next start does it.
 * 3. A log that is over writes, applies and acknowledges nothing more.
 * 4. An entry that Raft takes and that does not continue the hash chain stops the node.
 * 5. A leader whose disk is behind flushes a batch only when all earlier ones are committed. What its disk lacks stays in the cache, and
 *    takes at most half of that, plus one batch. */
#include "member.h"

#include <errno.h>

enum { STUCK_MS = 1000, SHY_ELECTIONS = 4, UNSYNCED_CACHE_SHARE = 2 };

static bool is_leader(const struct log *log) { return raft_node_leader(log->raft) == log->identity.member; }
static bool is_over(const struct log *log) { return log->member->over || (log->member->led && !is_leader(log)); }

void member_end(struct log *log, int res)
{
	log->member->over = true;
	log->failed = res;
}

static void keep_vote(struct log *log)
{
	int res = vote_keep(log, &log->member->vote);
	if (errno_is_full(res) && !log->opening)
		member_end(log, res);
	else if (res < 0)
		log_fail(log, "write the file \"vote\"", res);
}

static void on_hard_state(void *ctx, const struct raft_hard_state *hard_state)
{
	struct log *log = ctx;
	struct vote written = log->member->vote;
	log->member->vote = (struct vote){ .term = hard_state->term, .voted_for = hard_state->voted_for, .doubt = hard_state->lost_up_to };
	keep_vote(log);
	if (log->failed != 0)
		log->member->vote = written; /* on_send sends nothing more, so no node hears of the new hard state */
}

static void on_send(void *ctx, const struct raft_message *m)
{
	const struct log *log = ctx;
	if (!log->member->mute && log->failed == 0)
		log->config.group->send(log->config.group->ctx, m);
}

static void on_snapshot_needed(void *ctx, uint64_t from)
{
	const struct log *log = ctx;
	log->config.group->snapshot_needed(log->config.group->ctx, from);
}

bool member_new(struct log *log, const struct vote *vote)
{
	struct raft_node_config node = {
		.id = log->identity.member, .election_ms = log->config.group->election_ms, .heartbeat_ms = log->config.group->election_ms / LOG_BEATS,
		.window = MEMBER_FLIGHT_ENTRIES, .base = { log->index, log->term }, .no_vote_until_ms = log->config.group->no_vote_until_ms,
		.hooks = { log, on_hard_state, log_raft_hooks(log).write, member_read, on_send, on_snapshot_needed },
	};
	if (!members_decode(buf_span(&log->members), &node.members))
		return false;
	log->config.io->v->random(log->config.io, &node.seed, sizeof node.seed);
	log->raft = raft_node_new(&node);
	log->member = malloc(sizeof *log->member);
	ENSURE(log->member != NULL);
	*log->member = (struct member){
		.vote = *vote, .synced = node.base, .base = log->index, .checkpoint = log->index, .replayed_from = log->applied_segment,
	};
	buf_append(&log->member->places, &(struct entry_place){ 0, 0 }, sizeof(struct entry_place));
	return true;
}

void member_free(struct log *log)
{
	struct member *m = log->member;
	if (!m)
		return;
	for (struct cursor *c = m->cursors; c < m->cursors + RAFT_MEMBERS_MAX; c++) {
		while (c->busy && !c->done)
			(void)io_reap(log->config.io, UINT64_MAX);
		free(c->data);
	}
	buf_free(&m->places);
	free(m);
}

/* ---- entries of others ---- */

static struct raft_entry entry_of(const struct batch_head *head, const uint8_t *batch)
{
	struct log_record record = { 0 };
	size_t pos = 0;
	if (head->type == BATCH_CHANGE)
		(void)batch_next_record(head, span_of(batch + BATCH_HEADER, head->body_len), &pos, &record);
	return (struct raft_entry){ (enum raft_type)head->type, head->term, record.body };
}

static uint8_t *copy_of(struct log *log, const struct batch_head *head, const uint8_t *batch)
{
	size_t len = BATCH_HEADER + (size_t)head->body_len, padded = batch_disk_bytes(head->body_len);
	uint8_t *data = cache_reserve(log, padded);
	memcpy(data, batch, len);
	memset(data + len, 0, padded - len);
	return data;
}

bool member_recall(struct log *log, const struct batch_head *head, const uint8_t *batch)
{
	const struct raft_entry entry = entry_of(head, batch);
	if (!raft_node_restore(log->raft, &entry))
		return false;
	raft_node_restore_commit(log->raft, head->commit);
	log->turn++;
	(void)cache_push(log, head, copy_of(log, head, batch));
	log->write_next = log->cache.next;
	log->member->synced = (struct raft_position){ head->index, head->term };
	member_place(log, head);
	return true;
}

static void diverged(struct log *log, uint64_t index)
{
	log_note(log, "the leader's log differs at entry %llu: keep a copy of this directory, and empty it",
		 (unsigned long long)index);
	log_fail(log, "follow a leader whose log differs", -EILSEQ);
}

bool member_follows(struct log *log, uint64_t index)
{
	struct member *m = log->member;
	struct segments *s = &log->segments;
	if (is_leader(log)) {
		if (log->failed == 0)
			m->led = m->vote.term;
		return false;
	}
	if (index <= log->index) {
		m->vote.cut = index;
		m->over = true;
		keep_vote(log);
	}
	if (is_over(log))
		return true;
	int res = m->head.segment == s->active + 1 ? segments_rotate(s) : 0;
	if (res < 0)
		log_fail(log, "start a segment", res);
	if (m->head.prev != log->hash || m->head.segment != s->active || m->head.offset != s->end)
		diverged(log, index);
	log->time_ms = MAX_OF(log->time_ms, m->head.time_ms);
	log_enqueue(log, &m->head, copy_of(log, &m->head, m->batch));
	return true;
}

/* The leader's segments may be larger than ours. 0 or -errno. */
static int allocate_for(struct log *log, const struct batch_head *head)
{
	struct segments *s = &log->segments;
	struct segment *active = segments_active(s);
	struct io *io = log->config.io;
	uint64_t end = head->offset + batch_disk_bytes(head->body_len), size = end + log->config.segment_bytes / 2 / DISK_BLOCK * DISK_BLOCK;
	if (head->segment != s->active) {
		int res = segments_prepare(s);
		return res == 0 && end > log->config.segment_bytes ? io->v->allocate(io, s->next_file, end) : res;
	}
	int res = end > active->file_bytes ? io->v->allocate(io, active->writer, size) : 0;
	if (res == 0 && end > active->file_bytes)
		active->file_bytes = size;
	return res;
}

static bool has_room(struct log *log, const struct batch_head *head)
{
	int res = allocate_for(log, head);
	if (errno_is_full(res) && reserve_give(log, log->config.segment_bytes)) {
		res = allocate_for(log, head);
		log->checkpoint_forced = true;
	}
	if (res < 0 && !errno_is_full(res))
		log_fail(log, "allocate a segment", res);
	log->member->stuck_ms = res < 0 ? log_now_ms(log) + STUCK_MS : 0;
	return res == 0;
}

/* Stops the node at a record that it does not know. Returns the format that the store needs for these records. */
static uint32_t must_know(struct log *log, const struct batch_head *head, struct span body)
{
	struct log_record record;
	char text[256];
	uint32_t format = log->identity.format;
	bool may_rise = format < log->config.format && log->config.record_format;
	for (size_t pos = 0; log->config.known && head->type == BATCH_COMMAND && batch_next_record(head, body, &pos, &record);) {
		if (log->config.known(log->config.ctx, &record, text) == ERR_OK) {
			uint32_t needed = may_rise ? log->config.record_format(log->config.ctx, &record) : 0;
			format = MAX_OF(format, needed);
			continue;
		}
		log_note(log, "%s", text);
		log_fail(log, "follow a leader of a newer version", -ENOTSUP);
	}
	return format;
}

/* False: the entry must not be taken now. */
static bool has_format(struct log *log, uint32_t format)
{
	if (format <= log->identity.format)
		return true;
	if (log->format_rises) /* this node still believes that it leads, and is rewriting the file itself */
		return false;
	int res = log_raise_format(log, format);
	if (errno_is_full(res))
		log->member->stuck_ms = log_now_ms(log) + STUCK_MS;
	else if (res < 0)
		log_fail(log, "write the file \"identity\"", res);
	return res == 0;
}

bool log_receive(struct log *log, const struct raft_message *message)
{
	struct member *m = log->member;
	struct raft_message taken = *message;
	const struct span batch = message->entry.bytes;
	if (is_over(log))
		return true;
	taken.entry = (struct raft_entry){ .type = RAFT_NO_ENTRY };
	if (batch.len > 0) {
		if (!batch_decode(batch, &m->head) || m->head.store != log->store || m->head.index != message->position.index + 1)
			return false;
		m->batch = batch.data;
		uint32_t format = must_know(log, &m->head, span_sub(batch, BATCH_HEADER, m->head.body_len));
		if (has_format(log, format) && (m->head.prev != log->hash || has_room(log, &m->head)))
			taken.entry = entry_of(&m->head, batch.data);
	}
	m->heard_commit = MAX_OF(m->heard_commit, message->commit);
	if (!raft_node_receive(log->raft, log_now_ms(log), &taken))
		diverged(log, message->position.index);
	return true;
}

void member_stored(struct log *log, uint64_t entries)
{
	struct member *m = log->member;
	const struct batch_head *last = &cache_at(log, log->write_next - 1)->head;
	m->synced = (struct raft_position){ last->index, last->term };
	m->lag_ms = m->outrun_ms ? log_now_ms(log) - m->outrun_ms : 0;
	m->outrun_ms = 0;

	for (; entries > 0 && !is_over(log); entries--) {
		log->member->mute = entries > 1; /* the last answer says it all */
		raft_node_stored(log->raft);
	}
}

/* ---- time ---- */

static uint64_t tick_ms(const struct log *log)
{
	bool waits = (log->member->advice.shy || log->member->stuck_ms) && !is_leader(log);
	return raft_node_next_ms(log->raft) + (waits ? (uint64_t)SHY_ELECTIONS * log->config.group->election_ms : 0);
}

uint64_t member_next_ms(const struct log *log)
{
	uint64_t tick = tick_ms(log);
	return log->landed || is_over(log) ? 0 : MIN_OF(tick, log->member->tidy_ms);
}

static bool may_run_ahead(const struct log *log)
{
	return member_unsynced_bytes(log) < log->config.cache_bytes / UNSYNCED_CACHE_SHARE;
}

/* The others have long had what this disk is still writing, and the leader cannot go on without it: it has run ahead as far as it may,
 * or has to seal a segment first. */
static bool holds_up(struct log *log, uint64_t now_ms)
{
	const bool hangs = log->flying && now_ms > log->flying_ns / 1000000 + log->config.group->election_ms;
	if (!hangs || raft_node_commit(log->raft) != log->index)
		return false;
	return !may_run_ahead(log) || log->applied_segment < log->segments.active;
}

bool member_drive(struct log *log)
{
	uint64_t now_ms = log_now_ms(log);
	if (is_over(log))
		return false;

	struct member *m = log->member;
	if (m->led && m->outrun_ms == 0 && raft_node_commit(log->raft) > m->synced.index)
		m->outrun_ms = now_ms;
	m->held_up = m->held_up && !raft_node_accepts_entries(log->raft); /* the transfer was abandoned */
	if (holds_up(log, now_ms) && log_transfer(log, 0) == ERR_OK) {
		m->held_up = true;
		log_note(log, "this disk is slower than the others: transferring leadership to another member");
	}

	member_past_drive(log, now_ms);
	if (now_ms >= tick_ms(log))
		raft_node_tick(log->raft, now_ms);
	return !is_over(log);
}

/* ---- the owner ---- */

bool member_may_submit(const struct log *log)
{
	return !is_over(log) && raft_node_accepts_entries(log->raft) && log->index - log->applied_index < MEMBER_UNCOMMITTED;
}

bool member_may_flush(const struct log *log)
{
	if (!member_may_submit(log))
		return false;
	return log->write_next == log->cache.next || (raft_node_commit(log->raft) == log->index && may_run_ahead(log));
}

enum err log_change(struct log *log, uint64_t now_ms, enum raft_change what, uint64_t id, const char *label)
{
	enum err e = is_over(log) ? ERR_UNAVAILABLE : raft_node_may_change(log->raft, what, id);
	if (e != ERR_OK)
		return e;
	if (log->pending.data && !log_format_said(log))
		return ERR_AGAIN;
	if (log->pending.data)
		log_submit_pending(log, now_ms);
	if (log_append_room(log) < sizeof(struct raft_members))
		return ERR_DISK_FULL;
	return raft_node_change(log->raft, log_now_ms(log), what, id, label);
}

void log_advise(struct log *log, const struct log_advice *advice)
{
	log->member->advice = *advice;
	if (advice->election_ms != 0)
		raft_node_set_heartbeat(log->raft, advice->election_ms / LOG_BEATS);
}

enum err log_transfer(struct log *log, uint64_t id) { return raft_node_transfer(log->raft, log_now_ms(log), id); }
void log_resume(struct log *log, uint64_t id) { raft_node_resume(log->raft, log_now_ms(log), id); }
void log_disconnected(struct log *log, uint64_t id) { raft_node_disconnected(log->raft, log_now_ms(log), id); }
bool log_sure(const struct log *log) { return !log->member->over && raft_node_has_lease(log->raft, log_now_ms(log)); }
const struct raft_members *log_members(const struct log *log) { return raft_node_members(log->raft); }

struct log_standing log_standing(const struct log *log)
{
	const struct member *m = log->member;
	return (struct log_standing){
		.id = log->identity.member, .incarnation = log->identity.incarnation, .term = m->vote.term, .leader = raft_node_leader(log->raft),
		.index = log->applied_index, .index_term = log->applied_term, .lag = m->heard_commit - MIN_OF(m->heard_commit, log->applied_index),
		.hurt = m->hurt, .leads = !is_over(log) && log->applied_term == m->led, .over = is_over(log), .lost_tail = m->vote.doubt.index > 0,
		.stuck = m->stuck_ms && log_now_ms(log) < m->stuck_ms, .changing = m->members_index > log->applied_index,
		.checkpoint = m->checkpoint, .sum = m->sum, .held_up = m->held_up,
		.disk_lag_ms = MAX_OF(m->lag_ms, m->outrun_ms ? log_now_ms(log) - m->outrun_ms : 0), .outrun = m->outrun_ms != 0,
	};
}
