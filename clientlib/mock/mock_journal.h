/* clientlib/mock/mock_journal.h: the journal of a task in the broker in memory. Private to
 * mock_steps.c (what workers do with it) and mock_arrivals.c (what the broker adds to it). */
#pragma once

#include "mock_impl.h"
#include "wire/msg/steps.h"

struct journal_usage {
	uint32_t entries, bytes;
};

struct mock_journal {
	struct buf entries, offsets; /* offsets: where each entry begins, size_t each */
	uint32_t arrivals, unread;
	struct journal_usage written, messages;
	struct buf keys; /* of messages, each with a zero byte */
	bool begun, cancelled, closed;
	bool cancelled_again;         /* by a retry */
	bool retry_ends_cancellation; /* after the reason cancelled_after_failure, and for a reset */
	uint8_t redrive_flags; /* for the Redrive of the retry that is being made */
	uint64_t generation;
	uint32_t code_version;
	uint32_t pass_attempt; /* the delivery that may go past pass_step */
	struct buf pass_step;
	struct buf start_note; /* the name of a step; empty: there is none */
	uint32_t marker_reader; /* as first_reader, but an orderly delivery does not count */
	uint32_t first_reader; /* the first attempt that has read it since the last suspension; 0:
				  none */
	uint64_t skipped_ms;
	struct buf running; /* the names that the worker has reported */
	struct buf waits;   /* the lines of the suspension, until the task wakes */
	uint32_t children;  /* that must end before it does */
	uint32_t cost; /* of the task, which costs no token while it is suspended; 0: it is not */
};

struct steps_answer {
	struct msg_reply reply;
	struct buf page;
	char why[128];
};

/* ---- mock_steps.c ---- */
struct mock_journal *mock_journal_of(struct mock_task *t); /* makes it if there is none */
void mock_journal_append(const struct mock *m, struct mock_journal *j, struct step s);
/* Counts one more entry, or refuses it. */
enum err mock_journal_charge(struct steps_answer *a, struct journal_usage *u, const struct step *s,
			     const char *what);
/* Takes the next line of this kind off `lines`. Returns false if there is none. */
bool mock_next_wait(struct span *lines, enum step_kind kind, struct span *text);

/* ---- mock_arrivals.c ---- */
enum err mock_message_request(struct mock *m, struct steps_answer *a, const struct msg_request *r);

static inline enum err steps_refuse(struct steps_answer *a, enum err code, const char *text)
{
	a->reply.text = span_str(text);
	return code;
}
