/* tools/gateway/clients.h: sessions with the broker, beside each other in the loop. Callers with one address, token and vnet share one. */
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
	bool named; /* it is connected, as a principal */
	struct source *source;
	struct chain waiting, requests;
	struct chain_node node;
	struct timer look, idle;
};

/* How the gateway connects for a caller. Never without a token: over a unix socket that would be an administrator. */
/* Later clients are opened with the URLs of the cluster that this one has learned. */
void clients_learn(const struct gateway *g, const struct hlk *hlk);
struct hlk_options client_options(const struct gateway *g, const char *token, const char *vnet);
/* Sets r->client. The request goes on when that is connected, or is refused. */
void client_for(struct request *r);
/* One that nobody shares, held once. It counts for the address in options.peer. NULL: *error. */
struct client *client_own(struct gateway *g, struct hlk_options options, struct hlk_error *error);
void client_hold(struct client *c);
/* After the last one it is closed from the loop, a shared one a minute later. Callbacks of the library that are owed come then. */
void client_release(struct client *c);
bool clients_know_closed(const struct gateway *g); /* false: the broker is open, or no client can tell */
const struct chain *clients_all(const struct gateway *g);
uint32_t clients_count(const struct gateway *g);
