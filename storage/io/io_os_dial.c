/* storage/io/io_os_dial.c: dialling another broker. Each dial has a thread: names can take long, and the loop may not wait. */
#include "io_os_impl.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <unistd.h>

struct dial {
	struct io_work work;
	struct os *os;
	struct os_worker *worker;
	void *ctx;
	int fd; /* or -errno */
	char address[];
};

static int connect_to(const struct addrinfo *a)
{
	const struct timeval second = { .tv_sec = 1 }, none = { 0 };
	const int on = 1;
	int fd = socket(a->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (fd < 0)
		return -errno;
	(void)setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &second, sizeof second);
	if (connect(fd, a->ai_addr, a->ai_addrlen) != 0) {
		int res = errno == EINPROGRESS ? -ETIMEDOUT : -errno;
		(void)close(fd);
		return res;
	}
	(void)setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &none, sizeof none);
	(void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
	return fd;
}

static void run(void *ctx)
{
	struct dial *d = ctx;
	struct addrinfo *found = NULL;
	d->fd = os_resolve(d->address, 0, &found);
	if (d->fd < 0)
		return;
	d->fd = -ECONNREFUSED; /* only where every address says so */
	for (const struct addrinfo *a = found; a && d->fd < 0; a = a->ai_next) {
		int fd = connect_to(a);
		d->fd = fd == -ECONNREFUSED ? d->fd : fd;
	}
	freeaddrinfo(found);
}

static void done(void *ctx)
{
	struct dial *d = ctx;
	os_worker_free(d->worker);
	os_conn_dialled(d->os, d->fd, d->ctx);
	free(d);
}

void os_dial(struct io *io, const char *url, void *ctx)
{
	const char *address = url + strnlen(url, strlen("tcp://"));
	struct dial *d = malloc(sizeof *d + strlen(address) + 1);
	ENSURE(d != NULL);
	*d = (struct dial){ .work = { .run = run, .done = done, .ctx = d }, .os = os_of(io), .ctx = ctx };
	memcpy(d->address, address, strlen(address) + 1);
	d->worker = os_worker_new(d->os);
	os_worker_give(d->worker, &d->work);
}
