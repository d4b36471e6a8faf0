/* tools/cmd/queue/doctor_queues.h: what is wrong with queues. `hillock doctor` prints these findings, and the console's overview shows
 * them. */
#pragma once

#include "tools/cmd/cli.h"

enum queue_problem {
	PROBLEM_NO_WORKER, PROBLEM_NO_TAKER, PROBLEM_UNFIT, PROBLEM_UNREADABLE, PROBLEM_FAILING, PROBLEM_FAILING_STEPS,
	PROBLEM_CHANGED_CODE, PROBLEM_DEAD, PROBLEM_PAUSED, PROBLEM_LATE, PROBLEM_FULL, PROBLEM_CLOSED, PROBLEMS
};

struct queue_findings {
	int code;                   /* of the library: why the list is incomplete */
	char reason[256];           /* the message that came with that code; may be empty */
	struct kept_cause cause;
	uint64_t checked;           /* queues */
	uint64_t hidden, fit_unknown;
	bool all_vnets, old_broker; /* old_broker: it only lists queues, so failures and the fit of workers are unknown */
	uint64_t dead;              /* dead letters */
	uint64_t counts[PROBLEMS];  /* queues with this problem */
	json_t *worst[PROBLEMS];    /* arrays of {problem, vnet, queue, tasks, text}: those with the most tasks, the worst first */
};

void queue_findings_get(struct queue_findings *f, struct hlk *client);
void queue_findings_free(struct queue_findings *f);
