/* storage/io/io_os_splice.c: bytes from a file to a socket through a pipe, which holds pages and not copies of them.
 *
 * Place in the data flow: beside the send of io_os_net.c, whose place in the life of a connection it takes. One pour is one request to
 * the back end at a time: fill the pipe from the file, empty it into the socket, and, where the peer is slow, wait until the socket takes
 * more. The first two run on other threads: those of the kernel (io_uring) or the disk threads (epoll).
 *
 * Invariants:
 *  1. What is filled is emptied before the next fill.
 *  2. A thread of the kernel waits for a slow peer at most SLOW_US; a thousand slow peers are a thousand poll requests.
 *  3. A pipe is used again only where it is empty. */
#include "io_os_impl.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/socket.h>
#include <sys/time.h>
#include <unistd.h>

enum {
	PIPE_BYTES = 256 << 10,    /* a user may have 64 MiB of them; a piece of a blob fits */
	PIPES_KEPT = 8,
	SLOW_US = 10 * 1000,
};

static int pipe_new(struct os_pour *p)
{
	int fds[2];
	if (pipe2(fds, O_CLOEXEC) != 0)
		return -errno;
	p->out = fds[0];
	p->in = fds[1];
	int room = fcntl(p->in, F_SETPIPE_SZ, PIPE_BYTES);
	if (room < 0) /* this user has too many large ones already */
		room = fcntl(p->in, F_GETPIPE_SZ);
	p->room = room > 0 ? (unsigned)room : 4096;
	return 0;
}

static void pipe_free(struct os_pour *p)
{
	(void)close(p->in);
	(void)close(p->out);
	free(p);
}

void os_pour_prepare_socket(int fd)
{
	struct timeval slow = { .tv_usec = SLOW_US }; /* only a splice of the ring looks at it: other sends never wait */
	(void)setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &slow, sizeof slow);
}

int os_pour_new(struct os *os, int file, uint64_t offset, uint64_t len, struct os_pour **out)
{
	ENSURE(len > 0);
	struct os_pour *p = os->pours;
	if (p) {
		os->pours = p->next;
		os->pours_kept--;
	} else {
		p = calloc(1, sizeof *p);
		ENSURE(p != NULL);
		int err = pipe_new(p);
		if (err) {
			free(p);
			return err;
		}
	}
	p->maker = os;
	p->fd = os_file_get(os, file)->fd;
	p->file = file;
	p->step = POUR_FILL;
	p->offset = offset;
	p->left = len;
	p->filled = 0;
	os_file_get(os, file)->in_flight++;
	*out = p;
	return 0;
}

int os_pour_step(struct os_pour *p, int32_t res)
{
	bool again = res == -EINTR || res == -EAGAIN;
	if (res < 0 && !again)
		return res;
	switch (p->step) {
	case POUR_FILL:
		if (res == 0)
			return -EIO; /* the file ends before what was promised */
		if (again)
			break;
		p->offset += (uint64_t)res;
		p->left -= (uint64_t)res;
		p->filled = (unsigned)res;
		p->step = POUR_DRAIN;
		break;
	case POUR_DRAIN:
		if (res == 0)
			return -EPIPE;
		p->filled -= again ? 0 : (unsigned)res;
		if (p->filled == 0 && p->left == 0)
			return 0;
		p->step = p->filled > 0 ? POUR_WAIT : POUR_FILL;
		break;
	case POUR_WAIT:
		p->step = POUR_DRAIN;
		break;
	}
	return 1;
}

void os_pour_free(struct os *os, struct os_pour *p)
{
	if (p->maker != os)
		return;
	struct os_file *f = os_file_get(os, p->file);
	ENSURE(f->in_flight > 0);
	f->in_flight--;
	if (p->filled > 0 || os->pours_kept >= PIPES_KEPT) {
		pipe_free(p);
		return;
	}
	p->next = os->pours;
	os->pours = p;
	os->pours_kept++;
}

void os_pours_free(struct os *os)
{
	while (os->pours) {
		struct os_pour *p = os->pours;
		os->pours = p->next;
		pipe_free(p);
	}
}
