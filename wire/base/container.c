/* wire/base/container.c: see container.h.
 *
 *   /proc/self/cgroup: which cgroup has the controller -> /proc/self/mountinfo: where it is -> its files, and those of each parent
 *
 * A mount shows the subtree below its "root" field. Without a cgroup namespace that is the container's own path; with one it is "/". */
#include "container.h"

#include <fcntl.h>
#include <malloc.h>
#include <sched.h>
#include <unistd.h>

enum { PATH_BYTES = 4096 };
#define NO_LIMIT_FROM (1ull << 60) /* version 1 shows "no limit" as a number near 2^63 */

struct cgroup {
	bool v2;
	char path[PATH_BYTES];
};

typedef void read_limits(const char *dir, bool v2, struct container *out);

static FILE *open_in(const char *dir, const char *name)
{
	char path[PATH_BYTES + 32];
	return snprintf(path, sizeof path, "%s/%s", dir, name) < (int)sizeof path ? fopen(path, "re") : NULL;
}

static bool list_has(const char *list, const char *word)
{
	for (size_t len; *list; list += len + (list[len] == ',')) {
		len = strcspn(list, ",");
		if (len == strlen(word) && memcmp(list, word, len) == 0)
			return true;
	}
	return false;
}

/* Lines are "ID:CONTROLLERS:PATH". A controller that no version 1 hierarchy has belongs to version 2, whose list is empty. */
static bool find_cgroup(const char *root, const char *controller, struct cgroup *out)
{
	FILE *file = open_in(root, "proc/self/cgroup");
	char *line = NULL;
	size_t cap = 0;
	bool found = false;
	while (file && (!found || out->v2) && getline(&line, &cap, file) > 0) {
		char *rest = line;
		(void)strsep(&rest, ":");
		const char *controllers = strsep(&rest, ":"), *path = strsep(&rest, "\n");
		if (!path || (controllers[0] && !list_has(controllers, controller)))
			continue;
		out->v2 = !controllers[0];
		found = snprintf(out->path, sizeof out->path, "%s", path) < (int)sizeof out->path;
	}
	free(line);
	if (file)
		(void)fclose(file);
	return found;
}

/* mountinfo writes a space, tab, newline or backslash in a path as a backslash and three octal digits. */
static char *unescape(char *text)
{
	char *to = text;
	for (const char *from = text; *from; to++) {
		bool escaped = from[0] == '\\' && strspn(from + 1, "01234567") >= 3;
		*to = (char)(escaped ? (from[1] - '0') * 64 + (from[2] - '0') * 8 + (from[3] - '0') : from[0]);
		from += escaped ? 4 : 1;
	}
	*to = '\0';
	return text;
}

/* The rest of `path` below `top`: "" or "/a/b". NULL if it is not below it. */
static const char *below(const char *path, const char *top)
{
	size_t len = strcmp(top, "/") == 0 ? 0 : strlen(top);
	if (strncmp(path, top, len) != 0 || (path[len] != '/' && path[len] != '\0'))
		return NULL;
	path += len;
	return strcmp(path, "/") == 0 ? "" : strcmp(path, "/..") == 0 || strncmp(path, "/../", 4) == 0 ? NULL : path;
}

/* One line of mountinfo: "ID PARENT DEVICE ROOT MOUNT_POINT OPTIONS [TAG...] - TYPE SOURCE OPTIONS". False: it does not show the cgroup. */
static bool read_mount(const char *root, char *line, const char *controller, const struct cgroup *cgroup, read_limits *each,
		       struct container *out)
{
	char *fields[5], *rest = line, dir[PATH_BYTES];
	for (size_t i = 0; i < COUNT_OF(fields); i++)
		fields[i] = strsep(&rest, " ");
	rest = rest ? strstr(rest, " - ") : NULL;
	if (!rest)
		return false;
	rest += strlen(" - ");
	const char *type = strsep(&rest, " ");
	(void)strsep(&rest, " ");
	const char *options = strsep(&rest, "\n"), *path = below(cgroup->path, unescape(fields[3]));
	if (!path || !options || strcmp(type, cgroup->v2 ? "cgroup2" : "cgroup") != 0 || (!cgroup->v2 && !list_has(options, controller)))
		return false;
	if (snprintf(dir, sizeof dir, "%s%s%s", root, unescape(fields[4]), path) >= (int)sizeof dir)
		return false;
	const char *top = dir + strlen(dir) - strlen(path);
	for (char *end = dir + strlen(dir); end && end >= top; end = strrchr(dir, '/')) {
		*end = '\0';
		each(dir, cgroup->v2, out);
	}
	return true;
}

/* Calls `each` for the cgroup and for each ancestor that is visible. False: none is. */
static bool read_controller(const char *root, const char *controller, read_limits *each, struct container *out)
{
	struct cgroup cgroup = { .v2 = false };
	FILE *file = find_cgroup(root, controller, &cgroup) ? open_in(root, "proc/self/mountinfo") : NULL;
	char *line = NULL;
	size_t cap = 0;
	bool seen = false;
	while (file && getline(&line, &cap, file) > 0)
		seen = read_mount(root, line, controller, &cgroup, each, out) || seen;
	free(line);
	if (file)
		(void)fclose(file);
	return seen;
}

/* The number that follows the first `prefix` in `text`. 0 if there is none, and for "max", -1 and other ways to write "no limit". */
static uint64_t limit_after(const char *text, const char *prefix)
{
	const char *at = strstr(text, prefix);
	uint64_t value = at ? strtoull(at + strlen(prefix), NULL, 10) : 0;
	return value < NO_LIMIT_FROM ? value : 0;
}

static uint64_t limit_in(const char *dir, const char *name, const char *prefix)
{
	char text[4096];
	FILE *file = open_in(dir, name);
	if (!file)
		return 0;
	text[fread(text, 1, sizeof text - 1, file)] = '\0';
	(void)fclose(file);
	return limit_after(text, prefix);
}

static void lower(uint64_t *limit, uint64_t other)
{
	if (other != 0 && (*limit == 0 || other < *limit))
		*limit = other;
}

static void read_memory(const char *dir, bool v2, struct container *out)
{
	lower(&out->memory_kill_bytes, limit_in(dir, v2 ? "memory.max" : "memory.limit_in_bytes", ""));
	if (v2)
		lower(&out->memory_bytes, limit_in(dir, "memory.high", ""));
	else /* this includes ancestors that are not visible */
		lower(&out->memory_kill_bytes, limit_in(dir, "memory.stat", "hierarchical_memory_limit "));
	lower(&out->memory_bytes, out->memory_kill_bytes);
	if (v2 && !out->memory_stat[0] && strlen(dir) + sizeof "/memory.stat" <= sizeof out->memory_stat)
		memcpy(stpcpy(out->memory_stat, dir), "/memory.stat", sizeof "/memory.stat");
}

static void read_cpu(const char *dir, bool v2, struct container *out)
{
	uint64_t quota_us = limit_in(dir, v2 ? "cpu.max" : "cpu.cfs_quota_us", "");
	uint64_t period_us = v2 ? limit_in(dir, "cpu.max", " ") : limit_in(dir, "cpu.cfs_period_us", "");
	if (quota_us > 0 && period_us > 0)
		lower(&out->cpu_permille, MAX_OF(MIN_OF(quota_us, UINT64_MAX / 1000) * 1000 / period_us, 1u));
}

void container_read(const char *root, struct container *out)
{
	*out = (struct container){ .memory_bytes = 0 };
	out->memory_unknown = !read_controller(root, "memory", read_memory, out);
	(void)read_controller(root, "cpu", read_cpu, out);
	cpu_set_t allowed[8]; /* 8,192 processors */
	if (!root[0] && sched_getaffinity(0, sizeof allowed, allowed) == 0)
		out->cpus = (uint32_t)CPU_COUNT_S(sizeof allowed, allowed);
}

/* ---- the meter ---- */

struct container_meter container_meter_open(const char *root, const struct container *container)
{
	char statm[PATH_BYTES];
	(void)snprintf(statm, sizeof statm, "%s/proc/self/statm", root);
#ifdef HILLOCK_SANITIZED /* most pages of the process are the sanitizer's */
	if (!root[0])
		return (struct container_meter){ -1, -1 };
#endif
	bool sockets_count = container->memory_bytes > 0 && container->memory_stat[0];
	return (struct container_meter){ open(statm, O_RDONLY | O_CLOEXEC),
					 sockets_count ? open(container->memory_stat, O_RDONLY | O_CLOEXEC) : -1 };
}

enum { HEAD_BYTES = 1024 }; /* "sock" is among the first ten lines of memory.stat */

static const char *head_of(int file, char text[HEAD_BYTES])
{
	ssize_t len = file < 0 ? -1 : pread(file, text, HEAD_BYTES - 1, 0);
	text[MAX_OF(len, 0)] = '\0';
	return text;
}

uint64_t container_meter_read(const struct container_meter *meter, bool trim)
{
	char text[HEAD_BYTES], *at;
#ifdef __GLIBC__ /* musl returns free pages by itself */
	if (trim)
		(void)malloc_trim(0);
#else
	(void)trim;
#endif
	(void)strtoull(head_of(meter->statm, text), &at, 10); /* pages: mapped, resident, resident and backed by a file */
	uint64_t resident = strtoull(at, &at, 10), of_files = strtoull(at, NULL, 10);
	uint64_t bytes = (resident - MIN_OF(resident, of_files)) * (uint64_t)sysconf(_SC_PAGESIZE);
	return bytes + limit_after(head_of(meter->memory_stat, text), "\nsock ");
}
