/* storage/io/io_os_image.c: pictures of memory in the real io: a second process that sees it as it was.
 *
 * Place in the data flow: beside the loop. fork -> the child makes the bytes and pours them into a pipe -> the loop reads them from there.
 *
 * Invariants:
 *  1. The child has one descriptor and standard error: it holds no lock, no connection and no file of ours, whatever becomes of us.
 *  2. Only a picture that is whole, by the size that comes first and by the end that comes last, is one.
 *  3. The child goes when we go, at the latest after IMAGE_SECONDS. */
#include "io_os_impl.h"
#include "wire/base/libc.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

enum { PIPE_BYTES = 1 << 20, PIECE_BYTES = 256 << 10, IMAGE_SECONDS = 900, HUGE_FROM = 32 << 20 };

struct os_image {
	struct os *os;
	struct io_image *image;
	struct io_op op;
	struct io_post post;
	pid_t child;
	int file;
	uint64_t size;   /* what comes, once `headed` */
	size_t got;
	bool headed;
};

/* madvise rounds lengths up to whole pages, which have 4, 16 or 64 KiB depending on the kernel. */
static size_t page_bytes(void)
{
	return (size_t)sysconf(_SC_PAGESIZE);
}

/* ---- the child ---- */

/* What has been poured is given back: the reader has it now. */
static bool pour(int fd, const uint8_t *data, size_t len)
{
	const size_t page = page_bytes();
	uintptr_t kept = align_up((uintptr_t)data, page);
	for (size_t done = 0; done < len;) {
		ssize_t n = write(fd, data + done, MIN_OF(len - done, (size_t)PIPE_BYTES));
		if (n <= 0)
			return false;
		done += (size_t)n;
		uintptr_t end = ((uintptr_t)data + done) / page * page;
		if (end > kept && len > PIPE_BYTES) {
			(void)madvise((void *)kept, end - kept, MADV_DONTNEED);
			kept = end;
		}
	}
	return true;
}

__attribute__((noreturn)) static void be_child(const struct io_image *image, int fd, pid_t parent)
{
	struct buf bytes = { NULL, 0, 0 };
	sigset_t others;
	(void)prctl(PR_SET_PDEATHSIG, SIGKILL);
	if (getppid() != parent || dup2(fd, STDERR_FILENO + 1) < 0 || !close_from(STDERR_FILENO + 2))
		_exit(1);
	(void)close(STDIN_FILENO);
	(void)close(STDOUT_FILENO);
	/* What is sent to all of a service's processes is for the one that serves. */
	(void)sigfillset(&others);
	(void)sigdelset(&others, SIGALRM);
	(void)sigprocmask(SIG_SETMASK, &others, NULL);
	(void)signal(SIGALRM, SIG_DFL);
	(void)alarm(IMAGE_SECONDS);
	image->make(image->ctx, &bytes);
	uint64_t size = bytes.len;
	bool good = pour(STDERR_FILENO + 1, (const uint8_t *)&size, sizeof size) && pour(STDERR_FILENO + 1, bytes.data, bytes.len);
	_exit(good ? 0 : 1);
}

/* ---- the loop ---- */

static void over(struct os_image *x, int res)
{
	struct io_image *image = x->image;
	os_close(&x->os->io, x->file); /* a child that still pours gets an error */
	if (res != 0) {
		(void)kill(x->child, SIGKILL);
		buf_free(&image->bytes);
	}
	while (waitpid(x->child, NULL, 0) < 0 && errno == EINTR)
		;
	free(x);
	image->res = res;
	image->done(image->ctx);
}

static void read_on(struct os_image *x);

static void was_read(struct io_op *op, int64_t res)
{
	struct os_image *x = op->ctx;
	if (res < 0 || (res == 0 && (!x->headed || x->got < x->size))) {
		over(x, res < 0 ? (int)res : -ECHILD);
		return;
	}
	if (res == 0) {
		over(x, 0);
		return;
	}
	x->got += (size_t)res;
	if (!x->headed && x->got == sizeof x->size) {
		struct buf *bytes = &x->image->bytes;
		x->headed = true;
		x->got = 0;
		bytes->data = malloc(size_add(x->size, 1));
		bytes->cap = bytes->data ? x->size + 1 : 0;
		if (!bytes->data) {
			over(x, -ENOMEM);
			return;
		}
		size_t page = page_bytes(), skip = align_up((uintptr_t)bytes->data, page) - (uintptr_t)bytes->data;
		if (x->size > HUGE_FROM) /* fewer faults, and it is freed in no time */
			(void)madvise(bytes->data + skip, (x->size - skip) / page * page, MADV_HUGEPAGE);
	}
	if (x->headed)
		x->image->bytes.len = x->got;
	read_on(x);
}

/* One byte more than there should be is asked for: so the end is seen. */
static void read_on(struct os_image *x)
{
	uint8_t *to = x->headed ? x->image->bytes.data : (uint8_t *)&x->size;
	size_t room = x->headed ? x->size + 1 : sizeof x->size;
	ENSURE(x->got < room);
	x->op = (struct io_op){ .kind = IO_READ, .file = x->file, .data = to + x->got, .len = MIN_OF(room - x->got, (size_t)PIECE_BYTES),
				.done = was_read, .ctx = x };
	io_submit(&x->os->io, &x->op);
}

/* No second process is to be had: slower, but it goes on. */
static void made_here(struct io_post *post)
{
	struct os_image *x = CONTAINER_OF(post, struct os_image, post);
	struct io_image *image = x->image;
	free(x);
	image->done(image->ctx);
}

static int begin(struct os_image *x)
{
	int ends[2];
	if (pipe2(ends, O_CLOEXEC) != 0)
		return -errno;
	(void)fcntl(ends[0], F_SETPIPE_SZ, PIPE_BYTES);
	pid_t parent = getpid();
	x->child = fork();
	if (x->child == 0)
		be_child(x->image, ends[1], parent);
	int err = x->child < 0 ? -errno : 0;
	(void)close(ends[1]);
	if (err)
		(void)close(ends[0]);
	else
		x->file = os_file_new(x->os, ends[0]);
	return err;
}

void os_image(struct io *io, struct io_image *image)
{
	struct os_image *x = calloc(1, sizeof *x);
	ENSURE(x != NULL);
	*x = (struct os_image){ .os = os_of(io), .image = image };
	image->bytes = (struct buf){ NULL, 0, 0 };
	image->res = 0;
	image->work.impl = x;
	image->held = begin(x);
	if (image->held == 0) {
		read_on(x);
		return;
	}
	image->make(image->ctx, &image->bytes);
	x->post.fn = made_here;
	io->v->post(io, &x->post);
}

void os_image_cancel(struct io *io, struct io_image *image)
{
	const struct os_image *x = image->work.impl;
	(void)io;
	if (image->held == 0)
		(void)kill(x->child, SIGKILL); /* its pipe closes, which completes the read */
}
