/* tools/cmd/work/guard.c: see guard.h. In the flow: job_start.c -> guard_start -> the guard -> programs -> the guard -> news -> crew.c.
 *
 * Invariants:
 * 1. Only the worker holds the other end of the socket: it closes with the worker.
 * 2. What is aimed at the worker misses the guard: it has a session of its own, another name, and takes no signal but SIGKILL.
 * 3. News hardly fill the pipe: there are two of each program, and the worker starts no other in its place before it has read
 *    them. */
#include "guard.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

enum { GUARD_PROGRAMS = 2048, GUARD_STACK = 64 << 10, GUARD_LOOK_MS = 50, GUARD_WATCH_MS = 1000, GUARD_LAST_LOOKS = 20 };
enum { LIFELINE_FD = 100 }; /* above the descriptors that shell scripts pick for themselves */

extern char **environ;

struct program {
	int pid;
	bool ended;
	int held[GUARD_FDS + 1], held_count; /* the worker's ends of its pipes, and the write end of its lifeline */
};

struct keeper {
	int ask, news;
	uint32_t count, ended;
	struct rlimit files; /* the limit that programs get */
	bool frozen; /* the worker, and so its programs */
	struct program programs[GUARD_PROGRAMS];
};

static bool read_all(int fd, void *data, size_t size)
{
	uint8_t *at = data;
	while (size > 0) {
		ssize_t n = read(fd, at, size);
		if (n == 0 || (n < 0 && errno != EINTR))
			return false;
		at += n > 0 ? n : 0;
		size -= n > 0 ? (size_t)n : 0;
	}
	return true;
}

static bool write_all(int fd, const void *data, size_t size)
{
	const uint8_t *at = data;
	while (size > 0) {
		ssize_t n = write(fd, at, size);
		if (n < 0 && errno != EINTR)
			return false;
		at += n > 0 ? n : 0;
		size -= n > 0 ? (size_t)n : 0;
	}
	return true;
}

/* ---- a program ---- */

bool guard_variable(const struct buf *own, size_t from, const char *variable)
{
	size_t len = strcspn(variable, "=") + 1;
	for (const char *at = (const char *)own->data + from, *end = (const char *)own->data + own->len; at < end; at += strlen(at) + 1)
		if (strncmp(at, variable, len) == 0)
			return true;
	return false;
}

/* Whether a variable describes a task, call or trace around the worker itself, or the port that the worker listens on. */
static bool is_foreign(const char *variable)
{
	static const char *const prefixes[] = { "HILLOCK_TASK_", "HILLOCK_CALL_", "HILLOCK_HEADER", "TRACEPARENT=", "TRACESTATE=",
						"HILLOCK_LAST_ATTEMPT=", "HILLOCK_HEALTH_LISTEN=" };
	for (size_t i = 0; i < COUNT_OF(prefixes); i++)
		if (strncmp(variable, prefixes[i], strlen(prefixes[i])) == 0)
			return true;
	return false;
}

/* Our environment, without what a worker around us has set for a task of its own, and then `own`. The caller frees the vector. */
static char **environment(const struct buf *own, size_t from)
{
	size_t count = 1, kept = 0;
	for (char **variable = environ; *variable; variable++)
		count++;
	for (size_t i = from; i < own->len; i++)
		count += own->data[i] == 0;
	char **variables = calloc(count, sizeof *variables);
	ENSURE(variables != NULL);
	for (char **variable = environ; *variable; variable++)
		if (!is_foreign(*variable) && !guard_variable(own, from, *variable))
			variables[kept++] = *variable;
	for (char *at = (char *)own->data + from, *end = (char *)own->data + own->len; at < end; at += strlen(at) + 1)
		variables[kept++] = at;
	return variables;
}

struct birth { const int *fds; char *const *argv, *const *variables; const struct rlimit *files; int lifeline, error; };

/* The lifeline is a pipe that nothing is written to. The program inherits the read end, and only the guard holds the write end. When that
 * closes, O_ASYNC makes the kernel send SIGKILL to the process group. Where this cannot be set up, the program runs without it. */
static void tie_lifeline(int lifeline, int group)
{
	int fd = fcntl(lifeline, F_DUPFD, LIFELINE_FD);
	if (fd >= 0 && fcntl(fd, F_SETOWN, -group) == 0 && fcntl(fd, F_SETSIG, SIGKILL) == 0)
		(void)fcntl(fd, F_SETFL, O_ASYNC);
}

/* The new process, in our memory until it is another program: it may neither allocate nor return. */
static int become(void *ctx)
{
	struct birth *b = ctx;
	const struct sigaction standard = { .sa_handler = SIG_DFL };
	sigset_t none;
	int session = setsid();
	bool good = session > 0;
	if (good)
		tie_lifeline(b->lifeline, session);
	(void)setrlimit(RLIMIT_NOFILE, b->files);
	for (int i = 0; i < GUARD_FDS; i++)
		good = good && dup2(b->fds[i], i) == i; /* they are above: these places were taken */
	(void)sigemptyset(&none);
	(void)sigaction(SIGPIPE, &standard, NULL); /* ignored here, which a program would inherit */
	(void)sigprocmask(SIG_SETMASK, &none, NULL);
	if (good)
		(void)execve(b->argv[0], b->argv, b->variables);
	b->error = errno;
	_exit(127);
}

/* Its number, or -errno. We stand still until it has begun. `text` is the command and then variables. */
static int spawn(const struct keeper *k, const struct buf *text, const int fds[GUARD_FDS], int lifeline)
{
	static char stack[GUARD_STACK] __attribute__((aligned(16)));
	char shell[] = "/bin/sh", flag[] = "-c", *command = (char *)text->data;
	char *argv[] = { shell, flag, command, NULL };
	char **variables = environment(text, strlen(command) + 1);
	struct birth birth = { .fds = fds, .argv = argv, .variables = variables, .files = &k->files, .lifeline = lifeline };
	int pid = clone(become, stack + sizeof stack, CLONE_VM | CLONE_VFORK | SIGCHLD, &birth);
	int error = pid < 0 ? errno : birth.error;
	free(variables);
	if (pid > 0 && error)
		(void)waitpid(pid, NULL, 0);
	return error ? -error : pid;
}

/* ---- the guard ---- */

/* So that `pkill hillock`, or one with -f and words of the command line, finds the worker alone. */
static void take_name(void)
{
	static const char name[] = "hlk-guard";
	char line[4096];
	size_t size = 0;
	int fd = open("/proc/self/cmdline", O_RDONLY | O_CLOEXEC);
	for (ssize_t n; (n = read(fd, line, sizeof line)) > 0;)
		size += (size_t)n;
	(void)close(fd);
	memset(program_invocation_name, 0, size); /* where the arguments begin */
	memcpy(program_invocation_name, name, MIN_OF(size, sizeof name));
	(void)prctl(PR_SET_NAME, name);
}

static void close_all(const int *fds, int count)
{
	for (int i = 0; i < count; i++)
		(void)close(fds[i]);
}

/* Starts a program. `fds` are its own descriptors and then those to hold; all are taken. Returns the pid, or -errno. */
static int launch(struct keeper *k, const struct buf *text, const int *fds, int count)
{
	int lifeline[2];
	if (pipe2(lifeline, O_CLOEXEC) < 0) {
		close_all(fds, count);
		return -EMFILE;
	}
	struct program p = { .pid = spawn(k, text, fds, lifeline[0]), .held = { lifeline[1] }, .held_count = 1 + count - GUARD_FDS };
	memcpy(p.held + 1, fds + GUARD_FDS, (size_t)(count - GUARD_FDS) * sizeof *fds);
	close_all(fds, GUARD_FDS);
	(void)close(lifeline[0]);
	if (p.pid > 0)
		k->programs[k->count++] = p;
	else
		close_all(p.held, p.held_count);
	return p.pid;
}

/* One request: a size with the descriptors, then so many bytes. False: the worker is gone. */
static bool serve_one(struct keeper *k)
{
	uint32_t size;
	int fds[2 * GUARD_FDS], pid = -EMFILE;
	union { struct cmsghdr head; char room[CMSG_SPACE(sizeof fds)]; } control;
	struct iovec part = { &size, sizeof size };
	struct msghdr message = { .msg_iov = &part, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = sizeof control };
	struct buf text = { 0 };
	if (recvmsg(k->ask, &message, MSG_CMSG_CLOEXEC) != (ssize_t)sizeof size)
		return false;
	int count = CMSG_FIRSTHDR(&message) ? (int)((control.head.cmsg_len - CMSG_LEN(0)) / sizeof *fds) : 0;
	memcpy(fds, CMSG_DATA(&control.head), (size_t)count * sizeof *fds);
	bool good = read_all(k->ask, buf_extend(&text, size), size);
	if (good && count >= GUARD_FDS && !(message.msg_flags & MSG_CTRUNC) && k->count < GUARD_PROGRAMS)
		pid = launch(k, &text, fds, count);
	else
		close_all(fds, count);
	buf_free(&text);
	return good && write_all(k->ask, &pid, sizeof pid);
}

static void forget(struct keeper *k, struct program *p)
{
	close_all(p->held, p->held_count);
	*p = k->programs[--k->count];
}

static void tell(const struct keeper *k, int pid, int status, bool gone)
{
	const struct guard_news news = { pid, status, gone };
	(void)write_all(k->news, &news, sizeof news);
}

/* Is anything left of a program whose command has ended? What is in no group of its own has us as its parent. What belongs to somebody else
 * cannot be ended by us and does not count. */
static bool session_left(int session)
{
	char text[32];
	int pid;
	bool left = kill(-session, 0) == 0;
	(void)snprintf(text, sizeof text, "/proc/self/task/%d/children", (int)getpid());
	FILE *children = left ? NULL : fopen(text, "re");
	while (!left && children && fscanf(children, "%d", &pid) == 1)
		left = getsid(pid) == session && kill(pid, 0) == 0;
	if (children)
		(void)fclose(children);
	return left;
}

/* The usual end is one piece of news: nothing is left. */
static void ended(struct keeper *k, uint32_t index, int status)
{
	struct program *p = &k->programs[index];
	bool left = session_left(p->pid);
	tell(k, p->pid, status, !left);
	p->ended = true;
	k->ended += left;
	if (!left)
		forget(k, p);
}

/* Every child is reaped, also what programs have left behind, and what was started with setsid. */
static void reap(struct keeper *k)
{
	int pid, status;
	while ((pid = waitpid(-1, &status, WNOHANG)) > 0)
		for (uint32_t i = 0; i < k->count; i++)
			if (k->programs[i].pid == pid && !k->programs[i].ended)
				ended(k, i, status);
	for (uint32_t i = 0; i < k->count && k->ended > 0; i++) {
		struct program *p = &k->programs[i];
		if (!p->ended || session_left(p->pid))
			continue;
		tell(k, p->pid, 0, true);
		k->ended--;
		forget(k, p);
		i--;
	}
}

/* Work of a worker that stands still (Ctrl-Z, SIGSTOP) is given to another one after a while: its programs stand still with it. */
static void watch_worker(struct keeper *k)
{
	char path[32], text[512] = "";
	(void)snprintf(path, sizeof path, "/proc/%d/stat", (int)getppid());
	FILE *file = fopen(path, "re");
	size_t size = file ? fread(text, 1, sizeof text - 1, file) : 0;
	const char *name_end = memrchr(text, ')', size);
	bool frozen = name_end && strncmp(name_end, ") T", 3) == 0;
	if (file)
		(void)fclose(file);
	for (uint32_t i = 0; frozen && !k->frozen && i < k->count; i++)
		guard_signal(k->programs[i].pid, SIGSTOP);
	if (k->frozen && !frozen)
		tell(k, 0, 0, false);
	k->frozen = frozen;
}

static _Noreturn void keep(int ask, int news)
{
	static struct keeper k;
	sigset_t all, child;
	k.ask = ask;
	k.news = news;
	(void)sigfillset(&all);
	(void)sigprocmask(SIG_SETMASK, &all, NULL);
	(void)sigemptyset(&child);
	(void)sigaddset(&child, SIGCHLD);
	struct pollfd fds[] = { { ask, POLLIN, 0 }, { signalfd(-1, &child, SFD_NONBLOCK | SFD_CLOEXEC), POLLIN, 0 } };
	(void)setsid();
	(void)prctl(PR_SET_CHILD_SUBREAPER, 1);
	take_name();
	(void)getrlimit(RLIMIT_NOFILE, &k.files);
	guard_raise_file_limit();
	int nothing = open("/dev/null", O_RDWR | O_CLOEXEC);
	for (int i = 0; i < GUARD_FDS; i++)
		(void)dup3(nothing, i, O_CLOEXEC); /* who waits for the end of our output waits for the worker alone */
	do {
		struct signalfd_siginfo info;
		(void)poll(fds, 2, k.ended > 0 || k.frozen ? GUARD_LOOK_MS : k.count > 0 ? GUARD_WATCH_MS : -1);
		while (read(fds[1].fd, &info, sizeof info) > 0)
			;
		reap(&k);
		if (k.count > 0)
			watch_worker(&k);
	} while (!fds[0].revents || serve_one(&k));
	for (int i = 0; i < GUARD_LAST_LOOKS && k.count > 0; i++) {
		for (uint32_t p = 0; p < k.count; p++)
			guard_terminate(k.programs[p].pid, SIGKILL);
		(void)poll(NULL, 0, GUARD_LOOK_MS);
		reap(&k);
	}
	_exit(0);
}

/* ---- the worker's side ---- */

void guard_signal(int program, int number)
{
	(void)kill(-program, number);
	DIR *processes = opendir("/proc");
	for (const struct dirent *entry; processes && (entry = readdir(processes)) != NULL;) {
		int pid = (int)strtol(entry->d_name, NULL, 10);
		if (pid > 0 && getsid(pid) == program && getpgid(pid) != program)
			(void)kill(pid, number);
	}
	if (processes)
		(void)closedir(processes);
}

void guard_terminate(int program, int number)
{
	guard_signal(program, SIGSTOP);
	guard_signal(program, number);
	if (number != SIGKILL)
		guard_signal(program, SIGCONT);
}

void guard_raise_file_limit(void)
{
	struct rlimit limit;
	if (getrlimit(RLIMIT_NOFILE, &limit) < 0)
		return;
	limit.rlim_cur = limit.rlim_max;
	(void)setrlimit(RLIMIT_NOFILE, &limit);
}

bool guard_begin(struct guard *guard)
{
	int ask[2], news[2];
	*guard = (struct guard){ -1, -1, -1 };
	if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, ask) < 0)
		return false;
	if (pipe2(news, O_CLOEXEC) < 0) {
		(void)close(ask[0]);
		(void)close(ask[1]);
		return false;
	}
	int pid = fork();
	if (pid == 0) {
		(void)close(ask[0]);
		(void)close(news[0]);
		keep(ask[1], news[1]);
	}
	(void)close(ask[1]);
	(void)close(news[1]);
	(void)fcntl(news[0], F_SETFL, O_NONBLOCK);
	*guard = (struct guard){ ask[0], news[0], pid };
	return pid > 0;
}

int guard_start(const struct guard *guard, const char *command, const struct buf *own, const int fds[GUARD_FDS], const int ours[GUARD_FDS])
{
	size_t command_size = strlen(command) + 1, count = GUARD_FDS;
	uint32_t size = (uint32_t)size_add(command_size, own->len);
	int all[2 * GUARD_FDS], pid;
	memcpy(all, fds, GUARD_FDS * sizeof *fds);
	for (int i = 0; i < GUARD_FDS; i++)
		if (ours[i] >= 0)
			all[count++] = ours[i];
	union { struct cmsghdr head; char room[CMSG_SPACE(sizeof all)]; } control = { .room = { 0 } };
	struct iovec part = { &size, sizeof size };
	struct msghdr message = { .msg_iov = &part, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = CMSG_SPACE(count * sizeof *all) };
	control.head = (struct cmsghdr){ .cmsg_len = CMSG_LEN(count * sizeof *all), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS };
	memcpy(CMSG_DATA(&control.head), all, count * sizeof *all);
	if (sendmsg(guard->ask, &message, MSG_NOSIGNAL) < 0 || !write_all(guard->ask, command, command_size) ||
	    !write_all(guard->ask, own->data, own->len))
		return -1;
	if (!read_all(guard->ask, &pid, sizeof pid))
		pid = -EPIPE;
	if (pid > 0)
		return pid;
	errno = -pid;
	return -1;
}

int guard_read(const struct guard *guard, struct guard_news *news)
{
	ssize_t n = read(guard->news, news, sizeof *news);
	return n == (ssize_t)sizeof *news ? 1 : n == 0 ? -1 : 0;
}

void guard_end(struct guard *guard)
{
	(void)close(guard->ask);
	(void)close(guard->news);
	if (guard->pid > 0)
		(void)waitpid(guard->pid, NULL, 0);
}
