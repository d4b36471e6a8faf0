/* tools/outbox/monitor.h: /metrics, /healthz and /readyz. A thread of its own answers from memory, whatever the relay waits for. */
#pragma once

#include <stdatomic.h>

#include "tools/cmd/cli.h"

struct monitor {
	struct MHD_Daemon *server; /* NULL without --listen */
	atomic_bool active, database_up, broker_up;
	_Atomic uint64_t sent_total;
	_Atomic int64_t waiting, failed, held;
	_Atomic int64_t oldest_ms;
	_Atomic int64_t counted_until; /* by boot_ms; after this the four above are unknown */
};

/* Listens if --listen is given. Returns an exit code. */
int monitor_start(struct monitor *m, struct cli *cli) MUST_CHECK;
void monitor_stop(struct monitor *m);
