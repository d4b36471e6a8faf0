/* tools/gateway/peer.c: connections, and the instances of libmicrohttpd that serve them.
 *
 * 1. An instance looks at all its suspended connections whenever one goes on. So each gets few, and there are many instances.
 * 2. It does not see the end of a suspended connection: our own watch does.
 * 3. Room for a head is taken for each connection. Workers are many and have short heads; browsers bring the cookies of others. */
#include "peer.h"

#include <sys/epoll.h>
#include <unistd.h>

#include "guard.h"
#include "ws.h"

enum { SERVER_PEERS = 256, ROOM_WORKER = 6 << 10, ROOM_OTHER = 64 << 10, IDLE_MS = 75000 };

struct server {
	struct server *next;
	struct MHD_Daemon *mhd;
	struct watch watch;
	struct timer run;
	struct peer *joining;
	size_t room;
	uint32_t peers;
};

struct peers { struct server *servers; struct chain all; };

static void peer_free(struct peer *p)
{
	(void)watch_set(p->g, &p->watch, 0);
	timer_stop(p->g, &p->limit);
	chain_leave(&p->node);
	guard_left(p);
	free(p);
}

void peer_limit(struct peer *p, int64_t ms)
{
	if (ms > 0)
		timer_set(p->g, &p->limit, ms);
	else
		timer_stop(p->g, &p->limit);
}

void peer_suspend(struct peer *p)
{
	if (!p->suspended)
		MHD_suspend_connection(p->mhd);
	p->suspended = true;
}

void peer_resume(struct peer *p)
{
	if (p->suspended)
		MHD_resume_connection(p->mhd);
	p->suspended = false;
	if (p->server)
		timer_set(p->g, &p->server->run, 0);
}

void peer_cut(struct peer *p)
{
	p->ended = true;
	(void)shutdown(p->watch.fd, SHUT_RDWR);
	peer_resume(p);
}

/* ---- libmicrohttpd ---- */

static struct peer *peer_of(struct MHD_Connection *c)
{
	return MHD_get_connection_info(c, MHD_CONNECTION_INFO_SOCKET_CONTEXT)->socket_context;
}

static enum MHD_Result on_request(void *ctx, struct MHD_Connection *c, const char *path, const char *method, const char *version,
				  const char *data, size_t *size, void **own)
{
	(void)ctx, (void)version, (void)own;
	return request_step(peer_of(c), method, path, span_of(data, *size), size);
}

static void on_completed(void *ctx, struct MHD_Connection *c, void **own, enum MHD_RequestTerminationCode how)
{
	(void)ctx, (void)own;
	request_over(peer_of(c), how == MHD_REQUEST_TERMINATED_COMPLETED_OK);
	peer_limit(peer_of(c), IDLE_MS);
	peer_of(c)->served = true;
}

static void on_connection(void *ctx, struct MHD_Connection *c, void **own, enum MHD_ConnectionNotificationCode what)
{
	struct server *s = ctx;
	if (what == MHD_CONNECTION_NOTIFY_STARTED) {
		*own = s->joining;
		s->joining->mhd = c;
		s->joining = NULL;
		s->peers++;
		return;
	}
	s->peers--;
	struct peer *p = *own;
	if (p->ws)
		ws_drop(p->ws);
	request_over(p, false);
	peer_free(p);
}

/* A name in a path may hold %2F: request.c decodes each part by itself. */
static size_t as_it_came(void *ctx, struct MHD_Connection *c, char *text)
{
	(void)ctx, (void)c;
	return strlen(text);
}

static void server_run(struct gateway *g, struct timer *t)
{
	struct server *s = CONTAINER_OF(t, struct server, run);
	MHD_UNSIGNED_LONG_LONG ms;
	(void)MHD_run(s->mhd);
	if (MHD_get_timeout(s->mhd, &ms) == MHD_YES && ms == 0)
		timer_set(g, t, 0);
}

static void server_ready(struct gateway *g, struct watch *w, uint32_t events)
{
	(void)events;
	timer_set(g, &CONTAINER_OF(w, struct server, watch)->run, 0);
}

static struct server *server_for(struct gateway *g, size_t room)
{
	for (struct server *s = g->peers->servers; s; s = s->next)
		if (s->room == room && s->peers < SERVER_PEERS)
			return s;
	struct server *s = zeros_new(sizeof *s);
	*s = (struct server){ .next = g->peers->servers, .room = room, .watch.ready = server_ready, .run.due = server_run };
	s->mhd = MHD_start_daemon(MHD_USE_NO_LISTEN_SOCKET | MHD_USE_EPOLL | MHD_ALLOW_SUSPEND_RESUME | MHD_ALLOW_UPGRADE, 0, NULL, NULL,
				  on_request, s, MHD_OPTION_CONNECTION_MEMORY_LIMIT, room, MHD_OPTION_NOTIFY_COMPLETED, on_completed, s,
				  MHD_OPTION_NOTIFY_CONNECTION, on_connection, s, MHD_OPTION_UNESCAPE_CALLBACK, as_it_came, s, MHD_OPTION_END);
	s->watch.fd = s->mhd ? MHD_get_daemon_info(s->mhd, MHD_DAEMON_INFO_EPOLL_FD)->epoll_fd : -1;
	if (watch_set(g, &s->watch, EPOLLIN))
		return g->peers->servers = s;
	MHD_stop_daemon(s->mhd);
	free(s);
	return NULL;
}

/* ---- a connection ---- */

static void on_end(struct gateway *g, struct watch *w, uint32_t events)
{
	struct peer *p = CONTAINER_OF(w, struct peer, watch);
	(void)g, (void)events;
	p->ended = true;
	peer_resume(p);
}

static void turn_away(struct peer *p)
{
	int fd = p->watch.fd;
	peer_free(p);
	(void)close(fd);
}

static void on_first_bytes(struct gateway *g, struct watch *w, uint32_t events)
{
	struct peer *p = CONTAINER_OF(w, struct peer, watch);
	char first[16] = "";
	(void)events;
	bool speaks = recv(w->fd, first, sizeof first - 1, MSG_PEEK) > 0;
	struct server *s = p->server = speaks ? server_for(g, strstr(first, " /_worker") ? ROOM_WORKER : ROOM_OTHER) : NULL;
	w->ready = on_end;
	if (!s || !watch_set(g, w, EPOLLRDHUP | EPOLLONESHOT)) {
		turn_away(p);
		return;
	}
	s->joining = p;
	(void)MHD_add_connection(s->mhd, w->fd, &p->from.any, p->from.any.sa_family == AF_INET ? sizeof p->from.v4 : sizeof p->from.v6);
	if (s->joining) /* it was not taken, and is closed */
		peer_free(p);
	timer_set(g, &s->run, 0);
}

static void on_limit(struct gateway *g, struct timer *t)
{
	(void)g;
	request_late(CONTAINER_OF(t, struct peer, limit));
}

struct peer *peer_adopt(struct gateway *g, int fd, const union ip *from)
{
	struct peer *p = zeros_new(sizeof *p);
	*p = (struct peer){ .g = g, .from = *from, .watch = { .ready = on_first_bytes, .fd = fd }, .limit.due = on_limit };
	if (!guard_enter(p) || !watch_set(g, &p->watch, EPOLLIN)) {
		turn_away(p);
		return NULL;
	}
	chain_append(&g->peers->all, &p->node);
	peer_limit(p, g->patience_ms);
	return p;
}

static int peers_open(struct gateway *g)
{
	g->peers = zeros_new(sizeof *g->peers);
	return CLI_OK;
}

static void peers_close(struct gateway *g)
{
	for (struct chain_node *n = g->peers->all.first, *next; n; n = next) {
		struct peer *p = CONTAINER_OF(n, struct peer, node);
		next = n->next;
		if (p->ws)
			ws_drop(p->ws);
		else if (p->server)
			peer_cut(p);
		else
			turn_away(p);
	}
	for (struct server *s; (s = g->peers->servers); free(s)) {
		g->peers->servers = s->next;
		(void)MHD_run(s->mhd);
		MHD_stop_daemon(s->mhd);
		timer_stop(g, &s->run);
	}
	free(g->peers);
}

const struct part peers_part = { peers_open, peers_close };
