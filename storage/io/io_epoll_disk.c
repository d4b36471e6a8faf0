/* storage/io/io_epoll_disk.c: the disk threads of the epoll back end. They make the blocking calls for submitted operations and send_file.
 *
 * Invariants:
 *  1. The loop never waits for the disk here, also not for a page that send_file needs.
 *  2. An operation is one system call, and its result is reported unchanged. A failed sync is never repeated.
 *  3. A thread reads only its job, the op and the pour. The loop leaves those alone, and keeps their descriptors open, until the job is
 *     posted back.
 *  4. Jobs are reused, so nothing is allocated per operation. */
#include "io_epoll_impl.h"

#include <fcntl.h>

#include "io_os_loop.h"

enum { THREADS_PER_LANE = 4 };

struct disk_job {
	struct io_work work;
	struct disk_job *next_idle;
	struct epoll_io *owner;
	uint64_t tag;         /* of the op, or of the connection's send */
	struct os_pour *pour;
	int fd, socket;
	bool synced_write;
	int32_t res;
};

/* ---- on a disk thread ---- */

/* The file of an io_image is a pipe, which has no offsets. */
static ssize_t transfer(const struct io_op *op, int fd)
{
	const size_t len = MIN_OF(op->len, (size_t)OS_TRANSFER_MAX);
	const ssize_t n = op->kind == IO_READ ? pread(fd, op->data, len, (off_t)op->offset) : pwrite(fd, op->data, len, (off_t)op->offset);
	if (n >= 0 || errno != ESPIPE)
		return n;
	return op->kind == IO_READ ? read(fd, op->data, len) : write(fd, op->data, len);
}

static int write_back(const struct io_op *op, int fd)
{
	const unsigned flags = SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER;
	if (sync_file_range(fd, (off_t)op->offset, (off_t)MIN_OF(op->len, (size_t)OS_TRANSFER_MAX), flags) == 0)
		return 0;
	/* Some sandboxes do not have the call. If it exists, the error is the disk's, and a second sync would hide it. */
	const int err = errno;
	if (sync_file_range(-1, 0, 0, 0) != 0 && errno != EBADF)
		return fdatasync(fd);
	errno = err;
	return -1;
}

static void run_op(void *ctx)
{
	struct disk_job *job = ctx;
	const struct io_op *op = os_tag_pointer(job->tag);
	ssize_t n = 0;
	switch (op->kind) {
	case IO_READ:
	case IO_WRITE:
		n = transfer(op, job->fd);
		break;
	case IO_SYNC: /* of the metadata only the size matters, and fdatasync keeps that */
		n = fdatasync(job->fd);
		break;
	case IO_WRITEBACK:
		n = write_back(op, job->fd);
		break;
	case IO_UNLINK:
		n = unlinkat(job->fd, op->data, 0);
		break;
	case IO_SYNC_DIR:
		n = fsync(job->fd);
		break;
	case IO_NOP:
		break;
	}
	job->res = n < 0 ? -errno : (int32_t)n;
}

/* Fills the pipe if it is empty, then empties it as far as the socket allows. The second step does not block. It runs here because
 * splice has no MSG_NOSIGNAL, and these threads block SIGPIPE. */
static void run_splice(void *ctx)
{
	struct disk_job *job = ctx;
	struct os_pour *p = job->pour;
	ssize_t n = 1;
	if (p->step == POUR_FILL) {
		n = splice(job->fd, &(off_t){ (off_t)p->offset }, p->in, NULL, MIN_OF((uint64_t)p->room, p->left), 0);
		if (n > 0)
			(void)os_pour_step(p, (int32_t)n);
	}
	if (n > 0)
		n = splice(p->out, NULL, job->socket, NULL, p->filled, SPLICE_F_NONBLOCK | (p->left > 0 ? SPLICE_F_MORE : 0));
	job->res = n < 0 ? -errno : (int32_t)n;
}

/* ---- in the loop ---- */

static void job_done(void *ctx)
{
	struct disk_job *job = ctx;
	struct epoll_io *e = job->owner;
	job->next_idle = e->idle_jobs;
	e->idle_jobs = job;
	if (job->synced_write)
		os_synced_write_ended(&e->os, os_now());
	if (job->pour)
		os_on_send(&e->os, job->tag, job->res);
	else
		os_op_done(&e->os, os_tag_pointer(job->tag), job->res);
}

static void job_start(struct epoll_io *e, enum disk_lane lane, struct disk_job what)
{
	struct disk_job *job = e->idle_jobs ? e->idle_jobs : calloc(1, sizeof *job);
	ENSURE(job != NULL);
	e->idle_jobs = job->next_idle;
	*job = what;
	job->owner = e;
	job->work = (struct io_work){ .run = job->pour ? run_splice : run_op, .done = job_done, .ctx = job };
	os_worker_give(e->lanes[lane], &job->work);
}

void epoll_submit(struct io *io, struct io_op *op)
{
	struct os *os = os_of(io);
	const int fd = os_op_begin(os, op);
	if (op->kind == IO_NOP || fd < 0) {
		epoll_complete(epoll_of(os), os_tag(op, OS_TAG_OP), 0);
		return;
	}
	const bool synced_write = op->kind == IO_WRITE && os_file_get(os, op->file)->synced;
	if (synced_write)
		os_spin_for_write(os, op, os_now());
	job_start(epoll_of(os), synced_write ? LANE_SYNCED_WRITE : op->kind == IO_READ ? LANE_READ : LANE_OTHER,
		  (struct disk_job){ .tag = os_tag(op, OS_TAG_OP), .fd = fd, .synced_write = synced_write });
}

void epoll_splice(struct epoll_io *e, uint32_t slot, struct os_conn *c)
{
	const int fd = c->pour->fd;
	job_start(e, LANE_READ, (struct disk_job){ .tag = os_conn_tag(slot, c, OS_TAG_SEND), .pour = c->pour, .fd = fd, .socket = c->fd });
}

void epoll_disk_open(struct epoll_io *e)
{
	for (size_t i = 0; i < LANES; i++)
		e->lanes[i] = os_disk_pool_new(&e->os, THREADS_PER_LANE);
}

void epoll_disk_confined(struct os *os)
{
	for (size_t i = 0; i < LANES; i++)
		os_worker_stop_threads(epoll_of(os)->lanes[i]);
}

void epoll_disk_close(struct epoll_io *e)
{
	for (size_t i = 0; i < LANES; i++)
		os_worker_free(e->lanes[i]);
	while (e->idle_jobs) {
		struct disk_job *job = e->idle_jobs;
		e->idle_jobs = job->next_idle;
		free(job);
	}
}
