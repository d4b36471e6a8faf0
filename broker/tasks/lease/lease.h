/* broker/tasks/lease/lease.h: a lease is a worker's right to run one attempt of a task. Its token is (task, attempt, epoch).
 *
 * Every file of the task machine may read the fields that are marked LEASE_OWNED, but only this folder writes them. Other files say what
 * has happened. tests/tidy/lease_owner.py checks that.
 *
 * A lease that has not started can pass to another worker (offer.h). Otherwise a task is delivered again only after its lease has ended:
 *
 * 1. Its worker reports a failure, or a deadline of a started task passes (deadlines.c). The task is retried after a backoff, unless the
 *    error is permanent, the attempts are used up, or the task is an at-most-once task (failure.c). A failure that the blob store has
 *    caused is not counted (outage.h).
 * 2. Its worker releases it, with or without a delay, or suspends its steps. That is no failure, and also holds for an at-most-once task.
 *    If the broker has recalled the task and it may have started, that uses an attempt (release.c).
 * 3. The lease ends without an outcome, for example because the worker is lost. verdict.c decides what follows, and revoke.c does it.
 * 4. The broker restarts, or another node takes over. A lease that the log has (notes.c) waits for its worker (limbo.c), and ends as in 3
 *    if the worker does not bring it back. Workers claim their other leases (claims.h). A task that nobody claims is ready again.
 *
 * A success, a rejection, a cancellation, an expiry and the task's total timeout end the task instead, until it is retried by hand.
 * But a task with steps is not ended by a cancellation: it is delivered again if it has to compensate.
 *
 *   terms.h      the durations of a lease, and whether the task is delivered at most once
 *   holders.c    who has leases: a worker's session, or a single lease of an HTTP worker (detached.h)
 *   grant.c      the six ways in which a lease begins or moves, and what is cleared at its end
 *   start.h      what the broker may conclude from a start that was not reported
 *
 * The fields are in struct hot (tasks_impl.h) and struct life (life.h). There, `never` means at-most-once, and `left` means sent.
 * This header is private to the task machine. Fields marked (v) are volatile, as in tasks_impl.h. */
#pragma once

#include "broker/tasks/life.h"
#include "broker/tasks/tasks_impl.h"
#include "terms.h"
#include "verdict.h"

static inline bool has_token(const struct hot *h, const struct task_ref *ref)
{
	return h->acquired == ref->attempt && h->epoch == ref->epoch;
}

static inline bool is_leased(const struct hot *h) { return h && (h->state == TASK_LEASED || h->state == TASK_STARTED); }
static inline bool is_at_most_once(const struct hot *h) { return h && h->life && h->life->never; }

/* Does a worker hold this attempt, with no outcome on its way to the log? */
static inline bool is_held_attempt(const struct hot *h, uint32_t attempt)
{
	return h && h->place == PLACE_HELD && h->acquired == attempt && !h->settling;
}

/* ---- holders.c ---- */

void holder_free(struct tasks *t, struct holder *holder);
void holder_take_turn(struct tasks *t, struct holder *holder); /* moves it to the end of the holders whose leases are noted */

/* ---- grant.c ---- */

/* Of a task that has left its place (view_leave). */
void lease_grant_claimed(struct tasks *t, struct hot *h, struct holder *holder, const struct task_ref *ref, const struct lease_terms *terms,
			 uint64_t now_ms);
void lease_grant_restored(struct tasks *t, struct hot *h, uint64_t now_ms);                       /* from its note, to nobody yet */
void lease_grant_adopted(struct tasks *t, struct hot *h, struct holder *holder, uint64_t now_ms); /* such a lease, to its worker */
void lease_grant_moved(struct hot *h, struct holder *to);
void lease_grant_passed(struct tasks *t, struct hot *h, struct holder *to, uint64_t now_ms); /* see offer.h */

void lease_leave_list(struct tasks *t, struct hot *h); /* that of its holder, or that of the orphans */
void lease_clear(struct hot *h);                       /* the task waits again, or is a dead letter */
void lease_forget_runs(struct hot *h);                 /* the task is retried by hand, and begins anew */
void lease_follow_attempts(struct hot *h);             /* hot.attempts has risen. The next token must be higher still */
/* For a finished task that had no object. */
void lease_unpack(struct hot *h, uint32_t acquired, uint64_t leased_ms, uint32_t started_after);

/* ---- deadlines.c ---- */

void lease_set_terms(struct tasks *t, struct hot *h, const struct lease_terms *terms, uint64_t now_ms);
void lease_set_silence(struct tasks *t, struct hot *h, uint64_t silence_ms, uint64_t now_ms);
bool lease_has_silence_limit(const struct hot *h);                                     /* only reports renew it, and Extend moves it */
void lease_renew(struct tasks *t, struct hot *h, uint64_t now_ms);                     /* its worker has said something about the task */
void lease_extend(struct tasks *t, struct hot *h, uint64_t more_ms, uint64_t now_ms); /* its worker asks for so much time from now on */
void lease_postpone(struct tasks *t, struct hot *h, uint64_t ms, uint64_t now_ms);    /* adds to every deadline of the attempt */
void lease_warn_again(struct tasks *t, struct hot *h);
/* When the broker cancels the task, if its worker has not confirmed the cancellation. The caller then sets the timer. */
void lease_set_cancel_deadline(struct hot *h, uint64_t deadline_ms);

uint64_t lease_attempt_ends_ms(const struct hot *h); /* of a started task, unless its worker reports or extends it; or NEVER */
uint64_t lease_next_timer(const struct hot *h); /* its next warning or deadline, or NEVER */
/* Returns true if the attempt is over, with its outcome. Otherwise the worker was warned or is being asked, or the lease was revoked. */
bool lease_timer_fired(struct tasks *t, struct hot *h, uint64_t now_ms, struct outcome *outcome);
/* Why a timer has ended the attempt, for people. Returns the size, which is 0 if the outcome says it all. */
enum { END_TEXT_MAX = 160 };
uint32_t lease_timer_text(const struct hot *h, const struct outcome *outcome, uint64_t now_ms, char out[END_TEXT_MAX]);

/* ---- failure.c ---- */

uint64_t attempts_max(const struct tasks *t, const struct hot *h); /* 0 = no limit */
bool is_last_attempt(const struct tasks *t, const struct hot *h);  /* a failure now would use up its attempts */
/* What a failed attempt leads to. `delay_ms` is the worker's wish for the retry, or NEVER. */
void outcome_of_failure(struct tasks *t, const struct hot *h, uint16_t class_code, uint64_t delay_ms, uint64_t now_ms,
			struct outcome *outcome);
void outcome_of_expiry(const struct hot *h, struct outcome *outcome); /* EXPIRED, or DEAD if it may have run */
void lease_note_progress(struct tasks *t, struct hot *h);                  /* it has stored a step, so earlier runs no longer count */

/* ---- release.c. Each returns true if the outcome needs a record, and false if the task is back in its queue. ---- */

bool lease_release(struct tasks *t, struct hot *h, const struct report_item *report, uint64_t now_ms, struct outcome *outcome);
/* The worker has stopped a task that is not being cancelled: after a recall, or at the request of an earlier leader. */
bool lease_recall_confirmed(struct tasks *t, struct hot *h, uint64_t now_ms, struct outcome *outcome);
bool lease_stopped_for_earlier_leader(struct tasks *t, struct hot *h, uint64_t now_ms, struct outcome *outcome);

/* ---- revoke.c ---- */

struct lease_verdict lease_decide(const struct tasks *t, const struct hot *h, enum lease_event event); /* changes nothing */
/* Ends the lease. If that needs a record, the task is an orphan until orphans_propose has appended it. */
enum lease_action lease_revoke(struct tasks *t, struct hot *h, enum lease_event event, uint64_t now_ms);
/* The same for a lease that a returning worker has not listed. The worker must not hear of a loss before the log has it. */
void lease_revoke_unlisted(struct holder *holder, struct hot *h, enum lease_event event, uint64_t now_ms);
/* For an action that writes a record. */
void outcome_of_action(struct tasks *t, const struct hot *h, enum lease_action action, uint64_t now_ms, struct outcome *outcome);
/* `holder` and `why` say whose the orphans were, and what has become of it. NULL and "": that is no longer known. */
void orphans_propose(struct tasks *t, struct log *log, const struct holder *holder, const char *why, uint64_t now_ms);

/* ---- notes.c ---- */

/* What the log has of a lease. Durable, and owned by the task's struct life. */
struct lease {
	LEASE_OWNED struct lease_note note;
	struct lease *next, *prev; /* all of them, in no order */
};

/* (v) life.noted: what the log has of the present lease, or will have once the proposed records are applied. */
enum { NOTE_NONE, NOTE_OLD, NOTE_RIGHT };

void leases_wake_at(struct tasks *t, uint64_t at_ms);
void leases_note_soon(struct tasks *t, uint64_t now_ms);
void lease_changed(struct tasks *t, struct hot *h, uint64_t now_ms); /* if the log has the lease, it will get the new state */
void lease_note_end(struct tasks *t, const struct hot *h, uint64_t now_ms);    /* for a lease that ends without a record */
void lease_note_unsure(struct tasks *t, const struct hot *h, uint64_t now_ms); /* its attempt has ended, and hot.unsure must last */
void lease_note_later(struct tasks *t, const struct lease_note *note);
void leases_note_before_delivery(struct tasks *t, struct log *log, uint64_t first_task, uint32_t count); /* needs tasks_commit_room */
/* Proposes the note of a started lease at once, in a record of its own. False: the log has no room. */
bool lease_note_now(struct tasks *t, struct log *log, struct hot *h, uint64_t *addr);
/* A planned stop notes which tasks await their start. The next epoch relies on that, so no such start is answered afterwards. */
static inline bool lease_may_start(const struct tasks *t) { return !t->leases.hands_over; }
void leases_tick(struct tasks *t, struct log *log, uint64_t now_ms);
void leases_free(struct tasks *t);

/* ---- stored.c ---- */

void apply_lease(struct tasks *t, const struct log_record *record, bool live);
void lease_store(struct tasks *t, struct hot *h, const struct lease_note *note);
void lease_store_cancel_deadline(struct hot *h, uint64_t deadline_ms); /* if the log has its lease */
void lease_drop(struct tasks *t, struct life *l);                      /* the log says that it is over */

/* ---- limbo.c ---- */

/* At the start, for a task that has a note. Returns true if it now waits for its worker, and false if it still needs view_enter. */
bool lease_restore(struct tasks *t, struct hot *h, uint64_t now_ms);
void limbo_begin(struct tasks *t); /* after the last lease_restore */
void limbo_tick(struct tasks *t, uint64_t now_ms);
void limbo_pass_on_hints(struct tasks *t); /* at a planned stop */
void lease_adopt(struct tasks *t, struct holder *holder, const struct task_ref *ref, uint64_t now_ms); /* if it is in limbo, and its own */
bool never_arrived(const struct tasks *t, const struct lease_note *note, bool list_is_complete);
/* The task's queue is no longer frozen, so its worker gets time to return. Call leases_thawed after the last task. */
void lease_thaw(struct tasks *t, struct hot *h, uint64_t now_ms);
void leases_thawed(struct tasks *t);

/* ---- detached.c ---- */

void detached_restore(struct tasks *t, struct hot *h, uint64_t now_ms);        /* takes the task out of limbo */
void detached_excuse_silence(struct tasks *t, struct hot *h, uint64_t now_ms); /* of a lease whose worker still waits for it */
void detached_free_all(struct tasks *t);                                       /* only when the tasks are freed too */
