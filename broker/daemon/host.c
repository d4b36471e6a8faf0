/* broker/daemon/host.c: the kernel calls of the process itself: its directory, limits, supervisor and cost.
 *
 * In the flow: beside it, at start and stop and when somebody asks for statistics. Disk, network, time and
 * randomness of the broker's work go through struct io; nothing here may be used for them. */
#include "host.h"

#include <errno.h>
#include <fcntl.h>
#include <stddef.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
#ifndef STATX_BTIME /* musl before 1.2.5 */
#include <linux/stat.h>
#endif

void host_standard_streams(void)
{
	int fd;
	do
		fd = open("/dev/null", O_RDWR);
	while (fd >= 0 && fd <= STDERR_FILENO);
	if (fd > STDERR_FILENO)
		(void)close(fd);
}

static bool has_file(const char *dir, const char *name)
{
	char path[LIMIT_TEXT_BYTES + 16];
	(void)snprintf(path, sizeof path, "%s/%s", dir, name);
	return access(path, F_OK) == 0;
}

enum err host_make_dir(const char *dir, char text[256])
{
	struct stat st;
	if (has_file(dir, "data/identity") && !has_file(dir, "identity")) { /* the layout of `hillock up` and of the container image */
		(void)snprintf(text, 256, "data directory %.80s has no store, but its subdirectory data has one: use --data %.80s/data", dir, dir);
		return ERR_INVALID_INPUT;
	}
	if (mkdir(dir, 0700) == 0)
		return ERR_OK;
	int why = errno;
	if (why == EEXIST && stat(dir, &st) == 0) {
		if (S_ISDIR(st.st_mode))
			return ERR_OK;
		why = ENOTDIR;
	}
	(void)snprintf(text, 256, "data directory %.180s: %s", dir, strerror(why));
	return why == ENOSPC || why == EDQUOT ? ERR_DISK_FULL : ERR_IO;
}

enum { STAMP_BYTES = 48 };

/* A file system without creation times gives every file the same stamp. */
static void stamp_of(int file, char out[STAMP_BYTES])
{
	struct statx st;
	bool known = syscall(SYS_statx, file, "", AT_EMPTY_PATH, STATX_BTIME, &st) == 0 && st.stx_mask & STATX_BTIME;
	(void)snprintf(out, STAMP_BYTES, "created %lld.%09u\n", known ? (long long)st.stx_btime.tv_sec : 0, known ? st.stx_btime.tv_nsec : 0);
}

static int open_in(const char *dir, const char *name, int flags)
{
	char path[LIMIT_TEXT_BYTES + 16];
	(void)snprintf(path, sizeof path, "%s/%s", dir, name);
	return open(path, flags | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, 0640);
}

/* Replaces the content of "lock", durably. With `text` NULL it writes the file's own stamp. */
static void lock_write(const char *dir, int flags, const char *text)
{
	char own[STAMP_BYTES];
	int file = open_in(dir, "lock", O_WRONLY | O_CREAT | flags);
	if (file < 0)
		return;
	stamp_of(file, own);
	text = text ? text : own;
	if (write(file, text, strlen(text)) > 0)
		(void)fsync(file);
	(void)close(file);
}

enum host_stamp host_stamp_read(const char *dir)
{
	char own[STAMP_BYTES], found[STAMP_BYTES] = "";
	int file = open_in(dir, "lock", O_RDONLY);
	if (file < 0) {
		int identity = errno == ENOENT ? open_in(dir, "identity", O_PATH) : -1;
		if (identity < 0)
			return STAMP_NONE;
		(void)close(identity);
		lock_write(dir, O_EXCL, "copy\n");
		return STAMP_COPY;
	}
	stamp_of(file, own);
	ssize_t len = read(file, found, sizeof found - 1);
	(void)close(file);
	return len <= 0 ? STAMP_NONE : strcmp(found, own) == 0 ? STAMP_OWN : STAMP_COPY;
}

void host_stamp_write(const char *dir)
{
	lock_write(dir, O_TRUNC, NULL);
}

bool host_is_missing(const char *path)
{
	return access(path, F_OK) != 0 && errno == ENOENT;
}

bool host_others_read(const char *path)
{
	struct stat st;
	if (stat(path, &st) != 0)
		return false;
	bool needs_group = st.st_uid == 0 && geteuid() != 0;
	return (st.st_mode & (needs_group ? S_IROTH : S_IRGRP | S_IROTH)) != 0;
}

int host_look_dir(const char *dir)
{
	struct stat st;
	if (stat(dir, &st) != 0)
		return errno;
	if (!S_ISDIR(st.st_mode))
		return ENOTDIR;
	return faccessat(AT_FDCWD, dir, R_OK | W_OK | X_OK, AT_EACCESS) == 0 ? 0 : errno;
}

bool host_which_dir(const char *dir, struct host_dir *out)
{
	struct stat st;
	bool found = stat(dir, &st) == 0;
	*out = found ? (struct host_dir){ st.st_dev, st.st_ino } : (struct host_dir){ 0, 0 };
	return found || errno == ENOENT || errno == ENOTDIR;
}

uint64_t host_disk_bytes(const char *dir)
{
	struct statvfs st;
	return statvfs(dir, &st) == 0 ? (uint64_t)st.f_blocks * st.f_frsize : 0;
}

uint64_t host_memory_bytes(void)
{
	const long pages = sysconf(_SC_PHYS_PAGES);
	return pages > 0 ? (uint64_t)pages * (uint64_t)sysconf(_SC_PAGESIZE) : 0;
}

uint64_t host_files_max(void)
{
	struct rlimit limit;
	return getrlimit(RLIMIT_NOFILE, &limit) == 0 ? limit.rlim_max : 0;
}

/* NULL = read, else why not. */
static const char *read_all(int fd, size_t max, struct buf *out)
{
	struct stat st;
	if (fd < 0 || fstat(fd, &st) != 0)
		return strerror(errno);
	if (!S_ISREG(st.st_mode))
		return "not a regular file";
	if ((uint64_t)st.st_size > max)
		return "too large";
	size_t size = (size_t)st.st_size, done = 0;
	uint8_t *at = buf_extend(out, size);
	while (done < size) {
		ssize_t got = read(fd, at + done, size - done);
		if (got < 0 && errno == EINTR)
			continue;
		if (got <= 0)
			return got < 0 ? strerror(errno) : "changed while it was read";
		done += (size_t)got;
	}
	return NULL;
}

enum err host_read_file(const char *path, size_t max, struct buf *out, char text[256])
{
	int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	const char *why = read_all(fd, max, out);
	if (why)
		(void)snprintf(text, 256, "%.180s: %s", path, why);
	if (fd >= 0)
		(void)close(fd);
	return why ? ERR_IO : ERR_OK;
}

uint64_t host_raise_files(uint64_t files)
{
	struct rlimit limit;
	if (getrlimit(RLIMIT_NOFILE, &limit) != 0)
		return 0;
	if (limit.rlim_cur < files) {
		struct rlimit want = limit;
		want.rlim_cur = files;
		/* Root may also raise the hard limit; where that is refused, take what there is. */
		want.rlim_max = MAX_OF(limit.rlim_max, (rlim_t)files);
		if (setrlimit(RLIMIT_NOFILE, &want) != 0) {
			want.rlim_max = limit.rlim_max;
			want.rlim_cur = MIN_OF((rlim_t)files, limit.rlim_max);
			(void)setrlimit(RLIMIT_NOFILE, &want);
		}
		if (getrlimit(RLIMIT_NOFILE, &limit) != 0)
			return 0;
	}
	return limit.rlim_cur;
}

void host_notify(const char *state)
{
	const char *path = getenv("NOTIFY_SOCKET");
	struct sockaddr_un to = { .sun_family = AF_UNIX };
	if (!path || (path[0] != '/' && path[0] != '@') || strlen(path) >= sizeof to.sun_path)
		return;
	memcpy(to.sun_path, path, strlen(path));
	if (path[0] == '@') /* an abstract socket */
		to.sun_path[0] = '\0';
	int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
	if (fd < 0)
		return;
	socklen_t len = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + strlen(path));
	(void)!sendto(fd, state, strlen(state), MSG_NOSIGNAL, (const struct sockaddr *)&to, len);
	(void)close(fd);
}

const char *host_home(void)
{
	const char *home = getenv("HOME");
	return home && home[0] == '/' ? home : NULL;
}

const char *host_variable(const char *name)
{
	const char *value = getenv(name);
	return value && value[0] ? value : NULL;
}

void host_name(char out[HOST_NAME_BYTES])
{
	if (gethostname(out, HOST_NAME_BYTES) != 0)
		out[0] = '\0';
}

void host_sleep_ms(uint32_t ms)
{
	(void)nanosleep(&(struct timespec){ .tv_sec = ms / 1000, .tv_nsec = ms % 1000 * 1000000L }, NULL);
}

void host_reap_orphans(void)
{
	while (getpid() == 1 && waitpid(-1, NULL, WNOHANG) > 0)
		continue;
}

bool host_supervised(void)
{
	return getenv("NOTIFY_SOCKET") != NULL;
}

bool host_share_socket(const char *path)
{
	return chmod(path, 0666) == 0;
}

void host_say(const char *text, size_t len)
{
	while (len > 0) {
		ssize_t done = write(STDERR_FILENO, text, len);
		if (done < 0 && errno == EINTR)
			continue;
		if (done <= 0)
			return;
		text += done;
		len -= (size_t)done;
	}
}

uint64_t host_wall_ms(void)
{
	struct timespec now;
	ENSURE(clock_gettime(CLOCK_REALTIME, &now) == 0);
	return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

static double seconds_of(struct timeval t)
{
	return (double)t.tv_sec + (double)t.tv_usec / 1e6;
}

int host_open_statm(void)
{
	return open("/proc/self/statm", O_RDONLY | O_CLOEXEC);
}

void host_get_cost(int statm, struct host_cost *out)
{
	*out = (struct host_cost){ .cpu_seconds = 0 };
	struct rusage usage;
	if (getrusage(RUSAGE_SELF, &usage) == 0)
		out->cpu_seconds = seconds_of(usage.ru_utime) + seconds_of(usage.ru_stime);
	if (getrusage(RUSAGE_CHILDREN, &usage) == 0) /* child processes write the large checkpoints */
		out->cpu_seconds += seconds_of(usage.ru_utime) + seconds_of(usage.ru_stime);
	if (getrusage(RUSAGE_THREAD, &usage) == 0)
		out->thread_seconds = seconds_of(usage.ru_utime) + seconds_of(usage.ru_stime);
	char text[128];
	unsigned long long pages;
	ssize_t len = statm < 0 ? -1 : pread(statm, text, sizeof text - 1, 0);
	if (len <= 0)
		return;
	text[len] = '\0';
	long page = sysconf(_SC_PAGESIZE);
	if (page > 0 && sscanf(text, "%*s %llu", &pages) == 1)
		out->resident_bytes = (uint64_t)pages * (uint64_t)page;
}
