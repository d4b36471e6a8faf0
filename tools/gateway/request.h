/* tools/gateway/request.h: one request, as its handler sees it.
 *
 * A handler answers at once or later. The caller may hang up at any time: whoever keeps the request sets `over`, or holds it. Answers to a
 * request that is over, or has its answer, are dropped. */
#pragma once

#include "deadline.h"
#include "gateway.h"
#include "guard_text.h"
#include "tools/cmd/failure.h"

enum { PATH_NAMES = 3 };
#define SIZE_UNKNOWN UINT64_MAX

struct request {
	struct gateway *g;
	struct peer *peer; /* NULL: it is over */
	const struct route *route;
	char *names[PATH_NAMES];  /* what stands for each {name} of the route's path, decoded */
	const char *token, *vnet; /* of the caller: guard.c. "-": it has none; NULL: its own vnet. Valid until it is over */
	char from[FROM_BYTES];    /* its address, for hlk_options.peer */
	struct client *client;    /* ROUTE_CLIENT: connected, and held as long as the request is */
	struct buf body;          /* whole, but for ROUTE_PIECES */
	uint64_t length;          /* of the body, as announced; or SIZE_UNKNOWN */
	uint64_t begun_ns;
	int status;               /* 0: no answer yet */

	struct deadline deadline;

	/* The handler's. */
	void *ctx;
	const char *doubt; /* not NULL: it may have had an effect. A refusal then says "in_doubt", and these words unless they are "" */
	struct kept_cause cause; /* of a refusal */
	uint32_t retry_ms; /* of a refusal with 429 or 503 */
	void (*over)(struct request *r, bool sent); /* once; sent: the kernel has all of the answer */
	/* ROUTE_PIECES: how much of it was taken; after less than all nothing comes until request_read_on. No bytes: that was all. */
	size_t (*piece)(struct request *r, struct span bytes);
	void (*drained)(struct request *r); /* all of request_write has left */
	void (*hurry)(struct request *r);   /* the gateway stops: answer with what is known. Once */

	struct chain_node waiting; /* for its client */
	struct chain_node of_client, of_login;
	struct source *source;
	struct MHD_Response *response;
	struct buf headers, out, own_token, tail; /* tail: the end of the body, not taken yet */
	char own_vnet[65];
	char principal[65]; /* the one that the caller has chosen; "": the best match of its token */
	size_t out_from;
	uint64_t taken, charged;
	uint32_t holds;
	bool far; /* an open broker is not for this caller */
	bool proxied; /* it came from a trusted proxy, or has the headers of a proxy */
	bool by_cookie; /* it acts as the login of its cookie */
	bool token_is_optional; /* it is a long JWT that may be meant for a proxy: see guard.c */
	bool borrows; /* the proxy's connection counts for `source` */
	bool begun, full, read, rested, streams, endless, ends, lingers;
};

void request_hold(struct request *r);
void request_release(struct request *r);

/* NULL: there is none. Valid until it is over. */
const char *request_header(const struct request *r, const char *name);
/* Each pair of the query, decoded; value NULL: there was no "=". False, and no more of them, where one holds %00 or `each` says so. */
bool request_query(const struct request *r, bool (*each)(void *ctx, const char *name, const char *value), void *ctx);
/* The body as a JSON object, the caller's. NULL: it is none, and the request has its answer. */
json_t *request_json(struct request *r);
void request_read_on(struct request *r);

/* Before the answer. Control characters of the value become spaces. */
void request_add_header(struct request *r, const char *name, const char *format, ...) PRINTF_LIKE(3, 4);
void request_answer(struct request *r, int status, const char *type, struct span body); /* type NULL: no body */
void request_answer_json(struct request *r, int status, json_t *document);              /* takes it */
void request_answer_json_from(struct request *r, struct MHD_Response *text); /* takes it: status 200, to a request that was read whole */
/* code: of the library. status 0: the one of the code. */
void request_refuse(struct request *r, int status, int code, const char *format, ...) PRINTF_LIKE(4, 5);
void request_abort(struct request *r, int status, int code, const char *text); /* refuses it, or ends its stream or WebSocket */
int status_of(int code);
static inline bool status_is_temporary(int status) { return status == 429 || status == 503 || status == 504; } /* has Retry-After */
void request_because(struct request *r, struct cause cause); /* call it before the refusal, which then has these fields */
json_t *request_error(const struct request *r, int code, const char *text); /* in the route's form, with request.doubt */

/* An answer in pieces, to a request that was read whole. */
void request_stream(struct request *r, int status, const char *type, uint64_t size);
void request_write(struct request *r, struct span bytes);
static inline size_t request_backlog(const struct request *r) { return r->out.len - r->out_from; }
void request_end(struct request *r, bool whole); /* not whole: the connection is cut, so that nobody takes it for all */

void request_respond(struct request *r, int status, struct MHD_Response *response); /* takes it */
/* As a request with ROUTE_CLIENT does when its client is there. */
void request_go_on(struct request *r);
/* For a request that has waited for its token (login.c): finds its client, and goes on. */
void request_has_credentials(struct request *r);
/* For a handler that has taken the token from the body: finds the client. If that has to connect first, request.read becomes false, and
 * the handler is called again. */
void request_log_in_late(struct request *r);
void secret_free(struct buf *secret);
