/* tools/gateway/clients.h: sessions with the broker, beside each other in the loop. Callers with one address, token and vnet share one,
 * unless they have chosen different principals. */
#pragma once

#include "request.h"
#include "wire/base/sha256.h"

struct client {
	struct gateway *g;
	struct hlk *hlk;
	int refused;  /* by the broker, for good: why. Nobody new gets this client */
	void *ctx;
	void (*changed)(struct client *c); /* of one of client_own: it is connected, is so no more, or is refused. From the loop */

	uint8_t key[SHA256_BYTES];
	uint32_t holds;
	bool shared, far, too_far;
	bool too_big; /* it is refused because the broker cannot read so long a token */
	bool named; /* it is connected, as a principal */
	bool for_leases; /* see ROUTE_LEASE */
	bool any_node; /* it stays with the first node that answers, and needs no leader */
	int64_t wanted_ms; /* when a request last asked for it */
	int64_t silent_ms; /* since then it is disconnected, or waits for the answer to a ping; 0: neither */
	uint32_t sessions; /* how often it has connected */
	struct source *source;
	struct chain waiting, requests;
	struct chain_node node, connected, awaiting;
	struct timer look, idle;
};

enum { URLS_BYTES = 4096 };

/* Later clients are opened with these URLs of link_urls, so they start at a node that has answered. "" changes nothing. */
void clients_learn(const struct gateway *g, const char *urls);
/* How the gateway connects for a caller. Never without a token: over a unix socket that would be an administrator. */
struct hlk_options client_options(const struct gateway *g, const char *token, const char *vnet);
/* The same for the caller of a request: with its address, and the principal that it has chosen. Valid as long as the request. */
struct hlk_options client_options_for(const struct request *r);
/* Sets r->client. The request goes on when that is connected, or is refused. */
void client_for(struct request *r);
/* For a request whose client is any_node: goes back to the caller's usual client as soon as that has found a leader.
 * *usual starts as NULL. While it is not NULL, it is held, and the caller must release it in the end. */
void client_rejoin(struct request *r, struct client **usual);
/* One that nobody shares, held once. It counts for the address in options.peer. NULL: *error. */
struct client *client_own(struct gateway *g, struct hlk_options options, struct hlk_error *error);
/* For a new client of this request. If its route is a worker's, the client does not count against the principal's limit on sessions. */
void client_fit_route(struct client *c, const struct request *r);
bool client_has_no_place(const struct client *c); /* the broker has refused or ended its session because of a limit on sessions */
/* Calls c->changed once, after the next frames from the broker are read. For an answer that the library has no callback for. */
void client_await_input(struct client *c);
void client_refuse(const struct client *c, struct request *r); /* answers why the client was refused with HLK_PERMISSION */
void client_hold(struct client *c);
/* After the last one it is closed from the loop, a shared one a minute later. Callbacks of the library that are owed come then. */
void client_release(struct client *c);
/* For how long the broker has been disconnected, or has left a ping unanswered. Sends a ping if nothing has come for `quiet_ms`. */
int64_t client_silent_ms(struct client *c, int64_t quiet_ms);
bool client_answers(struct client *c);        /* it is connected to the leader, and no recent ping is overdue */
bool clients_answer(const struct gateway *g); /* the same, for the client that has connected last */
struct sighting { int64_t ms; bool open; };   /* when the broker last answered (0: never), and whether it had no principals */
struct sighting clients_last_seen(const struct gateway *g);
bool clients_know_closed(const struct gateway *g); /* false: the broker is open, or no client can tell */
bool clients_take_long_tokens(const struct gateway *g); /* false: the broker has just refused a handshake as too big */
const struct chain *clients_all(const struct gateway *g);
uint32_t clients_count(const struct gateway *g);
