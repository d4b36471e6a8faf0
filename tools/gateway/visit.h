/* tools/gateway/visit.h: a request that waits for the broker: its payload on the way in, bytes and events on the way out.
 *
 * 1. A visit outlives its request for as long as a callback is owed to it: each of them holds it.
 * 2. When the request is over the visit has no client any more. One of its own is closed, which ends all that it has begun.
 * 3. A visit may last while the broker answers (deadline.h). After visit_expect, it must be answered within --timeout,
 *    which allows for a slow link to the broker (transit.h).
 * 4. A task or an event that has no answer when its request fails or is over is withdrawn, and is not sent later. */
#pragma once

#include "clientlib/client/outcome.h"
#include "clientlib/client/transit.h"
#include "clients.h"
#include "outgoing.h"
#include "route.h"

#define TYPE_BYTES "application/octet-stream"
#define TYPE_EVENTS "text/event-stream"
#define TYPE_LINES "application/x-ndjson"
#define OPTION_BLOB { "blob", OPTION_TEXT, 0, "DIGEST", NULL, 0, 0, "use this blob as the payload, instead of a body" }

struct visit {
	struct request *r;
	struct hlk *hlk; /* NULL: the request is over */
	struct query query;
	struct transit_timer answer_timer; /* runs while `expects` */
	void (*withdraw)(struct hlk *c, const void *v, int code, const char *cause); /* ends what the broker has not answered: outcome.h */
	void (*leave)(struct visit *v);                            /* the request is over: the last use of `hlk` */
	void (*fail)(struct visit *v, int code, const char *text); /* visit_refuse, or what knows better */

	void (*send)(struct visit *v, const struct hlk_payload *payload);
	void (*before_upload)(struct visit *v); /* optional: a large body waits for payload_upload or payload_discard */
	struct outgoing window; /* of a download; without bytes, that is narrow */
	struct timer tick;
	int64_t written_ms;
	uint32_t sessions; /* of its client, when its reader was last told of a gap */
	uint64_t notices;  /* blob_spill_notices, as of the last tick */
	uint64_t moved; /* bytes of a blob that went up, or whose credit is owed */
	uint32_t holds, transfer;
	uint32_t inline_max; /* a body above this becomes a blob; 0 = the usual limit */
	bool expects;  /* an answer of the broker. Otherwise the visit may take any time */
	bool at_desk;  /* that answer comes to a desk's client, which has its own timeout once the errand has begun */
	bool alone, stalled, is_large, events, browser;
};

/* The first member of something of this size. NULL: the query is wrong, and the request has its answer. */
void *visit_new(struct request *r, size_t size);
void visit_release(struct visit *v);
/* Is more of an answer wanted? */
static inline bool visit_open(const struct visit *v) { return v->hlk && (!v->r->status || (v->r->streams && !v->r->ends)); }
/* Of a call of the library: HLK_OK holds the visit for the callback, all else fails it. */
bool visit_began(struct visit *v, int code);
void visit_expect(struct visit *v); /* starts answer_timer */
/* From here on with a client that nobody shares: what is slow delays nobody else. False: the request has its answer. */
bool visit_alone(struct visit *v);
/* Adds to the body, within the share of its sender. False: the request has its answer. */
bool visit_keep(struct visit *v, struct span bytes);
void visit_drop_body(struct visit *v);
void visit_locate(struct visit *v, const char *nouns, const char *name); /* adds Location */
bool header_names(const struct request *r, const char *header, const char *type);

/* The body of a refusal, and the refusal with it; status 0: that of the code. An answer that has begun is ended. */
json_t *visit_error(const struct visit *v, int code, struct span text);
void visit_refuse_with(struct visit *v, int status, int code, json_t *error);
void visit_refuse(struct visit *v, int code, const char *text);
void visit_refuse_as(struct visit *v, int code, const struct hlk_error *error); /* with its text and its cause */
void visit_bad_option(struct visit *v); /* with args.error */

/* api_blob.c */
/* Reads the body, or OPTION_BLOB. What is large goes to the broker as it comes. */
void payload_receive(struct visit *v, void (*send)(struct visit *v, const struct hlk_payload *payload));
void payload_upload(struct visit *v);
void payload_discard(struct visit *v); /* reads the body to its end, and then calls `send` with NULL */
void payload_answer(struct visit *v, enum hlk_payload_kind kind, struct span bytes);
void as_attachment(struct request *r);
void blob_post(struct request *r);
void blob_fetch(struct request *r);

/* sse.c: Server-Sent Events, of a visit that is alone. */
void sse_begin(struct visit *v);
void sse_send(struct visit *v, const char *name, int64_t id, json_t *data); /* takes it. name NULL, id -1: none */
void sse_keep_alive(struct visit *v);
/* Last-Event-ID, unless it is missing or only marks a reconnect. */
const char *sse_last_id(const struct request *r);
/* A browser's EventSource gives up for good after any status but 200. So it gets a temporary refusal as a stream that ends at once.
 * True: the request has been answered in this way. */
bool sse_postpone(struct request *r, int status, const json_t *error);
