/* clientlib/client/steps/replay.h: the steps of one delivery, from the handler's first step until
 * it returns. Private.
 *
 * 1. It holds a use of its task, which therefore stays valid even if the handler settles it.
 * 2. An error that is no stored outcome stops the delivery. The first such error counts, and
 * decides how the task is settled.
 * 3. A suspension is reported only when the handler settles or returns, so the steps that are open
 * can still be stored.
 * 4. The calls that do not wait can make it before the first step. Until that step, it has no
 * effect on how the task is settled. */
#pragma once

#include "cancel.h"
#include "exchange.h"
#include "journal.h"
#include "unreached.h"

#define EARLY_KEY                                                                                  \
	"hlk_step_key was called before the journal was read, so its key can be that of an "       \
	"earlier run; call hlk_step_carried first"

struct replay {
	struct hlk_task *task;
	struct journal journal;
	uint32_t cursor;     /* the number of the next entry to read */
	uint64_t replied_ms; /* when the broker last told the number of arrivals */
	bool loaded,
	    warned;   /* the journal has been read once; the broker's warning has been logged */
	bool entered; /* the handler has called a function that reads the journal */
	bool has_early_key; /* as in struct journal_step, for any step */
	bool has_stored_step; /* other than a version marker */
	bool cut_off_for_markers; /* the first read said so, and no attempt has ended since */
	uint32_t code_version;      /* of the task's round */
	uint32_t unstored_attempts; /* of Runs and Children that this delivery has started */
	bool is_dry_run;      /* a test replays a saved journal, so nothing may run or be stored */
	uint64_t own_id;      /* of the task, while a dry run shows the handler the saved one; otherwise 0 */
	struct cancel_rule cancel;
	struct unreached unreached;
	struct cause verdict; /* why the library has stopped the delivery, if that has a reason */
	struct chain open;   /* the steps with a running attempt, the oldest first */
	int64_t reported_ms; /* when the broker was last told of them; 0: it knows of none */
	bool stopped;
	struct hlk_error
	    error;     /* why it has stopped, or else the last outcome that was no success */
	bool releases; /* instead of suspending, which would tell the broker that no step is cut off
			*/
	struct step_suspend suspend;
	uint64_t wake_ms; /* the earliest deadline of the waiting steps */
	struct buf lines; /* of the suspension */
	struct buf given_errors; /* see blame.h */
};

/* HLK_OK if the caller is the task's own handler. */
int replay_check_caller(struct hlk_task *task);
/* Finds or makes the steps of a task whose handler is running. */
struct replay *replay_of(struct hlk_task *task);
/* Begins each public function that may wait. On success the journal is loaded. `closes`: the call
 * ends an open step, as it may after a suspension. */
int replay_enter(struct hlk_task *task, const char *name, bool closes, struct replay **out);
/* Stops the delivery with the client's last error, in front of which it puts the step's name (NULL:
 * none). Returns the code. */
int replay_stop(struct replay *r, const char *name);
/* As replay_stop. The dead letter gets this reason, with the step as its subject. */
int replay_stop_because(struct replay *r, enum reason reason, const struct journal_step *step);
/* The handler ends with a cancellation, or passes a stored failure on. Stops the delivery if a step is in doubt. */
void replay_check_doubt(struct replay *r);
/* Gives the delivery saved entries in place of its own, and the task that `id`. The caller has checked that the entries are whole. */
struct replay *replay_begin_dry_run(struct hlk_task *task, uint64_t id, struct span entries);
/* Gives the task its own id back. It may be called twice. */
void replay_end_dry_run(struct replay *r);
/* Stores a start note for a step without an entry. */
int replay_note_start(struct replay *r, const struct journal_step *step);
/* Tells the broker of a finished step that was not reached. Errors are ignored. */
void replay_report_unreached(struct replay *r, struct span names);
/* Reads the entries that have arrived since the last read. Like the next four, it stops the
 * delivery if it fails. */
int replay_read(struct replay *r, const char *name);
/* Makes an entry durable, and adds it to the journal. */
int replay_store(struct replay *r, const struct journal_step *step, struct step_entry entry,
		 struct span value);
/* As replay_store, but the delivery goes on if the broker refuses the entry with `refusal`. */
int replay_offer(struct replay *r, const struct journal_step *step, struct step_entry entry,
		 struct span value, int refusal);
int replay_fetch(struct replay *r, const char *name,
		 struct journal_value *value); /* downloads a blob */
int replay_pause(struct replay *r, const char *name, int64_t ms);
/* Adds a waiting step to the suspension, and returns HLK_SUSPENDED. `topics` and `children` are as
 * in struct step_call. */
int replay_suspend(struct replay *r, const struct journal_step *step, struct span topics,
		   uint32_t children);
/* Is the worker stopping, and may another one go on with the task? */
bool replay_must_hand_over(const struct replay *r);
/* Suspends the task with no delay, and returns HLK_SUSPENDED. */
int replay_hand_over(struct replay *r, const char *why);
/* Suspends the task until newer code may be there, and returns HLK_SUSPENDED. `step` lies behind that version marker. */
int replay_hand_back(struct replay *r, const char *step, const char *marker);
/* Replaces the journal by that of the next round, and hands the task over. */
int replay_continue(struct replay *r, struct span value);
/* The clock of deadlines. With a mock it stands still, like the mock's own. */
uint64_t replay_now_ms(const struct replay *r);

/* ---- running.c ---- */
void running_schedule(struct replay *r);  /* a step has been opened */
void running_forgotten(struct replay *r); /* an entry has been stored */
void running_report_orderly(struct replay *r); /* the task is about to fail or be released: says so if every attempt is stored */

/* Do the entries of this step get the mark of a compensation? */
static inline bool replay_marks(const struct replay *r, const struct journal_step *step)
{
	return step->compensates && r->task->client->session.features & FEATURE_STEPS_3;
}

/* A request under the task's lease. */
static inline struct msg_request replay_request(const struct replay *r, enum verb verb)
{
	return (struct msg_request){ .verb = (uint16_t)verb,
				     .tasks = { &r->task->info.id, 1 },
				     .attempt = r->task->info.attempt,
				     .epoch = r->task->epoch,
				     .code_version = r->task->entry->code_version,
				     .cursor = r->cursor };
}

static inline struct exchange replay_exchange(const struct replay *r)
{
	return (struct exchange){ .client = r->task->client,
				  .task = r->task,
				  .timer.timeout_ms = HLK_FOREVER };
}
