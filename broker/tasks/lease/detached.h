/* broker/tasks/lease/detached.h: leases that no session holds (ADR 103). The gateway's workers have such leases.
 *
 *   DELIVER -> tasks_detach -> REC_LEASE -> reports with the same key, from any session -> REC_SETTLE, or the lease runs out
 *
 * Invariants
 *  1. Each has a holder of its own, which has no context, and whose key stands for the secret, the principal and the namespace.
 *  2. It has started, and only a report about its task renews it.
 *  3. Its worker runs the task only after the log has the lease. So a new leader restores it, and waits for no claim.
 *  4. A holder whose lease has ended is freed by the next review of the leases (notes.c).
 *  5. It does not run out while its first note is on the way to the log, because its worker cannot renew it yet. */
#pragma once

#include "broker/tasks/tasks.h"

#define RESTORED_WORKER_NAME "(unknown)" /* the log does not have the name of a lease's worker */

/* Has this holder the lease, with no outcome of it on the way to the log? `holder` may be NULL. */
bool tasks_holds(const struct holder *holder, const struct task_ref *ref);
bool tasks_may_detach(const struct tasks *t); /* false during a planned stop */
/* Moves a lease of `from` to a new holder, which takes over its name and host. The lease lasts for the queue's setting `lease`. */
struct holder *tasks_detach(struct holder *from, uint64_t task, uint64_t key, uint32_t principal, uint64_t now_ms);

/* What the log keeps of the principal of a lease. Never 0, which stands for a session without a principal. */
uint32_t tasks_principal_tag(struct span name);
/* Ends the leases for which `why_ends` returns a reason, as those of a lost worker. It gets the full name of the task's queue. */
typedef const char *detached_review_fn(void *ctx, uint32_t principal, struct span queue);
void tasks_detached_review(struct tasks *t, struct log *log, detached_review_fn *why_ends, void *ctx, uint64_t now_ms);

/* The holder of the task's detached lease, if that has this key. Otherwise NULL. */
struct holder *tasks_detached_holder(const struct tasks *t, uint64_t task, uint64_t key);
/* Did this report, made with this key, end the task's latest attempt? */
bool tasks_detached_was_reported(const struct tasks *t, uint64_t key, const struct report_item *item);

/* The next three need a holder for which tasks_holds is true. */

/* The lease ends `lease_ms` from now, and so long after each later report. 0 keeps its duration. */
void tasks_detached_renew(struct holder *holder, uint64_t lease_ms, uint64_t now_ms);
bool tasks_detached_is_logged(const struct holder *holder); /* with its present terms, or that is proposed */
/* Proposes a REC_LEASE, which will be at *addr. False: the log has no room. */
bool tasks_detached_log(struct holder *holder, struct log *log, uint64_t *addr) MUST_CHECK;

/* How long the worker of a running task may be silent, by its lease and by the task's heartbeat timeout. 0: there is no such limit. */
uint64_t tasks_silence_allowed_ms(const struct tasks *t, uint64_t task);

uint64_t tasks_detached_count(const struct tasks *t, uint32_t queue);
const struct holder *tasks_detached_first(const struct tasks *t, uint32_t queue); /* NULL: the queue has no such lease */
bool tasks_notes_any_detached(const struct tasks *t);                             /* in the state that the log has built */

/* For people. They borrow from the holder. */
struct span tasks_holder_name(const struct holder *holder);
struct process_info tasks_holder_process(const struct holder *holder);
