/* tools/cmd/unread_input.c: see unread_input.h. */
#include "unread_input.h"

#include <poll.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli.h"

enum { CLOSE_WAIT_MS = 200 }; /* a caller without input closes its end of the pipe just after it has started us */

static bool has_bytes(void)
{
	int bytes = 0;
	return ioctl(STDIN_FILENO, FIONREAD, &bytes) == 0 && bytes > 0;
}

/* Scripts under ssh or a service manager inherit a pipe into which nothing is ever written. */
static bool is_own_pipe(const struct stat *input)
{
	char path[64];
	struct stat of_parent;
	(void)snprintf(path, sizeof path, "/proc/%d/fd/0", (int)getppid());
	if (!S_ISFIFO(input->st_mode) || stat(path, &of_parent) != 0)
		return false;
	return of_parent.st_dev != input->st_dev || of_parent.st_ino != input->st_ino;
}

static bool is_meant_as_payload(void)
{
	struct stat input;
	if (fstat(STDIN_FILENO, &input) != 0 || S_ISCHR(input.st_mode))
		return false;
	if (!is_own_pipe(&input))
		return has_bytes();

	/* A slow program, such as curl, has written nothing yet and keeps the pipe open. */
	const bool stays_open = poll(&(struct pollfd){ .fd = STDIN_FILENO, .events = POLLIN }, 1, CLOSE_WAIT_MS) == 0;
	return stays_open || has_bytes();
}

void unread_input_warn(void)
{
	if (is_meant_as_payload())
		cli_say("warning: the payload is empty, because standard input is not read; add --file - to send it, or --payload '' to send nothing");
}
