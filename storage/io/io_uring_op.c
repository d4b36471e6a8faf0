/* storage/io/io_uring_op.c: submitted operations on files and names of the io_uring world.
 *
 * Invariants:
 *  1. Each submitted op is completed exactly once, from inside reap; ops are counted per file and per ring.
 *  2. EINTR and EAGAIN are no results: such an op is submitted again. */
#include "io_uring_impl.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

enum { TRANSFER_MAX = 1 << 30 }; /* the kernel takes a little less than 2 GiB at a time */
enum { WRITE_SPINS = 4, WRITE_PROBE_EVERY = 256 };

static void prep_on_file(struct io_uring_sqe *sqe, const struct io_op *op, int fd)
{
	unsigned len = (unsigned)MIN_OF(op->len, (size_t)TRANSFER_MAX);
	if (op->kind == IO_READ)
		io_uring_prep_read(sqe, fd, op->data, len, op->offset);
	else if (op->kind == IO_WRITE)
		io_uring_prep_write(sqe, fd, op->data, len, op->offset);
	else if (op->kind == IO_SYNC) /* of the metadata only the size matters, and fdatasync keeps that */
		io_uring_prep_fsync(sqe, fd, IORING_FSYNC_DATASYNC);
	else
		io_uring_prep_sync_file_range(sqe, fd, len, op->offset, SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE |
										SYNC_FILE_RANGE_WAIT_AFTER);
}

static void prep_on_name(struct uring *u, struct io_uring_sqe *sqe, struct io_op *op, int dir)
{
	op->impl[0] = (uint64_t)dir; /* or why it could not be opened: a result for later */
	if (op->kind == IO_UNLINK)
		io_uring_prep_unlinkat(sqe, u->dir_fd, op->data, 0);
	else if (op->kind == IO_SYNC_DIR && dir >= 0)
		io_uring_prep_fsync(sqe, dir, 0);
	else
		io_uring_prep_nop(sqe);
}

static void write_now(void *ctx)
{
	struct uring_writer *w = &((struct uring *)ctx)->writer;
	ssize_t n = pwrite(w->fd, w->op->data, MIN_OF(w->op->len, (size_t)TRANSFER_MAX), (off_t)w->op->offset);
	w->res = n < 0 ? -errno : (int32_t)n;
}

static void written(void *ctx)
{
	struct uring *u = ctx;
	struct io_op *op = u->writer.op;
	u->writer.op = NULL;
	stint_thread_wrote(&u->writer.stint, (int64_t)(uring_now() - op->impl[1]));
	op->impl[1] = 0;
	uring_op_done(u, op, u->writer.res);
}

void io_uring_allow_writer(struct io *io)
{
	struct uring *u = uring_of(io);
	ENSURE(!u->writer.worker);
	u->writer = (struct uring_writer){ .worker = uring_worker_new(u), .work = { .run = write_now, .done = written, .ctx = u } };
}

/* One at a time, as the log has them. impl[1]: when a synced write began, or 0. */
static bool writer_takes(struct uring *u, struct io_op *op)
{
	struct uring_writer *w = &u->writer;
	struct uring_file *f = op->kind == IO_WRITE && w->worker && !w->op ? uring_file_get(u, op->file) : NULL;
	op->impl[1] = f && f->synced ? uring_now() : 0;
	if (!op->impl[1] || w->stint.left == 0)
		return false;
	f->in_flight++;
	w->op = op;
	w->fd = f->fd;
	uring_worker_give(w->worker, &w->work);
	return true;
}

/* Saves the loop a wake-up, where the disk is quick and the kernel finishes the write on another CPU. Else it is in vain, and given up. */
static void spin_for_write(struct uring *u, const struct io_op *op)
{
	if (op->impl[1] && op->hurried && u->spin_us > 0 && spin_worth(&u->writer.spin, WRITE_PROBE_EVERY))
		u->writer.spin_until_ns = op->impl[1] + u->spin_us * 1000ull * WRITE_SPINS;
}

static void ring_wrote(struct uring_writer *w, uint64_t began_ns)
{
	const uint64_t now = uring_now();
	stint_ring_wrote(&w->stint, (int64_t)(now - began_ns));
	if (w->spin_until_ns)
		spin_note(&w->spin, now < w->spin_until_ns);
	w->spin_until_ns = 0;
}

void uring_submit(struct io *io, struct io_op *op)
{
	struct uring *u = uring_of(io);
	ENSURE(op->done != NULL);
	ENSURE(op->kind != IO_UNLINK || io_name_ok(op->data));
	u->ops_in_flight++;
	if (writer_takes(u, op))
		return;
	spin_for_write(u, op);
	int dir = op->kind == IO_SYNC_DIR ? uring_open_dir(u, op->data) : 0;
	struct io_uring_sqe *sqe = uring_sqe(u);
	if (io_op_has_file(op->kind)) {
		struct uring_file *f = uring_file_get(u, op->file);
		prep_on_file(sqe, op, f->fd);
		f->in_flight++;
	} else {
		prep_on_name(u, sqe, op, dir);
	}
	io_uring_sqe_set_data64(sqe, uring_data(op, URING_TAG_OP));
}

void uring_op_done(struct uring *u, struct io_op *op, int32_t res)
{
	ENSURE(u->ops_in_flight > 0);
	u->ops_in_flight--;
	if (op->impl[1])
		ring_wrote(&u->writer, op->impl[1]);
	if (io_op_has_file(op->kind)) {
		struct uring_file *f = uring_file_get(u, op->file);
		ENSURE(f->in_flight > 0);
		f->in_flight--;
	} else if (op->kind == IO_SYNC_DIR) {
		int dir = (int)op->impl[0];
		if (dir >= 0)
			(void)close(dir);
		else
			res = dir;
	}
	if (res == -EINTR || res == -EAGAIN) { /* not a result; nothing was transferred */
		uring_submit(&u->io, op);
		return;
	}
	u->callbacks++;
	op->done(op, res);
}
