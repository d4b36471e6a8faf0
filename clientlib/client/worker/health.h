/* clientlib/client/worker/health.h: the health of the workers in this process, for the probes on HILLOCK_HEALTH_LISTEN. Private.
 *
 * 1. A client is a worker from its first hlk_serve until it is closed, or until hlk_worker_run returns and no registration is left.
 * 2. The process listens while it has a worker. A child of fork closes its copy of the sockets, and never listens.
 * 3. A worker publishes its state in atomic variables. A probe reads only those, so it never waits for a client's lock. */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "wire/base/chain.h"

#define HEALTH_VARIABLE "HILLOCK_HEALTH_LISTEN"

struct hlk;
struct hlk_error;

enum {
	HEALTH_STALLED_MS = 60000, /* a worker whose loop has not run for this long needs a restart */
	HEALTH_STEP_MS = 10000,    /* so an idle one runs this often, however long its reconnect backoff is */
};

enum health_state { HEALTH_DISCONNECTED, HEALTH_READY, HEALTH_DRAINING, HEALTH_STOPPING, HEALTH_STUCK };

struct health {
	struct chain_node node;     /* in the list of workers; only under the lock of health.c */
	bool watched;               /* it is in that list */
	bool stopping;              /* see health_stopping */
	_Atomic uint8_t state;      /* enum health_state */
	_Atomic int64_t stepped_ms; /* when its loop last ran; 0: it has no loop */
};

/* Adds a worker, and listens if it is the first. Does nothing without the variable. Returns HLK_OK, or the code in *error. */
int health_watch(struct health *health, struct hlk_error *error);
/* Removes the worker, if it was added. After the last one, the port is free. */
void health_unwatch(struct health *health);
/* For programs that serve for a purpose of their own, such as a benchmark: hlk_serve no longer starts to listen. */
void health_listen_only_on_request(void);

/* ---- of a client ---- */
int health_watch_client(struct hlk *c); /* for hlk_serve; the error is the client's */
void health_publish(struct hlk *c);     /* of a client that is watched */
void health_stopping(struct hlk *c);    /* the program has begun a stop that the library cannot see */
