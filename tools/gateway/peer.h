/* tools/gateway/peer.h: one connection of HTTP. libmicrohttpd reads and writes it; its time limits are ours. */
#pragma once

#include <microhttpd.h>
#include <netinet/in.h>

#include "gateway.h"

enum { READER_MS = 60000 }; /* for taking an answer, or the next 16 KiB of one */

#define NO_SOCKETS "too many connections: see --sockets-max, and the limit of open files"

union ip { struct sockaddr any; struct sockaddr_in v4; struct sockaddr_in6 v6; };
struct in6_addr ip_of(const union ip *from);

struct peer {
	struct gateway *g;
	union ip from;
	struct watch watch; /* the socket: its first bytes, and its end */
	struct timer limit, probe, query_check;
	struct chain_node node, idle, idle_here; /* while nothing is done for it: in the lists of source.h */
	struct server *server;
	struct MHD_Connection *mhd;
	struct request *request;
	struct ws *ws;
	struct source *source;
	struct tunnel *tunnel; /* of https:// */
	uint64_t acknowledged; /* bytes that it had taken when peer_is_reading last looked */
	int parameters;        /* in the query of its latest request */
	bool suspended, served, ended;
	bool proxy;     /* its address is named by --trust-proxy */
	bool old, head; /* its request is of HTTP/1.0; is HEAD */
	bool half;      /* it sends no more, and may still read */
};

/* Takes the descriptor. NULL: it was turned away. */
struct peer *peer_adopt(struct gateway *g, int fd, const union ip *from);
/* It is cut off unless this is called again in time; 0: no limit. */
void peer_limit(struct peer *p, int64_t ms);
void peer_cut(struct peer *p);
bool peer_is_reading(struct peer *p); /* has it taken 16 KiB since the last call, and not stopped? */
void peer_suspend(struct peer *p); /* inside a callback of libmicrohttpd */
void peer_resume(struct peer *p);
void peer_idle(struct peer *p, bool idle);  /* an idle one is cut where sockets run out */
bool peer_has_little_room(const struct peer *p); /* for a head: too little for a browser's cookies */
int peer_socket(const struct peer *p);    /* that of TCP, also under https */
/* The gateway stops: no new request is taken, and those that only wait are ended; `all`: the others, too. True: answers are owed. */
bool peers_drain(struct gateway *g, bool all);
void peers_hasten(struct gateway *g); /* workers have work: what they send is read at once */
const struct chain *peers_all(const struct gateway *g);
bool peers_draining(const struct gateway *g);

/* listen.c: of the watch on cli_stop_fd. Reads certificates anew, or sets gateway.stopping when no answer is owed. */
void listeners_signalled(struct gateway *g, struct watch *w, uint32_t events);

/* request.c, answer.c */
void refuse_on(int fd, int status, int code, const char *text); /* where there is no request */
bool request_is_poll(const struct request *r);
bool request_ends_with_input(const struct request *r); /* a caller that stops sending has left, and does not wait for the answer */
enum MHD_Result request_step(struct peer *p, const char *method, const char *path, struct span bytes, size_t *left);
void request_over(struct peer *p, bool sent);
void request_late(struct peer *p);
