/* broker/work/archived.h: the outcomes of awaited tasks that memory has forgotten, from the history.
 *
 * The shard has one lookup. It serves the front of one session's ring of results, while the others wait in work.archived_queue. */
#pragma once

#include "work.h"

struct archived_outcome {
	struct result_item item;
	struct span bytes; /* borrowed until archived_end_turn */
	uint8_t kind;      /* enum payload_kind */
	bool gone;
};

/* ERR_AGAIN: put the session into work.archived_queue. ERR_NOT_FOUND: the history adds nothing that this session may see to what memory
 * knows. ERR_DAMAGED: a part of the history that might have the task cannot be read. ERR_UNAVAILABLE: see permit_is_unserved. */
enum err archived_outcome(struct session *session, uint64_t task, struct archived_outcome *out, char why[256]) MUST_CHECK;
/* While there is a lookup, or a session waits for one, call the first before results_run and the second after it. */
static inline bool archived_busy(const struct work *w) { return w->archived || w->archived_queue.first; }
void archived_begin_turn(struct shard *s);
void archived_end_turn(struct shard *s);
/* Ends the lookup if it is this session's. NULL: whoever's it is. */
void archived_abandon(struct shard *s, const struct session *session);
