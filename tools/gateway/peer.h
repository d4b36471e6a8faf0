/* tools/gateway/peer.h: one connection of HTTP. libmicrohttpd reads and writes it; its time limits are ours. */
#pragma once

#include <microhttpd.h>
#include <netinet/in.h>

#include "gateway.h"

enum { READER_MS = 60000 }; /* for taking an answer, or a piece of one */

union ip { struct sockaddr any; struct sockaddr_in v4; struct sockaddr_in6 v6; };

struct peer {
	struct gateway *g;
	union ip from;
	struct watch watch; /* the socket: its first bytes, and its end */
	struct timer limit;
	struct chain_node node;
	struct server *server;
	struct MHD_Connection *mhd;
	struct request *request;
	struct ws *ws;
	struct source *source; /* guard.c */
	struct tunnel *tunnel; /* of https:// */
	bool suspended, served, ended;
};

/* Takes the descriptor. NULL: it was turned away. */
struct peer *peer_adopt(struct gateway *g, int fd, const union ip *from);
/* It is cut off unless this is called again in time; 0: no limit. */
void peer_limit(struct peer *p, int64_t ms);
void peer_cut(struct peer *p);
void peer_suspend(struct peer *p); /* inside a callback of libmicrohttpd */
void peer_resume(struct peer *p);

/* request.c */
enum MHD_Result request_step(struct peer *p, const char *method, const char *path, struct span bytes, size_t *left);
void request_over(struct peer *p, bool sent);
void request_late(struct peer *p);
