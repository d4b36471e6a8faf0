/* tools/bench/bench_connect.h: opens and closes the connections of a task benchmark, which may be many thousands.
 *
 * Client i shares its event loop with client i % loops, so that it needs only one descriptor. */
#pragma once

#include "bench.h"

struct bench_clients {
	const struct bench_plan *plan;
	uint32_t count, loops;
	/* Called for each new client before it connects. Returns HLK_OK, or the code of the client's last error. */
	int (*prepare)(uint32_t index, struct hlk *client, void *ctx);
	void *ctx;
	struct hlk **at; /* NULL where a client is not open */
};

/* Returns HLK_OK once every client has a session and the broker has accepted its registrations. Otherwise `error` has the reason. */
int bench_connect(struct bench_clients *clients, char error[BENCH_ERROR]) MUST_CHECK;
/* Call it after a failure, too. */
void bench_disconnect(struct bench_clients *clients);
