/* tools/cmd/backup/stream.c: see stream.h. The format is POSIX ustar, with GNU tar's binary form for numbers that octal cannot hold. */
#include "stream.h"

#include <errno.h>
#include <fcntl.h>
#include <time.h>
#include <unistd.h>

enum { BLOCK = 512, TYPE_FILE = '0', TYPE_DIR = '5', BINARY = 0x80 };

struct header {
	char name[100], mode[8], uid[8], gid[8], size[12], mtime[12], sum[8], type, link[100], magic[8];
	char user[32], group[32], major[8], minor[8], prefix[155], unused[12];
};
_Static_assert(sizeof(struct header) == BLOCK, "one block");

static const uint8_t zeros[2 * BLOCK];

static size_t padding(uint64_t size)
{
	return (size_t)(align_up(size, BLOCK) - size);
}

static uint64_t checksum(struct header h)
{
	uint64_t sum = 0;
	memset(h.sum, ' ', sizeof h.sum);
	for (size_t i = 0; i < sizeof h; i++)
		sum += ((const uint8_t *)&h)[i];
	return sum;
}

/* ---- writing ---- */

static bool put(const void *data, size_t len)
{
	return fwrite(data, 1, len, stdout) == len || copy_failed("standard output", "write");
}

static void put_number(char *field, size_t size, uint64_t number)
{
	bool octal = number >> 3 * (size - 1) == 0;
	for (size_t i = size - octal; i-- > 0; number >>= octal ? 3 : 8)
		field[i] = (char)(octal ? '0' + (number & 7) : i == 0 ? BINARY : number & 0xff);
}

static bool put_header(const char *dir, const char *name, const struct stat *st, uint64_t size)
{
	struct header h = { .type = S_ISDIR(st->st_mode) ? TYPE_DIR : TYPE_FILE, .magic = { 'u', 's', 't', 'a', 'r', 0, '0', '0' } };
	char path[PATH_MAX];
	size_t len = (size_t)snprintf(path, sizeof path, "%s%s", dir, name);
	const char *slash = len > sizeof h.name ? strrchr(path, '/') : NULL, *last = slash ? slash + 1 : path;
	if (strlen(last) > sizeof h.name || (size_t)(last - path) > sizeof h.prefix) {
		cli_say("%s: the name is too long for a tar archive", name);
		return false;
	}
	memcpy(h.name, last, strlen(last));
	memcpy(h.prefix, path, slash ? (size_t)(slash - path) : 0);
	put_number(h.mode, sizeof h.mode, st->st_mode & 0777);
	put_number(h.uid, sizeof h.uid, st->st_uid);
	put_number(h.gid, sizeof h.gid, st->st_gid);
	put_number(h.size, sizeof h.size, size);
	put_number(h.mtime, sizeof h.mtime, (uint64_t)st->st_mtime);
	put_number(h.sum, sizeof h.sum, checksum(h));
	return put(&h, sizeof h);
}

bool stream_dir(struct copying *c, const char *name)
{
	char path[PATH_MAX];
	struct stat st;
	return copy_join(path, c->from, name) && (stat(path, &st) == 0 || copy_failed(path, "look")) && put_header("data/", name, &st, 0);
}

/* The header has promised `size` bytes, so a file that grows meanwhile is cut there. */
static bool put_bytes(struct copying *c, const char *name, int in, uint64_t size, uint8_t digest[SHA256_BYTES])
{
	struct sha256 sha;
	sha256_begin(&sha);
	for (uint64_t at = 0; at < size;) {
		ssize_t got = pread(in, c->room, MIN_OF((uint64_t)COPY_BYTES, size - at), (off_t)at);
		if (got == 0)
			cli_say("%s became shorter while it was read; run the backup again", name);
		if (got <= 0)
			return got < 0 && copy_failed(name, "read");
		sha256_add(&sha, span_of(c->room, (size_t)got));
		if (!put(c->room, (size_t)got))
			return false;
		at += (uint64_t)got;
		progress_step(&c->progress, c->bytes + at);
	}
	sha256_end(&sha, digest);
	(void)posix_fadvise(in, 0, 0, POSIX_FADV_DONTNEED);
	return put(zeros, padding(size));
}

bool stream_file(struct copying *c, const char *name, bool grows, uint8_t digest[SHA256_BYTES], uint64_t *size)
{
	struct stat st;
	int in = copy_open_still(c, name, grows, &st);
	if (in < 0) {
		*size = UINT64_MAX;
		return c->live && errno == ENOENT;
	}
	*size = (uint64_t)st.st_size;
	bool good = put_header("data/", name, &st, *size) && put_bytes(c, name, in, *size, digest);
	(void)close(in);
	c->bytes += *size;
	c->files++;
	return good;
}

bool stream_empty_file(const char *name, const struct stat *like)
{
	return put_header("data/", name, like, 0);
}

bool stream_end(struct span manifest)
{
	const struct stat st = { .st_mode = 0640, .st_uid = geteuid(), .st_gid = getegid(), .st_mtime = time(NULL) };
	return put_header("", "manifest", &st, manifest.len) && put(manifest.data, manifest.len) && put(zeros, padding(manifest.len)) &&
	       put(zeros, sizeof zeros) && (fflush(stdout) == 0 || copy_failed("standard output", "write"));
}

/* ---- reading ---- */

static bool get(void *out, size_t len)
{
	if (fread(out, 1, len, stdin) == len)
		return true;
	if (ferror(stdin))
		return copy_failed("standard input", "read");
	cli_say("the backup is incomplete: standard input ends in the middle of the archive");
	return false;
}

static uint64_t get_number(const char *field, size_t size)
{
	uint64_t number = 0;
	bool binary = (uint8_t)field[0] == BINARY;
	for (size_t i = binary; i < size && (binary || (field[i] >= '0' && field[i] <= '7')); i++)
		number = binary ? number << 8 | (uint8_t)field[i] : number << 3 | (uint64_t)(field[i] - '0');
	return number;
}

static bool get_bytes(struct copying *c, FILE *out, const char *path, uint64_t size)
{
	for (uint64_t at = 0, len; at < size; at += len) {
		len = MIN_OF((uint64_t)COPY_BYTES, size - at);
		if (!get(c->room, len) || (fwrite(c->room, 1, len, out) != len && !copy_failed(path, "write")))
			return false;
		progress_step(&c->progress, c->bytes += len);
	}
	return get(c->room, padding(size)) && (fflush(out) == 0 || copy_failed(path, "write"));
}

static bool unpack_entry(struct copying *c, const struct header *h, const char *name)
{
	const struct stat was = { .st_mode = (mode_t)get_number(h->mode, sizeof h->mode), .st_uid = (uid_t)get_number(h->uid, sizeof h->uid),
				  .st_gid = (gid_t)get_number(h->gid, sizeof h->gid) };
	char path[PATH_MAX];
	if (!copy_join(path, c->to, strcmp(name, "identity") == 0 ? STREAM_IDENTITY : name))
		return false;
	if (h->type == TYPE_DIR)
		return copy_make_dir(c, &was, path);
	FILE *out = fopen(path, "wxe");
	bool good = (out && copy_keep_rights(c, fileno(out), &was, path)) || copy_failed(path, "create");
	good = good && get_bytes(c, out, path, get_number(h->size, sizeof h->size)) && (fsync(fileno(out)) == 0 || copy_failed(path, "sync"));
	if (out)
		(void)fclose(out);
	return good;
}

bool stream_unpack(struct copying *c, uint64_t *files)
{
	static const char data[] = "data/";
	struct header h;
	char name[sizeof h.prefix + sizeof h.name + 2];
	while (get(&h, sizeof h)) {
		if (memcmp(&h, zeros, sizeof h) == 0)
			return true;
		if (get_number(h.sum, sizeof h.sum) != checksum(h)) {
			cli_say("standard input is not a tar archive, or it is damaged; a compressed one must be unpacked first");
			return false;
		}
		(void)snprintf(name, sizeof name, "%.155s%s%.100s", h.prefix, h.prefix[0] ? "/" : "", h.name);
		bool manifest = h.type == TYPE_FILE && strcmp(name, "manifest") == 0;
		if (!manifest && (strncmp(name, data, strlen(data)) != 0 || strstr(name, "..") || (h.type != TYPE_FILE && h.type != TYPE_DIR))) {
			cli_say("the archive has an entry that is not part of a backup; it must hold only the directory data and the file manifest");
			return false;
		}
		if (manifest ? !get_bytes(c, c->manifest, name, get_number(h.size, sizeof h.size)) : !unpack_entry(c, &h, name + strlen(data)))
			return false;
		*files += !manifest && h.type == TYPE_FILE;
	}
	return false;
}
