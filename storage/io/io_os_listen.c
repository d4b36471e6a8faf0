/* storage/io/io_os_listen.c: listeners of the real io: urls, sockets, accepting.
 *
 * Invariants:
 *  1. A listener keeps accepting for as long as it is not stopped. Out of descriptors it turns the caller away with
 *     the spare one, so that nobody waits in the backlog for nothing, and rests for a moment.
 *  2. Its memory and descriptor live until the back end has no request for it.
 *  3. The path of a unix socket is removed only where nobody answers on it, or where it is still our own. */
#include "io_os_impl.h"

#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

enum { BACKLOG = 4096, IN_USE_WAIT_MS = 2000, IN_USE_LOOK_MS = 10 };

/* ---- urls and sockets ---- */

static int tcp_socket(const struct addrinfo *a, uint16_t *port_out)
{
	int fd = socket(a->ai_family, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (fd < 0)
		return -errno;
	int on = 1;
	(void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
	if (a->ai_family == AF_INET6)
		(void)setsockopt(fd, IPPROTO_IPV6, IPV6_V6ONLY, &on, sizeof on);
	struct sockaddr_storage got;
	socklen_t len = sizeof got;
	if (bind(fd, a->ai_addr, a->ai_addrlen) != 0 || listen(fd, BACKLOG) != 0 ||
	    getsockname(fd, (struct sockaddr *)&got, &len) != 0) {
		int err = -errno;
		(void)close(fd);
		return err;
	}
	if (port_out)
		*port_out = ntohs(got.ss_family == AF_INET6 ?
					  ((struct sockaddr_in6 *)(void *)&got)->sin6_port :
					  ((struct sockaddr_in *)(void *)&got)->sin_port);
	return fd;
}

int os_resolve(const char *address, int flags, struct addrinfo **out)
{
	char host[256];
	const char *colon = strrchr(address, ':');
	if (!colon || colon[1] == '\0' || strspn(colon + 1, "0123456789") != strlen(colon + 1) || strlen(colon + 1) > 5 ||
	    strtoul(colon + 1, NULL, 10) > UINT16_MAX)
		return -EINVAL;
	size_t len = (size_t)(colon - address);
	if (len >= 2 && address[0] == '[' && address[len - 1] == ']') {
		address++;
		len -= 2;
	}
	if (len >= sizeof host)
		return -EINVAL;
	memcpy(host, address, len);
	host[len] = '\0';
	bool any = len == 0 || strcmp(host, "*") == 0;
	struct addrinfo hints = { .ai_family = AF_UNSPEC, .ai_socktype = SOCK_STREAM,
				  .ai_flags = flags | AI_NUMERICSERV };
	return getaddrinfo(any ? NULL : host, colon + 1, &hints, out) == 0 ? 0 : -EADDRNOTAVAIL;
}

/* An empty host or * means every address. */
static int tcp_listen(const char *address, uint16_t *port_out)
{
	struct addrinfo *found = NULL;
	int res = os_resolve(address, AI_PASSIVE, &found);
	if (res < 0)
		return res;
	int fd = -EADDRNOTAVAIL;
	for (struct addrinfo *a = found; a && fd < 0; a = a->ai_next)
		fd = tcp_socket(a, port_out);
	freeaddrinfo(found);
	return fd;
}

/* Removes the socket an earlier process left behind; never anything else, and never a socket in use. */
static void remove_stale(const struct sockaddr_un *path)
{
	struct stat st;
	if (lstat(path->sun_path, &st) != 0 || !S_ISSOCK(st.st_mode))
		return;
	int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	if (fd < 0)
		return;
	if (connect(fd, (const struct sockaddr *)path, sizeof *path) != 0 && errno == ECONNREFUSED)
		(void)unlink(path->sun_path);
	(void)close(fd);
}

static int unix_listen(const char *path, struct os_listener *l)
{
	size_t len = strlen(path);
	if (len == 0 || len >= sizeof l->path.sun_path)
		return -EINVAL;
	l->kind = IO_PEER_LOCAL;
	l->path.sun_family = AF_UNIX;
	memcpy(l->path.sun_path, path, len + 1);
	remove_stale(&l->path);
	int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (fd < 0)
		return -errno;
	struct stat st;
	if (bind(fd, (struct sockaddr *)&l->path, sizeof l->path) != 0 || listen(fd, BACKLOG) != 0 ||
	    lstat(path, &st) != 0) {
		int err = -errno;
		(void)close(fd);
		return err;
	}
	l->device = st.st_dev;
	l->inode = st.st_ino;
	return fd;
}

static void remove_own(const struct os_listener *l)
{
	struct stat st;
	if (lstat(l->path.sun_path, &st) == 0 && st.st_dev == l->device && st.st_ino == l->inode)
		(void)unlink(l->path.sun_path);
}

void os_peer_name(int fd, bool local, char *out, size_t cap)
{
	struct sockaddr_storage a;
	socklen_t len = sizeof a;
	char host[64] = "?", port[16] = "?";
	if (local) {
		struct ucred who = { .pid = -1 };
		len = sizeof who;
		(void)getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &who, &len);
		(void)snprintf(out, cap, "unix:pid=%d,uid=%u", (int)who.pid, (unsigned)who.uid);
		return;
	}
	if (getpeername(fd, (struct sockaddr *)&a, &len) == 0)
		(void)getnameinfo((struct sockaddr *)&a, len, host, sizeof host, port, sizeof port,
				  NI_NUMERICHOST | NI_NUMERICSERV);
	bool v6 = strchr(host, ':') != NULL;
	(void)snprintf(out, cap, "%s%s%s:%s", v6 ? "[" : "", host, v6 ? "]" : "", port);
}

/* ---- accepting ---- */

static void accept_arm(struct os *os, struct os_listener *l)
{
	os->driver->accept(os, l);
	l->accepting = true;
}

static void rest(struct os *os, struct os_listener *l)
{
	os->driver->timer(os, os_tag(l, OS_TAG_RETRY));
	l->resting = true;
}

/* Takes waiting callers out of the backlog and hangs up: better than silence. */
static void turn_away(struct os *os, struct os_listener *l)
{
	if (os->spare_fd < 0)
		return;
	(void)close(os->spare_fd);
	struct pollfd waiting = { .fd = l->fd, .events = POLLIN };
	for (int i = 0; i < 64 && poll(&waiting, 1, 0) == 1; i++) {
		int fd = accept4(l->fd, NULL, NULL, SOCK_CLOEXEC);
		if (fd < 0)
			break;
		(void)close(fd);
		os->io.no_descriptor_total++;
	}
	os->spare_fd = open("/dev/null", O_RDONLY | O_CLOEXEC);
}

static void listener_over(struct os *os, struct os_listener *l)
{
	if (!l->stopping || l->accepting || l->resting)
		return;
	struct os_listener **at = &os->listeners;
	while (*at != l)
		at = &(*at)->next;
	*at = l->next;
	(void)close(l->fd);
	free(l);
}

static bool out_of_resources(int32_t res)
{
	return res == -EMFILE || res == -ENFILE || res == -ENOMEM || res == -ENOBUFS;
}

void os_on_accept(struct os *os, struct os_listener *l, int32_t res, bool more)
{
	if (!more)
		l->accepting = false;
	if (res >= 0 && l->stopping) {
		(void)close(res);
	} else if (res >= 0) {
		int on = 1;
		if (l->kind != IO_PEER_LOCAL)
			(void)setsockopt(res, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
		if (l->kind != IO_PEER_LOCAL && l->owner == OS_NET && os->config.socket_bytes > 0) {
			(void)setsockopt(res, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &os->config.socket_bytes, sizeof os->config.socket_bytes);
			(void)setsockopt(res, SOL_SOCKET, SO_RCVBUF, &os->config.socket_bytes, sizeof os->config.socket_bytes);
		}
		os_conn_new(os, res, l->kind, l->owner);
	} else if (out_of_resources(res) && !l->stopping) {
		turn_away(os, l);
		if (!l->resting)
			rest(os, l);
	}
	if (!l->accepting && !l->resting && !l->stopping)
		accept_arm(os, l);
	listener_over(os, l);
}

void os_on_retry(struct os *os, struct os_listener *l)
{
	l->resting = false;
	if (!l->accepting && !l->stopping)
		accept_arm(os, l);
	listener_over(os, l);
}

/* The kernel closes the listeners of a ring only some time after its process has ended. So an address in use may be that of the
 * broker before, and is waited for. This blocks, but only a start. */
static int listen_when_free(const char *url, struct os_listener *l, uint16_t *port_out)
{
	bool tcp = l->owner == OS_WEB || strncmp(url, "tcp://", 6) == 0 || strncmp(url, "tls://", 6) == 0;
	if (!tcp && strncmp(url, "unix://", 7) != 0)
		return -EINVAL;
	for (int waited_ms = 0;; waited_ms += IN_USE_LOOK_MS) {
		int fd = tcp ? tcp_listen(strchr(url, ':') + 3, port_out) : unix_listen(url + 7, l);
		if (fd != -EADDRINUSE || waited_ms >= IN_USE_WAIT_MS)
			return fd;
		(void)poll(NULL, 0, IN_USE_LOOK_MS);
	}
}

static int listen_on(struct os *os, const char *url, enum os_owner owner, uint16_t *port_out)
{
	struct os_listener *l = calloc(1, sizeof *l);
	ENSURE(l != NULL);
	if (port_out)
		*port_out = 0;
	l->owner = owner;
	int fd = listen_when_free(url, l, port_out);
	if (fd < 0) {
		free(l);
		return fd;
	}
	if (url[1] == 'l' || url[4] == 's')
		l->kind = IO_PEER_TLS;
	l->fd = fd;
	l->next = os->listeners;
	os->listeners = l;
	if (os->spare_fd < 0)
		os->spare_fd = open("/dev/null", O_RDONLY | O_CLOEXEC);
	accept_arm(os, l);
	return 0;
}

/* On the address of the URL, or on its port of all addresses where the owner of the io wants that. */
static int listen_for(struct os *os, const char *url, enum os_owner owner, uint16_t *port_out)
{
	char wide[64];
	uint16_t port = 0;
	ENSURE(os->io.net != NULL);
	if (!os->everywhere || strncmp(url, "unix://", 7) == 0 || !os->everywhere(os->everywhere_ctx, url))
		return listen_on(os, url, owner, port_out);
	int scheme = (int)strcspn(url, ":");
	(void)snprintf(wide, sizeof wide, "%.*s://0.0.0.0%s", scheme, url, strrchr(url, ':'));
	int res = listen_on(os, wide, owner, &port);
	if (port_out)
		*port_out = port;
	if (res < 0)
		return res;
	(void)snprintf(wide, sizeof wide, "%.*s://[::]:%u", scheme, url, port);
	res = listen_on(os, wide, owner, NULL);
	return res == -EAFNOSUPPORT || res == -EADDRNOTAVAIL ? 0 : res; /* a machine without IPv6 */
}

void io_os_widen_listeners(struct io *io, bool (*everywhere)(void *ctx, const char *url), void *ctx)
{
	os_of(io)->everywhere = everywhere;
	os_of(io)->everywhere_ctx = ctx;
}

int os_listen(struct io *io, const char *url, uint16_t *port_out)
{
	return listen_for(os_of(io), url, io->web && io_url_is_web(url) ? OS_WEB : OS_NET, port_out);
}

int os_listen_links(struct io *io, const char *url)
{
	return listen_for(os_of(io), url, OS_LINKS, NULL);
}

size_t os_doors(const struct os *os, struct os_door *out, size_t max)
{
	size_t count = 0;
	for (const struct os_listener *l = os->listeners; l && count < max; l = l->next) {
		struct sockaddr_in a = { 0 };
		if (l->owner == OS_NET && getsockname(l->fd, (struct sockaddr *)&a, &(socklen_t){ sizeof a }) == 0 && a.sin_family == AF_INET)
			out[count++] = (struct os_door){ a.sin_addr.s_addr, ntohs(a.sin_port), l->kind == IO_PEER_TLS };
	}
	return count;
}

void os_stop_listening(struct io *io)
{
	struct os *os = os_of(io);
	for (struct os_listener *l = os->listeners; l; l = l->next) {
		if (l->stopping || (l->owner == OS_WEB && !os->freeing))
			continue;
		l->stopping = true;
		if (l->kind == IO_PEER_LOCAL)
			remove_own(l);
		os->driver->stop_accepting(os, l);
	}
}
