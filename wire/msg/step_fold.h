/* wire/msg/step_fold.h: folds the entries of a journal into one summary for each step, for
 * operators and for the history.
 *
 * It follows the rules in docs/protocol.md under "How a library replays". Values and errors are
 * shortened, so a fold needs at most about 750 bytes for each entry. */
#pragma once

#include "steps.h"
#include "wire/base/map64.h"

/* The `text` that stands for `for_display` in a TaskJournal request of version 0.4.0. */
#define STEP_FOR_OPERATORS "show"

enum {
	STEP_TEXT_BYTES = 200,  /* of a value or an error in a summary */
	STEP_SHOWN_BYTES = 256, /* of a value in that reply: enough to tell that it is longer */
};

struct step_text {
	uint32_t at, size;
}; /* in step_fold.texts */

/* A step, or an arrival. */
struct step_summary {
	uint64_t started_ms, ended_ms; /* ended_ms is 0 while the state is TASK_SCHEDULED */
	uint64_t due_ms;               /* the `ref` of its wait or next attempt; 0 = none */
	uint64_t ref;                  /* of its outcome. Of a Race: the child that has won, or 0 */
	uint32_t first, last;          /* the numbers of its first entry and of its outcome */
	struct step_text name, value;
	struct step_text topic; /* of a Race that is not Done: all, each followed by a newline */
	struct step_text error; /* the last one, also if a later attempt has succeeded */
	uint16_t attempts, code;
	uint8_t kind, state, payload;
	uint8_t child_state; /* TASK_UNKNOWN until the child has ended, and while it is retried */
	bool is_compensation; /* the program has marked it */
	bool is_uncancellable;
	bool is_cut;         /* `value` is only the beginning */
	bool is_gone; /* a step that a Redrive or Reset has removed, or a message that a step has
			 taken */
};

/* Start with zeros. */
struct step_fold {
	struct buf steps, unread; /* struct step_summary, in the order of the journal. Valid after
				     step_fold_end */
	uint64_t cancelled_ms;    /* 0 unless a cancellation is in force */
	uint64_t generation;      /* that of the last Continue or Reset */
	uint32_t code_version;    /* the task's, from the reply. The entries do not have it */
	bool from_history;        /* the entries were made by step_fold_put */
	uint64_t steps_omitted;   /* and lack so many of the first steps, */
	uint32_t unread_omitted;  /* and so many unread messages */
	uint16_t code;            /* why the entries are incomplete, or ERR_OK */
	uint8_t compensation;     /* the task's, for step_fold_put. The fold does not work it out */

	struct buf
	    child_ends; /* one for each ChildEnd, and a TASK_UNKNOWN one for each ChildRetry */
	struct buf texts;
	struct map64 by_name, by_child; /* to an index; for a child, that of its latest entry */
	uint32_t entries;
	uint32_t began_at; /* the first entry of the step that began last, even if it was removed */
};

static inline size_t step_count(const struct buf *list)
{
	return list->len / sizeof(struct step_summary);
}
static inline struct step_summary *step_at(const struct buf *list, size_t i)
{
	return (struct step_summary *)(void *)list->data + i;
}
static inline struct span step_text(const struct step_fold *f, struct step_text t)
{
	return span_of(t.size ? f->texts.data + t.at : NULL, t.size);
}
static inline size_t step_unread_count(const struct step_fold *f)
{
	return step_count(&f->unread) + f->unread_omitted;
}

/* Would a Redrive at this point remove the step? */
static inline bool step_redrive_removes(const struct step_fold *f, const struct step_summary *s)
{
	return (s->state == TASK_FAILED || s->state == TASK_CANCELLED) && s->last >= f->began_at;
}
/* Does a Reset that names the step `from` remove the step `s`? */
static inline bool step_reset_removes(const struct step_summary *from, const struct step_summary *s)
{
	return s->first >= from->first || s->kind == STEP_CLOSE;
}

/* Pass every entry of the journal in order, and then call step_fold_end once. */
void step_fold_add(struct step_fold *f, const struct step *entry);
void step_fold_end(struct step_fold *f);
/* Appends entries without values that fold to the same steps. If they need more than `bytes_max`,
 * the first steps are left out. */
void step_fold_put(const struct step_fold *f, size_t bytes_max, struct buf *out);
/* The first entry of what step_fold_put has appended is a summary. Returns the number of unread
 * messages from it. */
uint32_t step_fold_unread_in(struct span entries);
enum compensation step_fold_compensation_in(struct span entries); /* from the same summary */
void step_fold_free(struct step_fold *f); /* and sets it to zeros */
