/* storage/io/io_os_file.c: the data directory of the real io: cold calls that block for one metadata
 * operation. The back ends have those that do not.
 *
 * Invariants:
 *  1. Names are names below one directory descriptor (io_name_ok); no other path leaves these files.
 *  2. A file with ops in flight is not closed.
 *  3. Connections cannot take the last descriptors: some are held back for files, and taken back when files close.
 *  4. The size of an IO_DSYNC file that has lost its last name is -ESTALE: writes to it are not durable any more. */
#include "io_os_impl.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

struct os_file *os_file_get(struct os *os, int file)
{
	ENSURE(file >= 0 && (uint32_t)file < os->file_count);
	ENSURE(os->files[file].fd >= 0);
	return &os->files[file];
}

int os_file_new(struct os *os, int fd)
{
	for (uint32_t i = 0; i < os->file_count; i++) {
		if (os->files[i].fd < 0) {
			os->files[i] = (struct os_file){ .fd = fd };
			return (int)i;
		}
	}
	uint32_t count = os->file_count ? os->file_count * 2 : 16;
	os->files = realloc(os->files, size_mul(count, sizeof *os->files));
	ENSURE(os->files != NULL);
	for (uint32_t i = os->file_count; i < count; i++)
		os->files[i] = (struct os_file){ .fd = -1 };
	uint32_t id = os->file_count;
	os->file_count = count;
	os->files[id].fd = fd;
	return (int)id;
}

void os_reserve_fill(struct os *os)
{
	while (os->reserve_count < OS_RESERVE) {
		int fd = fcntl(os->dir_fd, F_DUPFD_CLOEXEC, 0);
		if (fd < 0)
			return;
		os->reserve[os->reserve_count++] = fd;
	}
}

int os_open_below(struct os *os, const char *name, int how)
{
	int fd = openat(os->dir_fd, name, how, 0640);
	while (fd < 0 && (errno == EMFILE || errno == ENFILE) && os->reserve_count > 0) { /* another thread may take one first */
		(void)close(os->reserve[--os->reserve_count]);
		fd = openat(os->dir_fd, name, how, 0640);
	}
	return fd;
}

int os_open(struct io *io, const char *name, unsigned flags)
{
	struct os *os = os_of(io);
	ENSURE(io_name_ok(name));
	int how = O_CLOEXEC | O_NOFOLLOW | (flags & IO_READONLY ? O_RDONLY : O_RDWR);
	how |= flags & IO_CREATE ? O_CREAT | O_EXCL : 0;
	how |= flags & IO_DSYNC ? O_DSYNC : 0;
	int direct = flags & IO_DIRECT ? O_DIRECT : 0;
	int fd = os_open_below(os, name, how | direct);
	if (fd < 0 && errno == EINVAL && direct) {
		/* tmpfs and some others have no O_DIRECT. The failed call may have created the file already. */
		fd = os_open_below(os, name, how & ~O_EXCL);
	}
	if (fd < 0)
		return -errno;
	struct stat st;
	if (flags & IO_SOLE && (fstat(fd, &st) != 0 || st.st_nlink != 1)) {
		(void)close(fd);
		return -EMLINK;
	}
	if (direct && !(flags & IO_READONLY))
		os_mark_writer(fd);
	int file = os_file_new(os, fd);
	os->files[file].synced = flags & IO_DSYNC;
	return file;
}

void os_close(struct io *io, int file)
{
	struct os *os = os_of(io);
	struct os_file *f = os_file_get(os, file);
	ENSURE(f->in_flight == 0);
	(void)close(f->fd); /* what matters was synced, and its error seen, before */
	f->fd = -1;
	os_reserve_fill(os);
}

int64_t os_size(struct io *io, int file)
{
	struct stat st;
	const struct os_file *f = os_file_get(os_of(io), file);
	if (fstat(f->fd, &st) != 0)
		return -errno;
	return f->synced && st.st_nlink == 0 ? -ESTALE : (int64_t)st.st_size;
}

int os_allocate(struct io *io, int file, uint64_t bytes)
{
	int fd = os_file_get(os_of(io), file)->fd;
	int err;
	do {
		err = fallocate(fd, 0, 0, (off_t)bytes) == 0 ? 0 : -errno;
	} while (err == -EINTR);
	if (err == -EOPNOTSUPP || err == -ENOSYS) /* no reservation on this file system: the size at least */
		err = ftruncate(fd, (off_t)bytes) == 0 ? 0 : -errno;
	return err;
}

int os_truncate(struct io *io, int file, uint64_t bytes)
{
	return ftruncate(os_file_get(os_of(io), file)->fd, (off_t)bytes) == 0 ? 0 : -errno;
}

int os_rename(struct io *io, const char *from, const char *to)
{
	ENSURE(io_name_ok(from) && io_name_ok(to));
	int dir = os_of(io)->dir_fd;
	return renameat(dir, from, dir, to) == 0 ? 0 : -errno;
}

int os_unlink(struct io *io, const char *name)
{
	ENSURE(io_name_ok(name));
	return unlinkat(os_of(io)->dir_fd, name, 0) == 0 ? 0 : -errno;
}

int os_sync_dir(struct io *io)
{
	return fsync(os_of(io)->dir_fd) == 0 ? 0 : -errno;
}

int os_mkdir(struct io *io, const char *name)
{
	ENSURE(io_name_ok(name));
	return mkdirat(os_of(io)->dir_fd, name, 0750) == 0 || errno == EEXIST ? 0 : -errno;
}

int64_t os_size_of(struct io *io, const char *name)
{
	struct stat st;
	ENSURE(io_name_ok(name));
	if (fstatat(os_of(io)->dir_fd, name, &st, AT_SYMLINK_NOFOLLOW) != 0)
		return -errno;
	return S_ISDIR(st.st_mode) ? -EISDIR : (int64_t)st.st_size;
}

int os_open_dir(struct os *os, const char *name)
{
	ENSURE(name[0] == '\0' || io_name_ok(name));
	int fd = os_open_below(os, name[0] ? name : ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	return fd < 0 ? -errno : fd;
}

int os_list(struct io *io, const char *name, void (*each)(void *ctx, const char *name), void *ctx)
{
	/* A descriptor of its own: the position of dir_fd would be shared. */
	int fd = os_open_dir(os_of(io), name);
	if (fd < 0)
		return fd;
	DIR *dir = fdopendir(fd);
	if (!dir) {
		int err = -errno;
		(void)close(fd);
		return err;
	}
	int err = 0;
	for (;;) {
		errno = 0;
		struct dirent *entry = readdir(dir);
		if (!entry) {
			err = -errno;
			break;
		}
		if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0)
			each(ctx, entry->d_name);
	}
	(void)closedir(dir);
	return err;
}

int64_t os_free_bytes(struct io *io)
{
	struct statvfs st;
	if (fstatvfs(os_of(io)->dir_fd, &st) != 0)
		return -errno;
	return (int64_t)st.f_bavail * (int64_t)st.f_frsize;
}

void os_files_free(struct os *os)
{
	for (uint32_t i = 0; i < os->file_count; i++) {
		if (os->files[i].fd >= 0)
			(void)close(os->files[i].fd);
	}
	for (uint32_t i = 0; i < os->lock_count; i++)
		(void)close(os->locks[i]);
	free(os->files);
	free(os->locks);
	while (os->reserve_count > 0)
		(void)close(os->reserve[--os->reserve_count]);
	if (os->dir_fd >= 0)
		(void)close(os->dir_fd);
}
