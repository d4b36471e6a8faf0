/* tools/cmd/backup/copy_check.c: see copy_check.h. It reads the lines that broker/daemon/offline.c and offline_blob.c print. */
#include "copy_check.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "copy.h"

static void take_line(const char *line, struct copy_check *out)
{
	static const char verdict[] = "DAMAGED:";
	char path[128], word[8];
	if (sscanf(line, "blob %*s of %*s bytes: %127s %*s %7s", path, word) == 2) {
		out->blobs++;
		if (strcmp(word, "missing") == 0)
			buf_append(&out->absent, path, strlen(path) + 1);
	}
	out->damaged = out->damaged || strncmp(line, verdict, strlen(verdict)) == 0;
}

static void become_fsck(const char *dir, int output)
{
	char name[] = "hillockd", verb[] = "fsck", dashes[] = "--", path[PATH_MAX];
	char *const argv[] = { name, verb, dashes, path, NULL };
	(void)snprintf(path, sizeof path, "%s", dir);
	if (dup2(output, STDOUT_FILENO) >= 0)
		cli_become(name, argv);
	_exit(CLI_UNAVAILABLE);
}

void copy_check(const char *dir, struct copy_check *out)
{
	int ends[2], status = -1;
	char line[1024];
	out->checked = out->damaged = false;
	out->blobs = out->absent.len = 0;
	if (pipe2(ends, O_CLOEXEC) != 0)
		return;
	pid_t child = fork();
	if (child == 0)
		become_fsck(dir, ends[1]);
	(void)close(ends[1]);
	FILE *said = fdopen(ends[0], "r");
	ENSURE(said != NULL);
	while (fgets(line, sizeof line, said))
		take_line(line, out);
	(void)fclose(said);
	while (child > 0 && waitpid(child, &status, 0) < 0 && errno == EINTR)
		continue;
	out->checked = status == 0 || out->damaged;
}

void copy_check_say(const char *dir, const struct copy_check *check)
{
	if (!check->checked)
		cli_say("warning: the copy was not checked for missing blobs or damage: run hillockd fsck %s", dir);
	else if (check->blobs > 0)
		cli_say("the copy is incomplete: %llu blobs are missing or have the wrong size, and tasks that need them would fail. hillockd fsck %s "
			"lists their files, which you can copy from any other node", (unsigned long long)check->blobs, dir);
	else if (check->damaged)
		cli_say("the log in the copy is damaged or incomplete: hillockd fsck %s shows what would be lost", dir);
}
