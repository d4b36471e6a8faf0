/* tools/cmd/task/task_pages.h: outputs a list of tasks page by page, with the start of each payload, or only the tasks with a text in it.
 *
 *   a page of the list -> TaskPeek for its ids, in batches -> payload_match -> output
 *
 * 1. The broker only answers requests that the caller could make for each task. So permissions, namespaces and erasure hold as for
 *    `task show`, and no request takes it longer than an ordinary page does.
 * 2. Every task of a search is counted once, as searched or under the reason why it was not.
 * 3. For the gateway, one answer ends at a bound, and its cursor is the first task that was not counted. A list whose cursors are not ids
 *    can end only between two of its pages, so those are small. */
#pragma once

#include "tools/cmd/cli.h"

#define PREVIEW_OPTION { "preview", OPTION_FLAG, 0, NULL, NULL, 0, 0, "Show the first 200 bytes of each listed task's payload" }

struct task_pages {
	/* Calls `each` for at most `limit` tasks from *cursor on, and advances the cursor. Returns a code of the library. */
	int (*next)(struct hlk *c, void *list, uint32_t limit, uint64_t *cursor, hlk_task_row_fn *each, void *ctx);
	void *list;
	bool previews;
	const char *contains; /* NULL: no search. A search needs has_id_cursors */
	bool has_id_cursors;  /* a cursor of the list is the id of the first task of its page */
};

/* Outputs as many rows as rows.h says. Returns a code of the library. */
int task_pages_output(struct cli *cli, const struct task_pages *pages) MUST_CHECK;
