/* tools/cmd/up/local.c: see local.h. */
#include "local.h"

#include <arpa/inet.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdarg.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

struct path path_of(const char *dir, const char *name, const char *end)
{
	struct path path;
	(void)snprintf(path.text, sizeof path.text, "%.*s/%s%s", PATH_MAX, dir, name, end);
	return path;
}

bool path_write(struct path path, const char *format, ...)
{
	va_list args;
	int fd = open(path.text, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
	if (fd < 0)
		return copy_failed(path.text, "open");
	va_start(args, format);
	int len = vdprintf(fd, format, args);
	va_end(args);
	return (close(fd) == 0 && len > 0) || copy_failed(path.text, "write");
}

bool path_read(struct path path, char word[128])
{
	FILE *file = fopen(path.text, "re");
	bool good = file && fscanf(file, "%127s", word) == 1;
	if (file)
		(void)fclose(file);
	return good;
}

/* Returns the socket, or -1. The servers set SO_REUSEADDR too, so they can use the port as long as this socket does not listen. */
static int bind_loopback(unsigned port)
{
	const struct sockaddr_in at = { .sin_family = AF_INET, .sin_port = htons((uint16_t)port), .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
	const int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), one = 1;
	if (fd < 0)
		return -1;

	if (setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one) != 0 ||
	    bind(fd, (const struct sockaddr *)(const void *)&at, sizeof at) != 0) {
		(void)close(fd);
		return -1;
	}
	return fd;
}

bool port_is_free(unsigned port)
{
	const int fd = bind_loopback(port);
	if (fd >= 0)
		(void)close(fd);
	return fd >= 0;
}

int port_hold_any(unsigned *port)
{
	struct sockaddr_in at = { 0 };
	socklen_t size = sizeof at;
	const int fd = bind_loopback(0);
	if (fd >= 0)
		ENSURE(getsockname(fd, (struct sockaddr *)(void *)&at, &size) == 0);

	*port = ntohs(at.sin_port);
	return fd;
}

bool local_start(struct local *l, const char *const argv[])
{
	const union { const char *const *ours; char *const *of_exec; } words = { argv };
	struct path log = path_of(l->dir, l->name, ".log");
	pid_t parent = getpid();
	l->pid = fork();
	if (l->pid != 0)
		return l->pid > 0 ? path_write(path_of(l->dir, l->name, ".pid"), "%d\n", (int)l->pid) : copy_failed(argv[0], "fork");
	sigset_t none;
	int fd = open(log.text, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | O_NOFOLLOW, 0600);
	if (fd < 0 || flock(fd, LOCK_SH) != 0)
		(void)copy_failed(log.text, "open");
	else if (dup2(fd, STDOUT_FILENO) >= 0 && dup2(fd, STDERR_FILENO) >= 0 && setpgid(0, 0) == 0 && sigemptyset(&none) == 0 &&
		 sigprocmask(SIG_SETMASK, &none, NULL) == 0 && prctl(PR_SET_PDEATHSIG, SIGTERM) == 0 && getppid() == parent)
		cli_become(argv[0], words.of_exec);
	_exit(1);
}

static bool reap(struct local *l, int flags)
{
	if (l->pid <= 0 || waitpid(l->pid, &l->status, flags) == 0)
		return false;
	l->pid = 0;
	(void)unlink(path_of(l->dir, l->name, ".pid").text);
	return true;
}

bool local_ended(struct local *l) { return reap(l, WNOHANG); }

bool local_lingers(const struct local *l)
{
	int fd = open(path_of(l->dir, l->name, ".log").text, O_WRONLY | O_CLOEXEC | O_NOFOLLOW);
	bool held = fd >= 0 && flock(fd, LOCK_EX | LOCK_NB) != 0;
	if (fd >= 0)
		(void)close(fd);
	return held;
}

void locals_stop(struct local *l, size_t count)
{
	for (size_t i = 0; i < count; i++)
		if (l[i].pid > 0)
			(void)kill(l[i].pid, SIGCONT), (void)kill(l[i].pid, SIGTERM); /* for the order, see stop in up_container.c */
	for (size_t i = 0; i < count; i++)
		(void)reap(&l[i], 0);
}

bool goes_on(int stop, int ms) { return poll(&(struct pollfd){ .fd = stop, .events = POLLIN }, 1, ms) <= 0; }
