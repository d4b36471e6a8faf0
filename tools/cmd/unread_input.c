/* tools/cmd/unread_input.c: see unread_input.h. */
#include "unread_input.h"

#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli.h"

static bool has_bytes(void)
{
	int bytes = 0;
	return ioctl(STDIN_FILENO, FIONREAD, &bytes) == 0 && bytes > 0;
}

/* As in `seq 9 | while read`. For a file this would prove nothing: dash redirects its own input before it starts a command. */
static bool is_input_of_parent(const struct stat *input)
{
	char path[64];
	struct stat of_parent;
	(void)snprintf(path, sizeof path, "/proc/%d/fd/0", (int)getppid());
	return stat(path, &of_parent) == 0 && of_parent.st_dev == input->st_dev && of_parent.st_ino == input->st_ino;
}

static bool is_meant_as_payload(void)
{
	struct stat input;
	if (fstat(STDIN_FILENO, &input) != 0 || S_ISCHR(input.st_mode))
		return false;

	const bool has_other_reader = S_ISREG(input.st_mode) ? lseek(STDIN_FILENO, 0, SEEK_CUR) > 0 : is_input_of_parent(&input);
	return !has_other_reader && has_bytes();
}

void unread_input_warn(void)
{
	if (is_meant_as_payload())
		cli_say("warning: the payload is empty, because standard input is not read; add --file - to send it, or --payload '' to send nothing");
}
