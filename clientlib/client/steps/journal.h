/* clientlib/client/steps/journal.h: what the entries of a task's journal say about each step, topic
 * and child. Private.
 *
 * It follows "How a library replays" in docs/protocol.md, and does no I/O. Its objects stay where
 * they are until journal_free. */
#pragma once

#include "wire/base/map64.h"
#include "wire/msg/steps.h"

/* A zero byte follows the bytes. */
struct journal_value {
	uint8_t kind; /* enum payload_kind */
	struct buf bytes;
};

/* What the entries of one step add up to. A Redrive can reset it. */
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
	bool used, open; /* by this delivery; an attempt is running */
	uint64_t opened_ms;
	char name[];
};

/* A message, or a child. */
struct journal_item {
	struct journal_item *next; /* of the same topic; of a child: its latest end, or NULL */
	uint32_t number;           /* of the entry of the message or of the child's end */
	bool taken;                /* a Receive has the message */
	bool submitted, counted;   /* a Child entry names the child; a wait is counting it */
	uint8_t state;             /* how the child ended; TASK_UNKNOWN: it has not */
	uint16_t code;
	struct journal_value value;
	uint32_t arrivals; /* journal.arrivals with the child's end */
};

struct journal {
	struct map64 names, topics, messages, children;
	struct journal_step **steps; /* in the order of their first mention */
	uint32_t step_count, step_cap;
	uint32_t written, arrivals; /* how many entries of each sort were added */
	uint32_t began_at, failed_at; /* `written` at the last first entry, and at the last Failed or
					 Cancelled outcome that a Redrive has not removed */
	uint32_t waited, acted; /* `arrivals` at the last outcome of a Wait; the same for the last
				   one that a step has followed */
	bool cancelling;       /* there is a Cancel, and no step has ended as Cancelled since */
	uint32_t cancelled_at; /* `written` at that step's entry; 0: none */
};

/* Adds an entry that a worker wrote. A time in its `ref` counts from now_ms. */
void journal_add(struct journal *j, const struct step *entry, uint64_t now_ms);
/* Adds an entry that the broker wrote. */
void journal_arrive(struct journal *j, const struct step *entry, uint32_t number);
/* Finds a step, or makes one without entries. */
struct journal_step *journal_step(struct journal *j, struct span name);
/* Must this step, which has no outcome, end as Cancelled? */
bool journal_cancels(const struct journal *j, const struct journal_step *step);
/* These return NULL if there is none. */
struct journal_item *journal_unread(struct journal *j, struct span topic);
struct journal_item *journal_message(const struct journal *j, uint64_t number);
struct journal_item *journal_child(const struct journal *j, uint64_t id);
void journal_free(struct journal *j);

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
