/* tools/cmd/output/outlet.c: standard output that never makes a program wait. In the flow: printf -> OUTLET -> a pipe that may be full.
 *
 * A pipe that can be written takes PIPE_BUF bytes without waiting, and promises nothing beyond. */
#include "outlet.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <unistd.h>

static FILE *diverted; /* between outlet_begin and outlet_end */

FILE *outlet_stream(void)
{
	return diverted ? diverted : stdout;
}

void outlet_guard(void)
{
	for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++)
		if (fcntl(fd, F_GETFD) < 0 && open("/dev/null", fd == STDIN_FILENO ? O_WRONLY : O_RDONLY) != fd)
			_exit(1); /* there is nobody to tell */
}

static ssize_t take(void *ctx, const char *data, size_t size)
{
	struct outlet *o = ctx;
	if (!o->error)
		buf_append(&o->waiting, data, size);
	return (ssize_t)size;
}

void outlet_begin(struct outlet *o)
{
	(void)fflush(stdout);
	*o = (struct outlet){ .fd = STDOUT_FILENO };
	diverted = fopencookie(o, "w", (cookie_io_functions_t){ .write = take });
	ENSURE(diverted != NULL);
}

struct pollfd outlet_poll(const struct outlet *o)
{
	return (struct pollfd){ .fd = o->error ? -1 : o->fd, .events = outlet_waiting(o) > 0 ? POLLOUT : 0 };
}

static void failed(struct outlet *o, int error)
{
	o->error = error;
	o->from = o->waiting.len;
}

void outlet_write(struct outlet *o)
{
	struct pollfd fd = outlet_poll(o);
	while (!o->error && poll(&fd, 1, 0) > 0) {
		size_t size = MIN_OF(outlet_waiting(o), (size_t)PIPE_BUF);
		ssize_t written = size > 0 ? write(o->fd, o->waiting.data + o->from, size) : 0;
		if (size == 0)
			failed(o, EPIPE); /* there is nothing to write, so that this is an end */
		else if (written < 0 && errno != EINTR && errno != EAGAIN)
			failed(o, errno);
		o->from += written > 0 ? (size_t)written : 0;
		fd = outlet_poll(o);
	}
	if (o->from >= o->waiting.len / 2) { /* moved when half of it is gone, not after each write */
		buf_consume(&o->waiting, o->from);
		o->from = 0;
	}
}

void outlet_end(struct outlet *o)
{
	(void)fclose(diverted); /* what it has buffered goes to `waiting` */
	diverted = NULL;
	outlet_drain(o);
}

void outlet_drain(struct outlet *o)
{
	for (; outlet_waiting(o) > 0; outlet_write(o)) {
		struct pollfd fd = outlet_poll(o);
		(void)poll(&fd, 1, -1);
	}
	buf_free(&o->waiting);
}
