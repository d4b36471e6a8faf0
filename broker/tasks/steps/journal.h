/* broker/tasks/steps/journal.h: the state of a journal, and what the task machine calls. Private to broker/tasks.
 *
 * Memory holds where the entries are, not what they say. A journal lives as long as its task's object, which has hot.has_journal. */
#pragma once

#include "broker/tasks/life.h"
#include "repairs.h"
#include "steps.h"

#define NEEDS_STEPS_2 "this use of steps needs version 0.5.0 on every node of the cluster; finish the upgrade first"

enum { REC_STEP_2 = 2 }; /* the version that format 5 adds. It makes the journal `revised` */
enum { REC_STEP_3 = 3 }; /* the version that format 6 adds. Its entries may have flags, and it has the operations after RESET */
enum { REC_STEP_4 = 4 }; /* the version that format 7 adds, for the version of the code and for uncancellable steps */
enum rec_step_op {
	STEP_OP_BEGIN = 1, STEP_OP_PUT, STEP_OP_MESSAGE, STEP_OP_MERGE, STEP_OP_CONTINUE, STEP_OP_RESET,
	STEP_OP_FORCE, STEP_OP_RUN_NOW, STEP_OP_DISOWN,
};
/* `count` entries follow, or the ids (u64) of a DISOWN. A BEGIN may have a start note in version 1, and the code's version (u32) in 4. */
struct rec_step {
	uint8_t version, op, compacts;
	uint8_t needs_steps_2; /* a worker without FEATURE_STEPS_2 would misread the journal from here on */
	uint32_t count;
	uint64_t task;
	/* BEGIN: the steps_key. MESSAGE: the hash of its idempotency key. MERGE: the number of its first entry. RESET: 1 if it is forced.
	 * In version 4, PUT: 1 if it gives the journal marks, as version 3 always does. CONTINUE: the version of the code */
	uint64_t extra;
	union {
		uint64_t owner;      /* PUT and MESSAGE: whose stored bytes the entries count as; 0 = nobody's */
		uint64_t generation; /* MERGE, CONTINUE and RESET: that of the journal at the proposal. In another one they do nothing */
	};
};

/* journal_part.what is one of these, or the final state of a child. */
enum {
	PART_ENTRIES, PART_CANCEL, PART_REDRIVE, PART_CHILD_RETRY,
	PART_SUBMITTED,  /* the message in the head of a REC_SUBMIT */
	/* The end of a task that stands in for the child in `ref`, with a result or error. `bytes` is its position in the REC_SETTLE. */
	PART_STAND_IN = 14,
	PART_SLICE,      /* some entries of a REC_STEP. `ref` has the number to skip in its upper half, and their count in the lower */
};

/* Consecutive entries in a REC_STEP, or a single arrival that has no REC_STEP. */
struct journal_part {
	uint64_t addr;  /* pinned. For a child it is the REC_SETTLE with its result, or 0 */
	uint64_t ref;   /* the child's id, or the time of a cancellation, a redrive or a submitted message */
	uint32_t first; /* number of its first entry */
	uint32_t bytes : 20, what : 4; /* the bytes of a slice are an estimate */
	uint8_t code;   /* of a child's end; the flags of a redrive */
};

static inline bool part_is_child_end(const struct journal_part *p) { return p->what >= TASK_DONE && p->what <= TASK_DEAD; }

struct journal_counts {
	uint64_t key;
	uint32_t entries, arrivals, part_count;
	uint32_t bytes, message_bytes;
	uint16_t written, messages, unread, id_count; /* written: entries of workers */
	uint16_t children, waits_size;                /* of the last suspension */
};
_Static_assert(sizeof(struct rec_step) == 32 && sizeof(struct journal_part) == 24 && sizeof(struct journal_counts) == 40, "on disk");

/* The lists of a journal follow each other in one allocation, which keeps a sleeping task small. */
enum journal_list {
	LIST_PARTS,
	LIST_CHARGES,    /* pairs: an owner, and the bytes that count against its limit */
	LIST_CHILD_KEYS, /* pairs: a step's key, and its child; ascending by key */
	LIST_CHILDREN,   /* pairs, ascending, of the few tasks that children.c describes */
	LIST_NEWCOMERS,  /* ids of the children that were accepted since `has_disowned` was set last */
	LIST_MARKS,      /* one struct journal_marks, with has_marks */
	LIST_VERSION,    /* the version of the code (u64), with has_code_version */
	LIST_IDS,        /* hashes of the idempotency keys of its messages */
	LIST_WAITS,      /* the lines of the last suspension */
	LIST_END,
};
struct journal_pair { uint64_t key, value; };

/* Why an ancestor of a task no longer counts on it. A later value overrides an earlier one. */
enum disowned { DISOWNED_NOT, DISOWNED_COMPENSATED, DISOWNED_REPLACED };
/* The reason in the error of a dead letter, as far as a redrive needs it. */
enum journal_stop { STOP_UNREAD, STOP_OTHER, STOP_CANCELLED_AFTER_FAILURE, STOP_COMPENSATION_UNREACHED };

/* Few journals need these, so they are not part of every sleeping task. */
struct journal_marks {
	uint64_t wait_ended_ms; /* when its last Wait or Race was Done; 0 = never */
	uint64_t wait_acted_ms; /* the same for the last one that another entry of a worker has followed */
	uint64_t visited_child; /* its newest child when a marked step last looked for those of earlier rounds */
	uint32_t due_below;     /* an operator has ended the backoff of the Run entries below this number */
	uint32_t cancelled_again; /* 1: a retry has kept the cancellation that is in force */
};
_Static_assert(sizeof(struct journal_marks) == 32, "on disk");

struct journal {
	struct journal_counts n;
	struct journal_part *parts; /* the first of the lists */
	uint16_t charge_count, child_key_count;
	uint32_t generation;
	uint16_t child_count;
	bool cancelled : 1;
	bool revised : 1;       /* all nodes have version 0.5.0, so apply may differ from that of version 0.4.0 */
	bool needs_steps_2 : 1; /* see struct rec_step */
	bool closed : 1;        /* its inbox takes no more messages */
	bool failing : 1;       /* (v) see watch.c */
	bool rests : 1;         /* (v) this leader has seen it begin or suspend, when no step was in progress */
	bool has_marks : 1;     /* it has state of format 6: entries with flags, or any durable field from here on */
	bool failure_stays : 1; /* another step has begun since its compensation failed, so a Redrive does not remove that failure */
	bool has_disowned : 1;  /* a marked step has disowned the children of this round, except for LIST_NEWCOMERS */
	bool has_no_failed_child : 1; /* (v) false: unknown */
	uint8_t compensation : 2; /* enum compensation, without regard to how its marked children have ended */
	uint8_t disowned : 2;   /* enum disowned */
	uint8_t stop : 2;       /* (v) enum journal_stop */
	uint32_t newcomer_count;
	uint32_t first_reader;  /* (v) the first attempt that has had the journal since then; 0 = none */
	uint32_t unapplied : 24; /* (v) proposed records of its workers */
	uint32_t hand_backs : 5; /* (v) see deliveries.c */
	bool rests_for_markers : 1; /* (v) as rests, but orderly deliveries may have followed */
	bool has_code_version : 1;
	bool has_uncancellable : 1; /* an entry has had that flag, which needs format 7 */
};

static inline struct journal *journal_of(const struct tasks *t, uint64_t task) { return task ? ids_get(&t->steps.journals, task) : NULL; }
static inline bool step_ends_wait(const struct step_entry *e)
{
	return (e->kind == STEP_WAIT || e->kind == STEP_RACE) && e->state == TASK_DONE;
}
static inline uint32_t part_end(const struct journal *j, uint32_t i)
{
	return i + 1 < j->n.part_count ? j->parts[i + 1].first : j->n.entries;
}

/* ---- lists.c ---- */

size_t journal_offset(const struct journal *j, enum journal_list list); /* with LIST_END: the size of all lists */
void *journal_list(const struct journal *j, enum journal_list list);
struct journal_marks *journal_marks(const struct journal *j); /* needs has_marks; valid until a list changes */
/* Replaces `removed` bytes at byte `at` of the list. The caller updates the list's count afterwards. */
void journal_splice(struct tasks *t, struct journal *j, enum journal_list list, size_t at, size_t removed, struct span added);
void journal_charge(struct tasks *t, struct journal *j, uint64_t owner, uint64_t bytes);
void journal_count_charges(struct tasks *t, const struct journal *j, int64_t sign); /* 1 after a load, -1 before it is freed */

/* ---- journal.c ---- */

struct journal *journal_make(struct tasks *t, struct hot *h); /* found or made */
void journal_index(struct tasks *t, uint64_t task, uint64_t key);
void journal_append(struct tasks *t, struct journal *j, struct journal_part part, uint32_t count); /* pins its record */
void journal_arrive(struct tasks *t, struct journal *j, struct journal_part part);                 /* the same for one arrival */
void journal_unpin(struct tasks *t, const struct journal *j, uint32_t from, uint32_t end);          /* these parts */
void steps_progress(struct tasks *t, struct hot *h); /* the task has all its attempts again */
void journal_revise(struct tasks *t, struct journal *j, bool needs_steps_2);
void journal_mark(struct tasks *t, struct journal *j); /* sets has_marks */
void journal_count_message(struct tasks *t, struct hot *h, struct journal *j, const struct step *message);
uint32_t journal_position(const struct journal *j, uint32_t entry); /* of the part that has it */
/* `names` has at most one name of a step for each task, and owns it. */
void step_names_set(struct tasks *t, struct map64 *names, uint64_t task, struct span name);
void step_names_drop(struct tasks *t, struct map64 *names, uint64_t task);
/* Why these entries do not fit, or the inbox is closed; else ERR_OK. `j` may be NULL. */
enum err journal_room(const struct journal *j, bool message, uint32_t count, size_t bytes, char text[256]);
bool journal_has_message(const struct journal *j, uint64_t id);
void journal_free(struct tasks *t, struct hot *h);
void steps_free(struct tasks *t);
void apply_step(struct tasks *t, const struct log_record *record, bool live, struct applied *out);
/* These three need hot.has_steps. */
void steps_again(struct tasks *t, struct hot *h, const struct settlement *s); /* an attempt has ended, and the task stays open */
void steps_cancel(struct tasks *t, struct hot *h);
void steps_redriven(struct tasks *t, struct hot *h);
void steps_ended(struct tasks *t, struct hot *h, const struct settlement *s); /* needs hot.has_journal */
/* The task whose journal gets the end of this one, or NULL. */
struct hot *steps_parent(const struct tasks *t, const struct hot *child);
void steps_child_ended(struct tasks *t, const struct hot *child, const struct settlement *s);

/* ---- children.c ---- */

/* Call these when a task has been accepted, and when a finished one is open again. They do nothing unless its parent has steps. */
void steps_child_submitted(struct tasks *t, const struct submit_view *v, uint64_t task);
void steps_child_retried(struct tasks *t, const struct hot *child);
uint64_t journal_child_of(const struct journal *j, uint64_t task); /* the child that the journal knows this task as */
void journal_forget_children(struct tasks *t, struct journal *j);  /* at the end of a round */
void journal_child_succeeded(struct journal *j, uint64_t child);
/* How far the children have got that are a compensation. COMPENSATION_DONE if there are none. */
enum compensation journal_children_compensation(const struct tasks *t, const struct journal *j);
void journal_note_newcomer(struct tasks *t, struct journal *j, uint64_t child);
/* Appends the ids (u64) of the other children, and of the tasks that stand in for them. Later calls leave those out. */
void journal_take_forward_children(struct tasks *t, struct journal *j, uint64_t parent, struct buf *out);
bool journal_has_failed_child(struct tasks *t, struct journal *j, uint64_t parent); /* one that can be retried */

/* ---- compensation.c ---- */

void compensation_count(struct tasks *t, struct journal *j, uint64_t task, struct span entries); /* of a worker; needs has_marks */
void compensation_redriven(struct journal *j, bool is_reset);
void compensation_new_round(struct journal *j);
void compensation_ended(struct journal *j, const struct settlement *s);
/* Disowns the tasks in this list of ids (u64) and their descendants, and frees the list. */
void compensation_disown(struct tasks *t, struct buf *ids, enum disowned why);
void compensation_inherit(struct tasks *t, const struct hot *child); /* call it after steps_child_submitted, for any task with a parent */

/* ---- deliveries.c ---- */

/* A delivery has ended, and the task stays open. Call it once hot.suspended and the lines of the suspension are set. */
void delivery_ended(struct tasks *t, const struct hot *h, struct journal *j);

/* ---- started.c ---- */

void start_note_set(struct tasks *t, uint64_t task, struct span name); /* does nothing unless the task has steps, and the name is valid */
void start_note_drop(struct tasks *t, uint64_t task);

/* ---- versions.c ---- */

void journal_set_code_version(struct tasks *t, const struct hot *h, struct journal *j, uint32_t version);
void queue_note_code_version(struct tasks *t, const struct hot *h); /* this task has one */

/* ---- waits.c ---- */

/* As in struct journal_marks, which the journal must have. After waits_read, they leave out each wait whose children have all succeeded. */
struct wait_times { uint64_t ended_ms, acted_ms; };
struct wait_times waits_times(const struct tasks *t, uint64_t task);
enum err waits_read(struct tasks *t, struct log *log, uint64_t task) MUST_CHECK; /* ERR_OK or ERR_AGAIN */
void waits_forget(struct tasks *t, uint64_t task);

/* ---- generation.c ---- */

/* Returns the code for the reply. `body` is what follows the rec_step in the record at `addr`. */
enum err apply_continue(struct tasks *t, const struct rec_step *rec, struct span body, uint64_t addr, bool live);

/* ---- repairs.c ---- */

bool steps_waits_for_attempt(const struct tasks *t, const struct hot *h); /* it is suspended, and one of its steps is in a backoff */
enum err steps_propose_run_now(struct tasks *t, struct log *log, uint64_t task, char text[256]); /* needs FORMAT_STEPS_3 */
enum err apply_repair(struct tasks *t, const struct rec_step *rec, struct span body, uint64_t addr); /* RESET, FORCE and RUN_NOW */
void apply_disown(struct tasks *t, struct span children);

/* ---- submitted.c: the message of a submission ---- */

bool submitted_head_ok(const struct task_head *head, uint32_t count, char text[256]);
bool submitted_message(struct span head, struct step *out); /* false if the head cannot be read */
bool steps_is_ending(const struct tasks *t, uint64_t task); /* it has closed its inbox or was cancelled, so the next run gets the message */
enum err submitted_room(const struct tasks *t, const struct submit_view *v, uint64_t task, char text[256]);
void submitted_send(struct tasks *t, const struct submit_view *v, uint64_t addr, uint64_t task);

/* ---- watch.c ---- */

void watch_entry(struct tasks *t, struct hot *h, struct journal *j, const struct step_entry *e, bool live);
void watch_failing(struct tasks *t, const struct hot *h, struct journal *j, bool failing);
/* Finds the next line of that kind among those that the suspended task waits for. Start with *at = 0. */
bool journal_next_wait(const struct journal *j, enum step_kind kind, size_t *at, struct span *name);
struct span journal_wait(const struct journal *j, enum step_kind kind); /* the name in its first line of that kind. data = NULL: none */

/* ---- propose.c ---- */

/* Appends the record, unless a node is too old for its version. */
enum err step_propose(struct tasks *t, struct log *log, struct rec_step rec, struct span entries, char text[256]);
enum err step_check_value(const struct tasks *t, uint32_t class, const struct step *s, char text[256]);
uint8_t *step_record_append(struct log *log, struct rec_step rec, struct span entries); /* returns their copy; NULL: no room */
/* Fills in the settlement of a Release that suspends. False: the report is invalid. */
bool steps_suspend(const struct tasks *t, const struct hot *h, struct span data, uint64_t now_ms, struct outcome *item);

/* ---- read.c ---- */

/* Rewrites the small parts at the end as one record, so that a sleeping task needs little memory. */
void steps_merge_tail(struct tasks *t, struct log *log, uint64_t task);
/* For compaction. `goes` says whether a record must be left. */
struct leaving { bool (*goes)(const void *ctx, uint64_t addr); const void *ctx; };
bool steps_next_leaving(const struct tasks *t, struct leaving leaving, struct keep_item *item); /* sets `first` and `from` */
/* As keep_propose. It returns ERR_AGAIN until all such parts from item.first on are rewritten. */
enum err steps_keep(struct tasks *t, struct log *log, struct leaving leaving, struct keep_item *item, size_t *bytes);
