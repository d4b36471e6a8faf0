/* tools/outbox/upkeep.h: deletes old sent rows, and counts rows for the metrics. This takes longer the more rows there are, so it has a
 * thread and a connection of its own. Every relay does it, also while it is not active or the broker is away. */
#pragma once

#include <pthread.h>

#include "database.h"
#include "monitor.h"

/* Set the first three. */
struct upkeep {
	struct database db;
	int64_t keep_sent_ms;
	struct monitor *monitor;
	pthread_t thread;
	int stop_fd;
};

void upkeep_start(struct upkeep *u);
void upkeep_stop(struct upkeep *u);
