/* broker/tasks/lease/offer.h: passes a lease that has not started straight to another worker (ADR 120).
 *
 * 1. The task does not pass through its queue. So it keeps its rate token, its place under a limit, and the turn of its ordering key.
 * 2. It keeps its token too. So a lease that the log has is logged again, and the task is sent only after that. Otherwise the next
 *    leader would refuse the new worker's claim. If it cannot be sent by then, it returns to its queue.
 * 3. An at-most-once task stays. A worker drops an offered task if its connection ends, and such a task would then be lost. */
#pragma once

#include "broker/tasks/tasks.h"

struct offered {
	uint32_t queue, slot;
	uint64_t addr; /* of the record with its payload */
	uint32_t item;
	bool is_logged;
};

/* The holder says that it has not started this task. Returns false if the lease is not its own, or must stay where it is. */
bool tasks_admit_offer(struct holder *holder, const struct task_ref *ref, uint64_t now_ms, struct offered *out);
/* For a task that has just been admitted. Returns its attempt. A logged lease needs tasks_commit_room, as for tasks_lease. */
uint32_t tasks_pass_lease(struct holder *to, struct log *log, uint64_t task, uint64_t now_ms);
/* For a logged lease whose task is about to be sent. Its new worker has got the signal without the task, and has ignored it. */
bool tasks_passed_has_request(const struct tasks *t, uint64_t task);
/* Has it reported the end of all its tasks? */
bool tasks_holder_is_idle(const struct holder *holder);
