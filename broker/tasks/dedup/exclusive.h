/* broker/tasks/dedup/exclusive.h: unique, debounce and latest-wins tasks. Private to the task machine.
 *
 *   propose(submit) -> rec_dedup -> apply_submit -> EXCLUSIVE accept;   task_finish -> EXCLUSIVE finish -> the successor, or a free key
 *
 * A key has a `first` task, and for debounce and latest-wins also at most one `next`. The next task is blocked behind the first by an edge
 * (after.h), so apply knows that it has never started, and can replace it. Only the leader knows whether a worker holds the first task. It
 * says so in one of two ways:
 *  - If the first task waits when a new one is proposed, the leader withholds it from workers and names it in the record.
 *  - Otherwise apply marks it as superseded. As soon as a superseded task is not with a worker, the tick proposes to cancel it.
 *
 * Invariants
 *  1. A key in by_name has an open first task. Each of its tasks leads to it in by_task.
 *  2. The first task is superseded exactly while there is a next one.
 *  3. A task that has ended but can be retried has a parked copy of its key, which is only in by_task. So has a unique task
 *     whose next run waits for it. If that one ends first, the key goes back.
 *  4. No task comes after one that can be replaced, and none of them is in a group: edges must lead to older tasks. */
#pragma once

#include "broker/tasks/after.h"
#include "dedup.h"

struct exclusive {
	struct key_name name;
	uint64_t first, next;                         /* next: 0 = none */
	uint64_t first_deadline_ms, next_deadline_ms; /* debounce: the task starts by then, however often it is replaced */
	uint64_t payload;                             /* unique: the payload_sum of its task */
	bool unique, parked;
	bool cancels;                                 /* a successor has cancelled the first task */
	struct exclusive *same_hash;
};

/* A task, and the tasks that it has replaced directly or in several steps. */
struct forward {
	uint64_t task;
	uint64_t whose;            /* the vnet whose share they count against */
	uint64_t review_ms;        /* once the task is final: when to check whether it is still kept */
	uint64_t *replaced;        /* ascending, from `first` to `end`: each was replaced by the following one */
	uint32_t first, end, cap;
	struct chain_node ended;
};

struct dedup {
	struct map64 by_name, by_task; /* -> struct exclusive */
	struct map64 forwards;         /* a task that was replaced, or has replaced others -> struct forward */
	struct map64 portions;
	uint64_t replaced;             /* in all forwards */
	struct chain ended;            /* the forwards whose task is final, by review_ms */
};

/* ---- exclusive.c. t->dedup is NULL until the first use; the hooks are called only if it is not. ---- */
struct dedup *dedup_of(struct tasks *t);
void dedup_free(struct tasks *t);
void exclusive_add(struct tasks *t, const struct exclusive *key);
struct exclusive *exclusive_find(const struct tasks *t, struct key_name name);

/* Of the parked unique key of a task, or 0 if it has none. Equal keys have equal hashes, within this process. Works without t->dedup. */
uint64_t exclusive_parked_hash(const struct tasks *t, uint64_t task);

/* Proposals. */
bool exclusive_is_waiting(struct tasks *t, const struct exclusive *k); /* no worker has its first task, and it is not ending */
/* Adds the key to the record. `type`: with aliases resolved. */
void exclusive_prepare(struct tasks *t, const struct task_head *head, struct span type, struct span payload, struct submit_view *v);
/* The open task that has the record's unique key, or NULL. */
const struct exclusive *exclusive_holder(const struct tasks *t, const struct submit_view *v);
/* Can a duplicate of this task be confirmed without a REC_SUBMIT? */
bool exclusive_needs_no_record(struct tasks *t, uint64_t task, const struct submit_view *v);
bool exclusive_replaces(const struct tasks *t, const struct submit_view *v); /* the queue will not get longer */
void exclusive_proposed(struct tasks *t, const struct submit_view *v);
bool exclusive_is_replaceable(const struct tasks *t, uint64_t task);         /* or was replaced */

/* Apply. */
void exclusive_retain(struct tasks *t, uint64_t task, uint64_t retention_ms); /* raises the retention of an open task */
bool exclusive_blocker(struct tasks *t, const struct submit_view *v, struct dependency *out);
void exclusive_accept(struct tasks *t, const struct submit_view *v, uint64_t task, bool live);
void exclusive_rejected(struct tasks *t, const struct submit_view *v);        /* the live record made no task */
/* First thing in task_finish. Returns true if it has finished the task itself. */
bool exclusive_finish(struct tasks *t, uint64_t task, struct hot *h, uint32_t class, const struct settlement *s);
void exclusive_redriven(struct tasks *t, uint64_t task);
void exclusive_forget(struct tasks *t, uint64_t task); /* it was forgotten, or lost to damage */

/* ---- forward.c ---- */
/* Waits for `task`, and for all that it has replaced, get the result of the open task `by` from now on. `by` is newer than `task`, and so
 * is everything that `by` has replaced. At most retained_max replaced tasks are remembered. */
void forward_add(struct tasks *t, uint64_t task, uint64_t by, uint32_t queue);
struct forward *forward_new(struct tasks *t, uint64_t task, uint64_t whose);
void forward_append(struct tasks *t, struct forward *f, uint64_t replaced);
struct forward *forward_to(const struct tasks *t, uint64_t task); /* NULL if the task has replaced none */
void forward_ended(struct tasks *t, uint64_t task, bool live);
void forwards_expire(struct tasks *t);
void forwards_free(struct tasks *t);
