/* storage/log/reach.c: the file "reach" says how far the log has been durable. A segment that was cut short, or whose end became zeros,
 * has lost its own proof of that with its end.
 *
 * Data flow: a batch is durable and applied -> REACH, beside the loop and without a sync;  start: REACH -> judge (log_replay.c).
 *
 * 1. It never says more than was durable. So one that is old, torn or missing only proves less, and no confirm waits for it. */
#include <errno.h>

#include "wire/base/crc32c.h"
#include "member.h"

enum { REACH_MS = 20 };
static const char file_name[] = "reach";

static uint64_t sum_of(const struct reach_note *note)
{
	return crc32c(0, span_of(note, offsetof(struct reach_note, crc)));
}

struct reach_note reach_read(struct io *io, uint64_t store)
{
	struct buf bytes = { NULL, 0, 0 };
	struct reach_note note = { 0 };

	if (io_read_file(io, file_name, DISK_BLOCK, &bytes) == 0 && bytes.len >= sizeof note)
		memcpy(&note, bytes.data, sizeof note);
	buf_free(&bytes);
	return note.store == store && note.crc == sum_of(&note) ? note : (struct reach_note){ 0 };
}

static void written(struct io_op *op, int64_t res)
{
	struct log *log = (struct log *)op->ctx;

	log->reach.busy = false;
	if (res < 0 && !log->reach.failing)
		log_note(log, "cannot write the file \"%s\": %s", file_name, strerror((int)-res));
	log->reach.failing = res < 0;
}

static uint64_t reach_next_ms(const struct log *log)
{
	return log->reach.busy || log->reach.note.index == log_durable(log) ? UINT64_MAX : log->reach.next_ms;
}

uint64_t log_next_ms(const struct log *log)
{
	uint64_t own = reach_next_ms(log), group = log->member ? member_next_ms(log) : UINT64_MAX;
	uint64_t scrub = scrub_next_ms(log);

	return MIN_OF(MIN_OF(own, group), MIN_OF(scrub, log->refetch_ms));
}

void reach_remove(struct log *log)
{
	struct reach *x = &log->reach;
	struct io *io = log->config.io;

	while (x->busy)
		(void)io_reap(io, UINT64_MAX);
	if (x->file >= 0)
		io->v->close(io, x->file);
	x->file = -1;
	(void)io->v->unlink(io, file_name);
}

void reach_drive(struct log *log)
{
	struct reach *x = &log->reach;
	struct io *io = log->config.io;

	if (log->opening || reach_next_ms(log) == UINT64_MAX || log_now_ms(log) < x->next_ms)
		return;
	x->next_ms = log_now_ms(log) + REACH_MS;
	const struct raft_position kept = log_kept(log);
	x->note = (struct reach_note){ .store = log->store, .index = kept.index, .term = kept.term,
				       .numbered = log->config.numbered ? log->config.numbered(log->config.ctx) : 0 };
	x->note.crc = sum_of(&x->note);
	if (x->file < 0)
		x->file = io->v->open(io, file_name, 0);
	if (x->file == -ENOENT)
		x->file = io->v->open(io, file_name, IO_CREATE);
	x->op = (struct io_op){ .kind = IO_WRITE, .file = x->file, .data = &x->note, .len = sizeof x->note, .done = written, .ctx = log };
	x->busy = true;
	if (x->file < 0)
		written(&x->op, x->file);
	else
		io_submit(io, &x->op);
}
