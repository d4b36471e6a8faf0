/* tools/cmd/backup.c: `hillock backup`: a data directory, of a broker that runs or of one at rest, copied with the digest of every file.
 *
 * Data flow: DIR -> TARGET/data and TARGET/manifest; restore.c brings it back.
 *
 * Of a broker that runs the copy is the store at some instant of the copying, with all that was confirmed before it began. Nothing but the
 * order makes it so, and that nothing is removed meanwhile:
 *  1. The pin, a lock, is held from before the first file is looked at; it ends with this process, however that ends. A cluster
 *     node then has to confirm that it has all that its cluster has confirmed (currency.h).
 *  2. What says how far the log goes (vote, checkpoint and the like) is copied before the log, so it never says too much.
 *  3. Indexes are listed before segments: for each of them the next segment is there, too. A segment without one may still be written to.
 *  4. Segments go from the newest to the oldest: whatever is in one, all before it is read later.
 *  5. Blobs come behind the log that names them, and the identity last: its format is known to whoever knows the records.
 *  6. The copy is checked, because a node can lack blobs or have damage that it has yet to repair.
 * At rest the broker's own lock is held. The manifest comes last and ends with the number of files: without it, it is no backup. */
#include "tools/cmd/backup/copy.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/file.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "tools/cmd/backup/copy_check.h"
#include "tools/cmd/backup/currency.h"
#include "tools/cmd/backup/space.h"
#include "tools/cmd/backup/stream.h"
#include "tools/cmd/moment.h"
#include "wire/base/pin.h"

enum { DEPTH_MAX = 8, LATE_BLOB_LOOKS = 100, LOOK_US = 50000 };

/* ---- which files, in which order ---- */

enum kind { KIND_OTHER, KIND_INDEX, KIND_SEGMENT, KIND_DIR, KIND_IDENTITY, KIND_LEFT_OUT };

static bool ends_with(const char *name, const char *end)
{
	size_t len = strlen(name), tail = strlen(end);
	return len >= tail && strcmp(name + len - tail, end) == 0;
}

/* What is half written when the broker ends belongs to nobody. */
static enum kind kind_of(const char *name, mode_t mode)
{
	if (strcmp(name, "lock") == 0 || strcmp(name, "reserve") == 0 || strcmp(name, "blobs/up") == 0 || ends_with(name, ".tmp") ||
	    ends_with(name, ".new") || strcmp(name, BACKUP_MARK) == 0)
		return KIND_LEFT_OUT;
	if (S_ISDIR(mode))
		return KIND_DIR;
	if (strcmp(name, "identity") == 0)
		return KIND_IDENTITY;
	if (strncmp(name, "seg-", 4) != 0)
		return KIND_OTHER;
	return ends_with(name, ".idx") ? KIND_INDEX : ends_with(name, ".log") ? KIND_SEGMENT : KIND_OTHER;
}

struct names { char **at; size_t count; };

static void names_free(struct names *n)
{
	for (size_t i = 0; i < n->count; i++)
		free(n->at[i]);
	free(n->at);
	*n = (struct names){ .at = NULL };
}

static int newest_first(const void *a, const void *b)
{
	return strcmp(*(char *const *)b, *(char *const *)a);
}

/* The names of this kind in the directory `name` of c->from ("" is the top), relative to c->from; those of segments tell their age. */
static bool names_list(const struct copying *c, const char *name, enum kind kind, struct names *out)
{
	char path[PATH_MAX], inner[PATH_MAX];
	struct stat st;
	*out = (struct names){ .at = NULL };
	DIR *dir = copy_join(path, c->from, name) ? opendir(path) : NULL;
	bool good = dir != NULL || copy_failed(path, "open");
	for (const struct dirent *e; good && (errno = 0, e = readdir(dir)) != NULL;) {
		if (strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0)
			continue;
		good = *name ? copy_join(inner, name, e->d_name) : snprintf(inner, sizeof inner, "%s", e->d_name) < PATH_MAX;
		good = good && copy_join(path, c->from, inner);
		if (good && lstat(path, &st) != 0) {
			good = (c->live && errno == ENOENT) || copy_failed(path, "look");
			continue;
		}
		if (!good || kind_of(inner, st.st_mode) != kind)
			continue;
		if (!S_ISREG(st.st_mode) && kind != KIND_DIR) {
			cli_say("skipped %s: it is not a file or directory of the broker", path);
			continue;
		}
		out->at = realloc(out->at, (out->count + 1) * sizeof *out->at);
		ENSURE(out->at != NULL);
		out->at[out->count] = strdup(inner);
		ENSURE(out->at[out->count++] != NULL);
	}
	if (dir)
		(void)closedir(dir);
	if (out->count > 1)
		qsort(out->at, out->count, sizeof *out->at, newest_first);
	return good;
}

/* ---- the copy ---- */

static volatile sig_atomic_t interrupted;

static void on_interrupt(int number)
{
	interrupted = number;
}

static bool backup_file(struct copying *c, const char *name, bool grows)
{
	char text[HLK_DIGEST_TEXT];
	uint8_t digest[SHA256_BYTES];
	uint64_t size;
	if (interrupted)
		return false;
	if (c->streams ? !stream_file(c, name, grows, digest, &size) : !space_for_file(c, name) || !copy_file(c, name, grows, digest, &size))
		return false;
	if (size == UINT64_MAX)
		return true;
	hlk_digest_print(digest, text);
	return fprintf(c->manifest, "%s %llu %s\n", text, (unsigned long long)size, name) > 0 || copy_failed("manifest", "write");
}

static bool backup_kind(struct copying *c, const char *dir, enum kind kind)
{
	struct names names;
	bool good = names_list(c, dir, kind, &names);
	for (size_t i = 0; good && i < names.count; i++)
		good = backup_file(c, names.at[i], false);
	names_free(&names);
	return good;
}

static bool has_index(const struct names *indexes, const char *segment)
{
	for (size_t i = 0; i < indexes->count; i++)
		if (strncmp(indexes->at[i], segment, strlen(segment) - strlen("log")) == 0)
			return true;
	return false;
}

static bool backup_log(struct copying *c)
{
	struct names indexes, segments = { .at = NULL };
	bool good = names_list(c, "", KIND_INDEX, &indexes) && names_list(c, "", KIND_SEGMENT, &segments);
	for (size_t i = 0; good && i < segments.count; i++)
		good = backup_file(c, segments.at[i], !has_index(&indexes, segments.at[i]));
	for (size_t i = 0; good && i < indexes.count; i++)
		good = backup_file(c, indexes.at[i], false);
	names_free(&indexes);
	names_free(&segments);
	return good;
}

/* Blobs, and whatever else there may be. */
static bool backup_dirs(struct copying *c, const char *in, int depth)
{
	char from[PATH_MAX], to[PATH_MAX];
	struct names dirs;
	bool good = names_list(c, in, KIND_DIR, &dirs);
	for (size_t i = 0; good && depth < DEPTH_MAX && i < dirs.count; i++) {
		const char *dir = dirs.at[i];
		good = c->streams ? stream_dir(c, dir) : copy_join(from, c->from, dir) && copy_join(to, c->to, dir) && copy_dir(c, from, to);
		good = good && backup_kind(c, dir, KIND_OTHER) && backup_dirs(c, dir, depth + 1) && (c->streams || copy_sync_dir(to));
	}
	names_free(&dirs);
	return good;
}

/* The copy of a member must never pass for that member. */
static bool mark_member(struct copying *c)
{
	static const char of_nothing[] = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
	char path[PATH_MAX];
	FILE *file;
	if (!currency_is_of_member(c->from))
		return true;
	struct stat st;
	bool made = c->streams ? copy_join(path, c->from, "identity") && stat(path, &st) == 0 && stream_empty_file(BACKUP_MARK, &st)
			       : copy_join(path, c->to, BACKUP_MARK) && (file = fopen(path, "wxe")) != NULL && fclose(file) == 0;
	c->files++;
	return (made && fprintf(c->manifest, "%s 0 %s\n", of_nothing, BACKUP_MARK) > 0) || copy_failed(path, "write");
}

/* A healthy follower can have the record of a blob a moment before its bytes. Waits 5 s in all for such files, and copies them. */
static bool backup_late_blobs(struct copying *c, const struct buf *absent)
{
	char from[PATH_MAX], to[PATH_MAX], dir[PATH_MAX];
	int looks = LATE_BLOB_LOOKS;
	for (size_t at = 0; at < absent->len; at += strlen((const char *)absent->data + at) + 1) {
		const char *name = (const char *)absent->data + at, *slash = strrchr(name, '/');
		if (!slash || !copy_join(from, c->from, name))
			return false;
		for (; access(from, F_OK) != 0 && looks > 0; looks--)
			(void)usleep(LOOK_US);
		if (access(from, F_OK) != 0)
			continue;
		(void)snprintf(dir, sizeof dir, "%.*s", (int)(slash - name), name);
		if (!copy_join(from, c->from, dir) || !copy_join(to, c->to, dir) || !copy_dir(c, from, to) || !backup_file(c, name, false) ||
		    !copy_sync_dir(to) || !copy_join(to, c->to, "blobs") || !copy_sync_dir(to))
			return false;
	}
	return true;
}

static bool backup_check(struct copying *c, struct copy_check *check)
{
	char lock[PATH_MAX];
	uint64_t files = c->files;
	copy_check(c->to, check);
	if (c->live && !backup_late_blobs(c, &check->absent))
		return false;
	if (c->files > files)
		copy_check(c->to, check);
	return copy_join(lock, c->to, "lock") && (unlink(lock) == 0 || errno == ENOENT || copy_failed(lock, "remove"));
}

static bool backup_files(struct copying *c)
{
	return backup_kind(c, "", KIND_OTHER) && backup_log(c) && backup_dirs(c, "", 0) && mark_member(c) && backup_kind(c, "", KIND_IDENTITY);
}

static bool end_manifest(struct copying *c)
{
	bool good = fprintf(c->manifest, "end %llu\n", (unsigned long long)c->files) > 0 && fflush(c->manifest) == 0;
	return good || copy_failed("manifest", "write");
}

static bool backup_all(struct copying *c, const char *target, struct copy_check *check)
{
	return copy_dir(c, c->from, c->to) && backup_files(c) && backup_check(c, check) && !interrupted && copy_sync_dir(c->to) &&
	       end_manifest(c) && (fsync(fileno(c->manifest)) == 0 || copy_failed(target, "manifest")) && copy_sync_dir(target);
}

/* ---- the locks ---- */

/* The broker that has the directory looks for pins, and removes nothing from now on. */
static bool pin(int fd)
{
	struct flock looks = { .l_type = F_WRLCK, .l_start = LOCK_LOOKS, .l_len = 1 };
	struct flock pin = { .l_type = F_RDLCK, .l_start = LOCK_PIN, .l_len = 1 };
	return fcntl(fd, F_OFD_GETLK, &looks) == 0 && looks.l_type != F_UNLCK && fcntl(fd, F_OFD_SETLK, &pin) == 0;
}

/* Work that can wait: the broker's comes first, where the system makes a difference. */
static void give_way(void)
{
	enum { IOPRIO_OF_PROCESS = 1, IOPRIO_IDLE = 3 << 13 };
	(void)syscall(SYS_ioprio_set, IOPRIO_OF_PROCESS, 0, IOPRIO_IDLE);
	(void)setpriority(PRIO_PROCESS, 0, 10);
}

/* The broker's own lock, or a pin. The descriptor, or -1 after a message. */
static int lock_dir(const char *dir, bool *live, int *code)
{
	char path[PATH_MAX];
	*code = CLI_NOT_FOUND;
	if (!copy_join(path, dir, "identity"))
		return -1;
	if (access(path, R_OK) != 0) {
		cli_say("cannot read %s (%s): is this the data directory of a broker?", path, strerror(errno));
		return -1;
	}
	if (!copy_join(path, dir, "lock"))
		return -1;
	int fd = open(path, O_RDWR | O_CLOEXEC);
	*code = CLI_REFUSED;
	if (fd < 0) {
		(void)copy_failed(path, "open");
		return -1;
	}
	*live = flock(fd, LOCK_EX | LOCK_NB) != 0;
	if (!*live)
		return fd;
	if (pin(fd)) {
		give_way();
		return fd;
	}
	cli_say("%s: another backup, or a broker of an earlier version, is using this directory: wait for it, or stop it first", dir);
	(void)close(fd);
	return -1;
}

static void put_result(struct cli *cli, const struct copying *c, const struct backup_currency *currency)
{
	static const struct column fields[] = {
		{ "files", "files", COLUMN_NUMBER }, { "bytes", "bytes", COLUMN_NUMBER }, { "complete_up_to_ms", "complete up to", COLUMN_TIME },
	};
	json_t *object = json_object();
	cli_set(object, "files", cli_integer(c->files));
	cli_set(object, "bytes", cli_integer(c->bytes));
	cli_set(object, "current", json_boolean(currency->current));
	cli_set(object, "complete_up_to_ms", currency->date_ms ? cli_integer(currency->date_ms) : json_null());
	output_one(&cli->out, fields, COUNT_OF(fields), object);
}

static int backup_to_stream(struct cli *cli)
{
	struct copying c = { .from = cli->args.plain[0], .streams = true };
	char *manifest = NULL;
	size_t size = 0;
	int code;
	if (isatty(STDOUT_FILENO))
		return cli_usage(cli, "standard output is a terminal; redirect it to a file or a pipe");
	int lock = lock_dir(c.from, &c.live, &code);
	if (lock < 0)
		return code;
	struct backup_currency currency;
	if (!currency_find(cli, &c, &currency)) {
		(void)close(lock);
		return CLI_PARTIAL;
	}
	c.manifest = open_memstream(&manifest, &size);
	ENSURE(c.manifest != NULL);
	copy_begin(&c);
	bool good = stream_dir(&c, "") && backup_files(&c) && end_manifest(&c) && stream_end(span_of(manifest, size));
	copy_end(&c);
	(void)fclose(c.manifest);
	free(manifest);
	(void)close(lock);
	char moment[MOMENT_TEXT];
	(void)moment_format(moment, (int64_t)currency.date_ms, NULL);
	if (good)
		cli_say("wrote %llu files with %llu bytes%s%s; hillock restore checks them", (unsigned long long)c.files, (unsigned long long)c.bytes,
			currency.current ? ", complete up to " : "", currency.current ? moment : "");
	return good ? CLI_OK : CLI_PARTIAL;
}

static int backup_run(struct cli *cli)
{
	const char *dir = cli->args.plain[0], *target = cli->args.plain[1];
	char data[PATH_MAX], manifest[PATH_MAX];
	struct copying c = { .from = dir, .to = data };
	struct copy_check check = { .checked = false };
	const struct sigaction stop = { .sa_handler = on_interrupt, .sa_flags = (int)(SA_RESETHAND | SA_RESTART) };
	int code;
	if (strcmp(target, "-") == 0)
		return backup_to_stream(cli);
	if (!copy_join(data, target, "data") || !copy_join(manifest, target, "manifest"))
		return CLI_USAGE;
	if (!copy_is_empty(target))
		return cli_usage(cli, "%s is not empty; name a new or empty directory", target);
	int lock = lock_dir(dir, &c.live, &code);
	if (lock < 0)
		return code;
	struct backup_currency currency;
	if (!currency_find(cli, &c, &currency)) {
		(void)close(lock);
		return CLI_PARTIAL;
	}
	(void)sigaction(SIGINT, &stop, NULL);
	(void)sigaction(SIGTERM, &stop, NULL);
	copy_begin(&c);
	bool made = mkdir(target, 0750) == 0, good = (made || errno == EEXIST || copy_failed(target, "mkdir")) && space_for_all(&c, target);
	c.manifest = good ? fopen(manifest, "wxe") : NULL;
	if (good && !c.manifest)
		good = copy_failed(manifest, "open");
	good = good && backup_all(&c, target, &check);
	buf_free(&check.absent);
	copy_end(&c);
	if (c.manifest)
		(void)fclose(c.manifest);
	(void)close(lock);
	if (!good && c.manifest) /* creating the manifest has made the directory this command's own */
		space_give_back(target);
	if (!good && made)
		(void)rmdir(target);
	if (!good) {
		cli_say("no backup was made%s", interrupted ? ", because the command was interrupted" : "");
		return CLI_PARTIAL;
	}
	copy_check_say(data, &check);
	if (check.damaged) {
		cli_say("%s is not a good backup: back up another node, or this one again when it is ready", target);
		return CLI_PARTIAL;
	}
	put_result(cli, &c, &currency);
	return CLI_OK;
}

static const struct option backup_options[] = {
	{ "accept-behind", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Back up a running cluster node even if it cannot confirm that it is current" },
	{ 0 },
};

const struct command backup_command = {
	"backup", NULL, "DATA-DIR TARGET", 2, 2, "Back up a broker's data directory, with its blobs, even while it runs",
	"TARGET must be a new or empty directory. It receives the files, synced to disk, and a manifest with the digest of each file. A "
	"directory without the manifest is not a valid backup. The backup contains everything that was confirmed before the command "
	"started. If the disk lacks the space for it, or the command fails, nothing is left in TARGET and the exit code is 3.\n"
	"A running cluster node first has to confirm that it has everything that its cluster has confirmed. If it does not within 10 s, "
	"or within --timeout, no backup is made and the exit code is 3. A stopped cluster node is backed up with a warning. The output "
	"has the time up to which the backup is complete (complete_up_to_ms in JSON), and in JSON whether it is current.\n"
	"With the TARGET -, the backup goes to standard output as a tar archive, and is checked only when you restore it.\n"
	"A running broker keeps working, but deletes no files until the command ends or is killed.\n"
	"The copy is checked with hillockd fsck. If it lacks blobs or its log is damaged, it is kept and the exit code is 3. Blobs in an "
	"S3 bucket are not in the data directory, so back up the bucket too.",
	"hillock backup /var/lib/hillock /backup/$(date +%F)\tMake a nightly backup\n"
	"hillock backup /var/lib/hillock - | gzip > backup.tar.gz\tMake a backup without a copy on this disk\n"
	"hillock backup /var/lib/hillock - | hillockd upload s3://my-backups/monday.tar\tMake a backup in S3\n"
	"hillock fsck /backup/2026-11-28/data\tInspect a backup", backup_options, backup_run,
};
