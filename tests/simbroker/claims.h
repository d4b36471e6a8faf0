/* tests/simbroker/claims.h: a task runs twice only if its worker is lost (guarantees 2, 3 and 13), checked all through the chaos.
 *
 * The workers behave like the libraries. Each measures for itself whether it is *in time*: the broker waits 1.5 s for a worker, and
 * cannot have begun to wait before the worker sent the last PING that was answered. A lease is *safe* until its worker is late.
 *
 *  A1  a task is not delivered again while it has a safe lease, and an at-most-once task never starts twice
 *  A2  a safe lease is not taken away, and its result is accepted
 *  A3  a task that ran under a safe lease ends as done. No task ends as lost or dead unless a worker was late
 *  A4  safe leases keep to the concurrency limit, and no two have the same ordering key */
#pragma once

#include "link.h"

#define CLAIMS_QUEUE "sim.claims.Free"
#define CLAIMS_LIMITED_QUEUE "sim.claims.Limited"
enum { CLAIMS_WORKERS = 3, CLAIMS_TASKS_MAX = 400, CLAIMS_LIMIT = 2 };
enum claims_kind { CLAIMS_ONE_ATTEMPT, CLAIMS_EXPIRING, CLAIMS_AT_MOST_ONCE, CLAIMS_ORDERED, CLAIMS_LIMITED, CLAIMS_KINDS };

/* The payload of a task is its index here. */
struct claims_task {
	uint64_t id;
	uint8_t kind, state; /* state: as its result says */
	bool has_result;
	uint32_t starts;
	bool is_done_safely;
};

struct claims {
	struct scene *scene;
	struct claims_task tasks[CLAIMS_TASKS_MAX];
	uint32_t task_count;
	struct claims_worker *workers[CLAIMS_WORKERS];
	bool loses_workers; /* in this seed */
	bool was_any_late;
};

struct claims_worker *claims_worker_new(struct claims *all, uint32_t number);
bool claims_worker_idle(const struct claims_worker *w);
void claims_note_late_workers(struct claims *all);
