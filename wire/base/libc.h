/* wire/base/libc.h: calls that glibc has and musl lacks, or that an older kernel refuses. Header only. */
#pragma once

#include <errno.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base.h"

/* Repeats a system call while a signal interrupts it, and returns its result. */
#define RETRY_EINTR(call) \
	__extension__({ \
		long result_; \
		while ((result_ = (call)) < 0 && errno == EINTR) \
			continue; \
		result_; \
	})

/* Closes all descriptors from `first` up. Safe after a fork. Without close_range (before Linux 5.9, or under a seccomp filter) it
 * closes each number below the limit of open files. Containers may set that limit to a billion, so it stops after a million unused
 * numbers in a row. Returns false if descriptors may still be open. */
static inline bool close_from(int first)
{
	struct rlimit files;
	if (syscall(SYS_close_range, first, ~0U, 0) == 0)
		return true;
	if (getrlimit(RLIMIT_NOFILE, &files) != 0)
		return false;
	for (rlim_t fd = (rlim_t)first, unused = 0; fd < files.rlim_cur && unused < 1 << 20; fd++)
		unused = close((int)fd) != 0 && errno == EBADF ? unused + 1 : 0;
	return true;
}
