/* broker/lookup/task_rows.h: reads the rows of some tasks from the history, for task_lookup.
 *
 * That takes several turns. Requests (admin/task_search.h) and awaited results (work/archived.h) each decide whose search may run. */
#pragma once

#include "broker/history/history.h"
#include "task_judge.h"

struct task_rows {
	struct history_search *search; /* NULL if there is nothing to read */
	enum history_bodies bodies;
	enum access_verb verb;         /* a row is kept unless it is hidden for this verb */
	bool drops_payloads;           /* set it before the first step to keep only results */
};

/* Could the history have a row of this task? Only after a restore does it have rows of open tasks, and those do not count. */
bool history_may_have(const struct shard *s, uint64_t task);
/* Begins a search for those of the tasks that the history may have. `only_shows` is as in struct history_query. */
struct task_rows task_rows_begin(struct shard *s, const uint64_t *tasks, uint32_t count, enum access_verb verb, enum history_bodies bodies,
				 bool only_shows);
/* Does a bounded amount of work, and adds its cost to `looks`. */
enum history_step task_rows_step(struct task_rows *rows, const struct session *session, uint64_t *looks);
/* The rows were too large together. They are complete only below the id that this returns. 0: all are there. */
uint64_t task_rows_cut_at(const struct task_rows *rows);
/* Could a part of the history that the search needed not be read? `rows` may be NULL. */
bool task_rows_are_damaged(const struct task_rows *rows);
/* Frees the search. */
void task_rows_end(struct task_rows *rows);

/* task_judge for a row whose head has been read. `facts` borrows from the row. */
enum reach row_judge(const struct asker *asker, enum access_verb verb, const struct history_row *row, struct task_facts *facts);
/* Can a client still get the result of this row? The history has only the name of a blob, and the blob can be gone. */
bool row_has_result(const struct shard *s, const struct history_row *row);
