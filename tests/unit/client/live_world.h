/* tests/unit/client/live_world.h: a real hillockd for tests of the library, on a unix socket in a directory of its own. */
#pragma once

#include <ftw.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>

#define HLK_PUBLIC_NAMES /* the functions that take the lock */
#include "clientlib/hillock.h"

#include "clientlib/client/client.h" /* tests cut its connection and count its entries */

#include "tests/unit/client_world.h"

#define OK(call) assert_int_equal((call), HLK_OK)

struct live { pid_t pid; char dir[40], url[64]; };

static inline void live_run(struct live *b)
{
	char path[64];
	(void)snprintf(path, sizeof path, "%s/conf", b->dir);
	b->pid = fork();
	assert_true(b->pid >= 0);
	if (b->pid > 0)
		return;
	(void)prctl(PR_SET_PDEATHSIG, SIGKILL);
	(void)execl(HILLOCKD, "hillockd", "--config", path, "--listen", b->url, (char *)NULL);
	_exit(127);
}

static inline void live_start(struct live *b, const char *settings)
{
	char path[64];
	*b = (struct live){ .dir = "/tmp/hillock_live_XXXXXX" };
	assert_non_null(mkdtemp(b->dir));
	(void)snprintf(path, sizeof path, "%s/conf", b->dir);
	(void)snprintf(b->url, sizeof b->url, "unix://%.30s/socket", b->dir);
	FILE *file = fopen(path, "we");
	assert_non_null(file);
	(void)fprintf(file, "data = \"%s/data\"\nlog_level = error\nsandbox = false\n%s", b->dir, settings);
	assert_int_equal(fclose(file), 0);
	live_run(b);
}

/* Kills the broker, and starts it again with its data. */
static inline void live_restart(struct live *b)
{
	assert_int_equal(kill(b->pid, SIGKILL), 0);
	assert_int_equal(waitpid(b->pid, NULL, 0), b->pid);
	live_run(b);
}

static inline int live_remove(const char *path, const struct stat *info, int kind, struct FTW *where)
{
	(void)info, (void)kind, (void)where;
	return remove(path);
}

static inline void live_kill(const struct live *b)
{
	int status = 0;
	assert_int_equal(kill(b->pid, SIGKILL), 0);
	assert_int_equal(waitpid(b->pid, &status, 0), b->pid);
	assert_int_equal(nftw(b->dir, live_remove, 8, FTW_DEPTH | FTW_PHYS), 0);
	assert_int_equal(status, SIGKILL); /* it had not ended by itself */
}

static inline struct hlk *live_client(const char *url)
{
	struct hlk *c = open_client(url);
	OK(hlk_ready_wait(c, 3 * PATIENCE_MS));
	return c;
}

static inline uint64_t live_submit(struct hlk *c, const char *type)
{
	uint64_t task = 0;
	const struct hlk_submit_options o = { .type = type, .max_attempts = 1, .retention_ms = 60000 };
	OK(hlk_submit_wait(c, &o, "x", 1, PATIENCE_MS, &task, NULL));
	return task;
}

static inline void live_no_row(const struct hlk_entry_row *row, void *ctx) { (void)row, (void)ctx; }

/* The broker has read what was said, and the client what that has caused. */
static inline void live_sync(struct hlk *c)
{
	for (int i = 0; i < 3; i++)
		OK(hlk_directory_list(c, "-", NULL, live_no_row, NULL));
}
