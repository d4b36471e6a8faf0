/* clientlib/client/worker/activity.h: what a client's registrations are doing, for a program that ends when they have no work. Private. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct hlk;

struct worker_activity {
	bool serving;    /* the broker knows the registrations, and delivers to them */
	bool holds;      /* a task, or an outcome that is not acknowledged */
	uint64_t events; /* grows with each delivery and each lost connection */
};

/* Two results with the same `events` show that nothing has arrived in between. */
struct worker_activity worker_activity(const struct hlk *c);
