/* storage/io/io_os_lock.c: one process at a time uses a data directory.
 *
 * 1. The lock of a killed process is free at once, but a direct write that it had begun goes on, and could land on what the next one
 *    has confirmed. Such a write keeps its file open. So each file for direct writes bears a mark, a lock that ends with that open file,
 *    and the directory is not taken while there is a mark in it. */
#include "io_os_impl.h"
#include "wire/base/pin.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

enum { MARK_BYTE = 3, MARK_WAIT_MS = 2000, MARK_LOOK_MS = 5 };

/* Where there are no such locks, nobody can pin or mark. */
static void hold(int fd, off_t byte)
{
	struct flock lock = { .l_type = F_RDLCK, .l_start = byte, .l_len = 1 };
	(void)fcntl(fd, F_OFD_SETLK, &lock);
}

/* What another open file holds on that byte; its l_type is F_UNLCK for nothing. */
static struct flock held(int fd, off_t byte)
{
	struct flock lock = { .l_type = F_WRLCK, .l_start = byte, .l_len = 1 };
	return fcntl(fd, F_OFD_GETLK, &lock) == 0 ? lock : (struct flock){ .l_type = F_UNLCK };
}

void os_mark_writer(int fd) { hold(fd, MARK_BYTE); }

static bool is_marked(int fd)
{
	const struct flock lock = held(fd, MARK_BYTE);
	return lock.l_type != F_UNLCK && lock.l_start == MARK_BYTE; /* other programs lock whole files */
}

struct mark_wait { struct os *os; int left_ms; bool marked; };

static void wait_for_writes(void *ctx, const char *name)
{
	struct mark_wait *w = ctx;
	int fd = os_open_below(w->os, name, O_RDONLY | O_NONBLOCK | O_NOFOLLOW | O_CLOEXEC);
	if (fd < 0)
		return;
	for (; w->left_ms > 0 && is_marked(fd); w->left_ms -= MARK_LOOK_MS)
		(void)poll(NULL, 0, MARK_LOOK_MS);
	w->marked = w->marked || is_marked(fd);
	(void)close(fd);
}

static int take(struct os *os, int fd)
{
	struct mark_wait wait = { .os = os, .left_ms = MARK_WAIT_MS };
	int res = flock(fd, LOCK_EX | LOCK_NB) == 0 ? os_list(&os->io, "", wait_for_writes, &wait) : -errno;
	return wait.marked ? -EWOULDBLOCK : res;
}

int os_lock(struct io *io, const char *name)
{
	struct os *os = os_of(io);
	ENSURE(io_name_ok(name));
	int fd = openat(os->dir_fd, name, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0640);
	if (fd < 0)
		return -errno;
	struct stat dir;
	if (geteuid() == 0 && fstat(os->dir_fd, &dir) == 0) /* a check by root must not keep out whose directory it is */
		(void)!fchown(fd, dir.st_uid, dir.st_gid);
	int res = take(os, fd);
	if (res < 0) {
		(void)close(fd);
		return res;
	}
	hold(fd, LOCK_LOOKS);
	int *locks = realloc(os->locks, size_mul(os->lock_count + 1, sizeof *locks));
	ENSURE(locks != NULL);
	os->locks = locks;
	os->locks[os->lock_count++] = fd;
	return 0;
}

bool os_pinned(struct io *io)
{
	const struct os *os = os_of(io);
	for (uint32_t i = 0; i < os->lock_count; i++)
		if (held(os->locks[i], LOCK_PIN).l_type != F_UNLCK)
			return true;
	return false;
}
