/* wire/msg/msg_why.h: one reason why a task is where it is, as REPLY.specs answers VERB_TASK_WHY. Included by wire/msg/msg.h. */
#pragma once

#include "wire/base/err.h"
#include "wire/base/span.h"

enum why_kind {
	WHY_NONE,
	WHY_SETTLED,     /* over: text is its state; of a bad end: code, and worker and value (the text) of the last failure */
	WHY_LEASED,      /* worker has it */
	WHY_PAUSED,      /* its queue is */
	WHY_DELAYED,     /* not before at_ms */
	WHY_ORDER,       /* task, of the same ordering key, goes first */
	WHY_UNREADABLE,  /* task in front cannot be read from the disk; its queue is held */
	WHY_NO_ENTRY,    /* nobody serves its queue */
	WHY_REQUIREMENT, /* worker and entry: predicate does not hold, value is what the entry has declared */
	WHY_NO_CREDIT,   /* worker and entry fit, and have as much work as they asked for */
	WHY_AWAY,        /* worker and entry fit, the connection is cut or its output is full */
	WHY_IN_LINE,     /* worker and entry fit and are free: it is among the next ones */
	WHY_EXPIRES,     /* expires at at_ms: no reason to wait, but to hurry */
	WHY_AFTER,       /* comes after task, which is not final; text: how many such there are */
	WHY_GROUP,       /* comes after the group in text; value: how far that is */
	WHY_SHARE,       /* it is the turn of others who submitted to its queue; text is its own principal, value the weight of that */
	WHY_DENIED,      /* worker and entry serve its queue, but a rule denies the worker's principal its type */
	/* Flow control. text is a sentence with the numbers, which older clients print as it is. value is the flow key. */
	WHY_CONCURRENCY, WHY_RATE, WHY_WORKER_PAUSE,        /* limits of the queue; at_ms is when the last two end */
	WHY_KEY_CONCURRENCY, WHY_KEY_RATE, WHY_KEY_PAUSE,   /* the same for its flow key */
	WHY_KEY_TURN,    /* the queue is fair by key, and other tasks go first */
	WHY_STEP,        /* text is a sentence: what a step waits for, or that a worker is too old for steps. value: the step or topic */
	WHY_WITHHELD,    /* text is a sentence: after a takeover, its queue waits for workers that may hold it */
	WHY_KINDS
};

struct why_reason {
	uint8_t kind;
	uint32_t entry;
	struct span worker, predicate, value, text;
	uint64_t task, at_ms;
	uint16_t code;
};

/* "paused", "no_credit" ...; unknown values give "unknown". Static strings. */
const char *why_kind_name(uint32_t kind);
/* Appends the bytes of a WhyReason. */
void why_reason_encode(struct buf *out, const struct why_reason *reason);
/* Verifies and reads them; borrows. ERR_MALFORMED, with the field in text. */
enum err why_reason_decode(struct span bytes, struct why_reason *out, char text[128]) MUST_CHECK;
