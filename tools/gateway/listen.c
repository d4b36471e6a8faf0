/* tools/gateway/listen.c: the sockets of --listen. */
#include <errno.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "peer.h"

enum { ACCEPTS = 64, REST_MS = 100 };

struct listener { struct watch watch; struct timer rest; };
struct listeners { struct listener at[ARGS_LIST]; uint32_t count; };

static void on_rested(struct gateway *g, struct timer *t)
{
	if (!watch_set(g, &CONTAINER_OF(t, struct listener, rest)->watch, EPOLLIN))
		timer_set(g, t, REST_MS);
}

static void on_knock(struct gateway *g, struct watch *w, uint32_t events)
{
	(void)events;
	for (int i = 0; i < ACCEPTS; i++) {
		union ip from;
		socklen_t size = sizeof from;
		int fd = accept4(w->fd, &from.any, &size, SOCK_NONBLOCK | SOCK_CLOEXEC);
		if (fd >= 0) {
			(void)peer_adopt(g, fd, &from);
			continue;
		}
		if (errno != EAGAIN && errno != ECONNABORTED) { /* no descriptors: it would stay readable */
			(void)watch_set(g, w, 0);
			timer_set(g, &CONTAINER_OF(w, struct listener, watch)->rest, REST_MS);
		}
		return;
	}
}

static int listen_at(struct gateway *g, const char *url)
{
	char host[256], port[8];
	int end = 0, one = 1;
	bool v6 = sscanf(url, "http://[%255[^]]]:%5[0-9]%n", host, port, &end) == 2;
	if ((!v6 && sscanf(url, "http://%255[^:/]:%5[0-9]%n", host, port, &end) != 2) || url[end + (url[end] == '/')] || atoi(port) > 65535)
		return cli_usage(g->cli, "--listen %.80s: expected http://HOST:PORT", url);
	struct addrinfo *found;
	int res = getaddrinfo(host, port, &(struct addrinfo){ .ai_socktype = SOCK_STREAM }, &found);
	if (res != 0)
		return cli_usage(g->cli, "--listen %.80s: %s", url, gai_strerror(res));
	int fd = socket(found->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	struct listener *l = &g->listeners->at[g->listeners->count++];
	*l = (struct listener){ .watch = { .ready = on_knock, .fd = fd }, .rest.due = on_rested };
	(void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one);
	(void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
	union ip own;
	socklen_t size = sizeof own;
	bool good = bind(fd, found->ai_addr, found->ai_addrlen) == 0 && listen(fd, 16384) == 0 && getsockname(fd, &own.any, &size) == 0 &&
		    watch_set(g, &l->watch, EPOLLIN);
	if (good)
		cli_say("the gateway listens on %.*s%u", end - (int)strlen(port), url, ntohs(own.v4.sin_port));
	else
		cli_say("cannot listen on %s: %m", url);
	freeaddrinfo(found);
	return good ? CLI_OK : CLI_UNAVAILABLE;
}

static int listeners_open(struct gateway *g)
{
	const char *urls[ARGS_LIST];
	uint32_t count = args_list(&g->cli->args, "listen", urls);
	int code = CLI_OK;
	g->listeners = zeros_new(sizeof *g->listeners);
	for (uint32_t i = 0; i < count && code == CLI_OK; i++)
		code = listen_at(g, urls[i]);
	return code;
}

static void listeners_close(struct gateway *g)
{
	for (uint32_t i = 0; i < g->listeners->count; i++) {
		timer_stop(g, &g->listeners->at[i].rest);
		(void)close(g->listeners->at[i].watch.fd);
	}
	free(g->listeners);
}

const struct part listeners_part = { listeners_open, listeners_close };
