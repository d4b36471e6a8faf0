/* tools/cmd/up/up_container.c: process 1 of a container, with a broker and a gateway as its children. See up_container.h.
 *
 * Invariants:
 * 1. If one server exits, the other is stopped and the exit code is not 0. Restarting is the container engine's job.
 * 2. Every child is reaped, including the orphans that process 1 inherits.
 * 3. With the default stop_timeout a stop takes at most GATEWAY_FIRST_MS + 7 s, which is less than the 10 s that Docker allows. */
#include "up_container.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

/* At a stop, the gateway has the broker for GATEWAY_FIRST_MS to finish its requests. It is killed after GATEWAY_MAX_MS. */
enum { GATEWAY_FIRST_MS = 1500, GATEWAY_MAX_MS = 7000 };

struct server {
	const char *name;
	pid_t pid;     /* 0: not running */
	bool stopping; /* it was sent SIGTERM */
};

struct supervisor {
	struct cli *cli;
	struct up_plan plan;
	struct server broker, gateway;
	int signals;
	int gateway_log; /* a pipe with the gateway's standard error; -1: closed */
	struct buf line; /* the unfinished line from that pipe */
	char console_url[UP_URL_BYTES];
	struct hlk *probe; /* connects to the broker until it answers */
	bool ready;
	uint64_t stop_ns; /* when the stop began; 0: it has not */
	int code;
};

/* Each server has its own process group, so that Ctrl-C on a terminal reaches only this process. */
static bool start(struct server *server, const struct up_words *words, int log)
{
	pid_t parent = getpid(), pid = fork();
	if (pid != 0) {
		server->pid = MAX_OF(pid, 0);
		return pid > 0 || copy_failed(words->at[0], "fork");
	}
	sigset_t none;
	if (dup2(log, STDERR_FILENO) >= 0 && setpgid(0, 0) == 0 && sigemptyset(&none) == 0 && sigprocmask(SIG_SETMASK, &none, NULL) == 0 &&
	    prctl(PR_SET_PDEATHSIG, SIGTERM) == 0 && getppid() == parent)
		cli_become(words->at[0], words->at);
	_exit(CLI_UNAVAILABLE);
}

static void send_signal(const struct server *server, int number)
{
	if (server->pid > 0)
		(void)kill(server->pid, number);
}

/* SIGCONT goes first. Sent later, it could discard the SIGSTOP that LeakSanitizer waits for when the server exits. */
static void stop(struct server *server)
{
	server->stopping = true;
	send_signal(server, SIGCONT);
	send_signal(server, SIGTERM);
}

static void begin_stop(struct supervisor *s, int code)
{
	s->code = s->code == CLI_OK ? code : s->code;
	if (s->stop_ns)
		return;
	s->stop_ns = clock_ns();
	stop(&s->gateway);
}

static void exited(struct supervisor *s, struct server *server, int status)
{
	bool killed = WIFSIGNALED(status);
	int number = killed ? WTERMSIG(status) : WEXITSTATUS(status);
	server->pid = 0;
	if (server->stopping && number == (killed ? SIGTERM : 0))
		return;
	if (killed)
		say_at(SAY_ERROR, "the %s was killed by signal %d%s", server->name, number,
			number == SIGKILL && !server->stopping ? "; check whether the container reached its memory limit" : "");
	else
		say_at(SAY_ERROR, "the %s exited with code %d", server->name, number);
	begin_stop(s, killed ? 128 + number : number ? number : CLI_UNAVAILABLE);
}

static void take_signals(struct supervisor *s)
{
	for (struct signalfd_siginfo info; read(s->signals, &info, sizeof info) == sizeof info;) {
		if (info.ssi_signo == SIGHUP && (s->ready || s->probe)) { /* earlier, the servers have no handlers yet */
			send_signal(&s->broker, SIGHUP);
			if (s->plan.gateway_has_tls)
				send_signal(&s->gateway, SIGHUP);
		} else if (info.ssi_signo == SIGTERM || info.ssi_signo == SIGINT) {
			if (s->stop_ns) { /* a second signal makes both exit at once */
				stop(&s->gateway);
				stop(&s->broker);
			}
			begin_stop(s, CLI_OK);
		}
	}
	int status;
	for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;)
		if (pid == s->broker.pid || pid == s->gateway.pid)
			exited(s, pid == s->broker.pid ? &s->broker : &s->gateway, status);
}

/* Copies the gateway's log line by line, and takes the console's address from it. */
static void copy_gateway_log(struct supervisor *s)
{
	char part[4096];
	ssize_t len;
	while (s->gateway_log >= 0 && (len = read(s->gateway_log, part, sizeof part)) >= 0) {
		for (ssize_t i = 0; i < len; i++) {
			buf_append(&s->line, &part[i], 1);
			if (part[i] != '\n')
				continue;
			buf_append(&s->line, "", 1);
			const char *line = (const char *)s->line.data, *url = strstr(line, " listens on ");
			(void)fputs(line, stderr);
			if (url && !s->console_url[0])
				(void)sscanf(url, " listens on %299[^\" \n]", s->console_url);
			s->line.len = 0;
		}
		if (len == 0) {
			(void)close(s->gateway_log);
			s->gateway_log = -1;
		}
	}
}

static bool start_gateway(struct supervisor *s)
{
	int ends[2];
	if (pipe2(ends, O_CLOEXEC) != 0)
		return copy_failed("hillock-gateway", "pipe");
	s->gateway_log = ends[0];
	bool good = fcntl(ends[0], F_SETFL, O_NONBLOCK) == 0 && start(&s->gateway, &s->plan.gateway, ends[1]);
	(void)close(ends[1]);
	return good;
}

static bool accepts_connections(const char *url)
{
	struct sockaddr_un to = { .sun_family = AF_UNIX };
	(void)snprintf(to.sun_path, sizeof to.sun_path, "%.*s", (int)sizeof to.sun_path - 1, url + strlen("unix://"));
	int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	bool connected = fd >= 0 && connect(fd, (const struct sockaddr *)(const void *)&to, sizeof to) == 0;
	if (fd >= 0)
		(void)close(fd);
	return connected;
}

static void close_probe(struct supervisor *s)
{
	if (s->probe)
		hlk_close(s->probe, 0);
	s->probe = NULL;
}

/* The broker starts once the gateway listens, so a container whose broker is ready has a console, too. Waits for at most LOOK_MS. */
static void continue_start(struct supervisor *s)
{
	const char *file = s->plan.token_file.text;
	const struct hlk_options options = { .url = s->plan.socket_url.text, .token = file[0] ? NULL : "-", .token_file = file[0] ? file : NULL };
	struct hlk_error error = { 0 };
	if (!s->console_url[0])
		return;
	if (!s->broker.pid && !start(&s->broker, &s->plan.broker, STDERR_FILENO)) {
		begin_stop(s, CLI_UNAVAILABLE);
		return;
	}
	if (!s->probe && !accepts_connections(options.url)) /* the library would back off, and notice the broker late */
		return;
	if (!s->probe && hlk_open(&options, &s->probe, &error) != HLK_OK) {
		say_at(SAY_ERROR, "cannot connect to %s: %s", options.url, error.text);
		begin_stop(s, CLI_USAGE);
		return;
	}
	int code = hlk_ready_wait(s->probe, LOOK_MS);
	if (code != HLK_OK && code != HLK_PERMISSION)
		return;
	bool has_principals = code != HLK_OK || !hlk_broker_open(s->probe);
	if (file[0] && !has_principals) { /* the admin socket answers while the first administrator is still being created */
		close_probe(s);
		return;
	}
	s->ready = true;
	up_greet(s->cli, &s->plan, s->console_url,
		 has_principals && code == HLK_OK ? UP_TOKEN_WORKS : !has_principals && s->plan.open ? UP_OPEN : UP_NO_TOKEN);
}

static void continue_stop(struct supervisor *s)
{
	uint64_t ms = (clock_ns() - s->stop_ns) / 1000000;
	if (!s->broker.stopping && (!s->gateway.pid || ms >= GATEWAY_FIRST_MS))
		stop(&s->broker);
	if (ms >= GATEWAY_MAX_MS)
		send_signal(&s->gateway, SIGKILL);
}

static void supervise(struct supervisor *s)
{
	while (s->broker.pid || s->gateway.pid) {
		struct pollfd fds[] = { { .fd = s->signals, .events = POLLIN }, { .fd = s->gateway_log, .events = POLLIN } };
		(void)poll(fds, COUNT_OF(fds), s->ready && !s->stop_ns ? -1 : LOOK_MS);
		copy_gateway_log(s);
		take_signals(s);
		if (s->stop_ns)
			continue_stop(s);
		else if (!s->ready)
			continue_start(s);
		if (s->ready || s->stop_ns)
			close_probe(s);
	}
	copy_gateway_log(s);
}

int up_container_run(struct cli *cli, const char *dir)
{
	struct supervisor s = { .cli = cli, .broker.name = "broker", .gateway.name = "gateway", .gateway_log = -1 };
	static const int handled[] = { SIGCHLD, SIGHUP, SIGINT, SIGTERM };
	sigset_t set;
	(void)sigemptyset(&set);
	for (size_t i = 0; i < COUNT_OF(handled); i++)
		(void)sigaddset(&set, handled[i]);
	(void)signal(SIGCHLD, SIG_DFL); /* if it was inherited as ignored, waitpid would report no exits */
	ENSURE(sigprocmask(SIG_BLOCK, &set, NULL) == 0 && (s.signals = signalfd(-1, &set, SFD_NONBLOCK | SFD_CLOEXEC)) >= 0);
	if (!up_plan_make(&s.plan, &cli->args, dir))
		s.code = CLI_USAGE;
	else if ((s.plan.own_token && !up_token_create(dir, s.plan.token_file.text)) || !start_gateway(&s))
		s.code = CLI_UNAVAILABLE;
	supervise(&s);
	if (s.gateway_log >= 0)
		(void)close(s.gateway_log);
	(void)close(s.signals);
	buf_free(&s.line);
	up_plan_free(&s.plan);
	return s.code;
}
