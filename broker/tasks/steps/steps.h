/* broker/tasks/steps/steps.h: durable steps: the journal of a task, its inbox, and its suspension. ADR 78 has the design.
 *
 * A journal is one list of entries in the log. The task's worker appends the outcomes of its steps. The broker appends the *arrivals*:
 * messages, the ends of children, a cancellation and a redrive. The broker does not match names; the libraries do that. */
#pragma once

#include "broker/records/tasks_record.h"
#include "broker/tasks/tasks.h"
#include "wire/msg/later.h"
#include "wire/msg/steps.h"

/* The holder of this lease, if it may use the journal. ERR_STALE_LEASE; ERR_UNAVAILABLE: the lease waits for its worker's SERVE. */
enum err steps_holder(struct tasks *t, const struct task_ref *ref, struct holder **out, char text[256]) MUST_CHECK;
void steps_heard(struct tasks *t, uint64_t task, uint64_t now_ms); /* a request of its holder counts as a heartbeat */
bool steps_begun(const struct tasks *t, uint64_t task); /* a worker has opened its journal */
bool steps_any(const struct tasks *t);                  /* some task has a journal */
/* The features that a worker needs for a task, or has. */
enum steps_level { STEPS_NONE, STEPS_1, STEPS_2 };
enum steps_level steps_needed(const struct tasks *t, uint64_t task);
bool steps_any_needs_2(const struct tasks *t);
static inline enum steps_level steps_offered(uint64_t features)
{
	if (!(features & FEATURE_STEPS))
		return STEPS_NONE;
	return features & FEATURE_STEPS_2 ? STEPS_2 : STEPS_1;
}
uint32_t steps_journal_count(const struct tasks *t);
bool steps_unapplied(const struct tasks *t, uint64_t task);

/* What a worker's library needs to fit its own waits into the time limits of its task. The fields are those of the reply to TaskJournal. */
struct steps_time_limits {
	uint64_t fixed_left_ms, silence_ms;
	bool extend_moves_lease;
};
struct steps_time_limits steps_time_limits(const struct tasks *t, uint64_t task, uint64_t now_ms); /* all 0 if the task has ended */

/* ---- what one delivery leaves to the next. None of it is durable. ---- */

/* The fields of the reply to a worker's TaskJournal. */
struct steps_delivery {
	bool cut_off, cut_off_for_markers;
	uint8_t hand_backs;
	struct span pass_step; /* borrowed */
};
/* Call it when the holder reads the journal, from entry number `cursor` on. */
struct steps_delivery steps_delivery_reads(struct tasks *t, uint64_t task, uint64_t cursor);
void steps_delivery_is_orderly(struct tasks *t, uint64_t task); /* its holder has said so */

/* The task's last delivery has handed it back to wait for newer code. Both names are empty if it has not, and borrowed. */
struct hand_back { struct span step, marker; };
struct hand_back steps_hand_back(const struct tasks *t, uint64_t task);
/* The next delivery may go on without reaching this step. An empty name withdraws that. */
void steps_set_pass(struct tasks *t, uint64_t task, struct span step);

/* ---- the step that has started behind a version marker, and has no entry yet ---- */

struct span steps_start_note(const struct tasks *t, uint64_t task); /* its name, which is borrowed; empty if there is none */
enum err steps_propose_start_note(struct tasks *t, struct log *log, uint64_t task, struct span name, char text[256]) MUST_CHECK;
bool steps_any_start_note(const struct tasks *t);
void steps_start_notes_put(const struct tasks *t, struct buf *out);
void steps_start_notes_get(struct tasks *t, struct span section); /* after the journals. It skips what it cannot use */

/* ---- the version of the code ---- */

uint32_t steps_code_version(const struct tasks *t, uint64_t task); /* 0 also if it has not begun its steps */
bool steps_queue_has_versions(const struct tasks *t, uint32_t queue); /* false: none of its tasks has one */
/* Returns false if the holder's version is too old for the task, and then returns the task to its queue. */
bool steps_admit_version(struct tasks *t, uint64_t task, uint32_t code_version, uint64_t now_ms);

/* ---- proposals. Each appends one record with the origin APPLIED_ADMIN, whose `affected` is the number of arrivals. ---- */

/* `key` is 0, or the steps_key under which the task can be found for as long as it has its journal.
 * ERR_AGAIN: another such record is on its way. */
enum err steps_propose_begin(struct tasks *t, struct log *log, uint64_t task, uint64_t key, uint32_t code_version,
			     char text[256]) MUST_CHECK;
/* `features` are those of the worker. */
enum err steps_propose_put(struct tasks *t, struct log *log, uint64_t task, struct span entries, uint64_t features, uint64_t now_ms,
			   char text[256]) MUST_CHECK;

struct next_round {
	struct step entry;  /* the Continue */
	uint64_t read;      /* so many entries the worker has read */
	struct span unread; /* the numbers (u32) of the unread messages among them */
	uint32_t code_version; /* of the worker, and so of the new round */
};
/* ERR_EXISTS: the round has begun already. */
enum err steps_propose_continue(struct tasks *t, struct log *log, uint64_t task, struct next_round round, uint64_t now_ms,
				char text[256]) MUST_CHECK;
/* ERR_EXISTS: the task has a message with this idempotency key already. */
enum err steps_propose_send(struct tasks *t, struct log *log, const struct submitter *from, uint64_t task, struct step message,
			    struct span key, uint64_t now_ms, char text[256]) MUST_CHECK;

/* ---- children ---- */

/* Is this the key of one of the parent's steps? Such a key belongs to the parent, whose next worker may be another principal. */
bool steps_is_child_key(const struct tasks *t, uint64_t parent, struct span key);
bool steps_has_key_of_child(const struct task_head *head); /* the same for a stored task, whose parent may be gone */
/* The parent keeps such a key beyond its window, until its journal has the child. Returns the child, or 0. */
uint64_t steps_find_child(const struct tasks *t, uint64_t parent, struct key_name name);
void steps_child_accepted(struct tasks *t, const struct submit_view *v, uint64_t child); /* for any task that has a parent and a key */
bool steps_is_compensation(const struct tasks *t, uint64_t parent, uint64_t child);

/* ---- what operators see. None of it is durable. ---- */

void steps_set_running(struct tasks *t, uint64_t task, struct span names); /* of a task that is held */
struct span steps_running(const struct tasks *t, uint64_t task);           /* borrowed, like the next */
struct span steps_failing(const struct tasks *t, uint64_t task);           /* the step that waits for its next attempt, or empty */
uint64_t tasks_queue_step_failures(const struct tasks *t, uint32_t queue); /* failed attempts of steps since this node started */
uint64_t tasks_queue_steps_done(const struct tasks *t, uint32_t queue);    /* the same for those that succeeded */
uint32_t tasks_queue_failing_steps(const struct tasks *t, uint32_t queue); /* tasks with a step that waits for its next attempt */
/* A replay of this task, which has steps, has left out a finished step. Returns false if that step was the last one noted for it. */
bool steps_note_unreached(struct tasks *t, uint64_t task, struct span step, uint64_t now_ms);
struct span steps_unreached(const struct tasks *t, uint64_t task); /* that step, or empty. Borrowed */
struct unreached_steps { uint64_t count, last_ms; };               /* how many were noted since this node started, and when the last was */
struct unreached_steps tasks_queue_unreached_steps(const struct tasks *t, uint32_t queue);

/* ---- reading ---- */

/* Appends entries from number *next on, and advances it. It stops at `bytes_max`, or at a record that is not in memory. Returns
 * ERR_AGAIN only if it has appended nothing. */
enum err steps_read(struct tasks *t, struct log *log, uint64_t task, uint32_t *next, size_t bytes_max, struct buf *out) MUST_CHECK;

/* Where the entries are in the log, or empty. Borrowed until the next change. A copy that is aligned to 8 bytes can be read after the
 * journal is freed, until the next checkpoint. */
struct span steps_places(const struct tasks *t, uint64_t task);
/* As steps_read, but advances *places, which must not be empty. It returns the errors of log_fetch. */
enum err steps_read_places(struct log *log, struct span *places, size_t bytes_max, struct buf *out) MUST_CHECK;

struct steps_view {
	uint32_t entries, arrivals, unread;
	uint32_t children; /* of a suspended task: as in struct step_suspend */
	bool suspended;
	struct span waits; /* its lines; borrowed until the next change */
	uint32_t written;   /* entries of its workers */
	uint32_t due_below; /* the Run entries below this number wait for no backoff */
	uint32_t generation;
};
struct steps_view steps_show(const struct tasks *t, uint64_t task);
/* Describes a limit of the journal, or of the inbox, that is 80 % used. Returns false if there is none. */
bool steps_warning(const struct tasks *t, uint64_t task, bool inbox, char text[256]);

uint64_t steps_key(const struct tasks *t, struct span vnet, struct span principal, struct span type, struct span key);
/* The task that was submitted with this idempotency key, or 0. `scope` is the submitter's, and `index_key` the steps_key. */
uint64_t steps_find(const struct tasks *t, uint64_t scope, struct span type, struct span key, uint64_t index_key, uint64_t now_ms);

/* ---- part 30 of a checkpoint, which is read after the tasks ---- */

/* Writes every journal, or nothing if there is none. steps_get refuses a part that contradicts the tasks, and `text` says why. */
void steps_put(const struct tasks *t, struct buf *out);
uint32_t steps_format(struct span section); /* of the store that has this part */
enum err steps_get(struct tasks *t, struct span section, char text[256]) MUST_CHECK;
