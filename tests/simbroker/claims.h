/* tests/simbroker/claims.h: a task runs twice only if its worker is lost (guarantees 2, 3 and 13), checked all through the chaos.
 *
 * The workers behave like the libraries. Each measures for itself whether it is *in time*: the broker waits 1.5 s for a worker, and
 * cannot have begun to wait before the worker sent the last PING that was answered. A lease is *safe* until its worker is late.
 *
 *  A1  a task is not delivered again while it has a safe lease, and an at-most-once task never starts twice
 *  A2  a safe lease is not taken away, and its result is accepted
 *  A3  a task that ran under a safe lease ends as done. No task ends as lost or dead unless a worker was late
 *  A4  safe leases keep to the concurrency limit, and no two have the same ordering key
 *  A5  in some seeds, HTTP workers take part. A detached lease that was renewed in time is not given to another worker, and its result is
 *      accepted from any session. The task of one that dies returns
 *
 * In some seeds, tasks are few, and the first worker lets them wait and offers them to the others. The same checks apply. */
#pragma once

#include "link.h"

#define CLAIMS_QUEUE "sim.claims.Free"
#define CLAIMS_LIMITED_QUEUE "sim.claims.Limited"
enum { CLAIMS_WORKERS = 3, CLAIMS_DETACHED = 3, CLAIMS_TASKS_MAX = 400, CLAIMS_LIMIT = 2 };
enum claims_kind { CLAIMS_ONE_ATTEMPT, CLAIMS_EXPIRING, CLAIMS_AT_MOST_ONCE, CLAIMS_ORDERED, CLAIMS_LIMITED, CLAIMS_KINDS };

/* What the broker has last promised for a detached lease. It holds unless the broker accepts a loss. */
struct claims_renewal {
	struct task_ref ref;
	uint64_t until_ns, losses_seen;
};

/* The payload of a task is its index here. */
struct claims_task {
	uint64_t id;
	uint8_t kind, state; /* state: as its result says */
	bool has_result;
	uint32_t starts;
	bool is_done_safely;
	struct claims_renewal renewed;
};

struct claims {
	struct scene *scene;
	struct claims_task tasks[CLAIMS_TASKS_MAX];
	uint32_t task_count;
	struct claims_worker *workers[CLAIMS_WORKERS];
	struct detached_worker *detached[CLAIMS_DETACHED]; /* NULL in most seeds */
	bool loses_workers, has_offers; /* in this seed */
	bool was_any_late;
};

struct claims_worker *claims_worker_new(struct claims *all, uint32_t number);
bool claims_worker_idle(const struct claims_worker *w);
void claims_note_late_workers(struct claims *all);
void claims_check_delivery(struct claims *all, struct claims_task *task, struct task_ref ref); /* of a lease that is surely held */

static inline bool claims_is_renewed(const struct claims *all, const struct claims_task *task)
{
	return scene_now(all->scene) < task->renewed.until_ns && task->renewed.losses_seen == all->scene->marks[MARK_LOSS_ACCEPTED];
}

struct detached_worker *detached_worker_new(struct claims *all, const char *queue);
bool detached_worker_idle(const struct detached_worker *w);
