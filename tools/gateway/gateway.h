/* tools/gateway/gateway.h: the gateway's one loop: descriptors, timers, and what its parts keep. docs/guides/http.md is its manual.
 *
 *   listen -> peer (a connection) -> request -> guard -> route -> client of the caller -> handler -> answer
 *
 * 1. One thread, and nothing in it blocks.
 * 2. The gateway has no rights: each request acts with the token that it has brought. */
#pragma once

#include "clientlib/client/alarm.h"
#include "tools/cmd/cli.h"
#include "wire/base/chain.h"

struct gateway {
	struct cli *cli; /* the options of the command */
	int64_t now_ms;  /* of this turn; monotonic */
	int64_t patience_ms;
	uint64_t body_max;
	uint64_t memory_limit; /* of the container; 0 = none */
	int epoll;
	bool stopping;
	struct alarms timers;
	struct chain soon;
	struct chain questions; /* questions.h */
	struct { struct epoll_event *at; int count; } events; /* of this turn */
	/* Each part's own. */
	struct listeners *listeners;
	struct peers *peers;
	struct clients *clients;
	struct guard *guard;
	struct logins *logins;
	struct desks *desks;
	struct rxon *rxon;
	struct takers *takers;
	struct meters *meters;
	struct scrapers *scrapers;
	struct token_relay *token_relay; /* NULL without a client secret */
	char provider_origins[640]; /* console.c: what the console may connect to besides the gateway, each after a space */
	char *openapi; /* route_openapi.c: the text of the members that are the same for all requests; NULL until the first */
};

/* `usual`, or less in a small container: one for each `limit_each` bytes of its memory limit. A broker beside us may take most of that. */
static inline uint64_t gateway_bound(const struct gateway *g, uint64_t usual, uint64_t limit_each)
{
	return g->memory_limit ? MIN_OF(usual, MAX_OF(g->memory_limit / limit_each, 32u)) : usual;
}
/* The value of an option. Its default is bounded in the same way. */
uint64_t gateway_option(const struct gateway *g, const char *name, uint64_t limit_each);

/* Parts are opened in the order of their table, and closed in the other one. Also one that failed is closed. */
struct part {
	int (*open)(struct gateway *g); /* an exit code, after a message */
	void (*close)(struct gateway *g);
};
extern const struct part clients_part, guard_part, logins_part, desks_part, rxon_part, meters_part, peers_part, listeners_part;
extern const struct part openapi_part, console_part, token_relay_part, takers_part;

/* Watches and timers lie in what they are about. They are called from the loop, never inside a callback of a library. */
struct watch { void (*ready)(struct gateway *g, struct watch *w, uint32_t events); int fd; uint32_t events; };
/* events: of epoll; 0 ends it, and then it may be freed. False: the kernel has no room for it. */
bool watch_set(struct gateway *g, struct watch *w, uint32_t events);

struct timer { void (*due)(struct gateway *g, struct timer *t); struct alarm alarm; struct chain_node node; };
void timer_set(struct gateway *g, struct timer *t, int64_t in_ms); /* 0: before the loop sleeps again. From 2 s on: up to 60 ms late */
void timer_stop(struct gateway *g, struct timer *t);

int gateway_run(struct cli *cli);

static inline void *zeros_new(size_t size)
{
	void *p = calloc(1, size);
	ENSURE(p != NULL);
	return p;
}
