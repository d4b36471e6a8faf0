/* storage/io/io_uring_op.c: submitted operations on files and names in the io_uring back end, and its thread for slow synced writes. */
#include "io_uring_impl.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "io_os_loop.h"

static void prep_on_file(struct io_uring_sqe *sqe, const struct io_op *op, int fd)
{
	unsigned len = (unsigned)MIN_OF(op->len, (size_t)OS_TRANSFER_MAX);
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

static void prep_on_name(struct io_uring_sqe *sqe, const struct io_op *op, int dir)
{
	if (op->kind == IO_UNLINK)
		io_uring_prep_unlinkat(sqe, dir, op->data, 0);
	else if (op->kind == IO_SYNC_DIR && dir >= 0)
		io_uring_prep_fsync(sqe, dir, 0);
	else
		io_uring_prep_nop(sqe);
}

static void write_now(void *ctx)
{
	struct uring_writer *w = &((struct uring *)ctx)->writer;
	ssize_t n = pwrite(w->fd, w->op->data, MIN_OF(w->op->len, (size_t)OS_TRANSFER_MAX), (off_t)w->op->offset);
	w->res = n < 0 ? -errno : (int32_t)n;
}

static void written(void *ctx)
{
	struct uring *u = ctx;
	struct io_op *op = u->writer.op;
	u->writer.op = NULL;
	u->writer.ended_ns = os_now();
	stint_thread_wrote(&u->writer.stint, (int64_t)(u->writer.ended_ns - op->impl[1]));
	op->impl[1] = 0;
	uring_op_done(u, op, u->writer.res);
}

void uring_allow_writer(struct os *os)
{
	struct uring *u = uring_of(os);
	ENSURE(!u->writer.worker);
	u->writer = (struct uring_writer){ .worker = os_worker_new(os), .work = { .run = write_now, .done = written, .ctx = u } };
}

/* One at a time, as the log has them. impl[1]: when a synced write began, or 0. */
static bool writer_takes(struct uring *u, struct io_op *op, int fd)
{
	struct uring_writer *w = &u->writer;
	op->impl[1] = op->kind == IO_WRITE && w->worker && !w->op && u->os.files[op->file].synced ? os_now() : 0;
	if (op->impl[1])
		stint_begin_write(&w->stint, op->hurried ? 0 : op->impl[1] - w->ended_ns, op->len);
	if (!op->impl[1] || w->stint.left == 0)
		return false;
	w->op = op;
	w->fd = fd;
	os_worker_give(w->worker, &w->work);
	return true;
}

void uring_submit(struct io *io, struct io_op *op)
{
	struct uring *u = uring_of(os_of(io));
	const int fd = os_op_begin(&u->os, op);
	if (writer_takes(u, op, fd))
		return;
	if (op->impl[1])
		os_spin_for_write(&u->os, op, op->impl[1]);
	struct io_uring_sqe *sqe = uring_sqe(u);
	if (io_op_has_file(op->kind))
		prep_on_file(sqe, op, fd);
	else
		prep_on_name(sqe, op, fd);
	io_uring_sqe_set_data64(sqe, os_tag(op, OS_TAG_OP));
}

void uring_op_done(struct uring *u, struct io_op *op, int32_t res)
{
	if (op->impl[1]) {
		const uint64_t now = u->writer.ended_ns = os_now();
		stint_ring_wrote(&u->writer.stint, (int64_t)(now - op->impl[1]));
		os_synced_write_ended(&u->os, now);
	}
	os_op_done(&u->os, op, res);
}
