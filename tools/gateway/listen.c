/* tools/gateway/listen.c: the sockets of --listen, and what signals do to them. */
#include <errno.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <sys/epoll.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "guard.h"
#include "tools/cmd/output/say.h"
#include "tunnel.h"

enum { ACCEPTS = 16, REST_MS = 100, DRAIN_MS = 5000, DRAIN_LOOK_MS = 10, RENEWAL_LOOK_MS = 1000 };

struct listener { struct watch watch; struct timer rest; bool https; };
struct listeners {
	struct listener at[ARGS_LIST];
	uint32_t count;
	struct tunnels tunnels;
	struct timer drain, renewal;
	int64_t until_ms; /* of a stop */
	bool late;
};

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
			if (CONTAINER_OF(w, struct listener, watch)->https)
				tunnel_adopt(g, &g->listeners->tunnels, fd, &from);
			else
				(void)peer_adopt(g, fd, &from);
			continue;
		}
		if (errno != EAGAIN && errno != ECONNABORTED) { /* no descriptors: it would stay readable */
			if (g->guard->sources.idle.first)
				peer_cut(CONTAINER_OF(g->guard->sources.idle.first, struct peer, idle));
			(void)watch_set(g, w, 0);
			timer_set(g, &CONTAINER_OF(w, struct listener, watch)->rest, REST_MS);
		}
		return;
	}
}

/* `quiet`: a failure has been logged already. */
static void reload_certificates(struct gateway *g, bool quiet)
{
	char why[TUNNELS_WHY];
	if (tunnels_load(g, &g->listeners->tunnels, why))
		say_at(SAY_INFO, "certificates reloaded");
	else if (!quiet)
		say_at(SAY_ERROR, "%s; the previous certificates stay in use", why);
}

static void on_renewal_look(struct gateway *g, struct timer *t)
{
	enum file_news news = file_watch_look(&g->listeners->tunnels.files);
	if (news != FILES_SAME)
		reload_certificates(g, news == FILES_RETRY);
	timer_set(g, t, RENEWAL_LOOK_MS);
}

static int need_certificate(struct gateway *g, const char *url)
{
	char why[TUNNELS_WHY];
	if (!tls_built())
		return cli_usage(g->cli, "--listen %.80s: this program was built without TLS", url);
	if (!args_text(&g->cli->args, "https-cert") || !args_text(&g->cli->args, "https-key"))
		return cli_usage(g->cli, "--listen %.80s needs --https-cert and --https-key", url);
	if (!g->listeners->tunnels.ctx && !tunnels_load(g, &g->listeners->tunnels, why)) {
		say_at(SAY_ERROR, "%s", why);
		return CLI_USAGE;
	}
	g->listeners->renewal.due = on_renewal_look;
	timer_set(g, &g->listeners->renewal, RENEWAL_LOOK_MS);
	return CLI_OK;
}

static int listen_at(struct gateway *g, const char *url)
{
	char host[256], port[8];
	int one = 1;
	bool https = strncmp(url, "https://", 8) == 0;
	const char *rest = https ? url + 8 : strncmp(url, "http://", 7) == 0 ? url + 7 : "";
	const char *end = strchrnul(rest, '/'), *colon = strrchr(rest, ':');
	struct span name = host_of(span_of(rest, (size_t)(end - rest)));
	if (name.len == 0 || !colon || end[-1] == ']' || (end[0] && end[1]))
		return cli_usage(g->cli, "--listen %.80s: expected http://HOST:PORT or https://HOST:PORT", url);
	if (https && need_certificate(g, url) != CLI_OK)
		return CLI_USAGE;
	(void)snprintf(host, sizeof host, "%.*s", (int)name.len, (const char *)name.data);
	(void)snprintf(port, sizeof port, "%u", (uint16_t)atoi(colon + 1));
	struct addrinfo *found;
	int res = getaddrinfo(host, port, &(struct addrinfo){ .ai_socktype = SOCK_STREAM }, &found);
	if (res != 0)
		return cli_usage(g->cli, "--listen %.80s: %s", url, gai_strerror(res));
	int fd = socket(found->ai_family, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
	if (fd < 0) {
		say_at(SAY_ERROR, "cannot listen on %s: %m", url);
		freeaddrinfo(found);
		return CLI_UNAVAILABLE;
	}

	struct listener *l = &g->listeners->at[g->listeners->count++];
	*l = (struct listener){ .watch = { .ready = on_knock, .fd = fd }, .rest.due = on_rested, .https = https };
	(void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &one, sizeof one);
	(void)setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &one, sizeof one);
	union ip own = { .v6 = { 0 } };
	socklen_t size = sizeof own;
	bool good = bind(fd, found->ai_addr, found->ai_addrlen) == 0 && listen(fd, 16384) == 0 && getsockname(fd, &own.any, &size) == 0 &&
		    watch_set(g, &l->watch, EPOLLIN);
	if (good)
		cli_say("the gateway listens on %.*s%u", (int)(colon + 1 - url), url, ntohs(own.v4.sin_port));
	else
		say_at(SAY_ERROR, "cannot listen on %s: %m", url);
	struct in6_addr ip = ip_of(&own);
	guard_listens(g, name, &ip);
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
	if (code == CLI_OK && !g->listeners->tunnels.ctx && args_text(&g->cli->args, "https-cert"))
		return cli_usage(g->cli, "--https-cert needs --listen https://HOST:PORT");
	return code;
}

static void stop_listening(struct gateway *g)
{
	while (g->listeners->count > 0) {
		struct listener *l = &g->listeners->at[--g->listeners->count];
		timer_stop(g, &l->rest);
		(void)watch_set(g, &l->watch, 0);
		(void)close(l->watch.fd);
	}
}

static void on_drain(struct gateway *g, struct timer *t)
{
	struct listeners *x = g->listeners;
	bool was_late = x->late; /* the last refusals have had their turn */
	x->late = g->now_ms >= x->until_ms;
	g->stopping = was_late || !(peers_drain(g, x->late) || tunnels_owe(&x->tunnels));
	timer_set(g, t, DRAIN_LOOK_MS);
}

void listeners_signalled(struct gateway *g, struct watch *w, uint32_t events)
{
	struct listeners *x = g->listeners;
	struct signalfd_siginfo info;
	(void)events;
	if (read(w->fd, &info, sizeof info) != sizeof info)
		return;
	if (info.ssi_signo == SIGHUP && x->tunnels.ctx) {
		reload_certificates(g, false);
		return;
	}
	stop_listening(g);
	x->until_ms = g->now_ms + (x->until_ms ? 0 : DRAIN_MS);
	x->drain.due = on_drain;
	timer_set(g, &x->drain, 0);
}

static void listeners_close(struct gateway *g)
{
	stop_listening(g);
	timer_stop(g, &g->listeners->drain);
	timer_stop(g, &g->listeners->renewal);
	tunnels_close(&g->listeners->tunnels);
	free(g->listeners);
}

const struct part listeners_part = { listeners_open, listeners_close };
