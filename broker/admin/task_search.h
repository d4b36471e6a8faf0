/* broker/admin/task_search.h: requests that need the history: lists that merge it with the tasks in memory, and lookups by id.
 *
 * A search takes several turns. Meanwhile its function returns ERR_AGAIN, the handler returns that, and the frame is tried again. The
 * search belongs to the frame that its connection holds, so a request can make only one. It is freed when the request is answered. */
#pragma once

#include "broker/lookup/task_lookup.h"

enum { TASK_PAGE_MAX = 1000 };

struct task_search;

struct task_page {
	const uint64_t *tasks; /* in the order of the list; the caller applies the filters once more */
	uint32_t count;
	uint64_t next, history_from_ms;
};

/* Does this list include tasks from the history? */
bool task_list_has_history(const struct shard *s, const struct msg_request *m, enum task_state state);
/* One page of a list, from memory and from the history. `queue` is the number of m->name, or 0 if no such queue exists any more. */
enum err task_search_page(struct conn *c, const struct msg_request *m, uint32_t queue, struct task_search **out, struct task_page *page);
/* The served namespaces that have rows in the history from the id *cursor on, which becomes the next page's. The names are borrowed. */
enum err task_search_vnets(struct conn *c, struct span vnets[TASK_PAGE_MAX], uint32_t *count, uint64_t *cursor,
			   struct task_search **out) MUST_CHECK;
/* As cell_unreached, or else a namespace that only the history knows, if the search has left out its rows. `x` may be NULL. */
struct span task_search_unreached(const struct session *session, const struct task_search *x, char text[256]);
/* Looks up those of the tasks that may be in the history. *out is NULL if none may be. ERR_TOO_BIG: their rows are too large together. */
enum err task_search_ids(struct conn *c, const uint64_t *tasks, uint32_t count, enum access_verb verb, enum history_bodies bodies,
			 struct task_search **out);
/* The rows that a search has found, for task_lookup. NULL if `x` is. */
const struct task_rows *task_search_rows(const struct task_search *x);
/* For a task that is `in_history`: adds its row to `info`, which has what memory knows, if anything. */
void task_info_add_row(const struct session *session, const struct found_task *task, enum history_bodies bodies, struct task_info *info);
/* The connection's request has been answered. */
void task_search_end(struct conn *c);

/* Blanks the names of groups and workers that the session may not see. */
void task_hide_denied_names(const struct session *session, struct task_info *info);

/* A page of the tasks for REQUEST.unmatchable, in `tasks`. Those that the history has after all get their type from *out. */
enum err task_search_unmatchable(struct conn *c, const struct msg_request *m, uint64_t tasks[TASK_PAGE_MAX], struct task_search **out,
				 struct task_page *page) MUST_CHECK;
/* Sets the queue and the namespace of a row from the queue's full name. */
void task_set_queue(const struct session *session, struct span queue, struct task_info *info);
/* Does REQUEST.skips_scratch leave out this task, which memory knows? The history skips its own. */
bool task_is_left_out(const struct session *session, const struct msg_request *m, const struct task_info *info);
