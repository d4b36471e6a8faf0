/* storage/io/io_os.h: opens the struct io that runs on the operating system, with io_uring or epoll as its back end (docs/adr/0030). */
#pragma once

#include "io.h"

enum io_backend {
	IO_BACKEND_AUTO, /* io_uring, or epoll if the ring cannot be set up for any reason */
	IO_BACKEND_URING,
	IO_BACKEND_EPOLL,
};

struct io_os_config {
	const char *dir;            /* data directory; created by the caller. NULL only in the copy of an I/O thread */
	enum io_backend backend;
	uint32_t conns_max;         /* slots for connections */
	uint32_t recv_buffers;      /* a power of two. epoll has one buffer, and uses this number to bound the reads of one reap */
	uint32_t recv_buffer_bytes;
	uint32_t spin_us;           /* how long reap polls for the next message before it sleeps; 0 = never */
	uint32_t socket_bytes;      /* bounds what the kernel buffers for each accepted TCP client, in each direction; 0 = it decides */
};

/* Returns 0 and sets *out, or returns -errno with a message in `text`. io.backend describes the choice. */
int io_os_open(const struct io_os_config *config, struct io **out, char text[256]) MUST_CHECK;

/* Call once, right after the process has entered its sandbox. Landlock confines only threads that start later, so this replaces the
 * disk threads that already run. With io_uring it allows the thread for slow synced writes (docs/adr/0016). */
void io_os_confined(struct io *io);

enum { IO_THREAD_FILES = 2, IO_THREAD_BYTES = 2 << 20 }; /* what each I/O thread needs, apart from its share of the receive buffers */

/* Starts `count` I/O threads (docs/adr/0071), which serve the connections of io.net that are accepted from now on. The caller's thread
 * still serves up to `local_max` connections without TLS, and runs all callbacks. Call it at most once, inside the sandbox.
 * Returns how many threads run. If that is less than `count`, `text` has the cause. */
uint32_t io_os_start_threads(struct io *io, uint32_t count, uint32_t local_max, char text[256]) MUST_CHECK;

/* From now on `everywhere` is asked about the URL of each new TCP listener. If it returns true, the io listens on that port of all IPv4
 * and IPv6 addresses instead of the address of the URL's host. */
void io_os_widen_listeners(struct io *io, bool (*everywhere)(void *ctx, const char *url), void *ctx);
