/* clientlib/client/worker/health_server.c: see health_server.h. */
#include "health_server.h"

#include <errno.h>
#include <netdb.h>
#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "clientlib/client/client.h"
#include "clientlib/client/module.h"

enum { PROBES_MAX = 32, REQUEST_BYTES = 8192, REQUEST_MS = 5000, EXPIRY_CHECK_MS = 1000, ACCEPT_RETRY_MS = 50, HOST_BYTES = 256 };

struct prober {
	int fd; /* -1: the slot is free */
	int64_t accepted_ms;
	size_t len;
	char request[REQUEST_BYTES + 1];
};

struct health_server {
	int listener;
	bool stopped;
	pthread_t thread;
	pthread_mutex_t *lock;
	health_fault_fn *fault;
	uint32_t next_slot; /* slots are used in turn, so this one has the oldest connection, if any */
	struct prober probes[PROBES_MAX];
};

/* ---- the address ---- */

struct listen_address {
	char host[HOST_BYTES]; /* empty: all addresses */
	const char *port;
	int family;
};

static bool parse_address(const char *text, struct listen_address *out)
{
	const char *colon = strrchr(text, ':');
	uint64_t port;
	if (!colon || !address_number(span_str(colon + 1), 10, UINT16_MAX, &port) || port == 0)
		return false;

	size_t len = (size_t)(colon - text);
	const bool bracketed = len > 2 && text[0] == '[' && colon[-1] == ']';
	const char *host = bracketed ? text + 1 : text;
	len -= bracketed ? 2 : 0;
	if (len >= sizeof out->host || strcspn(host, bracketed ? "[]" : "[]:") < len)
		return false;

	*out = (struct listen_address){ .port = colon + 1, .family = bracketed ? AF_INET6 : AF_INET };
	memcpy(out->host, host, len);
	return true;
}

/* Returns the socket, or -1 with errno and *cause. */
static int listen_at(const char *host, const char *port, int family, const char **cause)
{
	const struct addrinfo hints = { .ai_family = family, .ai_socktype = SOCK_STREAM, .ai_flags = AI_NUMERICSERV };
	const int yes = 1, no = 0;
	struct addrinfo *found;
	const int failure = getaddrinfo(host, port, &hints, &found);
	if (failure) {
		*cause = gai_strerror(failure);
		errno = EADDRNOTAVAIL;
		return -1;
	}

	const int fd = socket(family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	const bool listens = fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof yes) == 0 &&
			     (family != AF_INET6 || setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &no, sizeof no) == 0) &&
			     bind(fd, found->ai_addr, found->ai_addrlen) == 0 && listen(fd, SOMAXCONN) == 0;
	const int saved = errno;
	freeaddrinfo(found);
	if (listens)
		return fd;

	if (fd >= 0)
		(void)close(fd);
	*cause = strerror(saved);
	errno = saved;
	return -1;
}

static int open_listener(const struct listen_address *address, const char **cause)
{
	if (address->host[0])
		return listen_at(address->host, address->port, address->family, cause);

	const int fd = listen_at("::", address->port, AF_INET6, cause);
	const bool may_lack_ipv6 = fd < 0 && errno != EADDRINUSE;
	return may_lack_ipv6 ? listen_at("0.0.0.0", address->port, AF_INET, cause) : fd;
}

/* ---- one probe ---- */

static void probe_close(struct prober *probe)
{
	if (probe->fd >= 0)
		(void)close(probe->fd);
	probe->fd = -1;
}

static void probe_answer(const struct health_server *server, const struct prober *probe)
{
	const char *target = probe->request + strcspn(probe->request, " \r\n");
	target += *target == ' ';
	const struct span path = span_of(target, strcspn(target, " ?\r\n"));
	const bool readiness = span_eq(path, span_str("/readyz"));

	const char *status = "404 Not Found", *text = "not found";
	if (readiness || span_eq(path, span_str("/healthz"))) {
		const char *fault = server->fault(readiness);
		status = fault ? "503 Service Unavailable" : "200 OK";
		text = fault ? fault : readiness ? "ready" : "ok";
	}

	char response[256];
	const size_t body_len = strlen(text) + 1;
	const int len = snprintf(response, sizeof response,
				 "HTTP/1.1 %s\r\nContent-Type: text/plain\r\nContent-Length: %zu\r\nConnection: close\r\n\r\n%s\n", status,
				 body_len, text);
	ENSURE(len > 0 && (size_t)len < sizeof response);

	const bool head_only = strncmp(probe->request, "HEAD ", 5) == 0;
	(void)send(probe->fd, response, (size_t)len - (head_only ? body_len : 0), MSG_NOSIGNAL); /* it fits an empty socket buffer */
}

static void probe_read(const struct health_server *server, struct prober *probe)
{
	/* NOLINTNEXTLINE(clang-analyzer-unix.BlockInCriticalSection): the socket does not block */
	const ssize_t got = recv(probe->fd, probe->request + probe->len, REQUEST_BYTES - probe->len, 0);
	if (got < 0 && errno == EAGAIN)
		return;

	probe->len += got > 0 ? (size_t)got : 0;
	probe->request[probe->len] = '\0';
	const bool complete = strstr(probe->request, "\n\r\n") || strstr(probe->request, "\n\n");
	if (got > 0 && !complete && probe->len < REQUEST_BYTES)
		return;

	if (got >= 0 && probe->len > 0)
		probe_answer(server, probe);
	probe_close(probe);
}

/* Returns false if the process is out of descriptors or memory. */
static bool probe_accept(struct health_server *server)
{
	const int fd = accept4(server->listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
	if (fd < 0)
		return errno == EAGAIN || errno == ECONNABORTED;

	struct prober *probe = &server->probes[server->next_slot];
	server->next_slot = (server->next_slot + 1) % PROBES_MAX;
	probe_close(probe);
	probe->fd = fd;
	probe->accepted_ms = client_clock_ms();
	probe->len = 0;
	return true;
}

/* ---- the thread ---- */

/* Fills one entry for the listener, and then one for each open connection: poll refuses more entries than RLIMIT_NOFILE. */
static nfds_t fill_poll_set(const struct health_server *server, struct pollfd *fds)
{
	nfds_t count = 0;
	fds[count++] = (struct pollfd){ server->listener, POLLIN, 0 };
	for (uint32_t i = 0; i < PROBES_MAX; i++)
		if (server->probes[i].fd >= 0)
			fds[count++] = (struct pollfd){ server->probes[i].fd, POLLIN, 0 };
	return count;
}

static void *run(void *arg)
{
	struct health_server *server = arg;
	struct pollfd fds[1 + PROBES_MAX];
	bool can_accept = true;

	(void)pthread_mutex_lock(server->lock);
	while (!server->stopped) {
		const nfds_t count = fill_poll_set(server, fds);
		(void)pthread_mutex_unlock(server->lock);
		if (!can_accept)
			(void)poll(NULL, 0, ACCEPT_RETRY_MS); /* the listener stays readable, so the loop would spin */
		(void)poll(fds, count, count > 1 ? EXPIRY_CHECK_MS : -1);
		(void)pthread_mutex_lock(server->lock);

		for (struct prober *probe = server->probes; probe < server->probes + PROBES_MAX && !server->stopped; probe++) {
			if (probe->fd >= 0)
				probe_read(server, probe);
			if (probe->fd >= 0 && client_clock_ms() - probe->accepted_ms >= REQUEST_MS)
				probe_close(probe);
		}
		can_accept = !fds[0].revents || probe_accept(server);
	}
	(void)pthread_mutex_unlock(server->lock);
	return NULL;
}

int health_server_start(const char *address, pthread_mutex_t *lock, health_fault_fn *fault, struct health_server **out,
			struct hlk_error *error)
{
	struct listen_address parsed;
	if (!parse_address(address, &parsed)) {
		error_fill(error, HLK_INVALID_INPUT, HEALTH_VARIABLE " must be HOST:PORT, [IPV6]:PORT or :PORT, not \"%.300s\"", address);
		return HLK_INVALID_INPUT;
	}

	const char *cause = "";
	const int listener = open_listener(&parsed, &cause);
	if (listener < 0) {
		error_fill(error, HLK_INVALID_INPUT, HEALTH_VARIABLE ": cannot listen on %.300s: %s", address, cause);
		return HLK_INVALID_INPUT;
	}

	struct health_server *server = calloc(1, sizeof *server);
	ENSURE(server != NULL);
	server->listener = listener;
	server->lock = lock;
	server->fault = fault;
	for (uint32_t i = 0; i < PROBES_MAX; i++)
		server->probes[i].fd = -1;

	module_pin();
	if (!thread_start(&server->thread, run, server)) {
		health_server_free(server);
		error_fill(error, HLK_RESOURCE_EXHAUSTED, HEALTH_VARIABLE ": cannot start the thread that answers probes");
		return HLK_RESOURCE_EXHAUSTED;
	}
	*out = server;
	return HLK_OK;
}

void health_server_stop(struct health_server *server)
{
	server->stopped = true;
	(void)shutdown(server->listener, SHUT_RDWR); /* this also ends the thread's poll */
}

void health_server_join(struct health_server *server)
{
	(void)pthread_join(server->thread, NULL);
	health_server_free(server);
}

void health_server_free(struct health_server *server)
{
	(void)close(server->listener);
	for (uint32_t i = 0; i < PROBES_MAX; i++)
		probe_close(&server->probes[i]);
	free(server);
}
