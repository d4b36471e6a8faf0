/* broker/tasks/lease/claims.h: how a new leader learns of the leases that the log does not have (ADR 91). Most leases are such.
 *
 *   SERVE -> tasks_enrol -> REC_ROSTER -> the first delivery
 *   takeover -> old tasks are withheld -> SERVE.held -> tasks_claim ... -> every worker is back, or off the roster -> they are delivered
 *
 * Invariants
 *  1. A session that has such a lease is on the roster for its queue, unless a node of the cluster is too old for the roster.
 *  2. While a worker of a queue is awaited, no task that was ready at the takeover is delivered, expired, replaced, moved or purged.
 *  3. A claim never revives a lease that the broker has taken away. Such a lease ends with a record (verdict.c), or its session
 *     leaves the roster before the task is delivered again. */
#pragma once

#include "broker/tasks/tasks.h"

/* ---- the roster ---- */

enum { ROSTER_NO_QUEUE = 0 }; /* the entry of a session whose leases are all logged. It begins the roster, and withholds nothing */

/* A session is known by its key (session_lease_key), because an idle worker has no holder. Ask tasks_may_write for FORMAT_ROSTER first. */
bool tasks_is_enrolled(const struct tasks *t, uint64_t key, uint32_t queue);
void tasks_enrol(struct tasks *t, uint64_t key, uint32_t queue);
void tasks_unenrol(struct tasks *t, uint64_t key);
/* If not, its session must stay on the roster. */
bool tasks_holder_is_logged(const struct holder *holder);

/* Changes no entry, but gives the store the roster's format. Returns false if the log has no room. */
bool tasks_propose_empty_roster(const struct tasks *t, struct log *log);
/* Appends the changes that have collected, as far as the log has room. */
void tasks_propose_roster(struct tasks *t, struct log *log);
uint64_t tasks_roster_next_ms(const struct tasks *t, uint64_t now_ms); /* when to call that again; UINT64_MAX = nothing waits */

/* The part of a checkpoint. */
bool tasks_has_roster(const struct tasks *t);
void roster_checkpoint(const struct tasks *t, struct buf *out);
size_t roster_checkpoint_size(const struct tasks *t);
enum err roster_restore(struct tasks *t, struct span checkpoint, char text[256]) MUST_CHECK;

/* ---- after a takeover ---- */

struct takeover_count {
	uint32_t awaited; /* workers that are neither back nor off the roster */
	uint32_t missed;  /* workers that did not return in time */
	uint64_t claimed; /* leases */
};
struct takeover_count tasks_takeover_count(const struct tasks *t);

bool tasks_is_awaited(const struct tasks *t, uint64_t key);
/* The session has sent HELLO. Returns false until the log no longer counts it as absent (absence.c). Ask again in the next turn. */
bool tasks_may_welcome(struct tasks *t, uint64_t key);
/* The session has listed its leases, and is no longer awaited. Returns whether it is on the roster. */
bool tasks_worker_is_back(struct tasks *t, uint64_t key);

/* May a worker that is still awaited have this task, although it looks like a waiting one? */
bool tasks_is_withheld(struct tasks *t, uint64_t task);
/* For `task why`: the same, or it is a newer task that waits with them. */
bool tasks_waits_for_claims(struct tasks *t, uint64_t task);
/* May the session with this key hold the task, although it has not listed its leases yet? */
bool tasks_may_be_held_by(struct tasks *t, uint64_t task, uint64_t key);

/* Is this the newest token of a withheld task, and can the session have got it? The caller checks the permissions,
 * and that the task is not an at-most-once task, whose leases are all logged. */
bool tasks_may_claim(const struct holder *holder, const struct task_ref *ref);
/* The lease goes on under its token, as one that has not started. A worker with an older token loses the task. */
void tasks_claim(struct holder *holder, const struct task_ref *ref, const struct lease_terms *terms, uint64_t now_ms);

/* Gives the session the listed leases that the log has. Its other leases go on waiting for it. */
void tasks_adopt_listed(struct holder *holder, const struct task_ref *held, uint32_t count, uint64_t now_ms);

/* Before a session's list is compared: ends the leases that others have lost, so that their records do not name this session. */
void tasks_propose_losses(struct tasks *t, struct log *log, uint64_t now_ms);

/* A worker forgets a lease when it hears that it has ended. If a takeover then lost the record of that end, the worker would return without
 * its at-most-once task, which would look like one that it never got. So a frame that names such a lease waits for the record. */
bool tasks_end_is_pending(const struct tasks *t, const struct task_ref *ref);
/* The same for the at-most-once tasks that this session's incomplete list has left out. */
bool tasks_losses_are_pending(struct holder *holder);
/* Adopts the logged leases that a report names before its session has listed them. Returns false if the report must wait. */
bool tasks_admit_report(struct holder *holder, const struct msg_report *m, uint64_t now_ms);
