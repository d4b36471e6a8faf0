/* clientlib/client/steps/replay.h: the steps of one delivery, from the handler's first step until
 * it returns. Private.
 *
 * 1. It holds a use of its task, which therefore stays valid even if the handler settles it.
 * 2. An error that is no stored outcome stops the delivery. The first such error counts, and
 * decides how the task is settled.
 * 3. A suspension is reported only when the handler settles or returns, so the steps that are open
 * can still be stored. */
#pragma once

#include "exchange.h"
#include "journal.h"

struct replay {
	struct hlk_task *task;
	struct journal journal;
	uint32_t cursor; /* the number of the next entry to read */
	bool loaded,
	    warned; /* the journal has been read once; the broker's warning has been logged */
	bool stopped;
	struct hlk_error
	    error; /* why it has stopped, or else the last outcome that was no success */
	struct step_suspend suspend;
	uint64_t wake_ms; /* the earliest deadline of the waiting steps */
	struct buf lines; /* of the suspension */
};

/* Begins each public function. On success the journal is loaded. `closes`: the call ends an open
 * step, as it may after a suspension. */
int replay_enter(struct hlk_task *task, const char *name, bool closes, struct replay **out);
/* Stops the delivery with the client's last error, in front of which it puts the step's name (NULL:
 * none). Returns the code. */
int replay_stop(struct replay *r, const char *name);
/* Reads the entries that have arrived since the last read. Like the next three, it stops the
 * delivery if it fails. */
int replay_read(struct replay *r, const char *name);
/* Makes an entry durable, and adds it to the journal. */
int replay_store(struct replay *r, const struct journal_step *step, struct step_entry entry,
		 struct span value);
int replay_fetch(struct replay *r, const char *name,
		 struct journal_value *value); /* downloads a blob */
int replay_pause(struct replay *r, const char *name, int64_t ms);
/* Adds a waiting step to the suspension, and returns HLK_SUSPENDED. `children`: how many must end
 * before it can go on. */
int replay_suspend(struct replay *r, const struct journal_step *step, const char *topic,
		   uint32_t children);
/* The clock of deadlines. With a mock it stands still, like the mock's own. */
uint64_t replay_now_ms(const struct replay *r);

static inline struct exchange replay_exchange(const struct replay *r)
{
	return (struct exchange){ .client = r->task->client,
				  .task = r->task,
				  .deadline_ms = INT64_MAX };
}
