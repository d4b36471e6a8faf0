/* wire/base/file_fault.h: can a file that an option or a setting names be used? The command and hillockd ask before they start to work. */
#pragma once

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "span.h"

enum file_need { FILE_MAY_BE_EMPTY, FILE_NEEDS_CONTENT };

#define FILE_IS_EMPTY "it is empty"

/* Is there only white space? An editor may have added a byte-order mark, or the zero bytes of UTF-16. */
static inline bool content_is_blank(struct span content)
{
	static const char blank[] = " \t\r\n\v\f\xef\xbb\xbf\xff\xfe"; /* with its terminating zero */
	for (size_t i = 0; i < content.len; i++)
		if (!memchr(blank, content.data[i], sizeof blank))
			return false;
	return true;
}

/* Returns the cause, or NULL if the file can be used. A pipe or a device is not opened, because its content can be read only once. */
static inline const char *file_fault(const char *path, enum file_need need)
{
	struct stat st;
	if (stat(path, &st) != 0)
		return strerror(errno);
	if (S_ISDIR(st.st_mode))
		return strerror(EISDIR);
	if (!S_ISREG(st.st_mode))
		return NULL;

	const int fd = open(path, O_RDONLY | O_CLOEXEC);
	if (fd < 0)
		return strerror(errno);

	char part[256];
	ssize_t got = 0;
	bool is_usable = need == FILE_MAY_BE_EMPTY;
	while (!is_usable && (got = read(fd, part, sizeof part)) > 0)
		is_usable = !content_is_blank(span_of(part, (size_t)got));
	const int error = errno;
	explicit_bzero(part, sizeof part); /* it may be a secret */
	(void)close(fd);

	if (is_usable)
		return NULL;
	return got < 0 ? strerror(error) : FILE_IS_EMPTY;
}
