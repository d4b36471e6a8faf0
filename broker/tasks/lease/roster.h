/* broker/tasks/lease/roster.h: the roster and the withheld tasks, as the task machine sees them. See claims.h.
 *
 * Fields marked (v) are volatile, as in tasks_impl.h. */
#pragma once

#include "broker/tasks/tasks_impl.h"
#include "claims.h"

enum { PASSED_MAX = 4096 }; /* new tasks pass no more withheld ones, which bounds the work of a peek */

/* For how long leaders have waited for a worker. All of it is (v). */
struct absence {
	uint32_t logged_ms, epoch; /* the last count that was applied, and the leader that has written it */
	uint32_t earlier_ms;       /* what this leader has taken over */
	bool is_counted;           /* this leader has proposed a count, and no reset is applied yet */
	bool has_connected;        /* its HELLO has reached this leader */
	bool was_held;             /* that had to wait for the reset, and `held_until_ms` is not set yet */
	uint32_t held_until_ms;    /* since the takeover: when this leader saw that the reset was applied */
};

struct member {
	uint32_t since_epoch; /* a token from before this epoch is one that the session has lost, or that the log has */
	uint32_t queue_count;
	uint16_t *queues;     /* ascending */
	uint16_t most_leases; /* that it has held at once, rounded up to a power of two. At most PASSED_MAX */
	uint16_t proposed;    /* (v) the same, in a record that may not be applied yet */
	bool awaited;         /* (v) it was on the roster at the takeover, and has not listed its leases since */
	struct absence absence;
};

struct roster {
	struct map64 members; /* the key of a session -> struct member */
	size_t entries;       /* the sum of their queue counts */
	uint32_t first_epoch; /* of the first record; 0 = none. Every leader since then obeys tasks_end_is_pending */

	/* (v) */
	struct buf changes;   /* struct rec_roster_item, not proposed yet */
	struct map64 leaving; /* key -> how many ROSTER_LEAVE of it are not applied yet */
	bool lacks_room;      /* the log has refused the last of those proposals */
	bool closed;          /* a planned stop has proposed to clear it */
	uint64_t first_new_task, takeover_ms;
	uint64_t look_ms;     /* when the awaited workers are looked at next */
	struct takeover_count count;
};

/* ---- roster.c ---- */

struct member *roster_member(const struct tasks *t, uint64_t key); /* NULL if there is none, or if it is leaving */
bool member_serves(const struct member *m, uint32_t queue);
static inline bool roster_is_used(const struct tasks *t) { return t->config.claim_wait_ms > 0 && tasks_has_roster(t); }
void roster_note_leases(struct tasks *t, const struct holder *holder); /* after a delivery, which does not wait for the record */
void roster_close(struct tasks *t, struct log *log); /* a planned stop has proposed every lease, so the next leader need not wait */
void apply_roster(struct tasks *t, const struct log_record *record);
/* Before tasks_begin, if the log has lost its end: what the workers hold no longer fits it. */
void roster_forget(struct tasks *t);
void roster_free(struct tasks *t);

/* ---- claims.c ---- */

/* Does the log have this lease as a started one, or will it soon? Then it also ends in the log, so no other token can be newer. */
bool is_logged_run(const struct hot *h);

/* ---- absence.c. Times are durations. ---- */

void absence_apply(struct tasks *t, const struct rec_roster_item *item, uint32_t epoch);
void absence_begin(struct tasks *t, uint64_t key, struct member *m); /* at a takeover */
uint64_t absence_first_look_ms(const struct tasks *t);               /* after the takeover. No look may be earlier */
/* Logs the absence of an awaited worker. Returns the time until the next look, or 0 if the wait for it is over. */
uint64_t absence_look(struct tasks *t, uint64_t key, struct member *m, uint64_t served_ms);

/* ---- withhold.c ---- */

void withhold_begin(struct tasks *t, uint64_t now_ms); /* at the end of tasks_begin */
void withhold_member_done(struct tasks *t, struct member *m); /* it is back, or off the roster */
uint64_t withhold_tick(struct tasks *t, uint64_t now_ms); /* returns when it is due again, or NEVER */
/* For a task whose timer is due. Returns true if the timer is off until its queue's workers are back. */
bool withhold_timer(struct tasks *t, struct hot *h);
void withhold_note_claim(struct tasks *t, const struct hot *h); /* before the task leaves its lane */
/* tasks_peek for a queue with awaited workers. It finds only tasks that those cannot have, and that may pass the withheld ones. */
bool withhold_peek(struct tasks *t, uint32_t queue, const uint64_t *slots, uint32_t words, uint32_t most, struct peek_terms terms,
		   struct ready_run *out);
