/* clientlib/client/steps/journal.h: what the entries of a task's journal say about each step, topic
 * and child. Private.
 *
 * It follows "How a library replays" in docs/protocol.md, and does no I/O. Its objects stay where
 * they are until journal_free. */
#pragma once

#include "wire/base/chain.h"
#include "wire/base/map64.h"
#include "wire/msg/steps.h"

/* A zero byte follows the bytes. */
struct journal_value {
	uint8_t kind; /* enum payload_kind */
	struct buf bytes;
};

static inline const char *journal_text(const struct journal_value *value)
{
	return value->bytes.data ? (const char *)value->bytes.data : "";
}

/* What the entries of one step add up to. A Redrive or a Reset can remove it. */
struct step_history {
	uint8_t kind;  /* STEP_NONE: the step has no entry */
	uint8_t state; /* TASK_UNKNOWN, TASK_SCHEDULED, or the outcome */
	uint16_t attempt, code;
	uint64_t ref;         /* while it is scheduled: the deadline on the caller's clock, or
				 STEP_NO_DEADLINE */
	uint32_t first, last; /* the values of journal.written at its first and its last entry */
	struct journal_value value;
};

struct journal_step {
	struct step_history history;
	uint64_t generation; /* in its key, if has_generation */
	bool has_generation; /* otherwise its key has journal.other_keys */
	uint32_t marked_at;  /* history.first of a marked Run or Child that a replay must reach, even if a Redrive has removed it, or 0 */
	uint32_t uncertain_at; /* the same for a Run that has not succeeded, but may have had its effect */
	uint32_t attempted_at; /* history.first of a Run with a failed attempt, even if a Redrive or a Reset has removed it */
	uint32_t ended_at;     /* the same for an outcome, but not a Cancelled one, whose step may never have started */
	uint32_t noted_at;     /* the position after the last entry, if the start note names this step, or 0 */
	bool is_marked;      /* as compensation */
	bool is_excused;     /* it is marked, but a forced Redrive lets the task go past it */
	bool is_dropped;     /* a Reset has removed it while it was uncertain, and it has not succeeded since */
	bool was_true;       /* its value was "true" when a Reset last removed it; a version marker asks that */

	/* The rest belongs to this delivery. */
	bool used;
	uint32_t call_number;   /* it is the handler's nth step */
	bool has_early_key;     /* the handler took its key before the journal was read */
	bool compensates;       /* the handler has called it as a compensation */
	bool is_uncancellable;  /* or else as a step that must finish */
	bool is_asked;          /* the handler has asked for this version marker */
	bool follows_marker;    /* it is the first Run or Child after a version marker that is true, and has stored no start note */
	bool follows_failure;   /* the handler had got a failure by then */
	bool has_started;       /* it has passed unreached_check_start */
	bool is_cancellable;    /* a Cancel ends it: see cancel.h */
	bool may_be_cut_off;    /* so it gets one attempt in spite of a Cancel */
	struct chain_node open; /* in replay.open while an attempt is running */
	int64_t opened_ms;
	char name[];
};

struct journal_message {
	struct journal_message *next; /* of the same topic */
	uint32_t number;              /* of its entry */
	bool taken;                   /* by a Receive or a Race */
	struct journal_value value;
	char topic[];
};

/* One ChildEnd. */
struct journal_end {
	struct journal_end *earlier;     /* of the same child */
	struct journal_end *replacement; /* a Redrive has made this later end count instead */
	uint64_t child;
	uint32_t number;   /* of its entry */
	uint32_t arrivals; /* journal.arrivals with it */
	uint8_t state;
	uint16_t code;
	struct journal_value value;
};

struct journal_child {
	struct journal_end *first, *latest; /* NULL: it has never ended */
	bool is_retried;                    /* a ChildRetry follows its latest end */
	bool submitted;                     /* a Child entry names it */

	/* The rest belongs to this delivery. */
	bool is_counted;             /* a wait is counting the children of its list */
	struct journal_end *awaited; /* the end that the last wait for it has counted */
};

struct journal {
	struct map64 names, topics, children;
	struct map64 messages, ends; /* by the number of the entry, plus 1 */
	struct journal_step **steps; /* in the order of their first mention */
	uint32_t step_count, step_cap;
	uint32_t written, arrivals;   /* how many entries of each sort were added */
	uint32_t unread;              /* messages that no step has taken */
	uint32_t began_at, failed_at; /* `written` at the last first entry, and at the last Failed
					 or Cancelled outcome that a Redrive has not removed */
	uint32_t waited, acted; /* `arrivals` at the last outcome of a wait for children; the same
				   for the last one that a step has followed */
	bool has_cancel;        /* a Cancel is in force: no Redrive has followed it */
	uint32_t cancelled_at;  /* `written` at the first Cancelled outcome; 0: none */
	uint64_t generation;    /* of the task */
	uint64_t other_keys;    /* the generation in the keys of steps that have none of their own */
	struct journal_value carried; /* the value of the Continue */
};

/* Adds an entry that a worker wrote. A time in its `ref` counts from now_ms. */
void journal_add(struct journal *j, const struct step *entry, uint64_t now_ms);
/* Adds an entry that the broker wrote. */
void journal_arrive(struct journal *j, const struct step *entry, uint32_t number);
/* Finds a step, or makes one without entries. */
struct journal_step *journal_step(struct journal *j, struct span name);
/* The generation in the key of a step, or 0 if its key has none. */
uint64_t journal_key_generation(const struct journal *j, struct span name);
void journal_free(struct journal *j);

/* These return NULL if there is none. */
struct journal_message *journal_unread(struct journal *j, struct span topic);
struct journal_message *journal_message(const struct journal *j, uint64_t number);
struct journal_end *journal_end(const struct journal *j, uint64_t number);
struct journal_child *journal_child(const struct journal *j, uint64_t id);

/* The end with which a child counts in a wait that is decided now, or NULL if it is open. */
static inline struct journal_end *child_current_end(const struct journal_child *child)
{
	return child->is_retried ? NULL : child->latest;
}

/* The end that counts in the place of this one, which may be NULL. */
static inline struct journal_end *end_after_redrives(struct journal_end *end)
{
	return end && end->replacement ? end->replacement : end;
}

static inline bool step_has_outcome(const struct journal_step *step)
{
	return step->history.state >= TASK_DONE;
}

/* Puts a zero byte behind the bytes. */
static inline void journal_terminate(struct journal_value *value)
{
	buf_append(&value->bytes, "", 1);
	value->bytes.len--;
}
