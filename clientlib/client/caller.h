/* clientlib/client/caller.h: a client's outgoing calls. See caller.c. */
#pragma once

#include "alarm.h"
#include "wire/base/map64.h"
#include "wire/base/address.h"
#include "wire/msg/msg.h"

struct hlk;

struct call_batch { /* calls that travel together */
	char *service, *where, *type, *address, *trace, *correlation;
	struct address to;
	bool all, stream, wait, headers, default_deadline;
	uint32_t binding, deadline_ms, count, number;
	uint64_t fingerprint, first;
	struct buf head, sizes, payload;
	int64_t over_ms;                 /* when its calls time out */
};
struct caller {
	struct call_batch batch;
	struct map64 pending;            /* number -> struct pending_call */
	uint64_t map_memory, next, sent_below, cut_below, late;
	uint64_t taken_early;            /* answers that will come by a second time, and are not late: see waits.h */
	uint64_t renumbered_below;       /* calls below this may have been sent again under another number */
	uint64_t last_spilled;           /* numbers of those that go up first; see caller.c */
	struct pending_call *free;
	struct buf unsent, cancels;
	struct kept_cause *refused_cause; /* goes with `refused`; see cause_hold */
	struct buf waiting;              /* struct call_frame of each CALL in `unsent` */
	bool stale;                      /* calls that were not sent are over: see drop_over */
	bool passes_default;             /* while a bridge makes a call: its deadline_ms is another client's default */
	uint32_t refused;                /* the CALL that is being refused as a whole */
	struct alarms deadlines;
};

static inline bool caller_has_output(const struct caller *w)
{
	return w->batch.count > 0 || w->stale || w->cancels.len > 0 || w->unsent.len > 0;
}

void caller_flush(struct hlk *c); /* sends the calls that may leave now */
bool caller_has_sent(const struct hlk *c); /* is a call on its way, or in work? */
void caller_moved(struct hlk *c, const char *why); /* the store is another one: ends calls to an address */
void caller_down(struct hlk *c); /* ends the calls that were sent */
void caller_timers(struct hlk *c, int64_t now_ms); /* ends those whose deadline has passed */
void caller_answers(struct hlk *c, const struct msg_answer *m, struct span payload); /* an ANSWER has arrived */
bool caller_refused(struct hlk *c, uint32_t correlation, int code, struct cause cause, struct span text); /* false: it was no CALL */
void caller_close(struct hlk *c, bool tell); /* tell: ends the open calls; otherwise frees everything */
