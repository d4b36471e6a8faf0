/* storage/log/fsck.c: offline looking: log_check_dir and log_walk_dir. Reads everything, changes nothing (but takes the lock).
 *
 * Data flow: that of a start that accepts loss (recovery_read), with nothing written, for the caller's state machine or for none.
 *
 * 1. What log_open would refuse is ERR_DAMAGED here; what it would cut is counted as torn. */
#include <errno.h>

#include "recover.h"

/* Lock, names, identity. ERR_AGAIN: there is nothing to look at. */
static enum err look_around(struct recovery *r)
{
	struct identity identity;

	if (r->io->v->lock(r->io, "lock") == -EWOULDBLOCK) {
		(void)snprintf(r->text, 256, "another process is using this data directory");
		return ERR_LOCKED;
	}
	enum err e = recovery_list(r);
	if (e == ERR_OK)
		e = identity_read(r->io, LOG_FORMAT_NEWEST, &identity, r->text);
	if (e == ERR_NOT_FOUND && (r->found_count > 0 || r->other_files)) {
		r->missing++;
		return ERR_DAMAGED;
	}
	if (e != ERR_OK)
		return e;
	r->log->store = identity.store;
	(void)snprintf(r->text, 256, "the store was never completely created; it is empty, and the next start creates it again");
	return identity.ready ? ERR_OK : ERR_AGAIN;
}

static enum err check(const struct log_config *machine, bool shows_sealed, struct log_check *out)
{
	struct log *log = (struct log *)calloc(1, sizeof *log); /* never opened: carries the state of the replay */
	char text[256];

	ENSURE(log != NULL);
	log->config = *machine;
	log->config.accept_loss = true;
	segments_init(&log->segments, &log->config);
	struct recovery r = { .log = log, .io = machine->io, .text = text, .readonly = true, .shows_sealed = shows_sealed };
	recovery_begin(&r);
	enum err e = look_around(&r);
	if (e == ERR_OK)
		e = recovery_read(&r);
	if (e != ERR_OK)
		log_note(log, "%s", text);
	*out = (struct log_check){
		.segments = log->segments.count, .batches = r.batches, .records = r.records, .bytes = r.bytes,
		.last = { log->index, log->term, log->time_ms },
		.damaged_batches = r.damages, .missing_files = r.missing, .would_lose_confirmed = r.lost || e == ERR_DAMAGED,
		.torn_bytes = r.torn_later + r.tail_end - MIN_OF(r.tail_end, log->segments.end), .replayed = e == ERR_OK,
	};
	struct raft_members members;
	if (members_decode(buf_span(&log->members), &members))
		out->members = members.count;
	if (out->torn_bytes > 0)
		log_note(log, "%llu bytes of a torn write, never confirmed, at the end of the log", (unsigned long long)out->torn_bytes);
	recovery_end(&r);
	segments_free(&log->segments);
	buf_free(&log->members);
	free(log);
	return e == ERR_AGAIN ? ERR_OK : e == ERR_OK && r.lost ? ERR_DAMAGED : e;
}

enum err log_check_with(const struct log_config *machine, struct log_check *out)
{
	return check(machine, false, out);
}

/* ---- without a state machine ---- */

struct onlooker {
	void (*line)(void *ctx, const char *text);
	void (*each)(void *ctx, const struct log_entry *entry, const struct log_record *record);
	void *ctx;
};

static void on_note(void *ctx, const char *text)
{
	const struct onlooker *o = (const struct onlooker *)ctx;

	if (o->line)
		o->line(o->ctx, text);
}

static void on_apply(void *ctx, const struct log_entry *entry, const struct log_record *record, bool live)
{
	const struct onlooker *o = (const struct onlooker *)ctx;

	(void)live;
	if (o->each)
		o->each(o->ctx, entry, record);
}

static void on_reindex(void *ctx, uint32_t segment, const struct log_record *record, struct buf *out)
{
	(void)ctx;
	(void)segment;
	(void)record;
	(void)out;
}

static enum err look(struct io *io, struct onlooker o, struct log_check *out)
{
	const struct log_config none = { .io = io, .ctx = &o, .apply = on_apply, .reindex = on_reindex, .note = on_note };

	return check(&none, true, out);
}

enum err log_check_dir(struct io *io, struct log_check *out, void (*line)(void *ctx, const char *text), void *ctx)
{
	return look(io, (struct onlooker){ .line = line, .ctx = ctx }, out);
}

enum err log_walk_dir(struct io *io, void (*each)(void *ctx, const struct log_entry *entry, const struct log_record *record),
		      void *ctx)
{
	struct log_check out;

	return look(io, (struct onlooker){ .each = each, .ctx = ctx }, &out);
}
