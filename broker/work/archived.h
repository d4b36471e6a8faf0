/* broker/work/archived.h: the outcomes of awaited tasks that memory has forgotten, from the history.
 *
 * The shard has one such search. It serves the front of one session's ring of results, while the others wait in work.archived_queue. */
#pragma once

#include "broker/lookup/task_rows.h"
#include "work.h"

struct archived_outcome {
	struct result_item item;
	struct span bytes; /* borrowed from the row */
	uint8_t kind;      /* enum payload_kind */
	bool gone;
};

/* The rows in which task_lookup may find this task, until archived_end_turn. They are NULL if the history can add nothing to what memory
 * knows. False: they must be read first, so put the session into work.archived_queue. */
bool archived_rows(struct session *session, uint64_t task, const struct task_rows **out) MUST_CHECK;
/* A row as this session gets it in RESULTS. */
struct archived_outcome archived_outcome(const struct session *session, const struct history_row *row);
/* While there is a search, or a session waits for one, call the first before results_run and the second after it. */
static inline bool archived_busy(const struct work *w) { return w->archived || w->archived_queue.first; }
void archived_begin_turn(struct shard *s);
void archived_end_turn(struct shard *s);
/* Ends the search if it is this session's. NULL: whoever's it is. */
void archived_abandon(struct shard *s, const struct session *session);
