/* tools/cmd/work/guard.h: starts the programs of a worker, and ends them when the worker is gone itself.
 *
 * A worker that is killed cannot end anything. The guard is a small process between it and its programs: it is their
 * parent, also that of what they leave behind, tells what becomes of them, and kills them all when the worker's end of a
 * socket closes, whatever closed it. It holds copies of the worker's pipe ends until then, so that a program sees neither end-of-file nor
 * SIGPIPE when the worker dies. If the guard is killed too, the kernel kills each program's process group. */
#pragma once

#include "wire/base/span.h"

enum { GUARD_FDS = 4 };

struct guard { int ask, news, pid; };

/* What has become of a program: its command has ended, or nothing is left of its session. pid 0: the worker had been stopped, and
 * all programs with it; they are still. */
struct guard_news { int pid, status; bool gone; };

/* Starts it. Descriptors 0 to 3 must be taken by then. False, with errno: there is no process for it. */
bool guard_begin(struct guard *guard) MUST_CHECK;
/* Runs /bin/sh -c COMMAND in a session of its own, with `fds` as its descriptors 0 to 3, and in our environment as it was
 * at guard_begin but for `own`: "NAME=VALUE", each with its zero. The guard keeps copies of `ours`, the other ends of the pipes (-1: none),
 * until the session is empty. The number of the process and of the session, or -1 with errno. */
int guard_start(const struct guard *guard, const char *command, const struct buf *own, const int fds[GUARD_FDS],
		const int ours[GUARD_FDS]) MUST_CHECK;
/* To all processes of a session, whatever groups they have made in it: `timeout` makes one, and a shell with job control. */
void guard_signal(int program, int number);
/* Sends SIGTERM or SIGKILL. It stops all processes first, so that none takes the death of another for the end of its input. */
void guard_terminate(int program, int number);
/* Raises this process's limit of open files as far as it may. */
void guard_raise_file_limit(void);
/* Is a variable of the name in "NAME=..." among those that begin at `from`? */
bool guard_variable(const struct buf *own, size_t from, const char *variable);
/* 1: there is news, guard.news was readable; 0: no more now; -1: the guard is dead. */
int guard_read(const struct guard *guard, struct guard_news *news) MUST_CHECK;
/* Ends it. What still runs ends, too. */
void guard_end(struct guard *guard);
