/* clientlib/client/worker/health_server.h: the thread that answers /healthz and /readyz over HTTP. Private; see health.h.
 *
 * 1. No socket blocks, and the oldest connection gives way to a new one. So no client can delay a probe.
 * 2. The thread holds the caller's lock except while it polls. So a fork under that lock knows every open socket. */
#pragma once

#include <pthread.h>
#include <stdbool.h>

struct health_server;
struct hlk_error;

/* Returns why the liveness or readiness probe fails, or NULL. It is called with the lock held. */
typedef const char *health_fault_fn(bool readiness);

/* Call these two with the lock held. The port is free when health_server_stop returns. */
int health_server_start(const char *address, pthread_mutex_t *lock, health_fault_fn *fault, struct health_server **out,
			struct hlk_error *error);
void health_server_stop(struct health_server *server);
/* After health_server_stop, without the lock: waits for the thread, and frees the server. */
void health_server_join(struct health_server *server);
/* Frees a server that has no thread, as in the child of a fork. The parent's sockets stay open. */
void health_server_free(struct health_server *server);
