/* broker/daemon/lookup.c: the lookup process, and the getaddrinfo that asks it. See lookup.h.
 *
 * A question is one packet on a socket pair, and carries the write end of a pipe for its answer. So threads need no lock, and a slow
 * lookup does not delay another. */
#include "lookup.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <netdb.h>
#include <poll.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "host.h"
#include "own_name.h"
#include "sandbox.h"
#include "wire/base/libc.h"

enum { ADDRESSES_MAX = 64, RUNNING_MAX = 32, LOOKUP_SECONDS = 60, CHANNEL_FD = 3 };
enum { FILE_WAIT_MS = 1000, PINS_MAX = CONFIG_LISTEN_MAX + 1 };

struct question {
	uint32_t file; /* 0: a name is looked up; else 1 + the index of a file in lookup.files */
	int flags, family, type, protocol;
	bool has_host, has_service;
	char host[NI_MAXHOST], service[NI_MAXSERV];
};

union socket_address { struct sockaddr any; struct sockaddr_in v4; struct sockaddr_in6 v6; };

struct answer {
	int code, error; /* the result of getaddrinfo, and errno for EAI_SYSTEM */
	uint32_t count;
	struct { int type, protocol; union socket_address address; } at[ADDRESSES_MAX];
};
_Static_assert(sizeof(struct answer) <= PIPE_BUF, "an answer is written and read in one piece");

struct file_answer { enum err code; size_t len; char text[256]; }; /* the content follows */

union descriptor_space { struct cmsghdr header; char bytes[CMSG_SPACE(sizeof(int))]; };

/* getaddrinfo has no context argument. All but `reported` is set before the second thread starts. */
static struct {
	int channel; /* -1: there is no lookup process */
	void (*lost)(void);
	const char *files[LOOKUP_KEY_FILES];
	struct { char host[NODE_URL], address[LOOKUP_ADDRESS_BYTES]; } pins[PINS_MAX];
	uint32_t pin_count;
	atomic_flag reported;
} lookup = { .channel = -1, .reported = ATOMIC_FLAG_INIT };

static void ask_libc(const struct question *q, struct answer *out)
{
	union { void *symbol; int (*call)(const char *, const char *, const struct addrinfo *, struct addrinfo **); } get;
	union { void *symbol; void (*call)(struct addrinfo *); } release;
	const struct addrinfo hints = { .ai_flags = q->flags, .ai_family = q->family, .ai_socktype = q->type, .ai_protocol = q->protocol };
	struct addrinfo *found = NULL;
	get.symbol = dlsym(RTLD_NEXT, "getaddrinfo");
	release.symbol = dlsym(RTLD_NEXT, "freeaddrinfo");
	ENSURE(get.symbol && release.symbol);
	memset(out, 0, sizeof *out);
	out->code = get.call(q->has_host ? q->host : NULL, q->has_service ? q->service : NULL, &hints, &found);
	out->error = errno;
	if (out->code != 0)
		return;
	for (const struct addrinfo *a = found; a && out->count < ADDRESSES_MAX; a = a->ai_next, out->count++) {
		out->at[out->count].type = a->ai_socktype;
		out->at[out->count].protocol = a->ai_protocol;
		memcpy(&out->at[out->count].address, a->ai_addr, MIN_OF((size_t)a->ai_addrlen, sizeof(union socket_address)));
	}
	release.call(found);
}

/* ---- the lookup process ---- */

__attribute__((noreturn)) static void send_file(uint32_t index, int reply)
{
	struct buf content = { NULL, 0, 0 };
	struct file_answer answer = { .code = ERR_OK };
	if (index >= LOOKUP_KEY_FILES)
		_exit(1);
	answer.code = host_read_file(lookup.files[index], LOOKUP_FILE_BYTES_MAX, &content, answer.text);
	answer.len = answer.code == ERR_OK ? content.len : 0;
	bool sent = write(reply, &answer, sizeof answer) == (ssize_t)sizeof answer &&
		    write(reply, content.data, answer.len) == (ssize_t)answer.len;
	_exit(sent ? 0 : 1);
}

__attribute__((noreturn)) static void answer_one(struct question *q, int reply)
{
	static const char *const files[] = { LOOKUP_FILES };
	struct sandbox_path paths[COUNT_OF(files)];
	struct answer answer;
	char text[256];
	(void)close(CHANNEL_FD);
	(void)alarm(LOOKUP_SECONDS);
	if (q->file != 0)
		send_file(q->file - 1, reply);
	for (size_t i = 0; i < COUNT_OF(files); i++)
		paths[i] = (struct sandbox_path){ files[i], SANDBOX_READ };
	enum err e = sandbox_confine(paths, COUNT_OF(paths), true, text);
	if (e != ERR_OK && e != ERR_UNSUPPORTED)
		_exit(1);
	q->host[sizeof q->host - 1] = q->service[sizeof q->service - 1] = '\0';
	ask_libc(q, &answer);
	_exit(write(reply, &answer, sizeof answer) == (ssize_t)sizeof answer ? 0 : 1);
}

/* Returns the descriptor for the answer, or -1 when the broker has ended or has sent something else than a question. */
static int next_question(struct question *q)
{
	union descriptor_space space;
	struct iovec part = { q, sizeof *q };
	struct msghdr message = { .msg_iov = &part, .msg_iovlen = 1, .msg_control = &space, .msg_controllen = sizeof space };
	int reply = -1;
	if (recvmsg(CHANNEL_FD, &message, 0) != (ssize_t)sizeof *q)
		return -1;
	const struct cmsghdr *header = CMSG_FIRSTHDR(&message);
	if (header && header->cmsg_type == SCM_RIGHTS && header->cmsg_len == CMSG_LEN(sizeof reply))
		memcpy(&reply, CMSG_DATA(header), sizeof reply);
	return reply;
}

__attribute__((noreturn)) static void serve(int channel)
{
	struct question q;
	sigset_t blocked;
	int null = open("/dev/null", O_RDWR), running = 0;
	if (null < 0 || dup2(null, STDIN_FILENO) < 0 || dup2(null, STDOUT_FILENO) < 0 || dup2(null, STDERR_FILENO) < 0 ||
	    dup2(channel, CHANNEL_FD) < 0 || !close_from(CHANNEL_FD + 1))
		_exit(1);
	(void)prctl(PR_SET_NAME, "hillock-lookup");
	/* A supervisor signals all processes of the service, and the broker still dials while it stops. */
	(void)sigfillset(&blocked);
	(void)sigdelset(&blocked, SIGALRM);
	(void)sigprocmask(SIG_SETMASK, &blocked, NULL);
	(void)signal(SIGCHLD, SIG_DFL);
	for (int reply = next_question(&q); reply >= 0; reply = next_question(&q)) {
		while (running > 0 && waitpid(-1, NULL, running < RUNNING_MAX ? WNOHANG : 0) > 0)
			running--;
		pid_t child = fork();
		if (child == 0)
			answer_one(&q, reply);
		running += child > 0;
		(void)close(reply);
	}
	while (wait(NULL) > 0)
		continue;
	_exit(0);
}

int lookup_start(const char *const key_files[LOOKUP_KEY_FILES], void (*lost)(void))
{
	int ends[2], status = 0;
	memcpy(lookup.files, key_files, sizeof lookup.files);
	if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) != 0)
		return -errno;
	/* Two forks, so that the only child of a broker remains the one that writes a checkpoint. */
	pid_t child = fork();
	if (child == 0) {
		child = fork();
		if (child == 0)
			serve(ends[1]);
		_exit(child < 0 ? errno : 0);
	}
	int res = child < 0 ? -errno : 0;
	if (child > 0 && waitpid(child, &status, 0) == child)
		res = -WEXITSTATUS(status);
	(void)close(ends[1]);
	if (res != 0) {
		(void)close(ends[0]);
		return res;
	}
	lookup.channel = ends[0];
	lookup.lost = lost;
	return 0;
}

/* ---- the broker ---- */

static bool send_question(struct question *q, int reply)
{
	union descriptor_space space = { .bytes = { 0 } };
	struct iovec part = { q, sizeof *q };
	const struct msghdr message = { .msg_iov = &part, .msg_iovlen = 1, .msg_control = &space, .msg_controllen = sizeof space };
	space.header = (struct cmsghdr){ .cmsg_len = CMSG_LEN(sizeof reply), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS };
	memcpy(space.bytes + CMSG_LEN(0), &reply, sizeof reply);
	if (RETRY_EINTR(sendmsg(lookup.channel, &message, MSG_NOSIGNAL)) >= 0)
		return true;
	if ((errno == EPIPE || errno == ECONNRESET) && !atomic_flag_test_and_set(&lookup.reported))
		lookup.lost();
	return false;
}

/* Returns the descriptor on which the answer arrives, or -1. */
static int begin_question(struct question *q)
{
	int ends[2];
	if (lookup.channel < 0 || pipe2(ends, O_CLOEXEC) != 0)
		return -1;
	bool sent = send_question(q, ends[1]);
	(void)close(ends[1]);
	if (!sent)
		(void)close(ends[0]);
	return sent ? ends[0] : -1;
}

static bool ask_process(struct question *q, struct answer *out)
{
	int fd = begin_question(q);
	if (fd < 0)
		return false;
	bool answered = RETRY_EINTR(read(fd, out, sizeof *out)) == (ssize_t)sizeof *out;
	(void)close(fd);
	return answered && out->count <= ADDRESSES_MAX && (out->code != 0 || out->count > 0);
}

static bool read_in_time(int fd, void *out, size_t len)
{
	for (size_t done = 0; done < len;) {
		bool ready = RETRY_EINTR(poll(&(struct pollfd){ .fd = fd, .events = POLLIN }, 1, FILE_WAIT_MS)) == 1;
		ssize_t got = ready ? read(fd, (char *)out + done, len - done) : -1;
		if (got <= 0)
			return false;
		done += (size_t)got;
	}
	return true;
}

enum err lookup_read_file(const char *path, size_t max, struct buf *out, char text[256])
{
	struct question q = { .file = 0 };
	struct file_answer answer;
	enum err e = host_read_file(path, max, out, text);
	for (uint32_t i = 0; i < LOOKUP_KEY_FILES; i++)
		q.file = lookup.files[i] && strcmp(lookup.files[i], path) == 0 ? i + 1 : q.file;
	int fd = e != ERR_OK && q.file != 0 ? begin_question(&q) : -1;
	if (fd < 0)
		return e;
	out->len = 0;
	if (read_in_time(fd, &answer, sizeof answer) && answer.len <= max) {
		if (answer.code != ERR_OK)
			(void)snprintf(text, 256, "%.255s", answer.text);
		else if (answer.len == 0 || read_in_time(fd, buf_extend(out, answer.len), answer.len))
			e = ERR_OK;
	}
	(void)close(fd);
	return e;
}

/* Numeric addresses need no file, so they never leave the process. */
static void ask(struct question *q, struct answer *out)
{
	struct question numeric = *q;
	numeric.flags |= AI_NUMERICHOST | AI_NUMERICSERV;
	ask_libc(&numeric, out);
	if (out->code != 0 && !ask_process(q, out))
		ask_libc(q, out);
}

static const char *pinned(const char *host)
{
	for (uint32_t i = 0; i < lookup.pin_count; i++)
		if (strcmp(lookup.pins[i].host, host) == 0)
			return lookup.pins[i].address;
	return NULL;
}

static socklen_t size_of(const union socket_address *a)
{
	return a->any.sa_family == AF_INET6 ? sizeof a->v6 : sizeof a->v4;
}

/* As that of the C library, but without canonical names, and with at most ADDRESSES_MAX addresses. */
int getaddrinfo(const char *name, const char *service, const struct addrinfo *req, struct addrinfo **pai)
{
	const struct addrinfo hints = req ? *req : (struct addrinfo){ .ai_family = AF_UNSPEC };
	struct question q = { 0, hints.ai_flags, hints.ai_family, hints.ai_socktype, hints.ai_protocol, name != NULL, service != NULL, "", "" };
	struct answer answer;
	if (name && hints.ai_flags & AI_PASSIVE && pinned(name))
		name = pinned(name);
	if ((name && snprintf(q.host, sizeof q.host, "%s", name) >= (int)sizeof q.host) ||
	    (service && snprintf(q.service, sizeof q.service, "%s", service) >= (int)sizeof q.service))
		return EAI_NONAME;
	ask(&q, &answer);
	if (answer.code != 0) {
		errno = answer.error;
		return answer.code;
	}
	struct { struct addrinfo info; union socket_address address; } *list = calloc(MAX_OF(answer.count, 1U), sizeof *list);
	if (!list)
		return EAI_MEMORY;
	for (uint32_t i = 0; i < answer.count; i++) {
		list[i].address = answer.at[i].address;
		int family = list[i].address.any.sa_family;
		list[i].info = (struct addrinfo){ .ai_family = family, .ai_socktype = answer.at[i].type, .ai_protocol = answer.at[i].protocol,
						  .ai_addrlen = size_of(&list[i].address),
						  .ai_addr = &list[i].address.any, .ai_next = i + 1 < answer.count ? &list[i + 1].info : NULL };
	}
	*pai = &list[0].info;
	return 0;
}

void freeaddrinfo(struct addrinfo *ai)
{
	free(ai);
}

static unsigned kind_of(const union socket_address *a)
{
	if (a->any.sa_family == AF_INET6)
		return IN6_IS_ADDR_LOOPBACK(&a->v6.sin6_addr) ? ADDRESS_LOOPBACK : ADDRESS_EXTERNAL;
	uint32_t address = ntohl(a->v4.sin_addr.s_addr);
	if (address >> 24 != IN_LOOPBACKNET)
		return ADDRESS_EXTERNAL;
	return address == 0x7f000101 ? ADDRESS_LOOPBACK | ADDRESS_INSTALLER : ADDRESS_LOOPBACK;
}

static void ask_addresses(const char *host, struct answer *out)
{
	struct question q = { .family = AF_UNSPEC, .type = SOCK_STREAM, .has_host = true };
	(void)snprintf(q.host, sizeof q.host, "%s", host);
	ask(&q, out);
}

static bool is_local(const union socket_address *a)
{
	int fd = socket(a->any.sa_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (fd < 0)
		return errno != EAFNOSUPPORT;
	bool local = bind(fd, &a->any, size_of(a)) == 0 || errno != EADDRNOTAVAIL; /* the listener reports any other error */
	(void)close(fd);
	return local;
}

bool lookup_pin_local(const char *host, char found[LOOKUP_ADDRESS_BYTES])
{
	struct answer answer;
	found[0] = '\0';
	if (pinned(host))
		return true;
	ask_addresses(host, &answer);
	for (uint32_t i = 0; i < answer.count; i++) {
		const union socket_address *a = &answer.at[i].address;
		if (getnameinfo(&a->any, size_of(a), found, LOOKUP_ADDRESS_BYTES, NULL, 0, NI_NUMERICHOST) != 0 || !is_local(a))
			continue;
		ENSURE(lookup.pin_count < PINS_MAX);
		(void)snprintf(lookup.pins[lookup.pin_count].host, NODE_URL, "%s", host);
		memcpy(lookup.pins[lookup.pin_count++].address, found, LOOKUP_ADDRESS_BYTES);
		return true;
	}
	return false;
}

unsigned lookup_address_kinds(const char *host)
{
	struct answer answer;
	unsigned kinds = 0;
	ask_addresses(host, &answer);
	for (uint32_t i = 0; i < answer.count; i++)
		kinds |= kind_of(&answer.at[i].address);
	return kinds;
}
