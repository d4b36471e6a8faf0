/* tools/gateway/peer.c: connections, and the instances of libmicrohttpd that serve them.
 *
 * 1. An instance looks at all its suspended connections whenever one goes on. So each gets few, and there are many instances.
 * 2. It does not see the end of a suspended connection: our own watch does.
 *    One who has hung up looks like one who only sends no more (nc -N). An interim answer tells them apart: the first resets.
 * 3. Room for a head is taken for each connection. Workers are many and have short heads; browsers bring the cookies of others.
 *    A worker with a long token shows that in its first head, and gets the room of a browser.
 *    A proxy may reuse a worker's connection for a browser. So little room is given only when there are many connections, and such a
 *    connection from a proxy is closed after one request (answer.c).
 * 4. Waking costs more than a heartbeat does. While a crowd of workers only waits, its instances are looked at every LULL_MS. */
#include "peer.h"

#include <linux/tcp.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "guard.h"
#include "route.h"
#include "tunnel.h"
#include "ws.h"

enum { SERVER_PEERS = 256, ROOM_WORKER = 6 << 10, ROOM_OTHER = 64 << 10, IDLE_MS = 75000, PROBE_MS = 200, TLS_HELLO = 22 };
enum { WORKER_HEAD_BYTES = 4 << 10 }; /* the longest head that leaves room for its answer in ROOM_WORKER */
enum { ROOMY_SOCKETS = 32, ROOMY_PROXY_SOCKETS = 1000 }; /* up to so many, a worker gets ROOM_OTHER too */
enum { CROWD = 1000 /* connections */, LULL_MS = 20, EAGER_MS = 100 /* without a lull, after peers_hasten */ };

struct server {
	struct server *next;
	struct MHD_Daemon *mhd;
	struct watch watch;
	struct timer run;
	struct peer *joining;
	size_t room;
	uint32_t peers;
};

struct peers {
	struct server *servers;
	struct chain all;
	struct watch crowd; /* an epoll set of the instances for workers */
	struct timer lull;
	int64_t eager_ms;
	uint32_t count; /* of their connections */
	bool draining;
};

struct in6_addr ip_of(const union ip *from)
{
	struct in6_addr mapped = { .s6_addr = { [10] = 255, 255 } };
	memcpy(mapped.s6_addr + 12, &from->v4.sin_addr, 4);
	return from->any.sa_family == AF_INET ? mapped : from->v6.sin6_addr;
}

int peer_socket(const struct peer *p) { return p->tunnel ? tunnel_socket(p->tunnel) : p->watch.fd; }

bool peer_has_little_room(const struct peer *p) { return p->server->room == ROOM_WORKER; }

void peer_idle(struct peer *p, bool idle)
{
	chain_leave(&p->idle);
	chain_leave(&p->idle_here);
	if (!idle || p->ended)
		return;
	chain_append(&p->g->guard->sources.idle, &p->idle);
	chain_append(&p->source->idle, &p->idle_here);
}

static void peer_free(struct peer *p)
{
	(void)watch_set(p->g, &p->watch, 0);
	timer_stop(p->g, &p->limit);
	chain_leave(&p->node);
	timer_stop(p->g, &p->probe);
	timer_stop(p->g, &p->query_check);
	peer_idle(p, false);
	if (p->tunnel)
		tunnel_left(p->tunnel);
	source_release(p->source, 1);
	free(p);
}

void peer_limit(struct peer *p, int64_t ms)
{
	if (ms > 0)
		timer_set(p->g, &p->limit, ms);
	else
		timer_stop(p->g, &p->limit);
}

bool peer_is_reading(struct peer *p)
{
	enum { STEP_BYTES = 16 << 10 };
	struct tcp_info info = { 0 };
	socklen_t size = sizeof info;
	if (getsockopt(peer_socket(p), IPPROTO_TCP, TCP_INFO, &info, &size) != 0)
		return false;

	const uint64_t taken = info.tcpi_bytes_acked - p->acknowledged;
	p->acknowledged = info.tcpi_bytes_acked;
	return taken >= STEP_BYTES && info.tcpi_last_data_sent < READER_MS / 2;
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
	peer_idle(p, false);
	(void)shutdown(p->watch.fd, SHUT_RDWR);
	peer_resume(p);
}

/* ---- libmicrohttpd ---- */

static struct peer *peer_of(struct MHD_Connection *c)
{
	return MHD_get_connection_info(c, MHD_CONNECTION_INFO_SOCKET_CONTEXT)->socket_context;
}

void peers_hasten(struct gateway *g)
{
	g->peers->eager_ms = g->now_ms + EAGER_MS;
	if (g->peers->lull.alarm.place)
		timer_set(g, &g->peers->lull, 0);
}

static bool is_waiting(const char *method, const char *path) /* a poll, or a heartbeat */
{
	return strstr(path, "/_worker/workers/") && strcmp(method, "POST") != 0;
}

static enum MHD_Result on_request(void *ctx, struct MHD_Connection *c, const char *path, const char *method, const char *version,
				  const char *data, size_t *size, void **own)
{
	struct peer *p = peer_of(c);
	(void)ctx, (void)own;
	p->old = strcmp(version, MHD_HTTP_VERSION_1_0) == 0;
	p->head = strcmp(method, "HEAD") == 0;
	if (p->server->room == ROOM_WORKER && !is_waiting(method, path))
		peers_hasten(p->g);
	return request_step(p, method, path, span_of(data, *size), size);
}

static int count_parameters(const char *target)
{
	int count = 0;
	for (const char *at = target ? strchr(target, '?') : NULL; at && at[1]; at = strchr(at + 1, '&'))
		count++;
	return count;
}

/* Each parameter takes room of the head. If that runs out, libmicrohttpd 0.9.75 drops the rest, and neither answers nor calls us. */
static void on_query_check(struct gateway *g, struct timer *t)
{
	struct peer *p = CONTAINER_OF(t, struct peer, query_check);
	char text[160];
	(void)g;
	if (p->request || p->served || p->ended || MHD_get_connection_values(p->mhd, MHD_GET_ARGUMENT_KIND, NULL, NULL) >= p->parameters)
		return;

	(void)snprintf(text, sizeof text, "the query has too many parameters: %d do not fit in the %zu KiB for a request's line and headers",
		       p->parameters, p->server->room >> 10);
	refuse_on(p->watch.fd, 414, HLK_TOO_BIG, text); /* its limit ends the connection, unless the caller does */
}

static void *on_first_line(void *ctx, const char *target, struct MHD_Connection *c)
{
	struct peer *p = peer_of(c);
	(void)ctx;
	p->parameters = count_parameters(target);
	if (p->parameters > 0)
		timer_set(p->g, &p->query_check, 0);

	if (p->served)
		peer_limit(p, p->g->patience_ms);
	p->served = false;
	return NULL;
}

/* libmicrohttpd misses an end that came together with the last bytes. This wakes it. */
static void show_end(const struct peer *p) { (void)shutdown(p->watch.fd, SHUT_RD); }

static void on_completed(void *ctx, struct MHD_Connection *c, void **own, enum MHD_RequestTerminationCode how)
{
	struct peer *p = peer_of(c);
	(void)ctx, (void)own;
	request_over(p, how == MHD_REQUEST_TERMINATED_COMPLETED_OK);
	peer_limit(p, IDLE_MS);
	peer_idle(p, true);
	p->served = true;
	if (p->half) {
		show_end(p);
		timer_set(p->g, &p->probe, PROBE_MS);
	}
}

static void on_connection(void *ctx, struct MHD_Connection *c, void **own, enum MHD_ConnectionNotificationCode what)
{
	struct server *s = ctx;
	if (what == MHD_CONNECTION_NOTIFY_STARTED) {
		*own = s->joining;
		s->joining->mhd = c;
		s->joining->g->peers->count += s->room == ROOM_WORKER;
		s->joining = NULL;
		s->peers++;
		return;
	}
	s->peers--;
	struct peer *p = *own;
	p->g->peers->count -= s->room == ROOM_WORKER;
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

static void crowd_look(struct gateway *g, struct timer *lull)
{
	struct peers *x = g->peers;
	struct epoll_event events[256] __attribute__((uninitialized));
	int count = epoll_wait(x->crowd.fd, events, COUNT_OF(events), 0);
	for (int i = 0; i < count; i++)
		server_run(g, events[i].data.ptr);
	bool rests = count > 0 && x->count >= CROWD && x->eager_ms <= g->now_ms;
	if (!watch_set(g, &x->crowd, rests ? EPOLLERR /* never */ : EPOLLIN) || rests)
		timer_set(g, lull, LULL_MS);
}

static void crowd_ready(struct gateway *g, struct watch *w, uint32_t events)
{
	(void)w, (void)events;
	timer_set(g, &g->peers->lull, 0);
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
				  MHD_OPTION_NOTIFY_CONNECTION, on_connection, s, MHD_OPTION_UNESCAPE_CALLBACK, as_it_came, s,
				  MHD_OPTION_URI_LOG_CALLBACK, on_first_line, s, MHD_OPTION_END);
	s->watch.fd = s->mhd ? MHD_get_daemon_info(s->mhd, MHD_DAEMON_INFO_EPOLL_FD)->epoll_fd : -1;
	struct epoll_event event = { .events = EPOLLIN, .data.ptr = &s->run };
	if (room == ROOM_WORKER ? epoll_ctl(g->peers->crowd.fd, EPOLL_CTL_ADD, s->watch.fd, &event) == 0 : watch_set(g, &s->watch, EPOLLIN))
		return g->peers->servers = s;
	MHD_stop_daemon(s->mhd);
	free(s);
	return NULL;
}

/* ---- a connection ---- */

static void on_probe(struct gateway *g, struct timer *t)
{
	static const char interim[] = "HTTP/1.1 100 Continue\r\n\r\n";
	struct peer *p = CONTAINER_OF(t, struct peer, probe);
	const struct request *r = p->request;
	show_end(p);
	if (!r || (r->status && (!r->endless || r->ends)))
		return;
	if (!r->status && p->old)
		peer_limit(p, g->patience_ms);
	else if (r->status || send(p->watch.fd, interim, sizeof interim - 1, MSG_NOSIGNAL) != sizeof interim - 1)
		peer_cut(p);
}

static void on_end(struct gateway *g, struct watch *w, uint32_t events)
{
	struct peer *p = CONTAINER_OF(w, struct peer, watch);
	p->half = true;
	timer_set(g, &p->probe, PROBE_MS);
	const bool has_left = (events & (EPOLLHUP | EPOLLERR)) || (p->request && request_ends_with_input(p->request));
	if (has_left || !watch_set(g, w, EPOLLHUP | EPOLLONESHOT)) {
		p->ended = true;
		peer_resume(p);
	}
}

static void turn_away(struct peer *p)
{
	int fd = p->watch.fd;
	char unread[4096]; /* would make a reset of the end */
	peer_free(p);
	(void)recv(fd, unread, sizeof unread, 0);
	(void)close(fd);
}

static size_t room_for(const struct peer *p, const char *first_bytes)
{
	bool many = p->g->guard->sources.sockets > (p->proxy ? ROOMY_PROXY_SOCKETS : ROOMY_SOCKETS);
	const char *path = strstr(first_bytes, "/_worker/");
	const bool is_worker = path && path < first_bytes + strcspn(first_bytes, "?\n");
	const bool has_short_head = strstr(first_bytes, "\r\n\r\n") != NULL;
	return many && is_worker && has_short_head ? ROOM_WORKER : ROOM_OTHER;
}

static void on_first_bytes(struct gateway *g, struct watch *w, uint32_t events)
{
	struct peer *p = CONTAINER_OF(w, struct peer, watch);
	char first[WORKER_HEAD_BYTES] = "";
	(void)events;
	bool speaks = recv(w->fd, first, sizeof first - 1, MSG_PEEK) > 0 && first[0] != TLS_HELLO && !p->ended;
	if (first[0] == TLS_HELLO)
		refuse_on(w->fd, 400, HLK_MALFORMED, "this port takes http://, not https://");
	struct server *s = p->server = speaks ? server_for(g, room_for(p, first)) : NULL;
	w->ready = on_end;
	if (!s || !watch_set(g, w, EPOLLRDHUP | EPOLLONESHOT)) {
		turn_away(p);
		return;
	}
	s->joining = p;
	(void)MHD_add_connection(s->mhd, w->fd, &p->from.any, p->from.any.sa_family == AF_INET ? sizeof p->from.v4 : sizeof p->from.v6);
	if (s->joining) /* from version 1.0 on it is taken in the next run */
		(void)MHD_run(s->mhd);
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
	struct in6_addr ip = ip_of(from);
	*p = (struct peer){ .g = g, .from = *from, .watch = { .ready = on_first_bytes, .fd = fd }, .limit.due = on_limit,
			    .probe.due = on_probe, .query_check.due = on_query_check, .source = source_hold(g, &ip, 1),
			    .proxy = guard_trusts(g, &ip) };
	p->source->proxy |= p->proxy;
	if (!source_make_room(p->source) || !watch_set(g, &p->watch, EPOLLIN)) {
		refuse_on(fd, 503, HLK_UNAVAILABLE, NO_SOCKETS);
		turn_away(p);
		return NULL;
	}
	chain_append(&g->peers->all, &p->node);
	peer_limit(p, g->patience_ms);
	peer_idle(p, true);
	return p;
}

const struct chain *peers_all(const struct gateway *g) { return &g->peers->all; }
bool peers_draining(const struct gateway *g) { return g->peers->draining; }

bool peers_drain(struct gateway *g, bool all)
{
	bool owed = false;
	g->peers->draining = true;
	for (struct chain_node *n = g->peers->all.first; n; n = n->next) {
		struct request *r = CONTAINER_OF(n, struct peer, node)->request;
		if (!r || r->lingers)
			continue;
		void (*hurry)(struct request *) = r->hurry;
		r->hurry = NULL;
		if (hurry && !r->status)
			hurry(r);
		if (r->endless || r->status == 101 || (!r->status && strcmp(r->route->method, "GET") == 0))
			request_abort(r, 0, HLK_UNAVAILABLE, "the gateway is stopping");
		else if (all)
			request_abort(r, 0, HLK_UNAVAILABLE, "the gateway is stopping; the request may or may not have taken effect");
		owed |= !r->peer->ws || ws_backlog(r->peer->ws) > 0;
	}
	return owed;
}

static int peers_open(struct gateway *g)
{
	g->peers = zeros_new(sizeof *g->peers);
	*g->peers = (struct peers){ .crowd = { .ready = crowd_ready, .fd = epoll_create1(EPOLL_CLOEXEC) }, .lull.due = crowd_look };
	ENSURE(watch_set(g, &g->peers->crowd, EPOLLIN));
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
	timer_stop(g, &g->peers->lull);
	(void)close(g->peers->crowd.fd);
	free(g->peers);
}

const struct part peers_part = { peers_open, peers_close };
