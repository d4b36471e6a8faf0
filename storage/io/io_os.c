/* storage/io/io_os.c: the struct io of the operating system: the choice of its back end, waking, time and randomness.
 *
 * Invariants:
 *  1. Callbacks run only inside reap, and reap is not entered twice.
 *  2. The back end is chosen once, before any file or socket is used. A back end that fails to open leaves nothing behind. */
#include "io_os_impl.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/eventfd.h>
#include <sys/random.h>
#include <time.h>
#include <unistd.h>

static uint64_t clock_ns(clockid_t id)
{
	struct timespec t;
	ENSURE(clock_gettime(id, &t) == 0);
	return (uint64_t)t.tv_sec * 1000000000u + (uint64_t)t.tv_nsec;
}

/* CLOCK_MONOTONIC stops while the machine is suspended, so a leader would wake up with its lease. The timeouts of both back ends are
 * relative: a suspend makes them late, never early. */
uint64_t os_now(void) { return clock_ns(CLOCK_BOOTTIME); }

static uint64_t now_ns(struct io *io)
{
	(void)io;
	return os_now();
}

static uint64_t wall_ms(struct io *io)
{
	(void)io;
	return clock_ns(CLOCK_REALTIME) / 1000000u;
}

static void random_bytes(struct io *io, void *out, size_t len)
{
	(void)io;
	for (size_t done = 0; done < len;) {
		ssize_t n = getrandom((char *)out + done, len - done, 0);
		ENSURE(n > 0 || (n < 0 && errno == EINTR));
		done += n > 0 ? (size_t)n : 0;
	}
}

static void wake(struct io *io)
{
	int saved = errno; /* a signal handler must leave it alone */
	uint64_t one = 1;
	/* It fails only when the counter is full, and then the wake-up is due anyway. */
	ssize_t n = write(os_of(io)->wake_fd, &one, sizeof one);
	(void)n;
	errno = saved;
}

static void post(struct io *io, struct io_post *p)
{
	if (io_posts_add(&os_of(io)->posts, p))
		wake(io);
}

static void free_io(struct io *io)
{
	struct os *os = os_of(io);
	ENSURE(os->ops_in_flight == 0);
	os_worker_free(os->worker);
	os->worker = NULL;
	while (io_posts_run(&os->posts) > 0)
		;
	os_net_free(os);
	os_pours_free(os);
	os->driver->close(os);
	(void)close(os->wake_fd);
	os_files_free(os);
	free(os);
}

static struct io_vtable vtable_with(const struct os_driver *driver)
{
	return (struct io_vtable){
		.reap = driver->reap, .submit = driver->submit, .push = driver->push,
		.now_ns = now_ns, .wall_ms = wall_ms, .random = random_bytes,
		.open = os_open, .close = os_close, .size = os_size, .allocate = os_allocate, .truncate = os_truncate,
		.rename = os_rename, .unlink = os_unlink, .sync_dir = os_sync_dir, .mkdir = os_mkdir, .size_of = os_size_of,
		.list = os_list, .free_bytes = os_free_bytes, .lock = os_lock, .pinned = os_pinned,
		.listen = os_listen, .stop_listening = os_stop_listening, .listen_links = os_listen_links, .dial = os_dial,
		.send = os_send, .send_file = os_send_file, .pause = os_pause, .close_conn = os_close_conn, .peer_uid = os_peer_uid,
		.set_costly = os_set_costly, .limit_reads = os_limit_reads,
		.work = os_work, .image = os_image, .image_cancel = os_image_cancel, .wake = wake, .post = post, .free = free_io,
	};
}

static int open_backend(const struct io_os_config *config, int wake_fd, struct os **out, char text[256])
{
	const struct os_driver *driver = config->backend == IO_BACKEND_EPOLL ? epoll_driver() : uring_driver();
	char cause[256], reason[256];
	(void)snprintf(reason, sizeof reason, "%s", config->backend == IO_BACKEND_AUTO ? "the default" : "set by io_backend");
	int err = driver->open(config, wake_fd, out, cause);
	const int fallback_errno = config->backend == IO_BACKEND_AUTO ? -err : 0;
	if (fallback_errno) {
		(void)snprintf(reason, sizeof reason, "io_uring is not available: %.220s", cause);
		driver = epoll_driver();
		err = driver->open(config, wake_fd, out, cause);
	}
	if (err) {
		(void)snprintf(text, 256, "%s is not available: %.180s%s", driver->name, cause,
			       config->backend == IO_BACKEND_URING && config->dir ? "; set io_backend to auto or epoll" : "");
		return err;
	}
	struct os *os = *out;
	os->driver = driver;
	os->vtable = vtable_with(driver);
	memcpy(os->reason, reason, strlen(reason) + 1);
	os->io = (struct io){ .v = &os->vtable, .backend = { driver->name, os->reason, config->backend != IO_BACKEND_AUTO, fallback_errno, 0 } };
	return 0;
}

int os_open_sockets(const struct io_os_config *config, struct io **out, char text[256])
{
	const uint32_t buffers = config->recv_buffers;
	struct os *os = NULL;
	ENSURE(out != NULL);
	text[0] = '\0';
	if (buffers == 0 || buffers > 32768 || (buffers & (buffers - 1)) != 0 || config->recv_buffer_bytes == 0) {
		(void)snprintf(text, 256, "invalid receive buffers: %u of %u bytes", buffers, config->recv_buffer_bytes);
		return -EINVAL;
	}
	const int wake_fd = eventfd(0, EFD_CLOEXEC), err = wake_fd < 0 ? -errno : open_backend(config, wake_fd, &os, text);
	if (err) {
		if (wake_fd < 0)
			(void)snprintf(text, 256, "eventfd: %s", strerror(-err));
		else
			(void)close(wake_fd);
		return err;
	}
	os->config = *config;
	os->wake_fd = wake_fd;
	os->dir_fd = os->spare_fd = -1;
	os_net_init(os, config->conns_max);
	*out = &os->io;
	return 0;
}

int io_os_open(const struct io_os_config *config, struct io **out, char text[256])
{
	const int dir_fd = open(config->dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (dir_fd < 0) {
		const int err = -errno;
		(void)snprintf(text, 256, "data directory %s: %s", config->dir, strerror(-err));
		return err;
	}
	const int err = os_open_sockets(config, out, text);
	if (err) {
		(void)close(dir_fd);
		return err;
	}
	os_of(*out)->dir_fd = dir_fd;
	os_reserve_fill(os_of(*out));
	return 0;
}

void io_os_confined(struct io *io)
{
	struct os *os = os_of(io);
	os_worker_stop_threads(os->worker);
	os->driver->confined(os);
}
