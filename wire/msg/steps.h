/* wire/msg/steps.h: the entries of a task's journal, and the report that suspends it. docs/protocol.md describes them under "Steps".
 *
 * An entry is a struct step_entry, its name and its value, without padding. The wire and the log have the same layout. */
#pragma once

#include "msg.h"

enum step_kind {
	/* A worker writes these. Version 0.4.0 knows them up to STEP_WAIT. */
	STEP_NONE, STEP_RUN, STEP_SLEEP, STEP_RECEIVE, STEP_CHILD, STEP_WAIT, STEP_RACE, STEP_CLOSE, STEP_CONTINUE,
	/* The broker writes these, the *arrivals*. Version 0.4.0 knows them up to STEP_REDRIVE. */
	STEP_MESSAGE = 16, STEP_CHILD_END, STEP_CANCEL, STEP_REDRIVE, STEP_CHILD_RETRY, STEP_RESET,
};

enum {
	LIMIT_STEP_ENTRIES = 10000,        /* that the workers of one task write; the same number of messages */
	LIMIT_STEP_BYTES = 16 << 20,       /* of those entries and the results of children; the same for its messages */
	LIMIT_STEP_VALUE = 512 << 10,      /* one value or message; a larger one must be a blob */
	LIMIT_STEP_REQUEST = 768 << 10,    /* the entries of one request */
	LIMIT_STEP_INBOX = 1000,           /* messages that no step has received */
	LIMIT_STEP_WAITS_BYTES = 1024,     /* the lines of a suspension */
};

/* On the wire and in the log, they are the high bits of step_entry.payload. */
enum {
	STEP_FLAG_UNCANCELLABLE = 32, /* of a worker's entry: the step must finish, and is no compensation */
	STEP_FLAG_FORCED = 64,        /* of a Redrive: the operator has accepted that it may go forward past a compensation */
	STEP_FLAG_COMPENSATION = 128, /* of a worker's entry: the program has marked the step */
	STEP_FLAGS = STEP_FLAG_UNCANCELLABLE | STEP_FLAG_FORCED | STEP_FLAG_COMPENSATION,
};

#define STEP_NO_DEADLINE UINT64_MAX
#define STEP_ALL_SUCCEEDED UINT16_MAX /* the `attempt` of a Wait that is Done, if all its children have succeeded */

struct step_entry {
	uint64_t time_ms;     /* set by the broker */
	uint64_t ref;         /* a time while the state is TASK_SCHEDULED; otherwise a message's entry number, or a child's id */
	uint32_t size;        /* of the value */
	uint32_t duration_ms; /* of an attempt of STEP_RUN */
	uint16_t attempt, code;
	uint8_t kind, state, payload, name_size;
};

struct step_suspend { /* lines follow: the kind of a waiting step as one digit, its name or topic, and a newline */
	uint64_t delay_ms;
	uint32_t arrivals; /* that the worker has read */
	uint32_t children; /* wake the task after so many more have ended; 0 = it waits for none */
};
_Static_assert(sizeof(struct step_entry) == 32 && sizeof(struct step_suspend) == 16, "wire layout");

struct step { struct step_entry e; struct span name, value; uint8_t flags; }; /* e.payload is without the flags */

/* Only these kinds act on the world outside of the task. */
static inline bool step_kind_has_effect(uint32_t kind) { return kind == STEP_RUN || kind == STEP_CHILD; }
/* Does the entry only say that its step is in progress? */
static inline bool step_is_listing(const struct step_entry *e)
{
	return step_kind_has_effect(e->kind) && e->state == TASK_SCHEDULED && e->attempt == 0 && e->code == ERR_OK;
}

/* Such an entry does not show that the function has gone on from the step of a start note. */
bool step_keeps_start_note(const struct step *s);
bool step_name_is_marker(struct span name); /* the protocol reserves some names for version markers, which only store a choice */

static inline size_t step_size(const struct step *s) { return sizeof s->e + s->name.len + s->value.len; }
/* Takes the next entry off `rest`, and borrows from it. False at the end, or if `rest` does not begin with a whole entry. */
bool step_next(struct span *rest, struct step *out);
/* Sets the two sizes from the spans. */
void step_append(struct buf *out, struct step s);
/* A name or topic has 1 to 255 bytes, and no control character. */
bool step_name_ok(struct span name);
const char *step_kind_name(uint32_t kind); /* "run", "sleep" ...; "unknown". Static strings. */
