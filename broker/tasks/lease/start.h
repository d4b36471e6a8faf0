/* broker/tasks/lease/start.h: what the broker may conclude from a start that was not reported. Private to the task machine.
 *
 * To save writes, a worker may report the start of a quick task late, or not at all. The limit on attempts, expiry and order hold anyway:
 *
 * 1. Where they depend on the start, DELIVER tells the worker to report it first, and to wait for the answer (tasks_start_terms).
 * 2. Where they depend on it, a task is taken from a worker only after the worker was asked to give it back (recall_waits).
 * 3. If a lost worker may have started a task, that run uses one of the task's attempts, and the task cannot end as EXPIRED
 *    (verdict.c). The task's lease note keeps that over a restart (notes.c).
 * 4. A task that has lost a worker starts alone, until it stores a step. Any other redelivery starts like a first attempt.
 * 5. A lease from an earlier leader may be running until its worker says otherwise, because a blocked worker can list it but cannot repeat
 *    its Start (may_be_running). It does not expire. If its worker does not answer a recall, the deadlines of an attempt end it. */
#pragma once

#include "broker/tasks/tasks_impl.h"

static inline bool task_expired(const struct hot *h, uint64_t now_ms) { return task_expiry(h) != 0 && task_expiry(h) <= now_ms; }
/* The code of a record that puts a held task back without a failure. AGAIN marks a task with an expiry that has started. */
static inline uint16_t release_code(const struct hot *h)
{
	return h->expires_ms && (h->state == TASK_STARTED || task_expiry(h) == 0) ? ERR_AGAIN : ERR_OK;
}

void lease_start(struct tasks *t, struct hot *h, uint64_t now_ms);      /* its worker has reported the start */
void lease_count_start(struct tasks *t, struct hot *h, uint64_t at_ms); /* only its times. Needs hot.leased_ms */

/* Is this a LEASED task whose Start may have gone to an earlier leader? */
bool may_be_running(const struct hot *h);
/* Of a LEASED task whose holder is lost. */
bool may_have_started(const struct hot *h);

/* Asks the holder of a LEASED task to give it back, unless it has started. */
void recall(struct tasks *t, struct hot *h, uint64_t now_ms);
/* A deadline of a LEASED task has passed. Returns true if it must stay with its holder for now; life.recall_due_ms says how long. */
bool recall_waits(struct tasks *t, struct hot *h, uint64_t now_ms);
