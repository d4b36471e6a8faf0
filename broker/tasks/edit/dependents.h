/* broker/tasks/edit/dependents.h: tasks that were cancelled because an earlier task had failed wait for their earlier tasks again.
 *
 *   TaskRetryDependents -> DEPENDENTS find, add -> REC_DEPENDENTS ... apply -> after_attach
 *
 * Such a *dependent* is kept in the state cancelled with the code DEPENDENCY, which no other cancellation has. The links from inputs to
 * their readers (inputs.c) and the groups lead to it.
 *
 * Invariants
 *  1. A dependent is resumed only if each task that it comes after is known to be open or done. Apply decides that, in the order of the
 *     ids, so one that stays cancelled keeps all that come after it cancelled.
 *  2. A link can be missing. That can leave a dependent cancelled, but never starts it early: its head says what it comes after. */
#pragma once

#include "broker/tasks/tasks.h"

struct dependent_link {
	uint64_t task;    /* a dependent */
	uint64_t earlier; /* a task that it comes after; 0 if it was found as the callback of a group */
};

struct dependents {
	struct buf links;  /* struct dependent_link, in ascending order, without repeats */
	uint64_t visited;  /* the cost of the search */
	bool is_cascading; /* further tasks are about to be cancelled, so the links are incomplete */
	bool is_cut_short; /* the search has reached its limit, so the links are incomplete */
};

/* Finds the dependents of `root`, also those behind other dependents or open tasks, and those that have just been forgotten. The caller
 * frees the links. It follows at most `visits_max` links. */
struct dependents dependents_find(struct tasks *t, uint64_t root, uint64_t visits_max);

/* What the submission of a dependent says. */
struct dependent_head {
	uint64_t submitted_ms, delay_ms;
	struct u64s after;
	uint32_t back_count; /* of TaskHead.after_back, whose sequences have lost their meaning */
	bool is_callback, is_member;
};

/* A group that is forgotten may have been cancelled as a whole. */
bool dependent_has_lost_group(const struct tasks *t, uint64_t task, const struct dependent_head *head);
/* Do its links, which are all in `links`, account for each task that it comes after by sequence? The search finds only the links from
 * the root and from what follows it. So this is never true of a task that joins independent tasks by sequence. */
bool dependent_is_traced(const struct dependent_link *links, size_t link_count, const struct dependent_head *head);

/* Adds a dependent to the body of a record, which starts empty. `links` are all of its links, and dependent_is_traced holds. */
void dependents_add(const struct tasks *t, struct buf *body, const struct dependent_link *links, size_t link_count,
		    const struct dependent_head *head);
/* Call it behind the record that retries `root`. False: the batch has no room. */
bool dependents_propose(const struct tasks *t, struct log *log, uint64_t root, struct span body) MUST_CHECK;
