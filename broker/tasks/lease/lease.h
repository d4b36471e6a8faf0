/* broker/tasks/lease/lease.h: leases that the log knows of, and what becomes of them at a start. Private to the task machine.
 *
 *   handed out once: tasks_commit_leases -> REC_LEASE -> the task leaves;   begun a second ago: leases_tick -> REC_LEASE
 *   start -> lease_restore -> SERVE.held -> tasks_holder_adopt, or the time for that is over -> its lane
 *
 * Fields marked (v) are volatile, as in tasks_impl.h. */
#pragma once

#include "broker/tasks/tasks_impl.h"

/* Durable. Owned by the struct life of its task. */
struct lease {
	struct rec_lease_note note;
	struct lease *next, *prev; /* all of them, in no order */
};

/* (v) What the log knows of a lease: nothing; something that is not right any more; what it has to. */
enum { NOTE_NONE, NOTE_OLD, NOTE_RIGHT };

void lease_set(struct tasks *t, struct hot *h, const struct rec_lease_note *note);
void lease_drop(struct tasks *t, struct life *l); /* the log says that it is over */
/* Back in front of its lane, and no record says so; where the log knows of the lease, one soon will. A logged run ends in the log first. */
void lease_give_back(struct tasks *t, struct hot *h, uint64_t now_ms);
/* The same without its worker's consent. That worker could claim the task from the next leader, so a record ends the lease first. */
void lease_take_back(struct tasks *t, struct hot *h, uint64_t now_ms);
void lease_adopt(struct tasks *t, struct holder *holder, const struct task_ref *ref, uint64_t now_ms); /* if it is in limbo, and its own */
/* Call it for an orphan that the list of a returning worker has left out. */
void lease_note_loss(struct holder *holder, const struct hot *h);
void lease_note_unsure(struct tasks *t, const struct hot *h, uint64_t now_ms); /* its attempt has ended, and hot.unsure must last */
void lease_changed(struct tasks *t, struct hot *h, uint64_t now_ms); /* another deadline: the log is to hear of it, if it knows the lease */
/* Proposes the note of a started lease at once, in a record of its own. False: the log has no room. */
bool lease_note_now(struct tasks *t, struct log *log, struct hot *h, uint64_t *addr);
void lease_given(struct tasks *t, uint64_t now_ms); /* to a holder that keeps its work */
/* A planned stop notes which tasks await their start. The next epoch relies on that, so no such start is answered afterwards. */
static inline bool lease_may_start(const struct tasks *t) { return !t->leases.hands_over; }
void holder_gone(struct tasks *t, struct holder *holder);
void holder_free(struct tasks *t, struct holder *holder); /* after holder_gone */
void leases_begin(struct tasks *t); /* behind the last lease_restore */
void leases_tick(struct tasks *t, struct log *log, uint64_t now_ms);
void apply_lease(struct tasks *t, const struct log_record *record, bool live);
/* At the start, for a task that has a note. Returns true if it now waits for its worker, and false if it still needs view_enter. */
bool lease_restore(struct tasks *t, struct hot *h, uint64_t now_ms);
void leases_free(struct tasks *t);
/* The task's queue is no longer frozen, so its worker gets time to return. Call leases_thawed after the last task. */
void lease_thaw(struct tasks *t, struct hot *h, uint64_t now_ms);
void leases_thawed(struct tasks *t);

static inline bool has_token(const struct hot *h, const struct task_ref *ref)
{
	return h->acquired == ref->attempt && h->epoch == ref->epoch;
}

/* ---- detached.c ---- */

void detached_restore(struct tasks *t, struct hot *h, uint64_t now_ms); /* takes the task out of limbo */
void detached_excuse_silence(struct tasks *t, struct hot *h, uint64_t now_ms); /* of a lease whose worker still waits for it */
void detached_free(struct tasks *t, struct holder *holder);
void detached_free_all(struct tasks *t); /* only when the tasks are freed too */
