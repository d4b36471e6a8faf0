/* tools/cmd/backup/restore.c: `hillock restore`: a data directory out of a backup, every file compared with the digest in its manifest.
 *
 * Data flow: TARGET/manifest, TARGET/data -> DIR.
 *
 * Invariants:
 * 1. A manifest that does not end with the number of files is none.
 * 2. The identity comes last: what was interrupted is refused by the broker, not half believed.
 * 3. Owner, group and mode of each file and directory are kept as far as who runs this may do that. */
#include "copy.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include "copy_check.h"
#include "tools/cmd/backup/currency.h"
#include "stream.h"
#include "wire/base/name.h"

static bool dirs_of(struct copying *c, const char *name)
{
	char from[PATH_MAX], to[PATH_MAX], dir[PATH_MAX];
	for (const char *slash = strchr(name, '/'); slash; slash = strchr(slash + 1, '/')) {
		(void)snprintf(dir, sizeof dir, "%.*s", (int)(slash - name), name);
		if (!copy_join(from, c->from, dir) || !copy_join(to, c->to, dir) || !copy_dir(c, from, to))
			return false;
	}
	return true;
}

/* One line of the manifest: the file is copied and compared. */
static bool restore_one(struct copying *c, const char *want, unsigned long long size, const char *name)
{
	uint8_t digest[SHA256_BYTES];
	char is[HLK_DIGEST_TEXT];
	uint64_t copied = 0;
	if (name[0] == '/' || strstr(name, "..")) {
		cli_say("the manifest names %s, which is outside the backup directory", name);
		return false;
	}
	if (c->streams ? !copy_digest(c, name, digest, &copied) : !dirs_of(c, name) || !copy_file(c, name, false, digest, &copied))
		return false;
	hlk_digest_print(digest, is);
	if (copied == size && strcmp(is, want) == 0)
		return true;
	cli_say("%s/%s is damaged: its digest is %s, but the manifest has %s", c->from, name, is, want);
	return false;
}

/* The broker refuses a directory with this file until `hillockd recover` has made it a new cell. */
static bool mark_only(const struct copying *c)
{
	char path[PATH_MAX];
	if (!copy_join(path, c->to, "only_namespace"))
		return false;
	const int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_CLOEXEC, 0600);
	const bool good = (fd >= 0 && fchmod(fd, 0644) == 0 && dprintf(fd, "%s\n", c->only) > 0 && fsync(fd) == 0) || copy_failed(path, "write");
	if (fd >= 0)
		(void)close(fd);
	return good;
}

/* The identity last. */
static bool restore_all(struct copying *c, bool *whole)
{
	char line[PATH_MAX + 128], identity[HLK_DIGEST_TEXT] = "";
	unsigned long long size, identity_size = 0, count = 0;
	bool good = true;
	while (good && fgets(line, sizeof line, c->manifest)) {
		char digest[HLK_DIGEST_TEXT];
		int at = 0;
		line[strcspn(line, "\n")] = 0;
		if (sscanf(line, "end %llu", &count) == 1) {
			*whole = true;
			break;
		}
		good = sscanf(line, "%64s %llu %n", digest, &size, &at) == 2 && at > 0;
		if (!good)
			cli_say("the manifest has an invalid line: %.80s", line);
		else if (strcmp(line + at, "identity") == 0) {
			(void)snprintf(identity, sizeof identity, "%s", digest);
			identity_size = size;
		} else {
			good = restore_one(c, digest, size, line + at);
		}
	}
	if (good && (!*whole || !identity[0] || count != c->files + 1)) {
		cli_say("the backup is incomplete: its manifest has no valid last line");
		good = false;
	}
	return good && (!c->only || mark_only(c)) && copy_sync_dir(c->to) &&
	       restore_one(c, identity, identity_size, c->streams ? STREAM_IDENTITY : "identity") && copy_sync_dir(c->to);
}

/* The manifest lists only files, but an empty directory "blobs" is what tells fsck that the blobs are not in a bucket. */
static bool restore_blobs_dir(struct copying *c)
{
	char path[PATH_MAX];
	return copy_join(path, c->from, "blobs") && (access(path, F_OK) != 0 || dirs_of(c, "blobs/"));
}

/* A broker refuses to start on a damaged log, but it starts without blobs. So only missing blobs change the exit status. */
static int restore_check(const char *dir)
{
	struct copy_check check = { .checked = false };
	char path[PATH_MAX];
	struct stat identity;
	copy_check(dir, &check);
	buf_free(&check.absent);
	copy_check_say(dir, &check);
	if (geteuid() == 0 && copy_join(path, dir, "identity") && stat(path, &identity) == 0 && copy_join(path, dir, "lock") &&
	    access(path, F_OK) == 0 && lchown(path, identity.st_uid, identity.st_gid) != 0)
		(void)copy_failed(path, "chown");
	return check.blobs > 0 ? CLI_PARTIAL : CLI_OK;
}

static bool accept_identity(const char *dir)
{
	char from[PATH_MAX], to[PATH_MAX];
	int fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	bool good = (fd >= 0 && syncfs(fd) == 0) || copy_failed(dir, "sync"); /* for the names in the inner directories */
	if (fd >= 0)
		(void)close(fd);
	return good && copy_join(from, dir, STREAM_IDENTITY) && copy_join(to, dir, "identity") &&
	       (rename(from, to) == 0 || copy_failed(to, "rename")) && copy_sync_dir(dir);
}

/* The manifest comes last, so the files are verified where they were unpacked. */
static bool restore_stream(struct copying *c, bool *whole)
{
	uint64_t files = 0;
	if (!stream_unpack(c, &files))
		return false;
	if (fseek(c->manifest, 0, SEEK_SET) != 0)
		return copy_failed("the manifest", "seek");
	if (!restore_all(c, whole))
		return false;
	if (files != c->files)
		cli_say("the archive has files that its manifest does not list");
	return files == c->files && accept_identity(c->to);
}

static int restore_run(struct cli *cli)
{
	const char *backup = cli->args.plain[0], *dir = cli->args.plain[1];
	char data[PATH_MAX], manifest[PATH_MAX];
	struct copying c = { .to = dir, .streams = strcmp(backup, "-") == 0, .only = args_text(&cli->args, "only") };
	bool whole = false;
	char why[256];
	if (c.only && !name_ok("namespace", span_str(c.only), why))
		return cli_usage(cli, "--only: %s", why);
	if (!copy_join(data, backup, "data") || !copy_join(manifest, backup, "manifest"))
		return CLI_USAGE;
	if (!copy_is_empty(dir))
		return cli_usage(cli, "%s is not empty; name a new or empty directory", dir);
	if (c.streams && isatty(STDIN_FILENO))
		return cli_usage(cli, "standard input is a terminal; redirect a backup to it");
	c.from = c.streams ? dir : data;
	c.manifest = c.streams ? fdopen(memfd_create("manifest", MFD_CLOEXEC), "w+") : fopen(manifest, "re");
	if (!c.manifest) {
		cli_say("cannot read %s: %m; the directory is not a complete backup", manifest);
		return CLI_NOT_FOUND;
	}
	struct stat there;
	if (stat(dir, &there) == 0 && there.st_uid != 0)
		c.owner = &there; /* the user of the service may have another number than where the backup was made */
	copy_begin(&c);
	bool good = c.streams ? restore_stream(&c, &whole) : copy_dir(&c, data, dir) && restore_blobs_dir(&c) && restore_all(&c, &whole);
	copy_end(&c);
	(void)fclose(c.manifest);
	if (!good)
		return CLI_REFUSED;
	copy_result(cli, &c);
	if (!c.only)
		currency_say_restored(dir);
	return restore_check(dir);
}

static const struct option restore_options[] = {
	{ "only", OPTION_TEXT, 0, "NAMESPACE", NULL, 0, 0,
	  "Make a new cell for this paused namespace. Run hillockd recover on the directory next; see hillock namespace move" },
	{ 0 },
};

const struct command restore_command = {
	"restore", NULL, "BACKUP DATA-DIR", 2, 2, "Restore a backup into a data directory, and verify every file",
	"DATA-DIR must be a new or empty directory. Files get their original owners and modes. If you run the command as root and "
	"DATA-DIR already belongs to another user, the files get that owner.\n"
	"With the BACKUP -, it reads the tar archive that hillock backup has written to standard output.\n"
	"If a file is damaged, the restore stops with exit code 5, and the broker refuses to start on the partial directory. A backup "
	"that lacks blobs is restored as it is, with exit code 3.\n"
	"Never run two brokers on two copies of one directory, because both would deliver the same tasks.",
	"hillock restore /backup/2026-11-28 /var/lib/hillock\tRestore after a disk failure\n"
	"gunzip < backup.tar.gz | hillock restore - /var/lib/hillock\tRestore from an archive", restore_options, restore_run,
};
